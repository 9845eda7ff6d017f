"""An invoice needs three approvals at once; an approver that misses the deadline is replaced by a deputy."""

import asyncio
from dataclasses import dataclass

from examples.stage import open_form, report, working
from littlehorse.durable import ask, task, workflow
from littlehorse.exceptions import LHTaskException

APPROVERS = ("legal", "finance", "boss")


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
async def invoice(number: str, deadline: int = 1) -> str:
    """Asks all approvers at once; the first rejection cancels the other forms."""
    try:
        async with asyncio.TaskGroup() as group:
            for user in APPROVERS:
                group.create_task(require_approval(number, user, deadline))
    except ExceptionGroup:
        await send_back(number)
        raise LHTaskException("rejected", "not everybody approved") from None
    return await pay(number)


async def play() -> list[str]:
    """Plays two invoices: the deputies approve the first one after the deadline; finance rejects the second."""
    async with working(invoice) as client:
        first = await client.start(invoice, "1", key="invoice-1")
        second = await client.start(invoice, "2", 3600, key="invoice-2")
        answers = [(first, f"{user}-deputy", True) for user in APPROVERS]
        for run, user, approved in [*answers, (second, "legal", True), (second, "finance", False)]:
            await (await open_form(run, user)).complete(user, {"approved": approved})
            print(f"   {user} {'approves' if approved else 'rejects'} {run.id}")
        return await report(first, second)
