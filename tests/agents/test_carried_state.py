"""What a replay and a later turn get of the dependencies and of a graph's state, and what they refuse."""

import json
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, TypedDict

import pytest

from littlehorse.agents import DurableLoop, Loop
from littlehorse.cli.main import main
from littlehorse.config import LHConfig
from tests.agents.libraries import Shop
from tests.agents.provider import Provider
from tests.agents.runs import answer, failure, in_event_loop, open_form, started
from tests.security.readable_data import caller_on, readable_data, rpcs_with

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass
class Services:
    """Dependencies with data of the run, a credential, a resource, and objects of all runs."""

    queue: list[str]
    tables: dict[str, list[str]]
    cart: list[object] = field(default_factory=list)
    access_token: str = ""
    connection: object = None


class Item:
    """An object without a JSON form."""


@in_event_loop
async def test_a_replay_restores_only_the_data_of_its_run() -> None:
    """11/E-6601: what other runs have since taken from shared objects does not come back, and no token is stored."""
    queue, table = list[str](), list[str]()

    async def work(loop: Loop, prompt: str) -> object:
        deps = loop.deps

        async def add() -> None:
            for each in (deps.queue, deps.tables["orders"], deps.cart):
                each.append("tea")
            deps.access_token, deps.connection = "open sesame", object()

        await loop.tool("add", {}, add)
        await loop.approve("order", {})
        return [deps.cart, deps.queue, deps.tables["orders"] is table, deps.connection]

    async with started(partial(DurableLoop, work, deps=lambda _: Services(queue, {"orders": table}))) as run:
        await open_form(run)
        queue.clear()
        await answer(run, {"approved": True})
        assert await run.result() == [["tea"], [], True, None]
    assert main(["tenants", "put", "default", "--changes"]) == 0
    with LHConfig() as config:
        assert rpcs_with("sesame", readable_data(caller_on(config.channel()))) == set()


@in_event_loop
async def test_a_lost_change_fails_before_the_next_effect() -> None:
    """11/E-6601."""
    shop = Shop()

    async def work(loop: Loop, prompt: str) -> None:
        await loop.tool("add", {}, partial(loop.deps.cart.append, Item()))
        await loop.approve("order", {})
        await loop.tool("order", {}, partial(shop.note, "ordered"))

    async with started(partial(DurableLoop, work, deps=lambda _: Services([], {}))) as run:
        await answer(run, {"approved": True})
        assert "has changed cart in the dependencies" in await failure(run)
    assert shop.effects == []


async def turn(create: Any, **inputs: object) -> tuple[object, Any]:
    """Returns the result of a run or its failure, and its conversation."""
    async with started(create, **inputs) as run:
        outcome = await run.result() if await run.wait() == "COMPLETED" else await run.explain()
        return outcome, await run.variable("conversation")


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
@in_event_loop
async def test_a_lost_field_of_a_graph_fails_the_next_turn(value: object) -> None:
    """11/E-6607: the first turn completes."""
    result, conversation = await turn(partial(noting, value))
    assert list(result) == ["note"]
    assert "lacks the field note" in (await turn(partial(noting, value), conversation=conversation))[0]


@in_event_loop
async def test_a_conversation_cannot_name_a_function(tmp_path: Path) -> None:
    """11/E-6607: LangGraph's default serializer would call it."""
    folder = tmp_path / "created"
    call = json.dumps([{"inline": [0, ["os", "mkdir", str(folder)]]}])
    conversation = {"messages": [], "state": {"workflow": "notes", "fields": {"": {"note": call}}}}
    assert (await turn(partial(noting, "safe"), conversation=conversation))[0] == {"note": "safe"}
    assert not folder.exists()
