"""Deploys workflows with the rights of an admin, and polls their tasks by hand."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from queue import SimpleQueue
from typing import Any

import grpc

from littlehorse.model import (
    PollTaskRequest,
    PollTaskResponse,
    PutTaskDefRequest,
    ReportTaskRun,
    RunWfRequest,
    ScheduledTask,
    TaskDefId,
    TaskStatus,
    WfRun,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, Callers


def deploy(callers: Callers, name: str, entrypoint: Callable[[WorkflowThread], None]) -> None:
    """Registers a workflow as the admin."""
    callers.call(ADMIN, "PutWfSpec", Workflow(name, entrypoint).compile())


def deploy_task(callers: Callers, name: str) -> None:
    """Registers a TaskDef without inputs, and a workflow of the same name that executes it."""
    callers.call(ADMIN, "PutTaskDef", PutTaskDefRequest(name=name))
    deploy(callers, name, lambda thread: thread.execute(name) and None)


def start(callers: Callers, name: str) -> WfRun:
    """Starts a run as the admin."""
    run: WfRun = callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name=name))
    return run


def completed(task: ScheduledTask) -> ReportTaskRun:
    """Returns the report that completes a task."""
    return ReportTaskRun(
        task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=TaskStatus.TASK_SUCCESS
    )


class PollStream:
    """A stream of polls, which stays open until the end of the block."""

    def __init__(self, callers: Callers, caller: str, task_def: str) -> None:
        self._polls: SimpleQueue[bytes] = SimpleQueue()
        self._poll = PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id=caller).SerializeToString()
        self._stream: Any = callers.stream(caller, "PollTask", iter(self._polls.get, b"end"))
        self.poll()

    def __enter__(self) -> PollStream:
        return self

    def __exit__(self, *_: object) -> None:
        self._polls.put(b"end")
        self._stream.cancel()

    def poll(self) -> None:
        """Sends one poll."""
        self._polls.put(self._poll)

    def take(self) -> ScheduledTask:
        """Waits for the next task. Raises grpc.RpcError if the stream ends."""
        response: Iterator[bytes] = self._stream
        return PollTaskResponse.FromString(next(response)).result

    def end(self) -> str:
        """Waits for the end of the stream, which must deliver no task; returns its status."""
        try:
            task = self.take()
        except grpc.RpcError as error:
            return str(error.code().name)
        raise AssertionError(f"the stream has delivered {task}")
