"""The functions of the soak, for `lh work`. Each works in short steps, and records them in a file that all share."""

from __future__ import annotations

import asyncio
import functools
import json
import os
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import littlehorse.worker
from littlehorse.worker import WorkerContext

STEP_SECONDS = 0.02
# Duration of a call that only its cancellation should end.
OVERRUN_SECONDS = 8.0

if margin := os.environ.get("SOAK_LEASE_MARGIN_SECONDS"):
    littlehorse.worker.LEASE_MARGIN_SECONDS = littlehorse.worker.SESSION_MARGIN_SECONDS = float(margin)
if os.environ.get("SOAK_WITHOUT_EXTENSION"):
    littlehorse.worker.USE_EXTENSION = False


def steps(order: str) -> Iterator[None]:
    """Yields once for each step, at which the function waits and may be cancelled.

    A step is recorded with the time before that wait. So a record proves that the function was allowed to continue
    after this time, however long the machine has delayed the writing.
    """
    fields, folder, call = json.loads(order), Path(os.environ["SOAK_FOLDER"]), uuid.uuid4().hex[:12]

    def record(event: str, ns: int) -> None:
        descriptor = os.open(folder / "records", os.O_WRONLY | os.O_APPEND)
        os.write(descriptor, f"{event} {fields['run']} {call} {os.getpid()} {ns}\n".encode())
        os.close(descriptor)

    record("begin", time.monotonic_ns())
    seconds, mark = fields["seconds"], folder / "overruns" / fields["run"]
    if fields["overruns"] and not mark.exists():
        mark.write_text(str(os.getppid()))  # for a function in the pool, that is its worker
        seconds = OVERRUN_SECONDS
    time.sleep(fields["blocks"])
    for _ in range(int(seconds / STEP_SECONDS) + 1):
        before = time.monotonic_ns()
        yield
        record("step", before)
    record("end", time.monotonic_ns())


async def in_loop(order: str) -> None:
    """Is interrupted by a CancelledError."""
    for _ in steps(order):
        await asyncio.sleep(STEP_SECONDS)


def passed_on(function: Callable[..., Any]) -> Callable[..., Any]:
    """A decorator whose wrapper is no coroutine function."""
    return functools.wraps(function)(lambda *arguments: function(*arguments))


def checking(order: str, context: WorkerContext) -> None:
    """Runs in a thread, and stops when it is cancelled."""
    for _ in steps(order):
        time.sleep(STEP_SECONDS)
        if context.cancelled:
            raise InterruptedError


def unchecked(order: str) -> None:
    """Ignores cancellations, in a thread or in a process."""
    for _ in steps(order):
        time.sleep(STEP_SECONDS)


TASKS = {
    "async": in_loop,
    "decorated": passed_on(in_loop),
    "checking": checking,
    "unchecked": unchecked,
    "process": unchecked,
}
