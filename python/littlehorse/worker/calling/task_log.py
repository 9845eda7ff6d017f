"""Collects the log of one attempt: the lines of `context.log`, and what its function logs with `logging` (PY-1285)."""

from __future__ import annotations

import asyncio
import functools
import logging
import sysconfig
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from datetime import datetime
from typing import Any, Protocol

import littlehorse.worker.settings as settings
from littlehorse._text.truncation import truncate_bytes
from littlehorse.model import VarNameAndVal
from littlehorse.utils import sendable
from littlehorse.worker.calling.masked_texts import MaskedTexts

current_log: ContextVar[TaskLog | None] = ContextVar("littlehorse_current_log", default=None)
"""The log that gets the records of the running code."""

FORMATTER = logging.Formatter("%(levelname)s %(message)s")


class RecordTaker(Protocol):
    """Anything that collects records."""

    def add_record(self, record: logging.LogRecord) -> None:
        """Adds a record, unless it belongs to other code."""


find_activation_log: Callable[[], RecordTaker | None] | None = None
"""Returns what gets the records of the activation in this thread; None in a process without workflows.

A workflow stores its context variables, so `current_log` cannot have that log.
"""


class TaskLog:
    """The first and the last lines of a log. The values of masked `inputs` are replaced in them."""

    # An attempt that logs nothing sets none of these.
    _masked: MaskedTexts | None = None
    _omitted_bytes = 0
    _of_branches: dict[asyncio.Task[Any], TaskLog] | None = None

    follows_inputs = False
    """Whether a masked input hides whole lines."""
    was_used = False
    """Whether any line or record has reached it."""
    level = logging.NOTSET
    """The lowest level of the records that it takes."""
    package = ""
    """The package of the task's function, whose records count even if it is installed."""
    owner: asyncio.Task[Any] | None = None
    """The asyncio task of the attempt."""

    def __init__(self, inputs: Iterable[VarNameAndVal] = ()) -> None:
        self._inputs, self._data = inputs, bytearray()

    def __getstate__(self) -> dict[str, Any]:
        """Returns an empty log with the same settings, for a process of the pool."""
        masked = self._masked or MaskedTexts(self._inputs, self.follows_inputs)
        return {"_data": bytearray(), "_masked": masked, "level": self.level, "package": self.package}

    @property
    def is_empty(self) -> bool:
        """Whether nothing was logged, also by the asyncio tasks that have just ended."""
        for branch in [it for it in self._of_branches if it.done()] if self._of_branches else ():
            self._join(branch)
        return not self._data

    def add(self, entry: Any) -> None:
        """Adds a line that begins with the local time."""
        self._masked = self._masked or MaskedTexts(self._inputs, self.follows_inputs)
        text = sendable(f"{entry}")
        level, space, rest = text.partition(" ")
        if level not in logging.getLevelNamesMapping():  # a level stays readable in a masked line
            level, space, rest = "", "", text
        self.add_lines(f"[{datetime.now()}] {level}{space}{self._masked.mask(rest)}".encode())

    def add_lines(self, lines: bytes) -> None:
        """Adds lines as they are, and drops the middle of a log that has grown too long."""
        # Each change is one operation, so threads need no lock, which a fork or a signal handler could find taken.
        self.was_used = True
        self._data.extend(lines + b"\n")
        kept = settings.LOG_MAX_BYTES // 2 + 1
        if (excess := len(self._data) - 2 * kept) > 2 * kept:
            del self._data[kept:-kept]
            self._omitted_bytes += excess

    def add_record(self, record: logging.LogRecord) -> None:
        """Adds a record of the task's own code. Those of libraries often have addresses with keys in them."""
        package = record.name.partition(".")[0]
        is_own = package == self.package or not is_of_library(record.pathname)
        if record.levelno >= self.level and is_own and package != "littlehorse":
            log = self._of_current_branch()
            try:
                log.add(FORMATTER.format(record))
            except Exception as error:  # as in any handler, arguments that do not fit must not fail the task
                log.add(f"{record.levelname} The record of line {record.lineno} is invalid: {type(error).__name__}")

    def _of_current_branch(self) -> TaskLog:
        """Returns the log of the running asyncio task, which is added to this log only if it ends before the attempt.

        An asyncio task that outlives the attempt works for other runs too, whose values this log could neither mask nor
        erase.
        """
        branch = asyncio.current_task() if asyncio._get_running_loop() else None
        if branch is None or branch is self.owner:
            return self
        self.was_used = True
        branches = self._of_branches = self._of_branches or {}
        if branch not in branches:
            branches[branch] = TaskLog()
            branches[branch]._masked = self._masked = self._masked or MaskedTexts(self._inputs, self.follows_inputs)
            branch.add_done_callback(self._join)
        return branches[branch]

    def _join(self, branch: asyncio.Task[Any]) -> None:
        if self._of_branches and (log := self._of_branches.pop(branch, None)):
            self.add_lines(log.text(settings.LOG_MAX_BYTES).encode())

    def text(self, most_bytes: int) -> str:
        """Returns the log, with a note in place of its middle if it is too long."""
        return truncate_bytes(self._data[:-1], most_bytes, self._omitted_bytes)


@functools.lru_cache(maxsize=1024)
def is_of_library(file: str) -> bool:
    """Returns whether a file is installed."""
    return "-packages" in file or file.startswith(sysconfig.get_path("stdlib"))


@functools.cache
def collect_records() -> None:
    """Gives each record of an attempt to its log, after the program's filters and handlers have had it.

    A root handler would disable `basicConfig` and the last resort, and miss the loggers that do not propagate.
    """
    call_handlers = logging.Logger.callHandlers

    @functools.wraps(call_handlers)
    def call_and_collect(self: logging.Logger, record: logging.LogRecord) -> None:
        call_handlers(self, record)
        of_activation = None if find_activation_log is None else find_activation_log()
        if (log := of_activation or current_log.get()) is not None:
            log.add_record(record)

    logging.Logger.callHandlers = call_and_collect  # type: ignore[method-assign]
