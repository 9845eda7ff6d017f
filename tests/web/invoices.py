"""The application of `test_invoice_journey.py`. Its run fails between the two signatures."""

from dataclasses import dataclass, field

from littlehorse.durable import ask, ask_signed, started_by, task, workflow


@dataclass
class Upload:
    invoice: bytes = field(metadata={"label": "Invoice"})


@dataclass
class Approval:
    invoice: bytes = field(metadata={"label": "Invoice"})
    approved: bool


@task(retries=0)
async def book(euros: int) -> int:
    """Returns the amount that the ledger has booked."""
    raise RuntimeError("the ledger is closed")


@workflow(searchable=["supplier", "euros"])
async def invoice(supplier: str, euros: int) -> str:
    requester = started_by()
    upload = await ask(Upload, user=requester)
    prefill = {"invoice": upload.invoice}
    finance = await ask_signed(Approval, group="finance", exclude=requester, distinct="approvers", prefill=prefill)
    booked = await book(euros)
    legal = await ask_signed(Approval, group="legal", exclude=requester, distinct="approvers", prefill=prefill)
    return f"{booked} euros to {supplier}, signed by {finance.user} and {legal.user}"
