"""Tasks and workflows for `lh work` that kill their worker, or keep it busy."""

import asyncio
import os
import signal
import time
from pathlib import Path

from littlehorse.durable import task


def kill_if_huge(name: str) -> None:
    """Ends the process as the kernel does when memory runs out."""
    if name == "huge":
        os.kill(os.getpid(), signal.SIGKILL)


@task(retries=2)
async def resize(name: str) -> str:
    """Its worker is found dead by the heartbeats."""
    await asyncio.sleep(0.3)
    kill_if_huge(name)
    await asyncio.sleep(0.7)
    return name


@task(retries=2, timeout=5)
def resize_in_thread(name: str) -> str:
    """Has no heartbeat timeout."""
    time.sleep(0.3)
    kill_if_huge(name)
    time.sleep(0.7)
    return name


@task
async def block_loop(path: str) -> None:
    """Blocks the event loop for as long as a file exists."""
    while Path(path).exists():  # noqa: ASYNC240
        time.sleep(0.05)  # noqa: ASYNC251


@task
async def process_id() -> int:
    """Returns the process that executes it."""
    await asyncio.sleep(0.05)
    return os.getpid()


TASKS = [resize, resize_in_thread, block_loop, process_id]
