"""Starts jobs, and finds the run that has the key of a refused start.

Made of `asynchronous/starts.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from littlehorse.client.connection import Connection
from littlehorse.client.errors import Conflict, InvalidRequest, NotFound
from littlehorse.client.job_call import JobCall, Task
from littlehorse.client.job_registry import JobRegistry, PreparedJob
from littlehorse.client.job_workflow import is_job_workflow
from littlehorse.client.keys import Key, new_id
from littlehorse.client.synchronous.run import Run
from littlehorse.model import RunWfRequest, WfRunId


class JobStarter:
    """A task with the options of its jobs, as `client.task` returns it. Call it like the function to start a job."""

    def __init__(self, connection: Connection, registry: JobRegistry, task: Task, options: Mapping[str, Any]) -> None:
        self._connection = connection
        self._registry = registry
        self._task = task
        self._options = options

    def __call__(self, /, *inputs: Any, **named: Any) -> Run:
        """Starts a job. Every argument is an input of the task, whatever its name. Raises as `run_task`."""
        job_call = JobCall(self._task, inputs, named, self._options, shares_keywords=False)
        return start_job(self._connection, self._registry, job_call)


def start_job(connection: Connection, registry: JobRegistry, job_call: JobCall) -> Run:
    """Starts a job, or finds the one with its key."""
    if (cached := registry.prepare_from_cache(job_call)) is not None:
        try:
            return _start(connection, cached, job_call.name)
        except (NotFound, InvalidRequest):  # the definitions may have been deleted, and registered again
            registry.forget(job_call.name)
    prepared = connection.fetch_with(lambda call: registry.prepare(job_call, call))
    return _start(connection, prepared, job_call.name)


def _start(connection: Connection, prepared: PreparedJob, task: str) -> Run:
    job, request = prepared
    request.id = new_id(job.key)
    try:
        run = connection.call(connection.rpcs.RunWf, request)
    except Conflict as refused:
        return existing_run(connection, request, job.key, refused, lambda name: is_job_workflow(name, task))
    return Run(connection, run.id, is_new=True)


def existing_run(
    connection: Connection,
    request: RunWfRequest,
    key: Key | None,
    refused: Conflict,
    is_own_workflow: Callable[[str], bool],
) -> Run:
    """Returns the run with the id of a refused request. Raises Conflict if there is none, or of another workflow."""
    run = connection.read(connection.rpcs.GetWfRun, WfRunId(id=request.id))
    if run is None:  # a limit has refused the run
        raise refused
    if not is_own_workflow(run.wf_spec_id.name):
        raise Conflict(
            f"The key {key!r} belongs to a run of {run.wf_spec_id.name}, not of {request.wf_spec_name}"
        ) from None
    return Run(connection, run.id)
