"""Starts runs with one task on a real server, and waits for what their functions do."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest, TaskAttempt
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import eventually

SECONDS = 60


async def start(
    client: AsyncClient, value: object = "", *, timeout: int = 3600, key: str | None = None, retries: int = 0
) -> AsyncRun:
    """Starts a run that passes a text to the registered task `job`, and completes with its result."""

    def body(thread: WorkflowThread) -> None:
        thread.complete(thread.execute("job", thread.declare_str("value"), timeout_seconds=timeout, retries=retries))

    with LHConfig() as config:
        await asyncio.to_thread(create_workflow_spec, Workflow(f"job-{timeout}", body), config)
    return await client.start(f"job-{timeout}", key=key, inputs={"value": str(value)})


async def until(condition: Callable[[], Any], what: str) -> Any:
    """Waits for a condition without blocking the event loop."""
    return await asyncio.to_thread(eventually, condition, what, SECONDS)


def attempts(run: AsyncRun) -> list[TaskAttempt]:
    """Returns the attempts of the run's task."""
    with LHConfig() as config:
        [task] = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return list(task.attempts)


def process_ids(path: Path) -> list[int]:
    """Returns the processes in which `hold` has begun for this file."""
    return [int(line) for line in path.read_text().split()] if path.exists() else []


def release(path: Path, order: str = "done") -> None:
    """Lets `hold` end."""
    Path(f"{path}.go").write_text(order)


def children_of(process_id: int) -> list[int]:
    """Returns the processes that the main thread of a process has started, such as the workers of `lh work`."""
    return [int(word) for word in Path(f"/proc/{process_id}/task/{process_id}/children").read_text().split()]


def signal_with_children(process_id: int, number: int) -> None:
    """Sends a signal that a supervisor cannot pass on, such as SIGSTOP."""
    for each in (process_id, *children_of(process_id)):
        with contextlib.suppress(ProcessLookupError):  # a retiring process has just ended
            os.kill(each, number)


def has_ended(process_id: int) -> bool:
    """Returns whether a process has ended, even if its exit code was not collected."""
    try:
        return Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True
