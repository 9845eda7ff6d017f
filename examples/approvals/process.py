"""An invoice needs three approvers or their deputies. A payout needs two people from two departments."""

import asyncio
from dataclasses import dataclass

from littlehorse.durable import ask, ask_signed, task, workflow
from littlehorse.exceptions import LHTaskException

APPROVERS = ("legal", "finance", "boss")
DEPARTMENTS = ("finance", "legal")
DAY_SECONDS = 24 * 60 * 60


@dataclass
class Approval:
    """The form that each approver fills in."""

    approved: bool


@task
async def pay(invoice: str) -> str:
    """Pays the invoice."""
    return f"paid {invoice}"


@task
async def send_back(invoice: str) -> str:
    """Tells the supplier that the invoice was rejected."""
    return f"sent {invoice} back"


async def require_approval(number: str, user: str, deadline: int) -> None:
    """Asks one approver, or the deputy after `deadline` seconds."""
    deputy = f"{user}-deputy"
    answer = await ask(Approval, user=user, notes=f"Invoice {number}", reassign_after=deadline, reassign_to=deputy)
    if not answer.approved:
        raise LHTaskException("rejected", f"{user} or {deputy} rejected it")


@workflow(searchable=["number"])
async def invoice(number: str, deadline: int = DAY_SECONDS) -> str:
    """Asks all approvers at once; the first rejection cancels the other forms."""
    try:
        async with asyncio.TaskGroup() as group:
            for user in APPROVERS:
                group.create_task(require_approval(number, user, deadline))
    except ExceptionGroup:
        await send_back(number)
        raise LHTaskException("rejected", "not everybody approved") from None
    return await pay(number)


async def require_sign_off(number: str, department: str, requester: str) -> str:
    """Asks a department, and returns who has approved."""
    notes = f"Payout {number}, for approval by {department}"
    signed = await ask_signed(Approval, group=department, notes=notes, exclude=requester, distinct="approvers")
    if not signed.answer.approved:
        raise LHTaskException("rejected", f"{signed.user} rejected it")
    return signed.user


@workflow(searchable=["number"])
async def payout(number: str, requester: str) -> str:
    """Asks both departments at once. The requester cannot approve, and nobody can approve twice."""
    signers = await asyncio.gather(*(require_sign_off(number, department, requester) for department in DEPARTMENTS))
    receipt = await pay(number)
    return f"{receipt}, approved by {' and '.join(signers)}"
