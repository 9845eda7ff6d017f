"""On a server, a run sees its events in the order of their arrival, and its cancellation where it can handle it."""

import asyncio
import contextlib
import threading
from collections.abc import Iterator

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.durable import on, receive, shielded, task, workflow
from littlehorse.testing import Server, until

LEDGER: list[str] = []
MAY_END = threading.Event()


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    LEDGER.clear()
    MAY_END.clear()
    with Client() as client:
        yield client


@workflow
async def invoice() -> list[int]:
    seen: list[int] = []

    @on("note")
    def note(number: int) -> None:
        seen.append(number)

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(3600):
            while True:
                seen.append(await receive("instalment", int))
    return seen


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_late_worker_sees_events_and_a_deadline_in_their_order(
    lh_server: Server, client: Client, is_stopped: bool
) -> None:
    """03/E-2900"""
    with lh_server.workers(invoice):
        run = client.start(invoice)
        lh_server.skip()
    if is_stopped:
        run.stop()
    for number, name in enumerate(["instalment", "instalment", "note", "instalment", "note", "note", "instalment"]):
        run.send_event(name, number)
    lh_server.skip(hours=2, patience=0.01)
    run.send_event("instalment", -1)
    if is_stopped:
        run.resume()
    with lh_server.workers(invoice):
        assert run.result(timeout=60) == list(range(7))


@workflow
async def keyed_invoice(late_count: int) -> list[int | str]:
    seen: list[int | str] = []

    @on("note")
    def note(number: int) -> None:
        seen.append(number)

    try:
        async with asyncio.timeout(3600):
            await receive("opened", int)
            while True:
                seen.append(await receive("transfer", int, key="invoice-7"))
    except TimeoutError:
        seen.append("overdue")
    return seen + [await receive("transfer", int, key="invoice-7") for _ in range(late_count)]


@pytest.mark.parametrize("late", [[], [-1, -2]])
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_late_worker_sees_the_events_of_a_key_in_their_order(
    lh_server: Server, client: Client, is_stopped: bool, late: list[int]
) -> None:
    """03/E-2904"""
    with lh_server.workers(keyed_invoice):
        run = client.start(keyed_invoice, len(late))
        lh_server.skip()
    if is_stopped:
        run.stop()
    run.send_event("opened", 0)
    for number, name in enumerate(["transfer", "transfer", "note", "transfer", "note", "note", "transfer"]):
        lh_server.skip(seconds=1, patience=0.01)
        if name == "note":
            run.send_event(name, number)
        else:
            client.send_event(name, "invoice-7", number)
    lh_server.skip(hours=2, patience=0.01)
    for number in late:
        client.send_event("transfer", "invoice-7", number)
    if is_stopped:
        run.resume()
    with lh_server.workers(keyed_invoice):
        assert run.result(timeout=60) == [*range(7), "overdue", *late]


@task
def charge() -> None:
    LEDGER.append("begun")
    assert MAY_END.wait(60)
    LEDGER.append("charge")


@task
async def refund() -> None:
    LEDGER.append("refund")


@workflow
async def order(shape: str) -> str:
    try:
        await charge()
    except KeyError if shape == "unguarded" else BaseException:  # noqa: B030
        await refund()
        if shape == "guarded":
            raise
    return "returned"


@pytest.mark.parametrize(
    ("shape", "status", "ledger"),
    [("guarded", "EXCEPTION", ["refund"]), ("swallowed", "EXCEPTION", ["refund"]), ("unguarded", "COMPLETED", [])],
)
def test_a_payment_that_outlasts_a_cancellation_is_undone_or_completes_the_run(
    lh_server: Server, client: Client, shape: str, status: str, ledger: list[str]
) -> None:
    """03/E-2901, E-2902"""
    with lh_server.workers(order):
        run = client.start(order, shape)
        until(lambda: LEDGER)
        run.cancel()
        MAY_END.set()
        assert (run.wait(timeout=60), LEDGER[2:]) == (status, ledger)


@workflow
async def refund_later() -> None:
    await asyncio.sleep(60)
    await refund()


async def compensation(in_child: bool) -> None:
    with shielded():
        if in_child:
            await asyncio.gather(refund_later())
        else:
            await asyncio.sleep(60)
            await refund()
    await refund()


@workflow
async def compensating(in_child: bool) -> None:
    await compensation(in_child)


@workflow(name="compensating")
async def compensating_differently(in_child: bool) -> None:
    await compensation(in_child)
    await charge()


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("in_child", [False, True])
def test_only_force_ends_a_shielded_block_also_after_a_migration(
    lh_server: Server, client: Client, in_child: bool, force: bool
) -> None:
    """03/E-2903"""
    with lh_server.workers(compensating):
        run = client.start(compensating, in_child)
        lh_server.skip()
    with lh_server.workers(compensating_differently):
        assert run.migrate()
        run.cancel(force=force)
        lh_server.skip(minutes=2)
        with pytest.raises(RunFailed) as failed:
            run.result(timeout=60)
    assert (failed.value.name, LEDGER) == ("cancelled", [] if force else ["refund"])
