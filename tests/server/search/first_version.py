"""The workflow that the tests of searches use. The archive beside this file has open runs of it, so do not edit it."""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal

from littlehorse.durable import receive, task, workflow
from littlehorse.exceptions import LHTaskException

SEARCHABLE = ["customer", "amount", "due", "tags", "invoice.total", "invoice.day", "invoice.sent", "invoice.weights"]


@dataclass
class Invoice:
    total: Decimal | None
    day: date
    sent: datetime
    weights: list[float]


@task
async def confirm() -> None: ...


@workflow(searchable=SEARCHABLE)
async def purchase(customer: str, amount: Decimal, due: datetime, tags: list[str], invoice: Invoice, turn: int) -> None:
    await confirm()
    command = await receive("command", str)
    if command == "refuse":
        raise LHTaskException("refused", "It is out of stock")
    if command != "complete":
        purchase.continue_as_new(command, amount, due, tags, invoice, turn + 1)
