"""Decides when a process of `lh work` makes way for a new one: it is stuck, or has reached a limit (09/E-2840)."""

from __future__ import annotations

import asyncio
import logging
import mmap
import os
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from littlehorse.connection.debugger import is_debugged
from littlehorse.definitions.spec_extensions import COMPUTING_TASK

if TYPE_CHECKING:
    from littlehorse.cli.commands.tasks.probes import OwnStatus
    from littlehorse.worker import Workers

_CHECK_SECONDS = 0.25
"""Interval at which a process compares itself with its limits."""

_SHORT_TASK_SECONDS = 5
"""A single process takes no tasks while it retires, so it waits for a moment in which none is older than this."""


@dataclass(frozen=True, slots=True)
class Retirement:
    """The limits of this process. Must be created before the user's code can change directory or environment."""

    is_in_group: bool
    tasks_max: int | None
    megabytes_max: int | None
    _directory: Path = field(default_factory=Path.cwd)
    _environment: dict[str, str] = field(default_factory=lambda: dict(os.environ))

    async def wait_until_due(self, workers: Workers) -> None:
        """Returns when the process must be replaced, after saying why."""
        while not (reason := self._reason(workers)):  # noqa: ASYNC110  # nothing announces that memory has grown
            await asyncio.sleep(_CHECK_SECONDS)
        print(f"lh: Worker process {os.getpid()} is being replaced, because {reason}.", file=sys.stderr, flush=True)

    async def wait_until_dispensable(self, workers: Workers, status: OwnStatus) -> None:
        """Returns when the process has a successor or is idle. Otherwise a long task would stop all other work."""
        while status.awaits_successor() and workers._longest_attempt():  # noqa: ASYNC110
            await asyncio.sleep(_CHECK_SECONDS)

    def _reason(self, workers: Workers) -> str:
        names = workers._clogged()
        if names and not is_debugged() and (self.is_in_group or workers._longest_attempt() < _SHORT_TASK_SECONDS):
            return f"calls of {', '.join(names)} hang after their timeouts"
        if self.tasks_max is None and self.megabytes_max is None:
            return ""
        ended = {name: load.ended for name, load in workers.load().items()}
        tasks = sum(count for name, count in ended.items() if not name.endswith(COMPUTING_TASK))
        if self.tasks_max is not None and tasks >= self.tasks_max:
            return f"it has executed {tasks:,} tasks"
        # A program that is too large from its start would otherwise never work.
        if self.megabytes_max is not None and any(ended.values()) and (used := _megabytes()) > self.megabytes_max:
            return f"it uses {used:,} MB"
        return ""

    def restart(self) -> NoReturn:
        """Replaces the program of a single process, which ends its threads and keeps its id."""
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
        os.chdir(self._directory)
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], self._environment)


def _megabytes() -> int:
    """Returns the resident memory of this process; on macOS, its highest value so far."""
    if sys.platform == "darwin":
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1_000_000
    return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE // 1_000_000
