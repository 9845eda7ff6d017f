"""An outage is noticed however its runs retry, and occasional failures are not (04/E-5470)."""

import asyncio
from random import Random

import pytest

from littlehorse.client import Client
from littlehorse.durable import Backoff, workflow
from littlehorse.testing import Server
from tests.client.retries.bank import CARD, bank, charge, failing_tasks, payment
from tests.client.retries.test_retry_now import client as client


@workflow
async def patient_payment(order: int) -> None:
    while True:
        try:
            await charge.with_options(retries=0)(order, CARD)
            break
        except ConnectionError:
            await asyncio.sleep(3600)
    await asyncio.sleep(30 * 86_400)


@workflow
async def optional_payment(order: int) -> bool:
    try:
        await charge.with_options(retries=0)(order, CARD)
    except ConnectionError:
        return False
    return True


@pytest.mark.parametrize("flow", [payment, patient_payment], ids=["retries", "catches"])
@pytest.mark.parametrize(
    ("pattern", "is_failing"),
    [
        ("x" * 4, False),
        ("." * 30 + "x" * 6, True),
        ("x." * 15, True),
        ("".join(Random(0).choices("x.", [1, 6], k=70)), False),
    ],
    ids=["few", "total", "one-of-two-banks", "occasional"],
)
def test_an_outage_is_noticed_within_a_minute(
    lh_server: Server, client: Client, flow, pattern: str, is_failing: bool
) -> None:
    """Each `x` is an order whose bank is down. The alarm ends with the outage, although the runs stay open."""
    bank.refused |= {order for order, mark in enumerate(pattern) if mark == "x"}
    with lh_server.workers(flow):
        for order in range(len(pattern)):
            client.start(flow, order, key=f"order-{order:02}")
        lh_server.skip(seconds=45)
        found = failing_tasks(client)
        assert [(task.calls, task.workflows) for task in found] == [(len(bank.refused), [flow.name])] * is_failing
        assert all(task.caught_calls == task.calls * (flow is patient_payment) for task in found)
        assert all("ConnectionError" in task.error and CARD not in task.error for task in found)
        bank.refused.clear()
        lh_server.skip(hours=2)
    assert failing_tasks(client) == []


def test_a_small_bank_is_noticed_by_its_repeated_failures(lh_server: Server, client: Client) -> None:
    bank.refused |= set(range(0, 50, 10))
    with lh_server.workers(charge):
        for order in range(50):
            client.run_task(charge.with_options(backoff=Backoff()), order, CARD)
        lh_server.skip(seconds=45)
    assert [task.calls for task in failing_tasks(client)] == [5]


def test_an_error_that_its_runs_have_dealt_with_is_no_outage(lh_server: Server, client: Client) -> None:
    bank.refused |= set(range(10))
    with lh_server.workers(optional_payment):
        for order in range(10):
            client.start(optional_payment, order)
        lh_server.skip(seconds=45)
    assert failing_tasks(client) == []
