"""Provides the ways in which workers can come by the state of a run."""

from __future__ import annotations

import enum
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from types import SimpleNamespace
from unittest import mock

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, StateChange
from littlehorse.durable.activation.execution import activate
from littlehorse.durable.activation.program import OwnCode, Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine import clock, tracking
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.state import heap, scanning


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
        with mock.patch.object(clock, "system", SimpleNamespace(monotonic=lambda: scope.began, time=clock.system.time)):
            if self._mode is not Mode.TRACKED:
                yield
                return
            with mock.patch.object(heap, "CHECKED_ROWS_MAX", 0), mock.patch.object(tracking, "VIEWED_LENGTH_MIN", 0):
                yield

    def activate(self, request: ActivationRequest) -> ActivationResult:
        """Executes an activation, and stores its change."""
        self._count += 1
        worker = self._count % len(self.programs)
        state = self.latest = self._states[worker] = self._state(worker)
        request.state = state.id
        if worker:
            state.heap.scanner = scanning.Scanner()
        is_older = self._mode is Mode.ALTERNATING and self._count % 3 == 0  # earlier releases store garbage
        with mock.patch.object(heap, "SHORT_LIVED", ()) if is_older else nullcontext():
            result = activate(state, request)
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


def _require_stored(state: RunState) -> None:
    for entry in state.heap.reached([id(state.loop)], lambda entry: entry.parts):
        old, new = entry.parts, [] if entry.shape.tag == scanning.LOST else entry.shape.parts(entry.value)
        if isinstance(entry.value, set):  # its order depends on its history
            is_stored = entry.value == set(old)
        elif entry.shape.tag == "iterator":  # an exhausted one has several forms
            is_stored = list(entry.shape.make(*old)) == list(entry.shape.make(*new))
        else:
            is_stored = scanning.is_same(tuple(old), tuple(new))
        if not is_stored:
            raise MissedChange(f"the {type(entry.value).__name__} {old} has become {new}")
