"""Releases that rename a field or a parameter while an agent waits, or between two turns (11/E-6613)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from functools import partial
from typing import Any, TypedDict

import pytest
from pydantic import AliasChoices, Field, create_model

from littlehorse.agents import DurableLoop, Loop, passed_values
from littlehorse.agents.dependencies import Dependencies
from littlehorse.agents.recorded_values import decode, encode_exactly, require_whole_instances
from tests.agents.libraries import LIBRARIES, Shop
from tests.agents.provider import MAIL, Provider
from tests.agents.runs import answer, failure, in_event_loop, open_form, started
from tests.agents.test_carried_state import Item, turn

pytestmark = pytest.mark.usefixtures("lh_server")
RENAMED = "may have renamed"


def cart_with(name: str, **metadata: str) -> type:
    """Returns a release of the dependencies."""
    return make_dataclass("Cart", [(name, str, field(default="nothing", metadata=metadata))])


FIRST, WITH_ALIAS, WITHOUT_ALIAS = cart_with("item"), cart_with("line", formerly="item"), cart_with("line")
Line = FIRST


@dataclass
class Price:
    """A record with a former name."""

    ccy: str = field(default="USD", metadata={"formerly": "currency"})


@dataclass
class Invoice:
    """Has such records in several places, and a dict with the same key."""

    total: Price | None
    lines: dict[str, list[Price]]
    extra: dict[str, str]


def test_the_input_may_have_former_names() -> None:
    """`lh deploy` accepts such a release, but Pydantic does not know `formerly`."""
    old, new = {"currency": "EUR"}, Price("EUR")
    given = {"total": old, "lines": {"currency": [old]}, "extra": old}
    assert Dependencies(Invoice, None).create(given) == Invoice(new, {"currency": [new]}, old)


@pytest.mark.parametrize("is_nested", [False, True])
@in_event_loop
async def test_a_change_of_the_dependencies(is_nested: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without an alias the run fails, and with one it continues."""

    def release(cart: type) -> None:
        cart.__module__, cart.__qualname__ = __name__, "Line"
        monkeypatch.setitem(globals(), "Line", cart)

    async def work(loop: Loop, prompt: str) -> object:
        await loop.tool("add", {}, partial(fill, loop.deps))
        await loop.approve("order", {})
        return vars(loop.deps["lines"][0] if is_nested else loop.deps)

    def fill(deps: Any) -> None:
        if is_nested:
            deps["lines"] = [Line("tea")]
        else:
            deps.item = "tea"

    release(FIRST)
    async with started(partial(DurableLoop, work, deps=lambda _: {} if is_nested else Line())) as run:
        await open_form(run)
        release(WITHOUT_ALIAS)
        await answer(run, {"approved": True})
        assert RENAMED in await failure(run)
        release(WITH_ALIAS)
        await run.rescue()
        assert await run.result() == {"line": "tea"}


@pytest.mark.parametrize("is_given", [False, True])
@in_event_loop
async def test_the_context_of_a_conversation(is_given: bool, provider: Provider) -> None:
    """No deployment can check a conversation, because the application keeps it."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    def add(context: Any) -> None:
        context.context.item = "tea"

    def instruct(context: Any, _: object) -> str:
        return str(vars(context.context))

    desk = agents.Agent(name="desk", model="fake", instructions=instruct)
    triage = agents.Agent(name="triage", model="fake", handoffs=[agents.handoff(desk, on_handoff=add)])
    create, provider.script = partial(DurableAgent, triage), [[("transfer_to_desk", {})]]
    _, conversation = await turn(partial(create, deps_type=FIRST), deps={"item": "tea"} if is_given else {})
    outcome, _ = await turn(partial(create, deps_type=WITHOUT_ALIAS), conversation=conversation)
    assert RENAMED in str(outcome)
    await turn(partial(create, deps_type=WITH_ALIAS), conversation=conversation)
    assert provider.requests[-1].instructions == "{'line': 'tea'}"


class RenamingShop(Shop):
    """Has renamed `to`."""

    async def send_mail(self, body: str, recipient: str = "everybody") -> str:  # type: ignore[override]
        """Sends a mail."""
        return await super().send_mail(body, recipient)


@pytest.mark.parametrize("library", ["openai_agents", "langgraph"])
@in_event_loop
async def test_a_parameter_of_an_approved_call(library: str, provider: Provider) -> None:
    """These libraries ignore an unknown argument."""
    provider.script, releases = [[MAIL]], [Shop()]
    async with started(lambda: LIBRARIES[library](releases[-1])[0]()) as run:
        await open_form(run)
        releases.append(RenamingShop())
        await answer(run, {"approved": True})
        assert RENAMED in await failure(run)
        assert releases.pop().effects == []
        await run.rescue()
        assert "press@example.com" in await run.result()


@in_event_loop
async def test_a_refused_call_with_an_unknown_argument(provider: Provider) -> None:
    """11/E-5602: a release has dropped the approval."""
    provider.script, shop = [[(MAIL[0], {**MAIL[1], "urgent": True})]], Shop()
    async with started(lambda: LIBRARIES["langgraph"](shop)[0]()) as run:
        await open_form(run)
        shop.needs_approval = False
        await answer(run, {"approved": False})
        await run.wait(timeout=90)
    assert shop.effects == []


def graph_with(*names: str) -> Any:
    """Returns a graph that reads the first of its fields after a question."""
    from langgraph.graph import StateGraph
    from langgraph.types import interrupt

    from littlehorse.langgraph import DurableGraph

    def pay(state: Any) -> object:
        interrupt("Pay?")
        return {"paid": 100 - state.get(names[0], 0)}

    create_type: Callable[..., Any] = TypedDict  # type: ignore[assignment]
    builder = StateGraph(create_type("State", dict.fromkeys(["paid", *names], int)))
    builder.add_sequence([("price", lambda _: {names[0]: 30}), ("pay", pay)]).set_entry_point("price")
    return DurableGraph(builder.compile(), name="payment", input=lambda prompt, _: {})


@in_event_loop
async def test_the_state_of_a_graph() -> None:
    """A field without a value can be replaced."""
    names = ["discount", "unused"]
    async with started(lambda: graph_with(*names)) as run:
        await open_form(run)
        names[:] = ["rebate"]
        await answer(run, {"answer": "true"})
        assert RENAMED in await failure(run)
        names[:] = ["discount", "tax"]
        await run.rescue()
        assert (await run.result())["paid"] == 70
        conversation = await run.variable("conversation")
    async with started(partial(graph_with, "rebate"), conversation=conversation) as run:
        assert RENAMED in await failure(run)


def release_line(kind: type, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes a class the present release of `Line`."""
    kind.__module__, kind.__qualname__, kind.__name__ = __name__, "Line", "Line"
    monkeypatch.setitem(globals(), "Line", kind)


def reading_graph(effects: list[object]) -> Any:
    """Returns a graph whose node uses the result of a tool after a question."""
    from langchain_core.tools import StructuredTool
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.types import interrupt

    from littlehorse.langgraph import DurableGraph

    async def order(_: object) -> None:
        found = await StructuredTool.from_function(lambda: Line(item="tea"), name="find", description="-").ainvoke({})
        interrupt("Order?")
        effects.append(vars(found))

    return DurableGraph(StateGraph(MessagesState).add_node(order).set_entry_point("order").compile(), name="order")


@pytest.mark.parametrize("is_graph", [False, True])
@in_event_loop
async def test_the_result_of_a_tool(is_graph: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without an alias the run fails, and with one it continues."""
    effects: list[object] = []

    async def work(loop: Loop, prompt: str) -> None:
        found = await loop.tool("find", {}, lambda: Line(item="tea"))
        await loop.approve("order", {})
        effects.append(vars(found))

    release_line(create_model("Line", item=(str, "nothing")), monkeypatch)
    async with started(partial(reading_graph, effects) if is_graph else partial(DurableLoop, work)) as run:
        await open_form(run)
        release_line(create_model("Line", line=(str, "nothing")), monkeypatch)
        await answer(run, {"answer": "true"} if is_graph else {"approved": True})
        assert RENAMED in await failure(run)
        aliased = Field("nothing", validation_alias=AliasChoices("line", "item"))
        release_line(create_model("Line", line=(str, aliased)), monkeypatch)
        await run.rescue()
        await run.result()
    assert effects == [{"line": "tea"}]


def test_a_changed_value_follows_aliases_at_any_depth(monkeypatch: pytest.MonkeyPatch) -> None:
    """A dict with the same key is left alone."""
    release_line(cart_with("item"), monkeypatch)
    written = passed_values.write({"a": [Line(Line(b"tea")), {"item": 1}], "b": (Line(1),)})
    release_line(cart_with("line", formerly="item"), monkeypatch)
    assert passed_values.read(written, None) == {"a": [Line(Line(b"tea")), {"item": 1}], "b": (Line(1),)}


def test_an_attribute_is_no_removed_field(monkeypatch: pytest.MonkeyPatch) -> None:
    """A release may add a field to a class whose objects have other attributes, such as a cached property."""
    release_line(cart_with("item"), monkeypatch)
    line = Line("tea")
    line.total = 3
    recorded = encode_exactly(line)
    release_line(make_dataclass("Line", [("item", str), ("note", str, "")]), monkeypatch)
    require_whole_instances(recorded)
    assert vars(decode(recorded)) == {"item": "tea", "total": 3}


@pytest.mark.parametrize("change", ["replaced field", "no JSON form"])
@in_event_loop
async def test_a_run_of_an_earlier_release_continues(
    change: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """11/E-6614: nothing reads what the replay loses."""

    async def work(loop: Loop, prompt: str) -> str:
        def note() -> object:
            loop.deps["seen"] = [Line("tea") if change == "replaced field" else Item()]
            return Line("tea")

        await loop.tool("note", {}, note)
        await loop.approve("order", {})
        return "ordered"

    monkeypatch.setattr("littlehorse.agents.journal.Journal.has_paths", False)
    monkeypatch.setattr("littlehorse.agents.journal.Journal.passes_changes", False)
    release_line(cart_with("item"), monkeypatch)
    async with started(partial(DurableLoop, work)) as run:
        await open_form(run)
        release_line(cart_with("unrelated"), monkeypatch)
        await answer(run, {"approved": True})
        assert await run.result() == "ordered"
    assert ("began with 0.4.0" if change == "replaced field" else "has changed seen") in caplog.text
