"""The application of `test_invoice_journey.py`. Its run fails between the two signatures."""

from dataclasses import dataclass

from littlehorse.durable import File, ask, ask_signed, started_by, task, workflow


@dataclass
class Upload:
    invoice: File


@dataclass
class Approval:
    approved: bool


@task(retries=0)
async def book(euros: int) -> int:
    """Returns the amount that the ledger has booked."""
    raise RuntimeError("the ledger is closed")


SHOWN = ("supplier", "euros", "upload.invoice")


@workflow(searchable=["supplier", "euros"])
async def invoice(supplier: str, euros: int) -> str:
    requester = started_by()
    upload = await ask(Upload, user=requester)  # noqa: F841  # the forms show it
    finance = await ask_signed(Approval, group="finance", exclude=requester, distinct="approvers", shows=SHOWN)
    booked = await book(euros)
    legal = await ask_signed(Approval, group="legal", exclude=requester, distinct="approvers", shows=SHOWN)
    return f"{booked} euros to {supplier}, signed by {finance.user} and {legal.user}"


@workflow
async def filing(report: File, scan: bytes, euros: int) -> bool:
    return (await ask_signed(Approval, group="legal", shows=("euros",))).answer.approved
