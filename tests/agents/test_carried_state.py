"""What a replay and a later turn get of the dependencies and of a graph's state, and what they refuse."""

import asyncio
import json
import time
from collections import UserDict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, TypedDict

import pytest
from pydantic import SecretStr

from littlehorse._cli.main import main
from littlehorse.agents import DurableLoop, Loop
from littlehorse.config import LHConfig
from tests.agents.libraries import Shop
from tests.agents.provider import Provider
from tests.agents.runs import (
    PATIENT,
    Crashes,
    answer,
    in_event_loop,
    open_form,
    report_of_loss,
    started,
    with_both_rules,
)
from tests.server.security.readable_data import caller_on, readable_data, rpcs_with

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass
class Account:
    """A part of the dependencies with a credential that no tool changes."""

    key: str
    calls: int = 0


@dataclass
class Services:
    """Dependencies with data of the run, credentials, a resource, and objects of all runs."""

    queue: list[str]
    tables: dict[str, list[str]]
    account: Account = field(default_factory=lambda: Account("old key"))
    cart: list[object] = field(default_factory=list)
    session: str = ""
    page_token: str = ""
    _notes: list[str] = field(default_factory=list)
    connection: object = None


class Item:
    """An object that a task could not receive."""

    def __init__(self) -> None:
        self.count, self.price = 1, lambda: 7


def readers_of(text: str) -> set[str]:
    """Returns the RPCs whose responses have a text."""
    assert main(["tenants", "put", "default", "--changes"]) == 0
    with LHConfig() as config:
        return rpcs_with(text, readable_data(caller_on(config.channel())))


@in_event_loop
async def test_a_replay_restores_only_the_data_of_its_run() -> None:
    """11/E-6601: what other runs have since taken from shared objects does not come back, and nor does an old key."""
    queue, table, keys = list[str](), list[str](), ["old key"]

    async def work(loop: Loop, prompt: str) -> object:
        deps = loop.deps

        async def add() -> None:
            for each in (deps.queue, deps.tables["orders"], deps.cart):
                each.append("tea")
            deps.account.calls += 1

        await loop.tool("add", {}, add)
        await loop.tool("connect", {}, lambda: setattr(deps, "connection", ThreadPoolExecutor()))
        await loop.approve("order", {})
        return [deps.cart, deps.queue, deps.tables["orders"] is table, deps.connection, vars(deps.account)]

    create = partial(DurableLoop, work, deps=lambda _: Services(queue, {"orders": table}, Account(keys[0])))
    async with started(create) as run:
        await open_form(run)
        queue.clear()
        keys[0] = "new key"
        await answer(run, {"approved": True})
        assert await run.result() == [["tea"], [], True, None, {"key": "new key", "calls": 1}]


@pytest.mark.parametrize("has_crashes", [False, True])
@in_event_loop
async def test_every_change_is_restored_and_hidden_whatever_its_name(has_crashes: bool) -> None:
    """11/E-6601: also an item that the run has taken from a shared object."""
    offers = {"tea": ["green"]}

    async def work(loop: Loop, prompt: str) -> object:
        deps = loop.deps

        async def log_in() -> None:
            deps.session, deps.page_token = "open sesame", "page 2"
            deps._notes.append("noted")
            deps.cart.append(deps.tables["tea"])

        await loop.tool("log_in", {}, log_in)
        await loop.approve("order", {})
        return [len(deps.session), deps.page_token, deps._notes, deps.cart]

    create = partial(DurableLoop, work, model=PATIENT, deps=lambda _: Services([], offers))
    async with started(create, Crashes() if has_crashes else None) as run:
        await open_form(run)
        assert await asyncio.to_thread(readers_of, "sesame") == set()
        await answer(run, {"approved": True})
        assert await run.result() == [11, "page 2", ["noted"], [["green"]]]
    assert readers_of("sesame") == set()


LOST_CHANGES = {
    "added object": lambda deps: deps.cart.append(Item()),
    "changed object": lambda deps: vars(deps.cart[0]).update(count=2),
    "assigned object": lambda deps: vars(deps).update(cart=Item()),
    "data of a library": lambda deps: vars(deps).update(cart=UserDict(key=len)),
}


@pytest.mark.parametrize("change", LOST_CHANGES.values(), ids=list(LOST_CHANGES))
@with_both_rules
@in_event_loop
async def test_a_lost_change_fails_before_the_next_effect(change: Callable[[Services], None], is_old: bool) -> None:
    """11/E-6619: an agent of 0.4.0 goes on, because it may not need the change."""
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("add", {}, partial(change, loop.deps))
        await loop.approve("order", {})
        await loop.tool("order", {}, partial(shop.note, "ordered"))

    async with started(
        partial(DurableLoop, work, deps=lambda _: Services([], {}, cart=[Item()])), is_old=is_old
    ) as run:
        if is_old:
            await answer(run, {"approved": True})
        assert "has changed cart in the dependencies" in await report_of_loss(run, goes_on=is_old)
    assert shop.effects == (["ordered"] if is_old else [])


@pytest.mark.parametrize("use", ["read", "shared", "cell", "column", "label"])
@with_both_rules
@in_event_loop
async def test_a_change_inside_a_table_is_restored(use: str, is_old: bool) -> None:
    """11/E-6622: an agent of 0.4.0 names it, unless all runs share the table."""
    import pandas

    shared = pandas.DataFrame({"item": ["tea"], "price": [1]})

    def change(table: Any) -> None:
        if use == "read":
            table.groupby("item").sum()
        elif use == "label":
            table.index = [7]
        else:
            table.loc[0, "tax" if use == "column" else "price"] = 2

    async def work(loop: Loop, prompt: str) -> str:
        await loop.tool("edit", {}, partial(change, loop.deps["table"]))
        await loop.approve("order", {})
        return str(loop.deps["table"])

    create = partial(DurableLoop, work, deps=lambda _: {"table": shared if use == "shared" else shared.copy()})
    is_lost = is_old and use not in ("read", "shared")
    expected = shared.copy()
    if not is_lost:
        change(expected)
    async with started(create, is_old=is_old) as run:
        await answer(run, {"approved": True})
        report = await report_of_loss(run, goes_on=True)
        assert await run.result() == str(expected)
    assert ("has changed table in the dependencies" in report) == is_lost


async def turn(create: Any, **inputs: Any) -> tuple[object, Any]:
    """Returns the result of a run or its failure, and its conversation."""
    async with started(create, **inputs) as run:
        outcome = await run.result() if await run.wait() == "COMPLETED" else await run.explain()
        return outcome, await run.variable("conversation")


async def report_of_turn(create: Any, conversation: object, *, is_old: bool) -> str:
    """Returns the log or the error of a run whose conversation lacks a field."""
    async with started(create, is_old=is_old, conversation=conversation) as run:
        return await report_of_loss(run, goes_on=is_old)


@dataclass
class Booking:
    """The context of an agent."""

    seat: str = ""


@in_event_loop
async def test_a_later_turn_of_the_openai_agents_sdk(provider: Provider) -> None:
    """11/E-6607: a new value of the caller wins, the first agent still guards the input, and it must still hand off."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    seats = []

    @agents.input_guardrail
    def note_seat(context: Any, *_: object) -> Any:
        seats.append(context.context.seat)
        return agents.GuardrailFunctionOutput(None, tripwire_triggered=False)

    hold = agents.handoff(
        agents.Agent(name="desk", model="fake"), on_handoff=lambda it: vars(it.context).update(seat="4A")
    )
    triage = agents.Agent(name="triage", model="fake", handoffs=[hold], input_guardrails=[note_seat])
    create, provider.script = partial(DurableAgent, triage, deps_type=Booking), [[("transfer_to_desk", {})]]
    _, conversation = await turn(create, deps={"seat": "1A"})
    for seat in ("1A", "9C"):
        await turn(create, deps={"seat": seat}, conversation=conversation)
    await turn(partial(create, name="other"), conversation=conversation)
    assert seats == ["1A", "4A", "9C", ""]
    triage.handoffs.clear()
    assert "ended with the agent desk" in (await turn(create, conversation=conversation))[0]


@dataclass
class Login:
    """A context that a function builds."""

    session: str | SecretStr = ""
    expires_at: float = 0
    calls: int = 0


@pytest.mark.parametrize("kind", [str, SecretStr])
@with_both_rules
@in_event_loop
async def test_a_conversation_shows_no_text_that_only_the_context_has(
    kind: type, is_old: bool, provider: Provider
) -> None:
    """11/E-6607: an agent of 0.4.0 logs in again, and any other fails rather than keep only the expiry."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    sessions = []

    @agents.function_tool
    def call(context: agents.RunContextWrapper[Login]) -> str:
        login = context.context
        if login.expires_at < time.time():
            login.session, login.expires_at = kind("open sesame"), time.time() + 3600
        login.calls += 1
        sessions.append((login.calls, login.session))
        return "done"

    create = partial(DurableAgent, agents.Agent(name="desk", model="fake", tools=[call]), deps=lambda _: Login())
    provider.script = [[("call", {})]]
    _, conversation = await turn(create, is_old=is_old)
    provider.script *= 2
    report = await report_of_turn(create, conversation, is_old=is_old)
    assert "lacks the field session" in report or (is_old and kind is SecretStr)
    assert "lacks the field" in report
    turns = [1, 1] if is_old else [1]
    assert sessions == [(number, kind("open sesame")) for number in turns]
    assert readers_of("sesame") == set()


@pytest.mark.parametrize("stored", [{"is_lost": True}, {"json": "[4]"}], ids=["lost", "other type"])
@with_both_rules
@in_event_loop
async def test_a_turn_names_a_field_that_does_not_fit(stored: object, is_old: bool, provider: Provider) -> None:
    """11/E-6619."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    create, provider.script = partial(DurableAgent, agents.Agent(name="desk", model="fake"), deps_type=Booking), []
    conversation = {"messages": [], "state": {"workflow": "desk", "context": {"seat": stored}}}
    assert "lacks the field seat" in await report_of_turn(create, conversation, is_old=is_old)


class Notes(TypedDict):
    """A state that does not name the class of its field."""

    note: object


def noting(value: object) -> Any:
    """Returns a graph that puts a value into its state."""
    from langgraph.graph import StateGraph

    from littlehorse.langgraph import DurableGraph

    graph = StateGraph(Notes).add_node("write", lambda _: {"note": value}).set_entry_point("write").compile()
    return DurableGraph(graph, name="notes", input=lambda prompt, _: {})


@pytest.mark.parametrize("value", [Booking("4A"), 600_000 * "x"], ids=["undeclared class", "large"])
@with_both_rules
@in_event_loop
async def test_a_lost_field_of_a_graph_is_named_in_the_next_turn(value: object, is_old: bool) -> None:
    """11/E-6607: the first turn completes."""
    result, conversation = await turn(partial(noting, value), is_old=is_old)
    assert list(result) == ["note"]
    assert "lacks the field note" in await report_of_turn(partial(noting, value), conversation, is_old=is_old)


@in_event_loop
async def test_a_conversation_cannot_name_a_function(tmp_path: Path) -> None:
    """11/E-6607: LangGraph's default serializer would call it."""
    folder = tmp_path / "created"
    call = json.dumps([{"inline": [0, ["os", "mkdir", str(folder)]]}])
    conversation = {"messages": [], "state": {"workflow": "notes", "fields": {"": {"note": call}}}}
    assert (await turn(partial(noting, "safe"), conversation=conversation))[0] == {"note": "safe"}
    assert not folder.exists()
