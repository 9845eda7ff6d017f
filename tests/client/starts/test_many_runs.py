"""Starts many runs and jobs on a server, and waits for them."""

from __future__ import annotations

import asyncio
import pickle
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from littlehorse.client import (
    AsyncClient,
    Client,
    ClientError,
    Conflict,
    InvalidRequest,
    Limit,
    NotFound,
    PreparedStart,
    Run,
    RunFailed,
    StartsFailed,
    TimedOut,
)
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, task, workflow
from littlehorse.model import PutTenantRequest
from littlehorse.testing import Server, until
from littlehorse.testing.plugin import set_environment
from tests.client.workflows import RECEIPT, Receipt

pytestmark = pytest.mark.usefixtures("lh_server")

SECONDS = 100


@task
async def invert(number: int) -> float:
    """Fails for 0."""
    return 1 / number


@workflow
async def double(number: int) -> int:
    """Needs no worker."""
    return 2 * number


def join(words: list[str]) -> str:
    """A task without a decorator, which no worker executes here."""
    return " ".join(words)


@pytest.fixture
def client(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client of a server that has `double`. Its batches do not depend on the speed of the machine."""
    monkeypatch.setattr("littlehorse.client.synchronous.completion.CALL_SECONDS_MIN", SECONDS)
    monkeypatch.setattr("littlehorse.client.synchronous.bulk_start.BATCH_SECONDS", SECONDS)
    deploy(double)
    with Client() as client:
        yield client


@pytest.mark.parametrize("count", [0, 1, 25])
def test_runs_have_the_order_of_their_items(client: Client, count: int) -> None:
    """And `as_completed` yields each once. A second call with the same keys starts nothing."""

    def start() -> list[Run[int]]:
        items = (client.workflow(double, key=f"n/{number}").prepare(number) for number in range(count))
        return client.start_many(items, concurrency=10)

    runs = start()
    results = [(run, run.result()) for run in client.as_completed(iter(runs), timeout=SECONDS)]
    assert len(results) == count
    assert dict(results) == {run: 2 * number for number, run in enumerate(runs)}
    assert all(run.is_new for run in runs)
    assert [(run.id, run.is_new) for run in start()] == [(run.id, False) for run in runs]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_ten_thousand_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """They have a server of their own, because deleting them would take longer than the test."""
    with Server() as server:
        set_environment(server, monkeypatch)
        deploy(double)
        with Client() as client:
            runs = client.start_many(client.workflow(double).prepare(number) for number in range(10_000))
            results = {run: run.result() for run in client.as_completed(runs)}
    assert [results[run] for run in runs] == list(range(0, 20_000, 2))


def test_jobs_and_runs_with_asyncio(lh_server: Server) -> None:
    """Each job has its own options. A failed one is yielded like the others."""

    async def run() -> None:
        async with AsyncClient() as client, lh_server.workers(invert, double):
            items: list[Any] = [client.task(invert, key=n, timeout=100 + n % 2).prepare(number=n) for n in range(20)]
            failed, *runs = await client.start_many([*items, client.workflow(double).prepare(4)], concurrency=8)
            results = {}
            async for run in client.as_completed([failed, *runs], timeout=SECONDS):
                try:
                    results[run] = await run.result()
                except RunFailed as error:
                    results[run] = "division by zero" in str(error)
            assert results.pop(failed) is True
            assert [results[run] for run in runs] == [*(1 / number for number in range(1, 20)), 8]
            assert not any(run.is_new for run in await client.start_many(items))

    asyncio.run(run())


@pytest.mark.usefixtures("workflows")
def test_each_item_has_its_own_error(client: Client) -> None:
    """It is the one that a single start raises. Items before and after it start."""
    client.start("doomed", key="taken")
    client.start("payment", inputs={"reference": "a"})
    client.put_limit(Limit("one", workflow="payment", running=1, when_full="refuse"))
    until(lambda: isinstance(client.start_many([payment(client)], return_exceptions=True)[0], Conflict), seconds=60)
    untyped: Any = double
    failing: list[tuple[PreparedStart[Any], type[Exception], str]] = [
        (client.workflow("missing").prepare(), NotFound, "missing"),
        (client.task("missing").prepare(), NotFound, "missing"),
        (client.workflow(untyped).prepare(), TypeError, "number"),
        (client.workflow(double, key="").prepare(1), ValueError, "key is empty"),
        (client.workflow(double, key="taken").prepare(1), Conflict, "belongs to a run of doomed"),
        (client.workflow("echo").prepare(unknown=1), InvalidRequest, "unknown"),
        (client.workflow("echo").prepare(item="x" * 3_500_000), ClientError, "item has 3500005 bytes"),
        (payment(client), Conflict, "one"),
    ]
    good = client.workflow(double).prepare(1)
    with pytest.raises(StartsFailed, match=r"8 of 17 starts have failed, the first at position 1: .*missing") as raised:
        client.start_many([good, *(each for item, _, _ in failing for each in (item, good))])
    outcomes = raised.value.outcomes
    assert len({run.id for run in outcomes[::2] if run.result() == 2}) == 9
    assert list(raised.value.errors.values()) == outcomes[1::2]
    for error, (_, kind, text) in zip(outcomes[1::2], failing, strict=True):
        assert isinstance(error, kind)
        assert text in str(error)
    assert str(pickle.loads(pickle.dumps(raised.value))) == str(raised.value)


def payment(client: Client) -> PreparedStart[Any]:
    """Returns a run that waits for an event."""
    return client.workflow("payment").prepare(reference="b")


def test_the_first_item_with_a_key_applies(client: Client) -> None:
    """The others join its run, and each of them is yielded."""
    joining: dict[str, Any] = {"if_open": "join", "if_ended": "join"}
    runs = client.start_many(client.workflow(double, key=number % 3, **joining).prepare(number) for number in range(9))
    assert [run.is_new for run in runs] == [True] * 3 + [False] * 6
    assert sorted(run.result() for run in client.as_completed([*runs, runs[0]])) == [0] * 4 + [2] * 3 + [4] * 3


@pytest.mark.usefixtures("workflows")
def test_a_workflow_by_its_name(client: Client) -> None:
    """Its inputs get their declared types, as in `start`."""
    (run,) = client.start_many([client.workflow("echo").prepare(receipt=RECEIPT, tags=["a", "b"])])
    assert (run.result(Receipt), run.variable("tags")) == (RECEIPT, ["a", "b"])
    assert client.workflow("echo", key=1)(item="milk").variable("item") == "milk!"
    with pytest.raises(TypeError, match="its inputs need names"):
        client.workflow("echo").prepare("milk")


def test_deleted_definitions_are_registered_again(client: Client, lh_server: Server) -> None:
    """A job is then converted a second time, but never with the value of another item."""
    client.run_task(join, [])
    lh_server.forget_everything()
    shared = ["a"]

    def items() -> Iterator[PreparedStart[Any]]:
        yield client.task(join).prepare(["own"])
        yield client.task(join).prepare(shared)
        shared[0] = "b"
        yield client.task(join).prepare(shared)

    own, changed, last = client.start_many(items(), return_exceptions=True)
    assert [run.variable("words") for run in (own, last) if isinstance(run, Run)] == [["own"], ["b"]]
    assert "words was changed" in str(changed)


def test_an_error_of_the_generator_is_raised(client: Client) -> None:
    """All items before it have started, which a note says."""
    with pytest.raises(ZeroDivisionError) as raised:
        client.start_many(client.workflow(double, key=number).prepare(1 // (3 - number)) for number in range(5))
    assert raised.value.__notes__ == ["start_many has started 3 of the 3 items before this error"]
    assert client.run(2).result() == 2


def test_mistakes_are_named(client: Client) -> None:
    """Arguments in place of items, an item of another client, an error in place of a run."""
    with pytest.raises(TypeError, match="takes no int: make its items with"):
        client.start_many([1])  # type: ignore[list-item]
    with Client() as other, pytest.raises(ValueError, match="another client"):
        client.start_many([other.workflow(double).prepare(1)])
    with pytest.raises(ValueError, match="concurrency is 0"):
        client.start_many([], concurrency=0)
    with pytest.raises(TypeError, match="takes objects of the class Run, not NotFound"):
        client.as_completed([NotFound("none")])  # type: ignore[list-item]


@pytest.mark.usefixtures("workflows")
def test_every_kind_of_end_is_yielded(client: Client) -> None:
    """Also a cancellation and a deletion. A stopped run has not ended."""
    cancelled, deleted, stopped, waiting = client.start_many([payment(client)] * 4)
    failed = client.start("doomed")
    cancelled.cancel()
    deleted.delete()
    stopped.stop()
    cancelled.wait(SECONDS)
    ended: list[Run] = []
    with pytest.raises(TimedOut, match=f"2 of 5 runs have not ended within 0 s, such as {waiting.id}: .*paid"):
        ended.extend(client.as_completed([waiting, cancelled, deleted, stopped, failed], timeout=0))
    assert ended == [cancelled, deleted, failed]
    with pytest.raises(NotFound):
        deleted.result()


def test_runs_of_several_tenants_and_threads(client: Client) -> None:
    """Each run is read through its own client, and threads that share a client get their own results."""
    with LHConfig() as config:
        config.stub().PutTenant(PutTenantRequest(id="many-runs"))
        config.load({"LHC_TENANT_ID": "many-runs"})
        deploy(double, config=config)
        clients = [client, Client(config)]

        def results(key: int) -> list[int]:
            runs = [
                each.start_many([each.workflow(double, key=key).prepare(key + n)])[0] for n, each in enumerate(clients)
            ]
            return sorted(run.result() for run in client.as_completed(runs, timeout=SECONDS))

        with ThreadPoolExecutor(4) as threads:
            assert list(threads.map(results, range(8))) == [[2 * key, 2 * key + 2] for key in range(8)]
