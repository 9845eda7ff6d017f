"""Gives each tool call its own interrupts and subgraphs, so that an answer reaches only its asker (11/E-6605).

LangGraph numbers the interrupts and the subgraphs of a node in the order of their arrival, in the node's *scratchpad*.
But parallel tools arrive in any order, and a replayed tool does not arrive at all. Each call therefore gets a
scratchpad of its own, whose answers are stored in the journal.
"""

from __future__ import annotations

import hashlib
import inspect
import itertools
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from langchain_core.runnables import ensure_config
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.checkpoint.serde.types import RESUME
from langgraph.errors import GraphInterrupt
from langgraph.prebuilt import ToolRuntime
from langgraph.types import Interrupt

from littlehorse.agents.journal import Journal
from littlehorse.agents.paths import enclosing_step, scope_of
from littlehorse.agents.steps import Step
from littlehorse.langgraph.stored_values import StoredValues

_SCRATCHPAD = "__pregel_scratchpad"
_SEND = "__pregel_send"

_MARK = "70015ca1"
"""The beginning of the id of a tool's interrupt. LangGraph requires 32 hexadecimal digits."""

_SUBGRAPHS_MAX = 10**6
"""Size of the range of subgraph numbers that each tool call has. LangGraph's own numbers are below all these ranges."""

_SERDE = JsonPlusSerializer()


def shared_namespace(namespace: str) -> str:
    """Returns the namespace that LangGraph alone would give to a subgraph that a tool calls; any other as it is."""
    parent, _, last = namespace.rpartition("|")
    if not (parent and last.isdecimal()):
        return namespace
    number = int(last) % _SUBGRAPHS_MAX
    return f"{parent}|{number}" if number else parent


def has_answers() -> bool:
    """Returns whether a person has answered an interrupt of the running node."""
    scratchpad = ensure_config()["configurable"].get(_SCRATCHPAD)
    return scratchpad is None or bool(scratchpad.resume)


class ToolPaths:
    """The scratchpads of the tool calls of one pass."""

    def __init__(self, journal: Journal, values: StoredValues) -> None:
        self._journal = journal
        self._values = values
        self._called_before = set(journal.called)
        self._calls_before = Counter(map(scope_of, journal.called))

    def note_answers(self, answers: Mapping[str, object]) -> None:
        """Keeps those answers that belong to tools, by the ids of their interrupts."""
        for id, value in answers.items():
            if id.startswith(_MARK):
                self._journal.note(f"answer/{id}", {"value": self._values.encode(value, _SERDE)})

    def isolate(self, call: partial[Any]) -> Callable[[], object]:
        """Returns a function that makes a call of `BaseTool.run` or `arun` as the function of its step."""

        def run() -> object:
            with self._isolated(call) as own:
                return own()

        async def run_async() -> object:
            with self._isolated(call) as own:
                return await own()

        return run_async if inspect.iscoroutinefunction(call) else run

    @contextmanager
    def _isolated(self, call: partial[Any]) -> Iterator[Callable[[], Any]]:
        outer = enclosing_step.get()
        config = ensure_config(call.keywords.get("config"))
        scratchpad = config["configurable"].get(_SCRATCHPAD)
        if outer is None or scratchpad is None:
            yield call
            return
        step = outer.step
        is_earlier = self._is_of_earlier_release(step)
        if is_earlier and self._calls_before[scope_of(step.key)] == 1:  # the answers of the node are those of this call
            yield call
            return
        answers, asked = self._answers_of(step), itertools.count()
        own = replace(scratchpad, resume=answers, interrupt_counter=asked.__next__, get_null_resume=lambda *_: None)
        if not is_earlier:
            own = replace(own, subgraph_counter=itertools.count(_first_subgraph_number(step)).__next__)
        send = partial(_send_without_answers, config["configurable"][_SEND])
        config["configurable"] = {**config["configurable"], _SCRATCHPAD: own, _SEND: send}
        tool, tool_input, *others = call.args
        try:
            yield partial(
                call.func, tool, _with_config(tool_input, config), *others, **call.keywords | {"config": config}
            )
        except GraphInterrupt as interruption:
            if next(asked) <= len(answers):  # a subgraph has asked, and keeps its own answers
                raise
            (first,) = interruption.args[0]
            renamed = Interrupt(first.value, _id_of(step, len(answers)), response_schema=first.response_schema)
            raise GraphInterrupt([renamed]) from None

    def _is_of_earlier_release(self, step: Step) -> bool:
        """Returns whether 0.4.0 has begun a call, whose answers and subgraphs are then those of its node."""
        marker = f"isolated/{_digest(step.key)}"
        if self._journal.has_paths or marker in self._journal.records:
            return False
        if step.key not in self._called_before:
            self._journal.note(marker, {})
        return step.key in self._called_before

    def _answers_of(self, step: Step) -> list[object]:
        answers: list[object] = []
        while record := self._journal.records.get(f"answer/{_id_of(step, len(answers))}"):
            answers.append(self._values.decode(record["value"], _SERDE))
        return answers


def _first_subgraph_number(step: Step) -> int:
    return (int(_digest(step.key)[:15], 16) + 1) * _SUBGRAPHS_MAX


def _id_of(step: Step, number: int) -> str:
    return (_MARK + _digest(f"{step.identity}/{number}"))[:32]


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]


def _send_without_answers(send: Callable[[Any], None], writes: Sequence[tuple[str, object]]) -> None:
    """Keeps the answers of a tool from being stored as those of its node."""
    send([(channel, value) for channel, value in writes if channel != RESUME])


def _with_config(tool_input: object, config: Any) -> object:
    """Gives the configuration also to a tool that passes `runtime.config` on to a subgraph."""
    if not isinstance(tool_input, dict):
        return tool_input
    runtimes = {name: value for name, value in tool_input.items() if isinstance(value, ToolRuntime)}
    return tool_input | {name: replace(runtime, config=config) for name, runtime in runtimes.items()}
