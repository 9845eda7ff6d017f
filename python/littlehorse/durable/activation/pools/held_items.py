"""Finds the items that a branch has taken from a queue, and holds in a variable for a later step (03/E-7508).

Such a variable gets items, is not empty, and may still reach a step or a queue. It is only a *record*, like the history
of a chat, if no code empties it, and either each item has had a step or its `task_done`, or only other branches pass it
on, as a report of progress does. Nor does it count if the workflow function has flushed it (`final_flushes.py`).
"""

from __future__ import annotations

import ast
import functools
import operator
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from numbers import Number
from types import FunctionType, MethodType
from typing import NamedTuple

from littlehorse.durable.activation.pools.effects import HOLDER_DEPTH_MAX, contents
from littlehorse.durable.activation.pools.final_flushes import flushed_places
from littlehorse.durable.activation.pools.flows import COLLECTIONS, Flows, Place, attributes_of, places_of
from littlehorse.durable.activation.pools.paths import Paths, is_hidden
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task

Statements = Sequence[tuple[Paths, ast.stmt]]


class Holder(NamedTuple):
    """A variable or an attribute that code may still read."""

    name: str
    places: set[Place]
    value: object


class HeldItems:
    """The variables of the remaining branches of a run. `queues` are those that these branches serve."""

    def __init__(self, program: Program, calls: Mapping[Task, Sequence[Paths]], queues: Collection[object]) -> None:
        self._calls = calls
        every_call = [call for paths in calls.values() for call in paths]
        self._flushed = functools.cache(lambda: flushed_places(program, every_call, queues))
        self._flows = flows = Flows(program, queues)
        for branch, paths in calls.items():
            flows.add(branch, paths)
        ahead = (flows.use(call, it) for call in every_call for it in call.ahead(catches=True))
        self._emptied = set[Place]().union(*(use.empties for use in ahead))

    def uses_items(self, call: Paths, statement: ast.stmt) -> bool:
        """Returns whether a statement reads a variable that gets items."""
        return not self._flows.filled.isdisjoint(self._flows.use(call, statement).reads)

    def in_hand(self, branch: Task, statements: Statements, is_consumer: bool) -> Holder | None:
        """Returns a variable with items that some statements of a branch would pass on.

        A branch that is no consumer only has the items with which it was started.
        """
        read = set[Place]().union(*(self._flows.use(*it).reads for it in statements)) & self._flows.passed_by(branch)
        if not is_consumer:
            read &= self._flows.given(branch)
        return next((holder for holder, places in self._with_items(branch) if places & read), None)

    def in_batch(self, branch: Task) -> Holder | None:
        """Returns a variable in which a branch has collected items, unless that is only a record."""
        calls = self._calls[branch]
        uses = [self._flows.use(call, it) for call in calls for it in call.definitions]
        written = set[Place]().union(*(use.writes for use in uses))
        for holder, places in self._with_items(branch):
            is_emptied = places & written and holder.places & self._emptied
            is_zero = isinstance(holder.value, Number) and not holder.value  # a sum that has been reset
            if not is_zero and (is_emptied or self._is_put_off(branch, places)):
                return holder
        return None

    def is_flushing(self, branch: Task) -> bool:
        """Returns whether a branch may pass on a variable that gets items and is emptied."""
        return bool(self._flows.passed_by(branch) & self._flows.filled & self._emptied)

    def flushers(self, holder: Holder) -> list[Task]:
        """Returns the branches whose cleanup reads a variable."""
        return [
            branch
            for branch, calls in self._calls.items()
            if any(holder.places & self._flows.use(call, it).reads for call in calls for it in call.on_cancellation())
        ]

    def _with_items(self, branch: Task) -> Iterator[tuple[Holder, set[Place]]]:
        for call in self._calls[branch]:
            for holder in _holders_of(call):
                places = holder.places & self._flows.filled & self._flows.passed
                if places and not self._is_empty(holder.value) and holder.places.isdisjoint(self._flushed()):
                    yield holder, places

    def _is_put_off(self, branch: Task, places: set[Place]) -> bool:
        """Returns whether a branch may have stored an item for a step of its own, and done nothing else with it."""
        alone = self._flows.passed_by(branch)
        for call in self._calls[branch] if places & alone else ():
            is_end = _handles_item(call)
            takes = [it for it in call.definitions if any(effect.kind == "get" for effect in call.effects([it]))]
            for statement in {it for take in takes for it in (take, *call.after(take, is_end))}:
                if places & self._flows.use(call, statement).writes and (
                    statement is call.waiting or call.waiting in call.after(statement, is_end)
                ):
                    return True
        return False

    def _is_empty(self, value: object, depth: int = HOLDER_DEPTH_MAX) -> bool:
        """Returns whether a value has no item in it. A future or a generator has not delivered its own yet."""
        if isinstance(value, dict | list) and depth:
            return all(
                self._is_empty_group(it, depth - 1) for it in (value.values() if isinstance(value, dict) else value)
            )
        if isinstance(value, (*COLLECTIONS, tuple, str, bytes)):
            return not value
        if value is None or callable(value) or isinstance(value, Frame | Future):
            return True
        return hasattr(type(value), "__next__") and not operator.length_hint(value, 1)

    def _is_empty_group(self, value: object, depth: int) -> bool:
        """Returns whether a part of a collection is an empty collection, or an object whose batches are empty."""
        attributes = attributes_of(value)
        batches = [attributes[it] for it in attributes if it in self._flows.filled and it in self._emptied]
        return all(isinstance(it, COLLECTIONS) and self._is_empty(it, depth) for it in batches or [value])


def _handles_item(call: Paths) -> Callable[[ast.stmt], bool]:
    return lambda statement: (
        statement is not call.waiting
        and any(it.kind in ("step", "put", "task_done") for it in call.effects([statement]))
    )


def _holders_of(call: Paths) -> Iterator[Holder]:
    """Yields the variables that a frame may read before it assigns them, and what it can reach through these."""
    for name, cell in call.frame.cells().items():
        if name in call.names.maps[0] and call.may_read(name):
            value = cell.cell_contents
            if is_hidden(name):
                sources = call.definitions[call.waiting].get(name, ())
                yield Holder("", {(call, it) for it in sources}, value)
            else:
                yield Holder(name, places_of(id(cell), value), value)
            yield from _holders_in(value, HOLDER_DEPTH_MAX)


def _holders_in(value: object, depth: int) -> Iterator[Holder]:
    if not depth or isinstance(value, Frame | Future):
        return
    parts: list[object] = []
    if isinstance(value, FunctionType):
        cells = dict(zip(value.__code__.co_freevars, value.__closure__ or (), strict=True))
        for name, content in contents(cells.items()).items():
            yield Holder(name, places_of(id(cells[name]), content), content)
            parts.append(content)
    elif isinstance(value, MethodType):
        parts.append(value.__self__)
    elif isinstance(value, dict):
        parts += value.values()
    else:
        for name, content in attributes_of(value).items():
            yield Holder(name, places_of(name, content), content)
            parts.append(content)
    for part in parts:
        yield from _holders_in(part, depth - 1)
