"""The calls of `start_many`, as a server sees them that is slow, overloaded or unavailable."""

from __future__ import annotations

import asyncio
import gc
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import grpc
import pytest

from littlehorse.client import AsyncClient, AsyncRun, Client, ClientError, InvalidRequest, Run, Unreachable
from littlehorse.client.synchronous.bulk_start import BATCH_BYTES
from littlehorse.client_interceptors import STATUS_DETAILS_HEADER
from littlehorse.config import LHConfig
from littlehorse.model import LittleHorseServicer, RunWfRequest, WfRun, WfSpec, add_LittleHorseServicer_to_server
from tests.worker.fake_server import RETRY_SOON

SECONDS = 60


class FakeServer(LittleHorseServicer):
    """Records the ids of the runs that it starts. `before` is called for each request, and may refuse it."""

    def __init__(self) -> None:
        self.started: list[str] = []
        self.before: Callable[[str, Any], object] = lambda id, context: None
        self.server = grpc.server(ThreadPoolExecutor(16))
        add_LittleHorseServicer_to_server(self, self.server)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def RunWf(self, request: RunWfRequest, context: Any) -> WfRun:
        self.before(request.id, context)
        self.started.append(request.id)
        return WfRun()

    def GetLatestWfSpec(self, request: Any, context: Any) -> WfSpec:
        return WfSpec()


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeServer]:
    """The server of the environment. Batches do not depend on the speed of the machine."""
    server = FakeServer()
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    monkeypatch.setenv("LHC_API_PORT", server.address.rpartition(":")[2])
    set_batch_seconds(monkeypatch, 10 * SECONDS)
    yield server
    server.server.stop(None).wait()


def set_batch_seconds(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Sets the time after which a batch is sent although it is not full."""
    for variant in ("synchronous", "asynchronous"):
        monkeypatch.setattr(f"littlehorse.client.{variant}.bulk_start.BATCH_SECONDS", seconds)


@dataclass
class Starter:
    """Calls `start_many` of either client."""

    is_async: bool

    def __call__(self, values: Iterable[Any], config: LHConfig | None = None, concurrency: int = 4) -> list[Any]:
        """Starts a run for each value, with its position as key; returns the outcomes."""
        client: Any = (AsyncClient if self.is_async else Client)(config)
        items = (client.workflow("any", key=key).prepare(value=value) for key, value in enumerate(values))

        async def start() -> Any:
            async with client:
                return await client.start_many(items, concurrency=concurrency, return_exceptions=True)

        if self.is_async:
            return list(asyncio.run(start()))
        with client:
            return list(client.start_many(items, concurrency=concurrency, return_exceptions=True))


@pytest.fixture(params=[False, True], ids=["synchronous", "asyncio"])
def start(request: pytest.FixtureRequest) -> Starter:
    """Each client."""
    return Starter(request.param)


def are_runs(outcomes: list[Any]) -> list[bool]:
    """Returns for each outcome whether it is a run."""
    return [isinstance(outcome, (Run, AsyncRun)) for outcome in outcomes]


def unsent_counts(server: FakeServer, start: Starter, values: list[Any], concurrency: int) -> list[int]:
    """Returns for each item how many before it had not been started when it was taken from its generator."""
    counts = []

    def observed() -> Iterator[Any]:
        for position, value in enumerate(values):
            counts.append(position - len(server.started))
            yield value

    assert all(are_runs(start(observed(), concurrency=concurrency)))
    return counts


def test_calls_are_concurrent_and_bounded(server: FakeServer, start: Starter) -> None:
    """The server answers only when it has four calls."""
    barrier = threading.Barrier(4)
    server.before = lambda id, context: barrier.wait(SECONDS)
    assert unsent_counts(server, start, [0] * 12, concurrency=4) == [0, 1, 2, 3] * 3


def test_large_inputs_make_small_batches(server: FakeServer, start: Starter) -> None:
    """Memory is bounded in bytes, too."""
    assert unsent_counts(server, start, ["x" * (BATCH_BYTES // 2)] * 4, concurrency=100) == [0, 1, 0, 1]


def test_items_of_a_slow_generator_do_not_wait(
    server: FakeServer, start: Starter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/E-1465. Every generator is slow for this setting."""
    set_batch_seconds(monkeypatch, 0)
    assert unsent_counts(server, start, [0] * 3, concurrency=100) == [0, 0, 0]


@dataclass
class Input:
    """An input that can be referred to weakly."""

    number: int


def test_outcomes_keep_no_inputs(server: FakeServer, start: Starter) -> None:
    """Neither a run does, nor an error through its traceback."""
    server.before = lambda id, context: int(id) % 2 and context.abort(grpc.StatusCode.INVALID_ARGUMENT, "odd")
    references = []

    def inputs() -> Iterator[Input]:
        for number in range(8):
            references.append(weakref.ref(value := Input(number)))
            yield value

    outcomes = start(inputs())
    gc.collect()
    assert [isinstance(outcome, InvalidRequest) for outcome in outcomes] == [False, True] * 4
    assert [reference() for reference in references] == [None] * 8


@pytest.mark.parametrize("retries", [True, False])
def test_refused_calls_are_repeated_with_their_key(
    server: FakeServer, start: Starter, monkeypatch: pytest.MonkeyPatch, retries: bool
) -> None:
    """09/PY-14: a quota or an overload delays items, unless retries are switched off."""
    monkeypatch.setenv("LHC_GRPC_RESOURCE_EXHAUSTED_RETRY", str(retries))
    refusals = {"1": 1, "2": 3}

    def refuse(id: str, context: Any) -> None:
        if refusals.get(id):
            refusals[id] -= 1
            context.set_trailing_metadata([(STATUS_DETAILS_HEADER, RETRY_SOON)])
            context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "Quota exceeded")

    server.before = refuse
    outcomes = start(range(6))
    assert are_runs(outcomes) == [True, retries, retries, True, True, True]
    assert sorted(server.started) == list("012345" if retries else "0345")
    assert retries or (isinstance(outcomes[1], ClientError) and "Quota exceeded" in str(outcomes[1]))


@pytest.mark.parametrize("code", [grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED])
def test_nothing_is_sent_after_an_outage(server: FakeServer, start: Starter, code: grpc.StatusCode) -> None:
    """Each further batch could take until its deadline. The errors distinguish unsent items from uncertain ones."""
    server.before = lambda id, context: id == "5" and context.abort(code, "gone")
    outcomes = start(range(12))
    assert are_runs(outcomes) == [True] * 5 + [False, True, True] + [False] * 4
    assert len(server.started) == 7
    assert "not started" not in str(outcomes[5])
    assert all(isinstance(error, Unreachable) and "was not started" in str(error) for error in outcomes[8:])


def test_calls_that_reach_no_server_go_to_another(
    server: FakeServer, start: Starter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As single starts do."""
    first = FakeServer()
    monkeypatch.setattr("littlehorse.config.order_of_process", list)
    monkeypatch.setenv("LHC_API_HOST", f"{first.address}, {server.address}")
    with LHConfig() as config:
        assert config.bootstrap_server == first.address
        first.server.stop(None).wait()
        assert all(are_runs(start(range(10), config)))
    assert sorted(server.started) == list("0123456789")
