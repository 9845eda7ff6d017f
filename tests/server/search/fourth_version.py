"""The same workflow, whose invoice has lost a field."""

from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal

from littlehorse.durable import receive, workflow
from littlehorse.exceptions import LHTaskException
from tests.server.search import third_version
from tests.server.search.first_version import confirm

SEARCHABLE = [name for name in third_version.SEARCHABLE if name != "invoice.weights"]


@dataclass
class Invoice:
    balance: Decimal | None = field(metadata={"formerly": "total"})
    day: date
    sent: datetime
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
