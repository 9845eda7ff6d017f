"""The same workflow with a further parameter, which a migration adds to a run long after its start."""

from datetime import datetime
from decimal import Decimal

from littlehorse.durable import receive, workflow
from littlehorse.exceptions import LHTaskException
from tests.server.search.first_version import SEARCHABLE, Invoice, confirm


@workflow(searchable=[*SEARCHABLE, "region"])
async def purchase(
    customer: str, amount: Decimal, due: datetime, tags: list[str], invoice: Invoice, turn: int, region: str = "eu"
) -> None:
    await confirm()
    command = await receive("command", str)
    if command == "refuse":
        raise LHTaskException("refused", "It is out of stock")
    if command != "complete":
        purchase.continue_as_new(command, amount, due, tags, invoice, turn + 1, region)
