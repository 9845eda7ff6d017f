"""Hand-made graphs: plain nodes, subgraphs, handoffs and interrupts."""

import json
import operator
import random
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from typing import Annotated, Any, TypedDict

import pytest

from littlehorse.agents.journal import UnstoredJournal
from littlehorse.durable.direct import direct_context
from tests.agents.libraries import PROMPT, Shop, Verdict, with_langgraph
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, Crashes, answer, failure, in_event_loop, open_form, started

pytestmark = pytest.mark.usefixtures("lh_server")


class State(TypedDict):
    """What the nodes have added."""

    parts: Annotated[list[object], operator.add]


def chain(*nodes: Callable[..., object]) -> Any:
    """Returns the builder of a graph whose nodes follow each other."""
    from langgraph.graph import StateGraph

    return StateGraph(State).add_sequence(nodes).set_entry_point(nodes[0].__name__)


def durable(graph: Any) -> Any:
    """Starts a graph with the prompt as its first part."""
    from littlehorse.langgraph import DurableGraph

    return DurableGraph(graph, name="graph", input=lambda prompt, _: {"parts": [prompt]}, model=PATIENT)


@in_event_loop
async def test_a_subgraph_asks_twice_and_hands_off(provider: Provider) -> None:
    """11/E-5612, 11/E-5613: LangGraph alone has the same result, but repeats the calls before each interrupt."""
    from langchain_core.tools import tool
    from langchain_openai import ChatOpenAI
    from langgraph.checkpoint.memory import InMemorySaver
    from langgraph.types import Command, interrupt

    shop, model = Shop(), ChatOpenAI(model="fake")

    def begin(_: State) -> State:
        return {"parts": [shop.note("begun")]}

    def review(_: State) -> Any:
        draft = model.invoke(tool(shop.find_order).invoke({"number": 7})).content
        answers = [interrupt(draft, response_schema=str), interrupt({"ask": "How many?"}, response_schema=int)]
        return Command(graph=Command.PARENT, goto="publish", update={"parts": [draft, *answers]})

    async def publish(_: State) -> State:
        return {"parts": [interrupt("Publish?"), shop.note("published")]}

    builder = chain(begin).add_node("desk", chain(review).compile()).add_edge("begin", "desk").add_node(publish)
    graph, provider.script = builder.compile(InMemorySaver()), []
    for start in ({"parts": [PROMPT]}, Command(resume="12"), Command(resume=3), Command(resume=False)):
        expected = await graph.ainvoke(start, {"configurable": {"thread_id": "1"}})
    shop.effects, provider.requests = [], []
    async with started(partial(durable, graph), Crashes()) as run:
        notes = [await answer(run, {"answer": text}) for text in ("12", '"many"', "3", "no", "false")]
        assert await run.result() == expected
    assert ["was not accepted" in each for each in notes] == [False, False, True, False, True]
    assert (shop.effects, len(provider.requests)) == (["begun", "order 7 is lost", "published"], 1)


@in_event_loop
async def test_a_failed_node_keeps_its_key_and_its_answer() -> None:
    """11/E-5612: it waits for a rescue, and the first answer does not also answer the second question."""
    from langgraph.types import interrupt

    shop = Shop()

    def pay(_: State) -> State:
        first = interrupt("first")
        shop.note("paid")
        if len(shop.effects) == 1:
            raise ConnectionError("the bank is closed")
        return {"parts": [first, interrupt("second")]}

    async with started(partial(durable, chain(pay).compile())) as run:
        await answer(run, {"answer": "1"})
        assert "the bank is closed" in await failure(run)
        await run.rescue()
        await answer(run, {"answer": "2"})
        assert await run.result() == {"parts": [PROMPT, 1, 2]}
    assert shop.keys == 3 * shop.keys[:1]


@pytest.mark.slow
@in_event_loop
async def test_parallel_tools_interrupt() -> None:
    """11/E-5613: each gets its own answer, and an interrupt uses up no attempt of a tool."""
    from langchain_core.tools import tool
    from langgraph.graph import START, StateGraph
    from langgraph.types import Send, interrupt

    @tool
    async def confirm(name: str) -> str:
        """Asks a person."""
        return name + interrupt(name, response_schema=str)

    async def branch(name: str) -> State:
        return {"parts": [await confirm.ainvoke({"name": name})]}

    builder = (
        StateGraph(State).add_node(branch).add_conditional_edges(START, lambda _: [Send("branch", it) for it in "ab"])
    )
    async with started(partial(durable, builder.compile()), Crashes()) as run:
        for _ in range(2):
            task = await open_form(run)
            await task.complete("ada", {"answer": task.notes[0].upper()})
        assert await run.result() == {"parts": [PROMPT, "aA", "bB"]}


@pytest.mark.slow
@in_event_loop
async def test_an_approval_per_call_checks_the_edit() -> None:
    """11/E-5622: the middleware's schema refuses a number as the recipient."""
    shop = Shop()
    async with started(with_langgraph(shop, interrupt_mode="per_call")[0]) as run:
        await answer(run, Verdict(changes={"to": 5}).as_form())
        assert "was not accepted" in await answer(run, Verdict(changes={"to": "ada"}).as_form())
        await run.result()
    assert [effect.split()[-1] for effect in shop.effects[2:]] == ["ada"]


@pytest.mark.parametrize("asks", [False, True])
@in_event_loop
async def test_a_node_has_the_time_in_its_question(provider: Provider, asks: bool) -> None:
    """11/E-6602: after a 429 it asks again, but it never replaces a draft that a person has seen."""
    from langchain_openai import ChatOpenAI
    from langgraph.types import interrupt

    def write(_: State) -> None:
        draft = ChatOpenAI(model="fake").invoke(f"It is {datetime.now(UTC)}")
        if asks:
            interrupt(draft.text, response_schema=bool)
        if len(provider.requests) == 1:
            provider.faults = {0: "429"}
        ChatOpenAI(model="fake").invoke("Shorten it")

    provider.script = []
    async with started(partial(durable, chain(write).compile())) as run:
        if asks:
            await answer(run, {"answer": "true"})
            assert "another path" in await failure(run)
        else:
            await run.result()
    assert len(provider.requests) == (1 if asks else 4)


@in_event_loop
async def test_a_release_removes_the_waiting_node() -> None:
    """11/E-5602: LangGraph alone would end the graph as if it had finished."""
    from langgraph.types import interrupt

    def review(_: State) -> None:
        interrupt("Publish?")

    async with started(lambda: durable(chain(review).compile())) as run:
        await open_form(run)
        review.__name__ = "renamed"
        await answer(run, {"answer": "true"})
        assert "no longer has the node" in await failure(run)


@in_event_loop
async def test_unsupported_features_are_refused() -> None:
    """11/E-5614."""
    from langchain_openai import ChatOpenAI

    async def blocking(_: State) -> None:
        ChatOpenAI(model="fake").invoke("hi")

    with pytest.raises(TypeError, match="compile"):
        durable(chain(blocking))
    with pytest.raises(ValueError, match="interrupt_before"):
        durable(chain(blocking).compile(interrupt_before=["blocking"]))
    with pytest.raises(ValueError, match="ainvoke"):
        await durable(chain(blocking).compile())("hi")


def test_stored_values_equal_those_of_langgraph() -> None:
    """Its own serializer is the oracle."""
    from langchain_core.messages import AIMessage
    from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

    from littlehorse.langgraph.stored_values import StoredValues

    dice, serde = random.Random(1), JsonPlusSerializer()
    values = StoredValues(UnstoredJournal(direct_context("graph")))
    keys = [1, "1", "object", (1, "a"), None, b"\xff"]
    leaves = [
        *keys,
        True,
        1.0,
        2**63,
        float("inf"),
        Decimal("1.10"),
        {1},
        datetime(2027, 1, 1, tzinfo=UTC),
        AIMessage("é"),
    ]

    def generate(depth: int) -> object:
        if not depth or dice.random() < 0.3:
            return dice.choice(leaves)
        items = [generate(depth - 1) for _ in range(dice.choice([0, 1, 8, 17]))]
        return items if dice.random() < 0.5 else {dice.choice(keys): item for item in items}

    for value in (generate(2) for _ in range(200)):
        stored = json.loads(json.dumps(values.encode(value, serde)))
        assert repr(values.decode(stored, serde)) == repr(serde.loads_typed(serde.dumps_typed(value)))
