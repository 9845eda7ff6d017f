"""A replay restores the state in a worker's memory, or fails; an agent of 0.4.0 warns (11/E-6618, E-6619)."""

import asyncio
import csv
import gc
import io
import itertools
import json
import queue
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import pytest

from littlehorse._definitions.spec_schemas import AGENT_SETTINGS, REFUSES_LOSSES
from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.in_memory import ToolApproval
from littlehorse.config import LHConfig
from littlehorse.model import GetLatestWfSpecRequest
from littlehorse.testing import World
from tests.agents.earlier_runs.replays import Change, replay
from tests.agents.provider import Provider
from tests.agents.resources import close_resources as close_resources
from tests.agents.resources import closed_later
from tests.agents.runs import (
    PATIENT,
    Crashes,
    answer,
    deploy_as_before,
    in_event_loop,
    log_of,
    report_of_loss,
    started,
    with_both_rules,
)


@pytest.fixture(scope="module", autouse=True)
def collected_resources() -> Iterator[None]:
    """Collects the files and connections that these tests leave open, whose warnings would fail a later test."""
    yield
    gc.collect()


class Sample:
    """An object without a JSON form."""


class Report:
    """An object with data that can be closed."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def close(self) -> None:
        """Does nothing."""


class Api:
    """A client of the application."""

    def __init__(self) -> None:
        self.url, self.session = "http://shop.invalid", httpx.Client(transport=httpx.MockTransport(httpx.Response))


class Holder:
    """An object of the application with any attributes."""

    def __init__(self, **attributes: object) -> None:
        vars(self).update(attributes)


def graph_store() -> Any:
    """Returns a store of LangGraph."""
    from langgraph.store.memory import InMemoryStore

    return InMemoryStore()


def chain_store() -> Any:
    """Returns a store of LangChain."""
    from langchain_core.stores import InMemoryStore

    return InMemoryStore()


def database(path: object = ":memory:") -> sqlite3.Connection:
    """Returns a connection to a database with a table."""
    connection = closed_later(sqlite3.connect(str(path), check_same_thread=False, isolation_level=None))
    connection.execute("create table if not exists cart (item)")
    return connection


def insert(connection: sqlite3.Connection) -> None:
    """Writes a row."""
    connection.execute("insert into cart values ('tea')")


RESTORED: dict[str, tuple[Callable[[], object], Change, Change]] = {
    "counter": (itertools.count, next, next),
    "countdown": (lambda: itertools.count(-10, -5), next, next),
    "list": (lambda: iter(["a", "a", "a", "b"]), next, list),
    "range": (lambda: iter(range(10**9)), next, next),
    "exhausted": (lambda: iter("ab"), list, list),
    "graph's store": (
        graph_store,
        lambda it: it.put(("cart",), str(len(it.search(("cart",)))), {"item": "tea"}),
        lambda it: [(each.key, each.value) for each in it.search(("cart",))],
    ),
    "chain's store": (chain_store, lambda it: it.mset([("item", "tea")]), lambda it: it.mget(["item"])),
}

WARNED: dict[str, tuple[Callable[[], object], Change]] = {
    "generator": (lambda: (each for each in "aab"), next),
    "cycle": (lambda: itertools.cycle("ab"), next),
    "nested iterators": (lambda: enumerate(map(str, [1, 2])), next),
    "iterator of a dict": (lambda: iter({"a": 1, "b": 2}), next),
    "iterator in a list": (lambda: [iter([1, 2])], lambda it: next(it[0])),
    "reader": (lambda: csv.reader(io.StringIO("a\nb\n")), next),
    "read file": (lambda: closed_later(Path(__file__).open()), next),  # noqa: SIM115
    "temporary file": (lambda: closed_later(tempfile.TemporaryFile()), lambda it: (it.write(b"tea"), it.seek(0))),  # noqa: SIM115
    "spooled file": (
        lambda: closed_later(tempfile.SpooledTemporaryFile(mode="w+")),  # noqa: SIM115
        lambda it: (it.write("tea"), it.seek(0)),
    ),
    "database": (database, insert),
    "queue": (queue.Queue, lambda it: it.put("tea")),
    "simple queue": (queue.SimpleQueue, lambda it: it.put("tea")),
    "queue of asyncio": (asyncio.Queue, lambda it: it.put_nowait("tea")),
    "plain object": (list, lambda it: it.append(Sample())),
    "closable object": (list, lambda it: it.append(Report())),
    "object with a lock": (dict, lambda it: it.update(cart=Holder(items=["tea"], lock=threading.Lock()))),
    "object with a file": (
        dict,
        lambda it: it.update(cart=Holder(items=[], file=closed_later(tempfile.TemporaryFile()))),  # noqa: SIM115
    ),
    "data beside a client": (lambda: [Holder(items=[], api=Api())], lambda it: it[0].items.append("tea")),
}


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("name", RESTORED)
def test_state_in_memory_is_restored(name: str, is_built: bool) -> None:
    """11/E-6618."""
    create, change, use = RESTORED[name]
    alone = create()
    change(alone)
    change(alone)
    found = replay(lambda: {"it": create()}, *2 * [lambda deps: change(deps["it"])], is_built=is_built)
    assert (use(found.deps["it"]), found.warnings) == (use(alone), [])


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("name", WARNED)
def test_other_state_in_memory_is_named(name: str, is_built: bool) -> None:
    """11/E-6618."""
    create, change = WARNED[name]
    found = replay(lambda: {"it": create()}, lambda deps: change(deps["it"]), is_built=is_built)
    (warning,) = found.warnings
    assert "has changed it in the dependencies" in warning
    assert found.fails


@pytest.mark.parametrize("name", [*RESTORED, *WARNED])
def test_unchanged_or_shared_state_is_left_alone(name: str) -> None:
    """11/E-6618."""
    create, change, *_ = (RESTORED | WARNED)[name]
    shared = create()
    found = replay(lambda: {"unchanged": create(), "shared": shared}, lambda deps: change(deps["shared"]))
    assert found.warnings == []


def test_an_iterator_with_other_items_is_not_advanced() -> None:
    """11/E-6618: the function may have read its items from a database."""
    items = ["a", "b", "c"]

    def take(deps: Any) -> None:
        next(deps["it"])
        items[:] = ["x", "y", "z"]

    found = replay(lambda: {"it": iter(items.copy())}, take)
    assert (next(found.deps["it"]), len(found.warnings)) == ("x", 1)


def test_a_store_that_a_step_has_fetched_is_not_copied() -> None:
    """11/E-6618: other runs would miss what is put into the copy."""
    shared = chain_store()
    found = replay(lambda: {"it": None}, lambda deps: deps.update(it=shared))
    assert (found.deps, len(found.warnings)) == ({"it": None}, 1)


@pytest.mark.parametrize("is_built", [True, False])
def test_a_service_causes_no_warning(is_built: bool, tmp_path: Path) -> None:
    """11/E-6618: also if a step opens it."""

    def build() -> dict[str, object]:
        log = closed_later((tmp_path / "log").open("a"))
        return {"database": database(tmp_path / "shop.db"), "log": log, "session": None, "calls": 0}

    def use(deps: Any) -> None:
        insert(deps["database"])
        deps["log"].write("tea")
        deps.update(calls=1)

    found = replay(build, use, lambda deps: deps.update(session=Api().session), is_built=is_built)
    assert (found.deps["calls"], found.warnings) == (1, [])


CLIENTS: dict[str, Callable[[Any], object]] = {
    "total": lambda _: Holder(session=Api().session, total=7),
    "headers": lambda _: Holder(session=Api().session, headers={"accept": "text/csv"}),
    "library's headers": lambda _: SimpleNamespace(api=Api(), headers=httpx.Headers()),
    "inner wrapper": lambda _: Holder(api=Api()),
    "known session": lambda deps: Holder(session=deps["session"]),
    "pool": lambda _: Holder(pool=ThreadPoolExecutor()),
    "database": lambda deps: Holder(connection=database(deps["path"]), tables=["cart"]),
}


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("name", CLIENTS)
def test_a_new_object_around_a_client_is_lost(name: str, is_built: bool, tmp_path: Path) -> None:
    """11/E-6619: it may have data."""
    start = {"it": None, "session": Api().session, "path": str(tmp_path / "shop.db")}
    found = replay(start.copy, lambda deps: deps.update(it=CLIENTS[name](deps)), is_built=is_built)
    assert (found.deps["it"], found.fails) == (None, True)


@pytest.mark.parametrize("is_built", [True, False])
def test_a_queue_of_connections_is_a_pool(is_built: bool) -> None:
    """11/E-6618."""
    found = replay(lambda: {"it": queue.Queue()}, lambda deps: deps["it"].put(Api().session), is_built=is_built)
    assert found.warnings == []


@pytest.mark.parametrize(
    "change",
    [
        lambda deps: deps.update(cart=Holder(items=["tea"], session=deps["session"])),
        lambda deps: deps["cart"].update(tea=Holder(count=1, session=deps["session"])),
    ],
    ids=["cart", "item"],
)
def test_data_that_refers_to_a_client_is_no_client(change: Change) -> None:
    """11/E-6619."""
    assert replay(lambda: {"cart": {}, "session": Api().session}, change).fails


@pytest.mark.parametrize("create", [Api, Sample, lambda: Api().session], ids=["wrapper", "object", "client"])
@pytest.mark.parametrize("mark", [True, time.time(), 7, "sesame"], ids=["flag", "time", "number", "text"])
def test_a_missing_field_is_not_marked_as_ready(create: Callable[[], object], mark: object) -> None:
    """11/E-6619: the program would not create it again."""
    found = replay(lambda: {"it": None, "ready": 0.5}, lambda deps: deps.update(it=create(), ready=mark))
    (warning,) = found.warnings
    assert "has changed it" in warning
    assert "in the function that builds the dependencies" in warning
    assert found.fails


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_graph_keeps_a_flag_beside_a_client_of_another_node() -> None:
    """11/E-6619: a graph stores the changes of all its nodes together."""
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.runtime import get_runtime

    from littlehorse.langgraph import DurableGraph

    def verify(state: object) -> None:
        get_runtime().context["is_verified"] = True

    def connect(state: object) -> None:
        get_runtime().context["session"] = Api().session

    def reply(state: object) -> object:
        return {"messages": [("ai", str(get_runtime().context["is_verified"]))]}

    graph = StateGraph(MessagesState).add_sequence([verify, connect, reply]).set_entry_point("verify").compile()
    start = {"is_verified": False, "session": None}
    create = partial(DurableGraph, graph, name="desk", model=PATIENT, deps=lambda _: start.copy())
    async with started(create, Crashes()) as run:
        assert await run.result() == "True"
        assert "Warning" not in await log_of(run)


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_the_warning_of_a_graph_outlasts_a_crash() -> None:
    """11/E-6619: later checkpoints no longer have the lost change."""
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.runtime import get_runtime

    from littlehorse.langgraph import DurableGraph

    nodes = [
        ("fill", lambda _: get_runtime().context["cache"].append(Sample())),
        ("count", lambda _: get_runtime().context.update(calls=1)),
        ("reply", lambda _: {"messages": [("ai", "done")]}),
    ]
    graph = StateGraph(MessagesState).add_sequence(nodes).set_entry_point("fill").compile()
    create = partial(DurableGraph, graph, name="desk", model=PATIENT, deps=lambda _: {"cache": []})
    attempts = []

    class Kills(Crashes):
        def attach(self, context: Any) -> None:
            attempts.append(context)
            super().attach(context)

    async with started(create, Kills(), is_old=True) as run:
        assert await run.result() == "done"
    assert "has changed cache" in attempts[-1].log_output  # a killed process reports no log


def test_a_warning_shows_no_key() -> None:
    """11/E-6619."""
    (warning,) = replay(lambda: {"cache": {}}, lambda deps: deps["cache"].update(sesame=Sample())).warnings
    assert "has changed cache in" in warning


def test_the_related_rows_of_django_are_restored() -> None:
    """11/E-6617: whether they were loaded before the step or in it."""
    command = [sys.executable, "-m", "tests.agents.earlier_runs.django_rows"]
    cases = json.loads(subprocess.check_output(command, cwd=Path(__file__).parents[3]))
    assert {name: it for name, it in cases.items() if it["replayed"] != it["alone"] or it["warnings"]} == {}


@pytest.mark.usefixtures("lh_server")
@with_both_rules
@in_event_loop
async def test_a_large_cache_is_lost_only_in_a_replay(is_old: bool) -> None:
    """11/E-6619."""

    async def work(loop: Loop, prompt: str) -> object:
        await loop.tool("load", {}, lambda: loop.deps.update(cache=4_000_000 * "x", page="2"))
        await loop.approve("order", {})
        return loop.deps

    async with started(partial(DurableLoop, work, deps=lambda _: {"cache": ""}), is_old=is_old) as run:
        await answer(run, {"approved": True})
        assert "has changed cache" in await report_of_loss(run, goes_on=is_old)
        if is_old:
            assert await run.result() == {"cache": ""}


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("has_data", [True, False], ids=["data", "cookie"])
@with_both_rules
@in_event_loop
async def test_a_rerun_lacks_the_changes(is_old: bool, has_data: bool) -> None:
    """11/E-6619: the server keeps them from another run."""

    def change(deps: Any) -> None:
        deps["session"].cookies.set("visit", "1")
        if has_data:
            deps["calls"] = 1

    async def work(loop: Loop, prompt: str) -> str:
        await loop.tool("count", {}, partial(change, loop.deps))
        await loop.approve("order", {})
        return "ordered"

    async with started(partial(DurableLoop, work, deps=lambda _: {"session": Api().session}), is_old=is_old) as run:
        await answer(run, {"approved": True})
        await run.result()
        again = await run.rerun("work-approval")
        await answer(again, {"approved": True})
        report = await report_of_loss(again, goes_on=is_old or not has_data)
        assert ("rules of 0.4.0" if is_old else "only to the run that made them") in report


def test_a_test_world_has_the_present_rule(world: World) -> None:
    """11/E-6619."""

    async def work(loop: Loop, prompt: str) -> int:
        await loop.tool("add", {}, lambda: loop.deps["cart"].append(Sample()))
        await loop.approve("order", {})
        return len(loop.deps["cart"])

    agent = DurableLoop(work, deps=lambda _: {"cart": []})
    world.allow(agent)
    run = world.run(agent, "Hello")
    world.answer(ToolApproval(approved=True))
    with pytest.raises(Exception, match="has changed cart"):
        run.result()


PROGRAM = """
from dataclasses import dataclass

from littlehorse.agents import DurableLoop, Loop
from littlehorse.durable import workflow

@dataclass
class Cart:
    items: list[str]

async def work(loop: Loop, prompt: str) -> str:
    return prompt

agent = DurableLoop(work, deps_type=Cart)

@workflow
async def parent() -> str:
    return await agent("Hello")
"""


@pytest.mark.usefixtures("lh_server")
@with_both_rules
def test_each_deployment_gives_an_agent_the_present_rule(is_old: bool, tmp_path: Path) -> None:
    """11/E-6619: by itself, through its parent, or from Python."""

    def latest() -> Any:
        with LHConfig() as config:
            return config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="work"))

    def refuses_losses(spec: Any) -> bool:
        variables = {each.var_def.name: each.var_def for each in spec.thread_specs["entrypoint"].variable_defs}
        return REFUSES_LOSSES in variables[AGENT_SETTINGS].default_value.json_obj

    def deploy(*arguments: str) -> str:
        command = [str(Path(sys.executable).with_name("lh")), "deploy", *arguments]
        return subprocess.check_output(command, cwd=tmp_path, text=True, stderr=subprocess.STDOUT)

    async def work(loop: Loop, prompt: str) -> str:
        return prompt

    (tmp_path / "shop.py").write_text(PROGRAM)
    if is_old:
        deploy_as_before(DurableLoop(work))
    deploy("shop.py:parent")
    first = latest()
    assert refuses_losses(first)
    deploy("shop.py")
    assert deploy("--check", "shop.py").strip() == "No open run or schedule would break."
    assert latest().id == first.id
    DurableLoop(work, approvers="others").register()
    assert refuses_losses(latest())


@dataclass
class Desk:
    """Dependencies with state that is restored, and with a cache that is not."""

    numbers: Any = field(default_factory=itertools.count)
    store: Any = field(default_factory=graph_store)
    cache: list[Sample] = field(default_factory=list)

    def take(self) -> str:
        """Uses all of them."""
        self.cache.append(Sample())
        number = next(self.numbers)
        self.store.put(("tickets",), str(number), {})
        return f"ticket {number} of {len(self.store.search(('tickets',)))}"


def desk_of_pydantic_ai() -> tuple[Any, Any]:
    """Returns a function that makes the agent durable, and one that runs it alone."""
    from pydantic_ai import Agent, RunContext
    from pydantic_ai.models.openai import OpenAIChatModel

    from littlehorse.pydantic_ai import DurableAgent

    def take(context: RunContext[Desk]) -> str:
        return context.deps.take()

    agent = Agent(OpenAIChatModel("fake"), name="desk", deps_type=Desk, tools=[take])

    async def alone() -> object:
        return (await agent.run("Hello", deps=Desk())).output

    return partial(DurableAgent, agent), alone


def desk_of_openai_agents() -> tuple[Any, Any]:
    """See `desk_of_pydantic_ai`."""
    from agents import Agent, RunContextWrapper, Runner, function_tool

    from littlehorse.openai_agents import DurableAgent

    def take(context: RunContextWrapper[Desk]) -> str:
        return context.context.take()

    agent = Agent(name="desk", model="fake", tools=[function_tool(take)])

    async def alone() -> object:
        return (await Runner.run(agent, "Hello", context=Desk())).final_output

    return partial(DurableAgent, agent), alone


def desk_of_langgraph() -> tuple[Any, Any]:
    """See `desk_of_pydantic_ai`."""
    from langchain.agents import create_agent
    from langchain_openai import ChatOpenAI
    from langgraph.runtime import get_runtime

    from littlehorse.langgraph import DurableGraph

    def take() -> str:
        """Takes a ticket."""
        return get_runtime(Desk).context.take()

    graph = create_agent(ChatOpenAI(model="fake"), [take], context_schema=Desk, name="desk")

    async def alone() -> object:
        return (await graph.ainvoke({"messages": [("user", "Hello")]}, context=Desk()))["messages"][-1].content

    return partial(DurableGraph, graph), alone


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("library", [desk_of_pydantic_ai, desk_of_openai_agents, desk_of_langgraph])
@with_both_rules
@in_event_loop
async def test_a_run_with_crashes_fails_or_warns(
    library: Callable[[], tuple[Any, Any]], is_old: bool, provider: Provider, caplog: pytest.LogCaptureFixture
) -> None:
    """11/E-6618, 11/E-6619: the error or both logs name the cache."""
    provider.script = 3 * [[("take", {})]]
    durable, alone = library()
    async with started(partial(durable, model=PATIENT, deps=lambda _: Desk()), Crashes(), is_old) as run:
        assert "has changed cache in the dependencies" in await report_of_loss(run, goes_on=is_old)
        if is_old:
            assert await run.result() != await alone()  # 0.4.0 has restored none of these fields
            assert "has changed cache in the dependencies" in caplog.text
