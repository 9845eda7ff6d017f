"""The diagram of a workflow says where its runs wait, how long its steps take, and which branches the runs take."""

from __future__ import annotations

import asyncio
import os
import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.diagram import sample as sampling
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.client import Client
from littlehorse.durable import ask, task, workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.diagram.geometry import Shape, boxes, check, only

__all__ = ["server"]
STORED_RUNS = int(os.environ.get("LH_TEST_STORED_RUNS", "400"))
HOUR_MS = 3_600_000


@dataclass
class Approval:
    """A form."""

    approved: bool


@task
async def book() -> None:
    """A step."""


async def approve(department: str) -> bool:
    """Has one node for both departments."""
    return (await ask(Approval, group=department)).approved


@workflow
async def bill() -> str:
    """Waits for two departments."""
    answers = await asyncio.gather(approve("finance"), approve(department="legal"))
    if not all(answers):
        return "rejected"
    await book()
    return "paid"


@workflow
async def triage(size: int) -> str:
    """Only its results tell some of its ways apart."""
    if size < 3:
        return "too small"
    if size % 2:
        await book()
        return "booked"
    if size > 7:
        return "too large"
    return "ignored"


@workflow
async def computed(size: int) -> int:
    """Neither its steps nor its result show whether a run has returned at the first statement or at the last."""
    if size < 3:
        return size + 1
    if size % 2:
        await book()
        return size + 2
    return size + 3


@workflow
async def trivial() -> None:
    """Is stored many times."""


class Counting(ServerClient):
    """Counts the calls, and the runs that the server has examined for them."""

    def __init__(self, server: Server) -> None:
        super().__init__(ServerTarget(server.address))
        self.cost = Counter[str]()

    def call(self, rpc: str, request: Any) -> Any:
        self.cost["calls"] += 1
        return super().call(rpc, request)

    def call_admin(self, rpc: str, request: Any) -> Any:
        response = super().call_admin(rpc, request)
        self.cost.update(calls=1, examined=getattr(response, "looked_at", 0))
        return response


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client, while the workers run."""
    loop, workers = EventLoopThread(), server.workers(bill, triage, computed, trivial)
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def view(server: Server, client: Client, kind: str, cost: Counter[str] | None = None, **fields: str) -> Any:
    """Returns a view that is computed from all acknowledged writes, without any cache."""
    client.count_runs(trivial, status="HALTED")  # a search flushes the stores
    reader = Counting(server)
    try:
        return VIEWS[kind](reader, Query({name: [text] for name, text in ({"version": "0.0"} | fields).items()}))
    finally:
        (Counter() if cost is None else cost).update(reader.cost)
        reader.close()


def shares_of(diagram: Shape, numbers: Any) -> list[float | None]:
    """Returns the share of each "yes", in the order of reading."""
    return [numbers["branches"].get(it["decision"], {}).get("yes") for it in boxes(diagram, "yes", "label")]


def run_all(client: Client, function: Any, sizes: list[int]) -> list[Any]:
    """Returns the results of one run for each size."""
    return [run.result(DEADLINE_SECONDS) for run in [client.start(function, size) for size in sizes]]


def test_shares_are_those_of_plain_python(server: Server, client: Client) -> None:
    """08/E-6801, E-6802. The diagram of each run ends at its result."""
    sizes = [*range(10), *random.Random(1).choices(range(10), k=10)]
    runs = [client.start(triage, size) for size in sizes]
    results = [run.result(DEADLINE_SECONDS) for run in runs]
    diagram, numbers = (view(server, client, kind, name="triage") for kind in ("diagram", "steps"))
    check(diagram)
    expected, remaining = [], sizes
    for test in (lambda size: size < 3, lambda size: size % 2, lambda size: size > 7):
        expected.append(sum(map(test, remaining)) / len(remaining))
        remaining = [size for size in remaining if not test(size)]
    assert (shares_of(diagram, numbers), numbers["runs"], numbers["isSample"]) == (expected, len(sizes), False)
    assert [it["kind"] for it in boxes(diagram, shape="dot")] == ["start"]
    for result, run in dict(zip(results, runs, strict=True)).items():
        ends = [it for it in boxes(view(server, client, "diagram", id=run.id)) if it.get("kind") == "return"]
        assert (len(ends), [it["title"] for it in ends if it["isTaken"]]) == (4, [result])


def test_a_decision_that_runs_have_not_recorded_has_no_shares(server: Server, client: Client) -> None:
    """08/E-6801. The runs whose way is known would make it 0 % and 100 %."""
    run_all(client, computed, [3, 5])
    diagram = view(server, client, "diagram", name="computed")
    assert shares_of(diagram, view(server, client, "steps", name="computed")) == [0, 1]
    run_all(client, computed, [1, 4])
    assert shares_of(diagram, view(server, client, "steps", name="computed")) == [None, None]


def test_the_department_that_holds_the_runs_is_the_slowest_step(
    server: Server, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-6800. Although none of them has left it, and although both departments share one node of a helper."""
    monkeypatch.setattr("time.time_ns", lambda: int(server.now().timestamp() * 1e9))
    for _ in range(12):
        client.start(bill)
    eventually(lambda: len(list(client.user_tasks())) == 24, "all forms are open")
    began = server.now().timestamp() * 1000
    server.skip(timedelta(hours=1))
    for form in client.user_tasks(group="finance"):
        form.complete("clerk", Approval(True))
    server.skip(timedelta(hours=2))
    diagram = view(server, client, "diagram", name="bill")
    check(diagram)
    finance, legal = boxes(diagram, "approval")
    assert (finance["about"], legal["about"]) == ("waits for finance", "waits for legal")
    assert only(diagram, "paid")["kind"] == only(diagram, "rejected")["kind"] == "return"

    for most, is_sample in ((100, False), (5, True)):
        monkeypatch.setattr(sampling, "RUNS_MAX", most)
        numbers = view(server, client, "steps", name="bill")
        answered, waiting = numbers["cards"][finance["card"]], numbers["cards"][legal["card"]]
        assert (numbers["slowest"], numbers["isSample"], numbers["isOpenSample"]) == (legal["card"], *[is_sample] * 2)
        assert (answered["here"], answered["usual"] // HOUR_MS, answered["slow"] // HOUR_MS) == (0, 1, 1)
        assert (waiting["here"], waiting["usual"], waiting["assignees"]) == (12, None, [{"name": "legal", "share": 1}])
        assert began - HOUR_MS < waiting["longestSince"] <= waiting["usualSince"] <= began

    of_last_hour = view(server, client, "steps", name="bill", hours="1")
    assert (of_last_hour["runs"], of_last_hour["cards"][legal["card"]]["here"]) == (0, 12)


def test_the_cost_does_not_grow_with_the_stored_runs(
    server: Server, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-8240. The view says of which runs it has a sample. LH_TEST_STORED_RUNS sets the larger number."""
    monkeypatch.setattr(sampling, "RUNS_MAX", 10)
    monkeypatch.setattr(sampling, "EXAMINED_MAX", 50)
    for runs, population, has_older in ((20, 20, False), (STORED_RUNS - 20, 50, True)):
        started = client.start_many(client.workflow(trivial).prepare() for _ in range(runs))
        assert len(list(client.as_completed(started, timeout=DEADLINE_SECONDS + runs))) == runs
        cost = Counter[str]()
        numbers = view(server, client, "steps", cost, name="trivial")
        assert (numbers["runs"], numbers["population"], numbers["hasOlder"]) == (10, population, has_older)
        # One call for each sampled run.
        assert (cost["calls"] <= 30, cost["examined"]) == (True, population), cost
