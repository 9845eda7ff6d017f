"""The example of parallel approvals runs to its end."""

import asyncio

import pytest

from examples.approvals.process import APPROVERS, invoice
from littlehorse._runs.story.model import Task, UserTask
from littlehorse.client import Client, Run, RunFailed
from tests.examples.conftest import details_of, ids_when_ended, open_form, tasks_of, working


async def play() -> list[str]:
    """Plays two invoices: the deputies approve the first one after the deadline; finance rejects the second."""
    async with working(invoice) as client:
        first = await client.start(invoice, "1", 1, key="invoice-1")
        second = await client.start(invoice, "2", 3600, key="invoice-2")
        answers = [(first, f"{user}-deputy", True) for user in APPROVERS]
        for run, user, approved in [*answers, (second, "legal", True), (second, "finance", False)]:
            await (await open_form(run, user)).complete(user, {"approved": approved})
        return await ids_when_ended(first, second)


def audit_logs(run: Run) -> list[list[str]]:
    """Returns the events of each user task: the assignee for assignments, otherwise the type of event."""
    return sorted([it.owner.user if it.owner else it.kind for it in task.log] for task in details_of(run, UserTask))


def test_deputies_answer_and_a_rejection_ends_the_rest(client: Client) -> None:
    """The audit log contains the reassignment; an open user task is cancelled when another approver rejects."""
    approved, rejected = map(client.run_by_id, asyncio.run(play()))

    assert audit_logs(approved) == sorted([name, f"{name}-deputy", "completed"] for name in APPROVERS)
    assert (approved.result(), tasks_of(approved)) == ("paid 1", ["pay"])

    assert audit_logs(rejected) == [["boss", "cancelled"], ["finance", "completed"], ["legal", "completed"]]
    [task] = details_of(rejected, Task)
    assert (task.name, task.attempts[-1].output.str) == ("send-back", "sent 2 back")  # type: ignore[union-attr]
    with pytest.raises(RunFailed) as failure:
        rejected.result()
    assert (failure.value.status, failure.value.name) == ("EXCEPTION", "rejected")
