"""Tasks for `lh work`, whose first attempts never end."""

import asyncio
import os
from pathlib import Path

from littlehorse.durable import task
from littlehorse.durable.limit import Limit
from littlehorse.worker import WorkerContext


@task(retries=1, timeout=3600, limits=Limit("one-at-a-time", running=1))
async def hang_once(path: str, context: WorkerContext) -> int:
    """Writes its process id to the file."""
    if context.attempt_number == 0:
        Path(path).write_text(str(os.getpid()))  # noqa: ASYNC240
        await asyncio.Event().wait()
    return context.attempt_number


@task(timeout=3600)
async def hang(path: str) -> None:
    """Writes its process id to the file. It has no retries."""
    Path(path).write_text(str(os.getpid()))  # noqa: ASYNC240
    await asyncio.Event().wait()
