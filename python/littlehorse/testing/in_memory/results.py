"""Lets the scenarios of a test share the results of equal activations.

Each scenario runs the test from its start, so most of its activations have already happened in an earlier scenario.
Reusing their results is correct only if the workflow's own code neither reads nor changes anything outside its run.
Such a version is called *closed*. A version that reaches a worker-supplied global, a mock, or a library that is not
listed here executes every activation.

An activation that logs is not shared either, because a test may read the log.
"""

from __future__ import annotations

import hashlib
import logging
import marshal
from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, StateChange
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import content_after
from littlehorse.durable.format.nodes import DEADLINE, SLEEP
from littlehorse.durable.state.parts import Rows

_BYTES_MAX = 64 << 20

_WITHOUT_REFERENCES = 2
"""The latest format of `marshal` in which equal data has equal bytes."""

_CLOSED_PACKAGES = frozenset((
    "_abc", "_collections", "_functools", "_operator", "abc", "asyncio", "builtins", "collections", "contextlib",
    "dataclasses", "datetime", "decimal", "enum", "functools", "itertools", "json", "littlehorse", "logging", "math",
    "operator", "pydantic", "re", "sys", "types", "typing", "uuid",
))  # fmt: skip
_OPEN_NAMES = ("Import", "ImportFrom", "__import__", "modules", "open", "input", "print", "breakpoint")
"""Statements and members of those packages through which code reaches the outside."""


def is_closed(program: Program) -> bool:
    """Returns whether the activations of a version depend only on their requests, apart from new UUIDs."""
    for unit in program.facts["units"]:
        if unit["kind"] == "live" and not unit.get("is_logger"):
            return False
        if unit["kind"] == "import" and unit["module"].partition(".")[0] not in _CLOSED_PACKAGES:
            return False
    return not any(map(program.mentions, _OPEN_NAMES))


class LogWatcher(logging.Handler):
    """Notes whether a record has reached the root logger, where `caplog` listens."""

    has_records = False

    def emit(self, record: logging.LogRecord) -> None:
        """Notes the record."""
        self.has_records = True


@contextmanager
def watching_log() -> Iterator[LogWatcher]:
    """Watches the root logger during a block."""
    watcher = LogWatcher()
    if logging.root.handlers:  # otherwise it would displace the handler of last resort
        logging.root.addHandler(watcher)
    try:
        yield watcher
    finally:
        logging.root.removeHandler(watcher)


class KnownResults:
    """The results of the activations of a version, by their requests.

    A request contains the id of the run's state. That id is replaced by a hash of the state's rows, so scenarios that
    reach the same state in different orders make equal requests. A result that cannot depend on the time is stored
    without a time, so it also serves a scenario in which a retry has delayed the run.
    """

    def __init__(self, program: Program) -> None:
        self._has_timers = any(node["kind"] in (SLEEP, DEADLINE) for node in program.facts["nodes"].values())
        self._results: dict[tuple[bytes, int | None], ActivationResult] = {}
        # The empty id stands for the state of a run before its first activation.
        self._states: dict[bytes, Rows] = {b"": {}}
        self._bytes = 0

    def get(self, request: bytes, now_ms: int) -> ActivationResult | None:
        """Returns the result of an equal activation, which the caller must not change.

        `request` is serialized without its time, which is `now_ms`.
        """
        return self._results.get((request, None)) or self._results.get((request, now_ms))

    def add(self, request: bytes, now_ms: int, result: ActivationResult, *, has_logged: bool) -> None:
        """Replaces the state id in a result by the hash of the state, and keeps the result unless it `has_logged`.

        It does nothing once the cache is full.
        """
        self._bytes += len(request) + result.ByteSize()
        if self._bytes > _BYTES_MAX:
            return
        if result.HasField("change"):
            result.change.id = self._add_state(result.change)
        if not has_logged:
            self._results[request, now_ms if self._has_timers or result.tape else None] = result

    def _add_state(self, change: StateChange) -> bytes:
        header, rows = content_after(self._states[change.base], change)
        content = marshal.dumps((header, rows), _WITHOUT_REFERENCES)  # type: ignore[arg-type]  # all is JSON data
        state_id = hashlib.blake2b(content, digest_size=16).digest()
        if self._states.setdefault(state_id, rows) is rows:
            self._bytes += len(content)
        return state_id
