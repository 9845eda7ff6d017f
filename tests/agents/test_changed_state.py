"""A step may change what a task could receive. Any other change fails the run before its next effect (11/E-6622)."""

from __future__ import annotations

import asyncio
import csv
import io
import itertools
import json
import logging
import queue
import random
import sqlite3
import subprocess
import sys
import tempfile
import threading
from collections import Counter, UserDict, defaultdict, deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from functools import cached_property, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock
from xml.etree.ElementTree import Element, SubElement

import attrs
import httpx
import numpy
import pytest
import requests
from pydantic import BaseModel, PrivateAttr, SecretStr
from sqlalchemy import create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.journal import Journal
from littlehorse.agents.run_data import RunData
from littlehorse.agents.state_changes import StateChanges
from tests.agents.earlier_runs import replays as earlier
from tests.agents.libraries import Shop
from tests.agents.provider import Provider
from tests.agents.replays import Change, recorded, replay
from tests.agents.resources import close_resources as close_resources
from tests.agents.resources import closed_later
from tests.agents.runs import answer, failure, in_event_loop, started


class Plain:
    def __init__(self, **attributes: object) -> None:
        vars(self).update(attributes)

    def __repr__(self) -> str:
        return f"Plain({vars(self)})"


@dataclass
class Record:
    first: Any = None


@attrs.define
class Slotted:
    first: Any = None


class Model(BaseModel):
    first: Any = None
    _second: Any = PrivateAttr(None)

    def __repr__(self) -> str:
        return f"Model({self.first!r}, {self._second!r})"


SCALARS = (None, 1, 1.0, True, "1", 2**70, b"\xff", Decimal("1.10"), datetime(2030, 1, 1, tzinfo=UTC), (1, "a"))
HOLDERS = (Plain, Record, Slotted, Model, SimpleNamespace, dict)


def new_value(dice: random.Random, depth: int = 2) -> object:
    if not depth or dice.random() < 0.3:
        return dice.choice(SCALARS)
    part = new_value(dice, depth - 1)
    containers = [[part], {7: part}, deque([part], maxlen=3), Counter(a=1), {3}, defaultdict(list)]
    return dice.choice([*containers, *(kind(first=part) for kind in HOLDERS)])


def places_in(value: Any) -> list[Any]:
    """Returns the mutable objects in a value."""
    if isinstance(value, dict | list | deque):
        parts = list(value.values() if isinstance(value, dict) else value)
    elif isinstance(value, HOLDERS):
        parts = [value.first, getattr(value, "_second", None)]
    else:
        return [value] if isinstance(value, set) else []
    return [value, *(place for part in parts for place in places_in(part))]


def random_step(seed: float, deps: Any) -> None:
    dice = random.Random(seed)
    match place := dice.choice(places_in(deps)):
        case Counter() | set():
            place.update([dice.randrange(3)])
        case dict() if place and dice.random() < 0.4:
            key = dice.choice(list(place))
            place.update({key: place.pop(key)}) if dice.random() < 0.5 else place.pop(key)
        case dict():
            place[dice.choice(["first", "a.b", "c"])] = new_value(dice)
        case list() | deque():
            place.append(new_value(dice))
        case _:
            setattr(place, dice.choice(["first", "_second"]) if isinstance(place, Model) else "first", new_value(dice))


@pytest.mark.parametrize("root", [dict, Record, Model, lambda first: [first]], ids=["dict", "record", "model", "list"])
def test_a_replay_equals_plain_python(root: Callable[..., object]) -> None:
    for seed in range(100):
        dice = random.Random(seed)
        steps: list[Change] = [partial(random_step, dice.random()) for _ in range(8)]

        def build(seed: int = seed) -> object:
            return root(first=new_value(random.Random(seed), 3))

        alone = build()
        for step in steps:
            step(alone)
        found = replay(build, *steps)
        assert (repr(found.deps), found.warnings) == (repr(alone), []), seed


@pytest.mark.parametrize("is_reversed", [False, True])
def test_the_latest_of_parallel_steps_wins(is_reversed: bool) -> None:
    """Also if one replaces an object in which another sets a field."""
    steps: list[Change] = [
        lambda it: setattr(it["old"], "first", 1),
        lambda it: it.update(old=Record(2), new=Record(3)),
        lambda it: setattr(it["new"], "first", 4),
    ]
    assert replay(lambda: {"old": Record()}, *steps, is_reversed=is_reversed).deps == {
        "old": Record(2),
        "new": Record(4),
    }


def budget(euros: int) -> Callable[[int], bool]:
    def take(amount: int) -> bool:
        nonlocal euros
        euros -= amount
        return euros >= 0

    return take


def respond(request: httpx.Request) -> httpx.Response:
    return httpx.Response(200, headers={"set-cookie": "cart=tea"} if request.url.path == "/add" else {})


def connect() -> httpx.Client:
    return httpx.Client(transport=httpx.MockTransport(respond), base_url="http://shop.invalid")


def database(path: object = ":memory:") -> sqlite3.Connection:
    connection = closed_later(sqlite3.connect(str(path), isolation_level=None))
    connection.execute("create table if not exists cart (item)")
    return connection


def graph_store() -> Any:
    from langgraph.store.memory import InMemoryStore

    return InMemoryStore()


def openai_client() -> Any:
    from openai import OpenAI

    return OpenAI()


RESTORED: dict[str, tuple[Callable[[], object], Change, Change]] = {
    "text file": (io.StringIO, lambda it: it.write("tea"), lambda it: (it.write(" jam"), it.getvalue())),
    "binary file": (io.BytesIO, lambda it: it.write(b"tea"), lambda it: (it.tell(), it.getvalue())),
    "array": (lambda: numpy.zeros(2), lambda it: it.fill(1), list),
    "secret": (list, lambda it: it.append(SecretStr("sesame")), lambda it: it[0].get_secret_value()),
    "factory": (lambda: defaultdict(lambda: 7), lambda it: it.update(a=1), lambda it: (it["a"], it["b"])),
    "beside a client": (lambda: Plain(http=connect(), items=[]), lambda it: it.items.append(1), lambda it: it.items),
}

REFUSED: dict[str, tuple[Callable[[], object], Change]] = {
    "closure": (partial(budget, 100), lambda it: it(80)),
    "method": (lambda: [].append, lambda it: it(1)),
    "partial": (lambda: partial(list.append, []), lambda it: it(1)),
    "cookie": (connect, lambda it: it.post("/add")),
    "header": (connect, lambda it: it.headers.update({"Authorization": "sesame"})),
    "auth": (connect, lambda it: setattr(it, "auth", ("ada", "sesame"))),
    "cookie of requests": (requests.Session, lambda it: it.cookies.set("cart", "tea")),
    "key of an SDK": (openai_client, lambda it: setattr(it, "api_key", "new")),
    "counter": (itertools.count, next),
    "iterator": (lambda: iter("aa"), next),
    "generator": (lambda: (each for each in "aab"), next),
    "cycle": (lambda: itertools.cycle("ab"), next),
    "nested iterators": (lambda: enumerate(map(str, [1, 2])), next),
    "reader": (lambda: csv.reader(io.StringIO("a\nb\n")), next),
    "read file": (lambda: closed_later(Path(__file__).open()), next),  # noqa: SIM115
    "temporary file": (lambda: closed_later(tempfile.TemporaryFile()), lambda it: (it.write(b"tea"), it.seek(0))),  # noqa: SIM115
    "database in memory": (database, lambda it: it.execute("insert into cart values (1)")),
    "queue": (queue.Queue, lambda it: it.put("tea")),
    "simple queue": (queue.SimpleQueue, lambda it: it.put("tea")),
    "queue of asyncio": (asyncio.Queue, lambda it: it.put_nowait("tea")),
    "dice": (lambda: random.Random(7), lambda it: it.random()),
    "document": (lambda: Element("order"), lambda it: SubElement(it, "tea")),
    "stand-in": (UserDict, lambda it: it.update(a=1)),
    "store": (graph_store, lambda it: it.put(("cart",), "tea", {})),
    "data beside a lock": (lambda: [threading.Lock()], lambda it: it.append(1)),
    "too large": (list, lambda it: it.append(2_000_000 * "x")),
}

USED: dict[str, tuple[Callable[[], object], Change]] = {
    "client": (connect, lambda it: it.get("/")),
    "closed client": (connect, lambda it: it.close()),
    "SDK": (openai_client, lambda it: it.chat.completions.create(model="fake", messages=[{"role": "user"}])),
    "pool": (ThreadPoolExecutor, lambda it: it.submit(int).result()),
    "pool in a queue": (queue.Queue, lambda it: it.put(connect())),
    "engine": (
        lambda: create_engine("sqlite://", creator=database),
        lambda it: closed_later(it.connect()).execute(text("select 1")),
    ),
    "logger": (lambda: logging.Logger("shop"), lambda it: it.debug("tea")),
    "lock": (threading.Lock, lambda it: it.acquire()),
    "mock": (MagicMock, lambda it: it.pay(7)),
    "path": (lambda: Path("a", "b"), lambda it: (str(it), hash(it))),
    "closure around a client": (lambda: (lambda client: lambda: client.get("/"))(connect()), lambda it: it()),
}


@pytest.mark.parametrize("name", RESTORED)
def test_a_change_is_restored(name: str) -> None:
    create, change, use = RESTORED[name]
    change(alone := create())
    found = replay(lambda: {"it": create()}, lambda deps: change(deps["it"]))
    assert (found.warnings, use(found.deps["it"])) == ([], use(alone))


@pytest.mark.parametrize("name", REFUSED)
def test_any_other_change_is_named(name: str) -> None:
    create, change = REFUSED[name]
    (loss,) = replay(lambda: {"it": create()}, lambda deps: change(deps["it"])).losses
    assert "has changed it in the dependencies" in loss.fact


@pytest.mark.parametrize("name", [*RESTORED, *REFUSED])
def test_an_unchanged_or_shared_object_is_left_alone(name: str) -> None:
    create, change, *_ = (RESTORED | REFUSED)[name]
    shared = create()

    def build() -> dict[str, object]:
        return {"unchanged": create(), "shared": shared, "nested": [shared]}

    assert recorded(RunData(build(), build), partial(change, shared)) == {}


@pytest.mark.parametrize("name", USED)
def test_the_usual_use_of_a_resource_is_no_change(name: str) -> None:
    create, use = USED[name]
    assert recorded(RunData({"it": (resource := create())}), partial(use, resource)) == {}


def test_a_large_shared_cache_is_read_once() -> None:
    reads = []

    class Entry(UserDict[str, int]):
        def __getstate__(self) -> object:
            reads.append(self)
            return self.data

    cache = [Entry() for _ in range(2000)]
    data = RunData({"cache": cache, "calls": 0}, lambda: {"cache": cache})
    recorded(data, partial(cache.append, Entry()))
    reads.clear()
    assert recorded(data, partial(data.value.update, calls=1))["deps"]["passed"] == {"calls": {"json": 1}}
    assert reads == []


class Browser:
    client: Any = None

    @cached_property
    def cached(self) -> httpx.Client:
        return connect()

    def visit(self, path: str) -> None:
        self.client = self.client or connect()
        self.client.post(path)


@pytest.mark.parametrize(
    ("steps", "fails"),
    [
        ([lambda it: it.visit("/"), lambda it: setattr(it, "calls", 1)], False),
        ([lambda it: setattr(it, "status", it.cached.get("/").status_code)], False),
        ([lambda it: it.visit("/add")], True),
        ([lambda it: it.visit("/"), lambda it: it.visit("/add")], True),
        ([lambda it: vars(it).update(client=connect(), is_ready=True)], True),
        ([lambda it: setattr(it, "client", iter("ab"))], True),
    ],
    ids=["alone", "cached property", "with a cookie", "later cookie", "beside its guard", "iterator"],
)
def test_a_client_that_is_created_on_first_use(steps: list[Change], fails: bool) -> None:
    assert replay(Browser, *steps).fails == fails


class Table(DeclarativeBase):
    pass


class Order(Table):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    status: Mapped[str]


ROW_STEPS: dict[str, tuple[Change, bool]] = {
    "expired": (lambda it: it.session.commit(), False),
    "committed": (lambda it: (setattr(it.order, "status", "sent"), it.session.commit(), it.order.status), False),
    "uncommitted": (lambda it: setattr(it.order, "status", "sent"), True),
    "flushed": (lambda it: (setattr(it.order, "status", "sent"), it.session.flush()), True),
    "attached": (lambda it: setattr(it, "draft", it.order), True),
    "unsaved": (lambda it: setattr(it, "draft", Order(id=8, status="draft")), False),
}


@pytest.mark.parametrize("name", ROW_STEPS)
def test_a_row_needs_its_commit(name: str, tmp_path: Path) -> None:
    engine = create_engine("sqlite:///shop", creator=lambda: closed_later(sqlite3.connect(tmp_path / "shop.db")))
    Table.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add(Order(id=7, status="new"))

    def build() -> object:
        sessions.append(session := Session(engine))
        return SimpleNamespace(session=session, order=session.get(Order, 7), draft=None)

    step, fails = ROW_STEPS[name]
    sessions: list[Session] = []
    try:
        found = replay(build, step)
        assert found.fails == fails
        assert name != "unsaved" or found.deps.draft.status == "draft"
    finally:
        for session in sessions:  # before their connections, which they roll back
            session.close()


@pytest.mark.parametrize("owner", ["--application", "--library"])
def test_a_row_of_django_is_restored_or_named(owner: str) -> None:
    command = [sys.executable, "-m", "tests.agents.earlier_runs.django_rows", "--new-run", owner]
    cases = json.loads(subprocess.check_output(command, cwd=Path(__file__).parents[2]))
    silent = {name: it for name, it in cases.items() if not it["warnings"]}
    assert [name for name, it in silent.items() if it["replayed"] != it["alone"]] == []
    assert "prefetched read" in silent
    assert ("lazy column" in silent) == (owner == "--application")


def test_code_that_has_taken_a_list_out_sees_its_change() -> None:
    first, second = {"cart": ["tea"]}, {"cart": (cart := ["tea"])}
    StateChanges().restore({"deps": RunData(second)}, recorded(RunData(first), partial(first["cart"].append, "jam")))
    assert cart == ["tea", "jam"]


def test_the_change_of_a_worker_of_an_earlier_release_is_restored() -> None:
    """It may take a step of a new run during an upgrade."""
    first, second = {"calls": 0}, {"calls": 0}
    StateChanges().restore({"deps": RunData(second)}, earlier.recorded(first, partial(first.update, calls=1)))
    assert second == {"calls": 1}


@dataclass
class Desk:
    take: Callable[[int], bool] = field(default_factory=partial(budget, 100))


def with_pydantic_ai(shop: Shop) -> Any:
    from pydantic_ai import Agent, RunContext

    from littlehorse.pydantic_ai import DurableAgent

    def buy(context: Any) -> str:
        return shop.note(str(context.deps.take(80)))

    buy.__annotations__ = {"context": RunContext[Desk], "return": str}
    return partial(DurableAgent, Agent("openai-chat:fake", name="desk", tools=[buy]))


def with_openai_agents(shop: Shop) -> Any:
    from agents import Agent, FunctionTool

    from littlehorse.openai_agents import DurableAgent

    async def buy(context: Any, _: str) -> str:
        return shop.note(str(context.context.take(80)))

    return partial(DurableAgent, Agent(name="desk", model="fake", tools=[FunctionTool("buy", "", {}, buy)]))


def with_langgraph(shop: Shop) -> Any:
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.runtime import get_runtime

    from littlehorse.langgraph import DurableGraph

    def buy(_: object) -> None:
        shop.note(str(get_runtime(Desk).context.take(80)))

    graph = StateGraph(MessagesState).add_sequence([("first", buy), ("second", buy)]).set_entry_point("first")
    return partial(DurableGraph, graph.compile(), name="desk")


def with_loop(shop: Shop) -> Any:
    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("buy", {}, lambda: shop.note(str(loop.deps.take(80))))
        await loop.approve("buy", {})

    return partial(DurableLoop, work)


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("library", [with_pydantic_ai, with_openai_agents, with_langgraph, with_loop])
@in_event_loop
async def test_the_run_fails_before_its_next_effect(library: Callable[[Shop], Any], provider: Provider) -> None:
    """It needs no replay for that, and a rescue does not get past the loss."""
    provider.script, shop = 2 * [[("buy", {})]], Shop()
    async with started(partial(library(shop), deps=lambda _: Desk())) as run:
        for _ in range(2):
            report = " ".join((await failure(run)).split())
            assert "has changed take in the dependencies" in report
            assert "a number instead of a closure" in report
            await run.rescue()
    assert shop.effects == ["True"]


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_checkpoint_with_a_change_has_an_entry_that_earlier_workers_refuse(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    entries, apply = [], Journal._apply
    monkeypatch.setattr(Journal, "_apply", lambda journal, entry: (entries.append(entry), apply(journal, entry)))

    async def work(loop: Loop, prompt: str) -> object:
        await loop.tool("count", {}, partial(loop.deps.update, calls=1))
        await loop.approve("order", {})
        return loop.deps

    async with started(partial(DurableLoop, work)) as run:
        await answer(run, {"approved": True})
        assert await run.result() == {"calls": 1}
    assert entries.count({"passed": True}) == 1
