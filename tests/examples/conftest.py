"""Provides an empty server for each example, and the steps and results of its runs."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any, TypeVar

import pytest

from littlehorse._runs.story.model import Task
from littlehorse.client import AsyncClient, AsyncRun, AsyncUserTask, Client, Run
from littlehorse.durable import WorkflowDefinition, deploy
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers

T = TypeVar("T")
TIMEOUT_SECONDS = 120


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    """A client of the server that the environment names."""
    with Client() as connected:
        yield connected


@asynccontextmanager
async def working(workflow: WorkflowDefinition[..., Any]) -> AsyncIterator[AsyncClient]:
    """Deploys a workflow, and runs its workers while the block runs."""
    await asyncio.to_thread(deploy, workflow)
    async with asyncio.timeout(TIMEOUT_SECONDS), AsyncClient() as client, Workers([workflow]) as workers:
        await workers.ready()
        yield client


async def open_form(run: AsyncRun, user: str = "") -> AsyncUserTask:
    """Waits until a run has an open user task for this user, or for no user."""

    async def find() -> list[AsyncUserTask]:
        return [form async for form in run.user_tasks() if form.is_open and form.user == user]

    forms = await async_until(find, "an open form")
    return forms[0]


async def ids_when_ended(*runs: AsyncRun) -> list[str]:
    """Waits until the runs have ended, and returns their ids."""
    for run in runs:
        await run.wait()
    return [run.id for run in runs]


def details_of(run: Run, kind: type[T]) -> list[T]:
    """Returns the steps of one kind that the source has, in the order in which they began."""
    steps = [step for thread in run.story().threads for step in thread.steps]
    steps.sort(key=lambda step: step.arrived.ToNanoseconds())
    return [step.detail for step in steps if isinstance(step.detail, kind) and not step.passes_on]


def tasks_of(run: Run) -> list[str]:
    """Returns the names of the tasks of a run, in order."""
    return [task.name for task in details_of(run, Task)]
