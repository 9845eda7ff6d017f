"""What a replay gets of the changes inside the objects of other libraries in the dependencies (11/E-6616, E-6617)."""

from __future__ import annotations

import argparse
import io
import logging
import random
import threading
from array import array
from collections import ChainMap, UserDict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from configparser import ConfigParser
from dataclasses import dataclass
from datetime import date
from email.message import EmailMessage
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock
from xml.etree.ElementTree import Element, ElementTree, SubElement, tostring

import attrs
import httpx
import numpy
import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from sortedcontainers import SortedDict, SortedList
from sqlalchemy import ForeignKey, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.earlier_runs.built_deps import BuiltDeps
from littlehorse.agents.earlier_runs.state_changes import EarlierChanges
from tests.agents.earlier_runs.replays import Change, recorded, replay
from tests.agents.libraries import Shop
from tests.agents.runs import PATIENT, Crashes, answer, in_event_loop, report_of_loss, started, with_both_rules


@attrs.define
class Basket:
    """A class with slots."""

    count: int = 0


class Tally:
    """A class of the application with slots."""

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


@dataclass
class Kind:
    """An object, what a tool does to it, and what a later tool makes of it."""

    create: Callable[[], object]
    change: Change
    use: Change


def setting(name: str, value: object) -> Change:
    """Returns a tool that sets an attribute."""
    return lambda it: setattr(it, name, value)


def linked() -> UserDict[str, list[str]]:
    """Returns a collection in which two entries are one object, as the edges of a graph are."""
    edge: list[str] = []
    return UserDict(there=edge, back=edge)


KINDS = {
    "text file": Kind(io.StringIO, lambda it: it.write("tea"), lambda it: (it.write(" jam"), it.getvalue())),
    "binary file": Kind(io.BytesIO, lambda it: it.write(b"tea"), lambda it: (it.tell(), it.getvalue())),
    "bytes": Kind(bytearray, lambda it: it.extend(b"tea"), bytes),
    "array": Kind(lambda: array("i", [1]), lambda it: it.append(2), list),
    "mapping": Kind(UserDict, lambda it: it.update(day=date(2030, 1, 1), price=float("inf")), dict),
    "chain": Kind(lambda: ChainMap({}, {"tax": 7}), lambda it: it.update(tax=19), lambda it: it.maps),
    "links": Kind(linked, lambda it: it["there"].append("a"), lambda it: (it["back"].append("b"), it["there"])),
    "element": Kind(lambda: Element("order"), lambda it: SubElement(it, "tea", size="2"), tostring),
    "tree": Kind(
        lambda: ElementTree(Element("a")), lambda it: SubElement(it.getroot(), "b"), lambda it: tostring(it.getroot())
    ),
    "mail": Kind(EmailMessage, lambda it: it.set_payload("tea"), str),
    "protobuf": Kind(Timestamp, setting("seconds", 7), lambda it: it.seconds),
    "arguments": Kind(argparse.Namespace, setting("item", "tea"), vars),
    "namespace": Kind(SimpleNamespace, setting("item", "tea"), vars),
    "generator": Kind(lambda: random.Random(7), lambda it: it.random(), lambda it: it.random()),
    "sorted dict": Kind(SortedDict, lambda it: it.update(b=1), lambda it: (it.update(a=2), list(it))),
    "sorted list": Kind(lambda: SortedList(key=abs), lambda it: it.add(-2), lambda it: (it.add(1), list(it))),
    "headers": Kind(httpx.Headers, lambda it: it.update({"X-Page": "2"}), lambda it: it["x-page"]),
    "cookies": Kind(httpx.Cookies, lambda it: it.set("page", "2"), lambda it: it["page"]),
    "attrs": Kind(Basket, setting("count", 2), lambda it: it.count),
    "list of attrs": Kind(list, lambda it: it.append(Basket(2)), list),
    "files in a dict": Kind(lambda: {7: io.StringIO()}, lambda it: it[7].write("a"), lambda it: it[7].getvalue()),
    "beside a lock": Kind(
        lambda: UserDict(lock=threading.Lock()), lambda it: it.update(a=1), lambda it: (it["a"], it["lock"].locked())
    ),
}


def replayed(build: Callable[[], Any], *changes: Change, is_built: bool = True) -> Any:
    """Returns new dependencies after a replay that has lost none of these changes."""
    found = replay(build, *changes, is_built=is_built)
    assert found.warnings == []
    return found.deps


@pytest.mark.parametrize("place", ["built", "own", "assigned", "whole"])
@pytest.mark.parametrize("name", KINDS)
def test_a_change_is_restored(name: str, place: str) -> None:
    """11/E-6616: in a field of dependencies from a function or from JSON, in a new field, and in the whole."""
    kind = KINDS[name]
    expected = kind.create()
    kind.change(expected)
    if place == "whole" and not isinstance(expected, dict):
        found = replayed(kind.create, kind.change)
    elif place == "assigned" and name not in ("mail", "cookies", "sorted list", "beside a lock"):
        found = replayed(dict, lambda deps: kind.change(deps.setdefault("it", kind.create())))["it"]
    else:
        found = replayed(lambda: {"it": kind.create()}, lambda it: kind.change(it["it"]), is_built=place != "own")["it"]
    assert (type(found), kind.use(found)) == (type(expected), kind.use(expected))


def test_slots_of_the_application_are_restored() -> None:
    """11/E-6601."""
    assert replayed(lambda: {"it": Tally()}, lambda deps: setattr(deps["it"], "count", 2))["it"].count == 2


@pytest.mark.parametrize("name", KINDS)
def test_an_unchanged_or_shared_object_is_left_out(name: str) -> None:
    """11/E-6616."""
    kind = KINDS[name]
    shared = kind.create()

    def build() -> dict[str, object]:
        return {"unchanged": kind.create(), "shared": shared}

    assert recorded(BuiltDeps(build(), build), partial(kind.change, shared)) == {}


def test_a_shared_part_stays_shared() -> None:
    """11/E-6616: a replay brings back neither a copy of it nor its old content."""
    prices = {"tea": 1}

    def build() -> dict[str, Any]:
        return {"it": ChainMap({}, prices)}

    deps = build()
    assert recorded(BuiltDeps(deps, build), partial(prices.update, tea=2)) == {}
    found = replayed(build, lambda deps: deps["it"].update(jam=5))["it"]
    prices["tea"] = 3
    assert dict(found) == {"jam": 5, "tea": 3}


def test_one_of_two_equal_parts_is_not_guessed() -> None:
    """11/E-6616."""
    found = replay(lambda: {"it": UserDict(a=lambda: 1, b=lambda: 2)}, lambda deps: deps["it"].pop("a"))
    assert list(found.deps["it"]) == ["a", "b"]
    assert "new or changed" in found.warnings[0]


RESOURCES = {
    "client": (
        lambda: httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(200))),
        lambda it: it.get("http://shop.invalid"),
    ),
    "pool": (ThreadPoolExecutor, lambda it: it.submit(int).result()),
    "logger": (lambda: logging.Logger("shop"), lambda it: it.setLevel(logging.INFO)),
    "lock": (threading.Lock, lambda it: it.acquire()),
    "mock": (MagicMock, lambda it: it.pay(7)),
    "path": (lambda: Path("a", "b"), lambda it: (str(it), hash(it))),
}


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("name", RESOURCES)
def test_the_use_of_a_resource_is_no_change(name: str, is_built: bool) -> None:
    """11/E-6616."""
    create, use = RESOURCES[name]
    deps = {"it": create()}
    assert recorded(BuiltDeps(deps, None) if is_built else deps, partial(use, deps["it"])) == {}
    getattr(deps["it"], "close", getattr(deps["it"], "shutdown", int))()


def test_a_client_that_is_opened_on_first_use_is_no_change() -> None:
    """11/E-6616."""
    deps: dict[str, object] = {}
    with httpx.Client() as connection:
        assert recorded(deps, lambda: deps.update(shop=connection)) == {}


LOST = {
    "extension module": (lambda: UserDict(sum=numpy.zeros(1)), lambda it: it["sum"].fill(1), "changed numpy.ndarray"),
    "configuration": (ConfigParser, lambda it: it.add_section("shop"), "new or changed"),
    "function": (UserDict, lambda it: it.update(key=len), "new or changed"),
    "large": (io.StringIO, lambda it: it.write(300_000 * "x"), "more than 262,144 bytes"),
}


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("name", LOST)
@with_both_rules
@in_event_loop
async def test_a_lost_change_is_named_with_its_reason(name: str, is_old: bool) -> None:
    """11/E-6616."""
    create, change, reason = LOST[name]
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("change", {}, lambda: bool(change(loop.deps["it"])))
        await loop.approve("order", {})
        await loop.tool("order", {}, partial(shop.note, "ordered"))

    async with started(partial(DurableLoop, work, deps=lambda _: {"it": create()}), is_old=is_old) as run:
        await answer(run, {"approved": True})
        assert ("has changed it" if is_old else reason) in await report_of_loss(run, goes_on=is_old)
    assert shop.effects == (["ordered"] if is_old else [])


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_run_with_crashes_keeps_its_report() -> None:
    """11/E-6616: also for code that has taken the object out of the dependencies."""

    async def work(loop: Loop, prompt: str) -> str:
        report: io.StringIO = loop.deps["report"]
        for line in ("tea\n", "jam\n"):
            await loop.tool("write", {"line": line}, partial(report.write, line))
        return report.getvalue()

    create = partial(DurableLoop, work, model=PATIENT, deps=lambda _: {"report": io.StringIO()})
    async with started(create, Crashes()) as run:
        assert await run.result() == "tea\njam\n"


class Table(DeclarativeBase):
    """The tables of a shop."""


class Customer(Table):
    """The target of a relationship."""

    __tablename__ = "customers"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str | None]
    orders: Mapped[list[Order]] = relationship(back_populates="customer")


class Order(Table):
    """The row in the dependencies."""

    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    status: Mapped[str | None]
    customer_id: Mapped[int] = mapped_column(ForeignKey("customers.id"))
    customer: Mapped[Customer] = relationship(back_populates="orders")


@pytest.fixture
def load(tmp_path: Path) -> Iterator[Callable[[], SimpleNamespace]]:
    """Builds dependencies with a session and its row."""
    engine, sessions = create_engine(f"sqlite:///{tmp_path}/shop.db"), list[Session]()
    Table.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add(Order(id=7, status="new", customer=Customer(id=1, name="Ada")))

    def build() -> SimpleNamespace:
        sessions.append(Session(engine))
        return SimpleNamespace(session=sessions[-1], order=sessions[-1].get(Order, 7))

    yield build
    for session in sessions:
        session.close()
    engine.dispose()


ROW_STEPS: dict[str, Change] = {
    "read": lambda deps: deps.order.customer.orders,
    "pack": lambda deps: setattr(deps.order, "status", "packed"),
    "send": lambda deps: (setattr(deps.order, "status", "sent"), deps.session.commit()),
    "rename": lambda deps: setattr(deps.order.customer, "name", "Bo"),
    "flush": lambda deps: deps.session.flush(),
    "commit": lambda deps: deps.session.commit(),
    "rollback": lambda deps: deps.session.rollback(),
}


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("read", ("new", "Ada")),
        ("commit", ("new", "Ada")),
        ("pack", ("packed", "Ada")),
        ("pack flush", ("packed", "Ada")),
        ("pack send", ("sent", "Ada")),
        ("pack rollback", ("new", "Ada")),
        ("rename", ("new", "Bo")),
        ("read rename commit read", ("new", "Bo")),
    ],
)
def test_a_row_keeps_its_uncommitted_changes(
    steps: str, expected: tuple[str, str], load: Callable[[], SimpleNamespace]
) -> None:
    """11/E-6617: what a session loads or expires is no change."""
    deps = load()
    state = BuiltDeps(deps, load)
    records = [recorded(state, partial(ROW_STEPS[step], deps)) for step in steps.split()]
    deps.session.close()
    deps = load()
    for record in records:
        EarlierChanges().restore({"deps": BuiltDeps(deps, load)}, record)
    assert (deps.order.status, deps.order.customer.name) == expected
    deps.session.commit()
    stored = load().order
    assert (stored.status, stored.customer.name) == expected


def test_an_uncommitted_relationship_is_named(load: Callable[[], SimpleNamespace]) -> None:
    """11/E-6617."""
    found = replay(load, lambda deps: deps.order.customer.orders.append(Order(id=8)))
    assert "has changed order.customer.orders" in found.warnings[0]


CONTAINERS: dict[str, tuple[Callable[[], object], Callable[[Any], object]]] = {
    "mapping": (UserDict, lambda it: it.update(item="tea")),
    "array": (lambda: array("i", [1]), lambda it: it.append(2)),
    "bytes": (lambda: bytearray(b"a"), lambda it: it.extend(b"b")),
    "text file": (io.StringIO, lambda it: it.write("tea")),
    "binary file": (io.BytesIO, lambda it: it.write(b"tea")),
    "document": (lambda: Element("order"), lambda it: SubElement(it, "tea")),
}


@pytest.mark.parametrize("kind", CONTAINERS)
def test_a_change_inside_a_standard_container_is_seen(kind: str) -> None:
    """11/E-6601: unless all runs share the container."""
    create, change = CONTAINERS[kind]
    shared = create()

    def build() -> dict[str, object]:
        return {"own": create(), "unchanged": create(), "shared": shared}

    deps = BuiltDeps(value := build(), build)
    before = deps.snapshot()
    change(value["own"])
    change(shared)
    changed, deleted = deps.change_since(before)
    assert (list(changed), deleted) == (["own"], [])


def test_a_change_inside_a_namespace_is_recorded() -> None:
    """11/E-6601."""
    cart = SimpleNamespace(items=[])
    deps = BuiltDeps({"cart": cart}, None)
    before = deps.snapshot()
    cart.items.append("tea")
    assert deps.change_since(before) == ({"cart.items": ["tea"]}, [])
