"""Limits on how many tasks run at a time, and how many start in a period, with real workers."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from littlehorse._connection.admin.admin_pb2 import ListLimitUseRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.client import Client, InvalidRequest, Limit
from littlehorse.model import ListTaskRunsRequest, TaskStatus
from littlehorse.testing import Server
from tests.server.limits.conftest import charge
from tests.server.limits.soak.counts import most_in_a_period
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.support.driver import Client as WireClient

CUSTOMERS = ("a", "b", "c")


class Bank:
    """The function of a task that counts how many of its calls run at the same time. The first wait for each other."""

    def __init__(self, expected: int = 1) -> None:
        self.expected = expected
        self.is_full = asyncio.Event()
        self.running: Counter[str] = Counter()
        self.most: Counter[str] = Counter()

    async def charge(self, customer: str, urgency: int) -> str:
        """Takes a moment, so that calls overlap."""
        for name in (customer, "all"):
            self.running[name] += 1
            self.most[name] = max(self.most[name], self.running[name])
        if self.running["all"] == self.expected:
            self.is_full.set()
        await asyncio.wait_for(self.is_full.wait(), timeout=30)
        await asyncio.sleep(urgency / 1000)
        for name in (customer, "all"):
            self.running[name] -= 1
        return customer


def test_no_more_tasks_run_than_allowed(wire: WireClient) -> None:
    """04/L-5: in total, and for each customer; all are executed in the end."""
    bank = Bank(expected=4)
    with Client() as client:
        client.put_limit(Limit("bank", task=charge, running=4))
        client.put_limit(Limit("customer", task=charge, by="customer", running=2))
        runs = [client.start("order", inputs={"customer": name, "urgency": 20}) for name in CUSTOMERS * 12]
        for _ in range(2):
            wire.serve("charge", bank.charge)
        for run in runs:
            run.result(timeout=30)
    assert bank.most["all"] == 4
    assert max(bank.most[name] for name in CUSTOMERS) == 2


def test_no_more_tasks_start_than_allowed(wire: WireClient) -> None:
    """04/L-6: any period has at most so many starts."""
    bank = Bank()
    with Client() as client:
        client.put_limit(Limit("mails", task=charge, starts="3/400ms"))
        runs = [client.start("order", inputs={"customer": "a", "urgency": 0}) for _ in range(10)]
        wire.serve("charge", bank.charge)
        for run in runs:
            run.result(timeout=30)
    # The times are those of the claims, because a busy worker may begin tasks at once that it got one after another.
    tasks = [wire.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results[0] for run in runs]
    assert most_in_a_period((task.attempts[0].start_time.ToMilliseconds() for task in tasks), 400) <= 3


def test_the_permit_of_a_lost_worker_returns(lh_server: Server, wire: WireClient) -> None:
    """04/L-5: when its task times out, the next one starts."""
    with Client() as client:
        client.put_limit(Limit("bank", task=charge, running=1))
        for key in ("first", "second"):
            client.start("order", key=key, inputs={"customer": "a", "urgency": 0})
        assert wire.take("charge").task_run_id.wf_run_id.id == "first"
        lh_server.skip(seconds=61, patience=0.1)
        assert wire.take("charge").task_run_id.wf_run_id.id == "second"


def test_a_limit_can_be_changed_while_tasks_wait(wire: WireClient) -> None:
    """04/L-4: a higher number lets more of them start, and so does the deletion of the limit."""
    with Client() as client:
        client.put_limit(Limit("bank", task=charge, running=1))
        runs = [client.start("order", inputs={"customer": "a", "urgency": 0}) for _ in range(4)]

        def started() -> int:
            lists = (wire.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)) for run in runs)
            return sum(task.status == TaskStatus.TASK_RUNNING for found in lists for task in found.results)

        async def endless_charge(customer: str, urgency: int) -> str:
            await asyncio.Event().wait()
            return customer

        def waiting() -> int:
            return sum(use.waiting for use in admin.call("ListLimitUse", ListLimitUseRequest(), DEADLINE_SECONDS).uses)

        admin = AdminClient(wire.config.establish_channel())
        wire.serve("charge", endless_charge)
        eventually(lambda: (started(), waiting()) == (1, 3), "one task runs, and three wait")
        client.put_limit(Limit("bank", task="charge", running=2))
        eventually(lambda: (started(), waiting()) == (2, 2), "two tasks run, and two wait")
        client.delete_limit("bank")
        eventually(lambda: started() == 4, "all tasks run")


@pytest.mark.parametrize(
    ("limit", "reason"),
    [
        (Limit("x", task="charge", by="customer"), "would not use customer"),
        (Limit("x", task="charge", starts="200000/1m"), "100000 starts"),
        (Limit("x", task="charge", starts="2/1000d"), "366 days"),
        (Limit("x", task="charge", running=1, by="shop"), "no input 'shop'"),
    ],
)
def test_numbers_that_cannot_work_are_refused(wire: WireClient, limit: Limit, reason: str) -> None:
    """04/L-1: the error names the reason."""
    with Client() as client, pytest.raises(InvalidRequest, match=reason):
        client.put_limit(limit)


@pytest.mark.parametrize("starts", ["10", "0/1m", "10/0s", "10/1 month", "-1/1m", ""])
def test_a_rate_is_a_number_and_a_period(starts: str) -> None:
    """A mistake is found before the limit is sent."""
    with pytest.raises(ValueError, match="start"):
        Limit("x", task="charge", starts=starts).to_message()
    with pytest.raises(ValueError, match="running"):
        Limit("x", task="charge", running=0).to_message()


def test_a_limit_is_read_as_it_was_written() -> None:
    """Periods get the largest unit that fits."""
    for starts in ("10/1m", "5/90s", "1/250ms", "100/2d"):
        limit = Limit("x", task="charge", by="customer", running=3, starts=starts)
        assert Limit.from_message(limit.to_message()) == limit
