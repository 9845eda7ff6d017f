"""The same workflow, whose invoice has a renamed field and two new ones."""

from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal

from littlehorse.durable import receive, workflow
from littlehorse.exceptions import LHTaskException
from tests.server.search.first_version import confirm

FIELDS = ["invoice.balance", "invoice.day", "invoice.sent", "invoice.weights", "invoice.currency", "invoice.reviewer"]
SEARCHABLE = ["customer", "amount", "due", "tags", "region", *FIELDS]


@dataclass
class Invoice:
    balance: Decimal | None = field(metadata={"formerly": "total"})
    day: date
    sent: datetime
    weights: list[float]
    currency: str = "EUR"
    reviewer: str | None = None


@workflow(searchable=SEARCHABLE)
async def purchase(
    customer: str, amount: Decimal, due: datetime, tags: list[str], invoice: Invoice, turn: int, region: str = "eu"
) -> None:
    await confirm()
    command = await receive("command", str)
    if command == "refuse":
        raise LHTaskException("refused", "It is out of stock")
    if command != "complete":
        purchase.continue_as_new(command, amount, due, tags, invoice, turn + 1, region)
