"""Provides the ways in which workers can come by the state of a run."""

from __future__ import annotations

import enum
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from unittest import mock

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, StateChange
from littlehorse.durable.activation import execution
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.machine import clock, tracking
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.state import heap
from littlehorse.durable.state.parts import describe_row, is_same
from littlehorse.durable.state.shapes import NotStorable
from littlehorse.worker.calling.activations import run_to_end


class Mode(enum.Enum):
    CACHED = "cached"
    """One worker keeps the run."""
    RELOADED = "reloaded"
    """The run is built from its rows before every activation, with frozen copies of all classes."""
    ALTERNATING = "alternating"
    """Two workers take turns, and each applies the changes of the other to its objects. One lacks the extension."""
    TRACKED = "tracked"
    """A small run is treated like a large one, and a full comparison checks the tracking after each activation."""


class MissedChange(AssertionError):
    """An activation has changed an object without storing it."""


class Fleet:
    """The workers of one run, with the changes that the server has stored."""

    latest: RunState
    """The state that the latest activation has left."""

    def __init__(self, code: OwnCode, mode: Mode) -> None:
        self.changes: list[StateChange] = []
        self._mode, self._count = mode, 0
        shares = {Mode.RELOADED: [False], Mode.ALTERNATING: [True, False]}.get(mode, [True])
        self.programs = [Program(code.bundle, code, shares_classes=each) for each in shares]
        self._states: dict[int, RunState] = {}

    @contextmanager
    def running(self) -> Iterator[None]:
        """Stops the clock during activations, and sets the thresholds of the mode."""
        with clock.stopped():
            if self._mode is not Mode.TRACKED:
                yield
                return
            with (
                mock.patch.object(execution, "COMPARED_ROWS_MAX", 0),
                mock.patch.object(tracking, "VIEWED_LENGTH_MIN", 0),
            ):
                yield

    def activate(self, request: ActivationRequest) -> ActivationResult:
        """Executes an activation, and stores its change."""
        self._count += 1
        worker = self._count % len(self.programs)
        with mock.patch("littlehorse.worker.USE_EXTENSION", False) if worker else nullcontext():
            state = self.latest = self._states[worker] = self._state(worker)
        request.state = state.id
        is_older = self._mode is Mode.ALTERNATING and self._count % 3 == 0  # earlier releases store garbage
        with mock.patch.object(heap, "SHORT_LIVED", ()) if is_older else nullcontext():
            result = run_to_end(execution.activate_in_stages(state, request, pauses=self._count % 2 == 0))
        if result.HasField("failure"):  # its changes are discarded
            del self._states[worker]
        if result.HasField("change"):
            self.changes = self.changes if result.change.base else []
            self.changes.append(result.change)
            if self._mode is Mode.TRACKED:
                _require_stored(state)
        return result

    def _state(self, worker: int) -> RunState:
        program, state = self.programs[worker], self._states.get(worker)
        if not self.changes:
            return RunState(program)
        is_dropped = self._mode is Mode.RELOADED or (self._mode is Mode.TRACKED and self._count % 7 == 0)
        if state is not None and not is_dropped:
            last = self.changes[-1]
            if state.id == last.id or (state.id == last.base and state.catch_up([last])):
                return state
        return RunState.load(program, self.changes)


def _stored_objects(state: RunState) -> Iterator[tuple[object, list[object]]]:
    """Yields the objects that loading the run would build, each with its stored parts."""
    pending: list[object] = [state.loop]
    seen = set()
    while pending:
        value = pending.pop()
        if id(value) not in seen and (parts := state.heap.parts_of(value)) is not None:
            seen.add(id(value))
            pending += parts
            yield value, parts


def _as_member(part: object) -> object:
    return id(part) if type(part).__hash__ is None else part


def _require_stored(state: RunState) -> None:
    scope.reset()  # it remembers where the previous check has found the worker's objects
    for value, old in _stored_objects(state):
        if isinstance(value, str):
            continue
        try:
            shape, new = describe_row(state.program, value)
        except NotStorable:  # its row says that it is lost
            continue
        if shape.tag == "instance" and old[1:2] == [None]:  # a shared instance that has left the worker's globals
            new.insert(1, None)
        if isinstance(value, set):  # its order depends on its history; the parts may include its owner
            is_stored = set(map(_as_member, new)) == set(map(_as_member, old))
        elif shape.tag == "iterator":  # an exhausted one has several encodings
            is_stored = list(shape.make(*old)) == list(shape.make(*new))
        else:
            is_stored = is_same(tuple(old), tuple(new))
        if not is_stored:
            raise MissedChange(f"the {type(value).__name__} {old} has become {new}")
