"""Generated graphs have the state that LangGraph's own checkpointer gives them, in each pass and each turn."""

from __future__ import annotations

import asyncio
import operator
import random
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, Self, TypedDict

import pytest
from langchain_core.messages import AIMessage
from langgraph.channels import BaseChannel, DeltaChannel
from langgraph.channels.transcript import TranscriptChannel
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Overwrite, interrupt

from littlehorse.langgraph import DurableGraph
from tests.agents.runs import PATIENT, answer, in_event_loop, started
from tests.support.variants import variants

pytestmark = pytest.mark.usefixtures("lh_server")

PROMPTS = ("one", "two", "three")


def extend(items: list[str], writes: Sequence[list[str]]) -> list[str]:
    return [*items, *(item for write in writes for item in write)]


class Latest(BaseChannel[str, list[str], list[str]]):
    """A channel of another package, whose checkpoint is not its value."""

    ValueType = UpdateType = object

    def __init__(self, typ: object = str, key: str = "") -> None:
        super().__init__(typ, key)
        self.items: list[str] = []

    def checkpoint(self) -> list[str]:
        return self.items

    def from_checkpoint(self, checkpoint: object) -> Self:
        new = type(self)(self.typ, self.key)
        new.items = checkpoint if isinstance(checkpoint, list) else []
        return new

    def get(self) -> str:
        return f"{self.items[-1:]} of {len(self.items)}"

    def update(self, values: Sequence[list[str]]) -> bool:
        self.items = extend(self.items, values)
        return bool(values)


State = TypedDict(  # noqa: UP013  # the channels must be evaluated
    "State",
    {
        "prompt": str,
        "seen": Annotated[list[str], operator.add],
        "delta": Annotated[list[str], DeltaChannel(extend)],
        "short_delta": Annotated[list[str], DeltaChannel(extend, snapshot_frequency=3)],
        "latest": Annotated[str, Latest],
        "transcript": Annotated[list[Any], TranscriptChannel],
    },
)


def view_of(state: Any) -> str:
    texts = [message.content for message in state["transcript"]]
    return repr([state["delta"], state["short_delta"], state["latest"], texts])


def generate(dice: random.Random, has_subgraph: bool) -> Any:
    """Returns rounds of parallel nodes that finish in any order. After each round, a person sees the state."""
    builder, previous = StateGraph(State), START
    inner = generate(dice, False).compile(checkpointer=True) if has_subgraph else None

    def writer(name: str) -> Any:
        delay, fields = dice.randrange(3) / 50, dice.sample(["delta", "short_delta", "latest", "transcript"], 3)
        overwrites = name == "1a" and dice.random() < 0.3

        async def write(state: Any) -> object:
            await asyncio.sleep(delay)
            text = f"{state['prompt']} {name}"
            update: Any = {
                it: [AIMessage(text, id=name if overwrites else text)] if it == "transcript" else [text]
                for it in fields
            }
            return update | ({"delta": Overwrite([text])} if overwrites else {})

        return write

    async def review(state: Any) -> object:
        interrupt("Go on?", response_schema=bool)
        return {"seen": [view_of(state)]}

    async def consult(state: Any) -> object:
        return {"seen": [view_of(await inner.ainvoke({"prompt": state["prompt"]}))]}

    for round in range(2 if has_subgraph else 1):
        names = [f"{round}{letter}" for letter in "abc"]
        for name in names:
            builder.add_node(name, writer(name)).add_edge(previous, name)
        previous = f"review {round}"
        builder.add_node(previous, review).add_edge(names, previous)
    return builder.add_node(consult).add_edge(previous, "consult") if has_subgraph else builder


async def alone(seed: int) -> list[list[str]]:
    graph, config = generate(random.Random(seed), True).compile(InMemorySaver()), {"configurable": {"thread_id": "1"}}
    results = []
    for prompt in PROMPTS:
        state = await graph.ainvoke({"prompt": prompt}, config)
        while "__interrupt__" in state:
            state = await graph.ainvoke(Command(resume=True), config)
        results.append(state["seen"])
    return results


@pytest.mark.parametrize("seed", variants([str(seed) for seed in range(12)], quick=("0", "1")))
@in_event_loop
async def test_a_graph_has_the_state_of_its_own_checkpointer(seed: str) -> None:
    """11/E-5612, 11/E-6607: each wait replaces the worker."""
    graph = generate(random.Random(int(seed)), True).compile()
    create = partial(DurableGraph, graph, name="graph", input=lambda prompt, _: {"prompt": prompt}, model=PATIENT)
    conversation: object = {}
    for prompt, expected in zip(PROMPTS, await alone(int(seed)), strict=True):
        async with started(create, prompt=prompt, conversation=conversation) as run:
            for _ in range(3):
                await answer(run, {"answer": "true"})
            assert (await run.result())["seen"] == expected
            conversation = await run.variable("conversation")
