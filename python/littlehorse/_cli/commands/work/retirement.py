"""Decides when a process of `lh work` makes way for a new one: it is stuck, or has reached a limit (09/E-2840).

To retire is to stop taking tasks, finish the running attempts and exit. The successor is the process that the
supervisor starts in its place.
"""

import asyncio
import os
import sys

from littlehorse._cli.commands.work.own_status import OwnStatus
from littlehorse._connection.debugger import may_be_at_breakpoint
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.worker import Workers
from littlehorse.worker.calling.memory import resident_megabytes

_CHECK_SECONDS = 0.25
"""Interval at which a process counts its tasks and its hung calls."""

_MEMORY_CHECK_SECONDS = 0.02
"""Interval at which it measures its memory. Short tasks can leak a lot between two checks."""


async def retire_when_due(
    workers: Workers, status: OwnStatus, tasks_max: int | None, megabytes_max: int | None
) -> None:
    """Returns when the process has had to ask for a successor, and has finished its tasks."""
    checks = [asyncio.create_task(_until_dispensable(workers, status, tasks_max))]
    if megabytes_max is not None:
        checks.append(asyncio.create_task(_until_too_large(workers, status, megabytes_max)))
    try:
        await next(asyncio.as_completed(checks))
    finally:
        for check in checks:
            check.cancel()
    await workers._retire()


async def _until_dispensable(workers: Workers, status: OwnStatus, tasks_max: int | None) -> None:
    """Waits for a reason to retire, and then for a successor. Otherwise a long task would stop all other work."""
    while not status.facts.wants_successor:
        await asyncio.sleep(_CHECK_SECONDS)
        if (names := workers._stuck_task_defs()) and not may_be_at_breakpoint():
            _ask_for_successor(status, f"calls of {', '.join(names)} hang after their timeouts")
        elif tasks_max is not None:
            tasks = sum(load.ended for name, load in workers.load().items() if not name.endswith(COMPUTING_TASK))
            if tasks >= tasks_max:
                _ask_for_successor(status, f"it has executed {tasks:,} tasks")
    while not status.is_replaced.is_set() and workers._has_open_attempts():  # noqa: ASYNC110
        await asyncio.sleep(_CHECK_SECONDS)


async def _until_too_large(workers: Workers, status: OwnStatus, megabytes_max: int) -> None:
    """Returns when the process uses too much memory, without waiting for a successor: it would grow (09/E-4622)."""
    while True:
        await asyncio.sleep(_MEMORY_CHECK_SECONDS)
        # A program that is too large from its start would never work if it could retire before its first task.
        if (used := resident_megabytes()) > megabytes_max and any(load.ended for load in workers.load().values()):
            return _ask_for_successor(status, f"it uses {used:,} MB")


def _ask_for_successor(status: OwnStatus, reason: str) -> None:
    print(f"lh: Worker process {os.getpid()} is being replaced, because {reason}.", file=sys.stderr, flush=True)
    status.update(wants_successor=True)
