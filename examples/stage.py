"""Shared parts of the examples: a temporary server, workers with a client, and a summary of each run."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from littlehorse.client import AsyncClient, AsyncRun, AsyncUserTask, RunFailed
from littlehorse.durable import WorkflowDefinition, deploy
from littlehorse.runs.story.model import Task
from littlehorse.testing import Server
from littlehorse.worker import Workers

TIMEOUT_SECONDS = 60


@asynccontextmanager
async def working(workflow: WorkflowDefinition[..., Any]) -> AsyncIterator[AsyncClient]:
    """Deploys a workflow, and runs workers for its tasks while the block runs."""
    await asyncio.to_thread(deploy, workflow)
    async with asyncio.timeout(TIMEOUT_SECONDS), AsyncClient() as client, Workers([workflow]) as workers:
        await workers.ready()
        yield client


async def open_form(run: AsyncRun, user: str = "") -> AsyncUserTask:
    """Waits until a run has an open user task for this user, or for no user."""
    while True:
        async for form in run.user_tasks():
            if form.is_open and form.user == user:
                return form
        await asyncio.sleep(0.02)


async def report(*runs: AsyncRun) -> list[str]:
    """Waits for the runs, and prints the tasks and the result of each; returns their ids."""
    for run in runs:
        print(f"== {run.id}: {await run.wait()}")
        steps = sorted(
            (it for thread in (await run.story()).threads for it in thread.steps),
            key=lambda it: it.arrived.ToNanoseconds(),
        )
        print("   tasks ", ", ".join(it.name for it in steps if isinstance(it.detail, Task) and not it.passes_on))
        try:
            print("   result", await run.result())
        except RunFailed as error:
            print(error.traceback)
    return [run.id for run in runs]


def perform(play: Callable[[], Coroutine[Any, Any, list[str]]]) -> None:
    """Runs an example on a temporary server."""
    # Workers log every failed attempt with its traceback; in the examples failures are intended.
    logging.getLogger().addHandler(logging.NullHandler())
    with Server() as server:
        os.environ.update(server.settings)
        asyncio.run(play())
