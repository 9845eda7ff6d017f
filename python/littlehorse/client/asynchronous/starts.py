"""Starts jobs, and finds the run that has the key of a refused start."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict, InvalidRequest, NotFound
from littlehorse.client.job_call import JobCall, Task
from littlehorse.client.job_registry import JobRegistry, PreparedJob
from littlehorse.client.job_workflow import is_job_workflow
from littlehorse.client.keys import Key, new_id
from littlehorse.model import RunWfRequest, WfRunId


class AsyncJobStarter:
    """A task with the options of its jobs, as `client.task` returns it. Call it like the function to start a job."""

    def __init__(
        self, connection: AsyncConnection, registry: JobRegistry, task: Task, options: Mapping[str, Any]
    ) -> None:
        self._connection = connection
        self._registry = registry
        self._task = task
        self._options = options

    async def __call__(self, /, *inputs: Any, **named: Any) -> AsyncRun:
        """Starts a job. Every argument is an input of the task, whatever its name. Raises as `run_task`."""
        job_call = JobCall(self._task, inputs, named, self._options, shares_keywords=False)
        return await start_job(self._connection, self._registry, job_call)


async def start_job(connection: AsyncConnection, registry: JobRegistry, job_call: JobCall) -> AsyncRun:
    """Starts a job, or finds the one with its key."""
    if (cached := registry.prepare_from_cache(job_call)) is not None:
        try:
            return await _start(connection, cached, job_call.name)
        except (NotFound, InvalidRequest):  # the definitions may have been deleted, and registered again
            registry.forget(job_call.name)
    prepared = await connection.fetch_with(lambda call: registry.prepare(job_call, call))
    return await _start(connection, prepared, job_call.name)


async def _start(connection: AsyncConnection, prepared: PreparedJob, task: str) -> AsyncRun:
    job, request = prepared
    request.id = new_id(job.key)
    try:
        run = await connection.call(connection.rpcs.RunWf, request)
    except Conflict as refused:
        return await existing_run(connection, request, job.key, refused, lambda name: is_job_workflow(name, task))
    return AsyncRun(connection, run.id, is_new=True)


async def existing_run(
    connection: AsyncConnection,
    request: RunWfRequest,
    key: Key | None,
    refused: Conflict,
    is_own_workflow: Callable[[str], bool],
) -> AsyncRun:
    """Returns the run with the id of a refused request. Raises Conflict if there is none, or of another workflow."""
    run = await connection.read(connection.rpcs.GetWfRun, WfRunId(id=request.id))
    if run is None:  # a limit has refused the run
        raise refused
    if not is_own_workflow(run.wf_spec_id.name):
        raise Conflict(
            f"The key {key!r} belongs to a run of {run.wf_spec_id.name}, not of {request.wf_spec_name}"
        ) from None
    return AsyncRun(connection, run.id)
