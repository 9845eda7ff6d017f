"""Starts jobs and decorated workflows, and finds the run that has the key of a refused start."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Generic, ParamSpec

from littlehorse.client.asynchronous.run import AsyncRun, R
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict, InvalidRequest, NotFound
from littlehorse.client.job_call import JobCall, Task
from littlehorse.client.job_registry import JobRegistry, PreparedJob
from littlehorse.client.job_workflow import is_job_workflow
from littlehorse.client.keys import Key, new_id
from littlehorse.client.workflow_call import inputs_of_call
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import RunWfRequest, WfRunId

if TYPE_CHECKING:
    import typing_extensions

    P = typing_extensions.ParamSpec("P", default=...)
else:
    P = ParamSpec("P")


class AsyncWorkflowStarter(Generic[P, R]):
    """A workflow with the key of a run, as `client.workflow` returns it. Call it like the function to start the run."""

    def __init__(self, connection: AsyncConnection, workflow: WorkflowDefinition[P, R], key: Key | None) -> None:
        self._connection = connection
        self._workflow = workflow
        self._key = key

    async def __call__(self, /, *inputs: P.args, **named: P.kwargs) -> AsyncRun[R]:
        """Starts a run. Every argument is an input of the workflow, whatever its name. Raises as `start`."""
        connection, workflow = self._connection, self._workflow
        variables = inputs_of_call(workflow, inputs, named)
        request = RunWfRequest(wf_spec_name=workflow.name, id=new_id(self._key), variables=variables)
        try:
            run = await connection.call(connection.rpcs.RunWf, request)
        except Conflict as refused:
            id = await existing_run(connection, request, self._key, refused, lambda name: name == workflow.name)
            return AsyncRun(connection, id, result_type=workflow.result_type)
        except NotFound as error:
            advice = f"Deploy it with `lh deploy FILE` or `littlehorse.durable.deploy({workflow.__name__})`"
            raise NotFound(f"{error.message.rstrip('.')}. {advice}") from error.__cause__
        return AsyncRun(connection, run.id, is_new=True, result_type=workflow.result_type)


class AsyncJobStarter(Generic[P, R]):
    """A task with the options of its jobs, as `client.task` returns it. Call it like the function to start a job."""

    def __init__(
        self, connection: AsyncConnection, registry: JobRegistry, task: Task, options: Mapping[str, Any]
    ) -> None:
        self._connection = connection
        self._registry = registry
        self._task = task
        self._options = options

    async def __call__(self, /, *inputs: P.args, **named: P.kwargs) -> AsyncRun[R]:
        """Starts a job. Every argument is an input of the task, whatever its name. Raises as `run_task`."""
        job_call = JobCall(self._task, inputs, named, self._options, shares_keywords=False)
        return await start_job(self._connection, self._registry, job_call)


async def start_job(connection: AsyncConnection, registry: JobRegistry, job_call: JobCall) -> AsyncRun:
    """Starts a job, or finds the one with its key."""
    if (cached := registry.prepare_from_cache(job_call)) is not None:
        try:
            return await _start(connection, cached, job_call)
        except (NotFound, InvalidRequest):  # the definitions may have been deleted, and registered again
            registry.forget(job_call.name)
    prepared = await connection.fetch_with(lambda call: registry.prepare(job_call, call))
    return await _start(connection, prepared, job_call)


async def _start(connection: AsyncConnection, prepared: PreparedJob, job_call: JobCall) -> AsyncRun:
    job, request = prepared
    request.id = new_id(job.key)
    try:
        run = await connection.call(connection.rpcs.RunWf, request)
    except Conflict as refused:
        id = await existing_run(connection, request, job.key, refused, lambda it: is_job_workflow(it, job_call.name))
        return AsyncRun(connection, id, result_type=job_call.result_type)
    return AsyncRun(connection, run.id, is_new=True, result_type=job_call.result_type)


async def existing_run(
    connection: AsyncConnection,
    request: RunWfRequest,
    key: Key | None,
    refused: Conflict,
    is_own_workflow: Callable[[str], bool],
) -> WfRunId:
    """Returns the id of a refused request. Raises Conflict if no run has it, or one of another workflow."""
    id = WfRunId(id=request.id)
    run = await connection.read(connection.rpcs.GetWfRun, id)
    if run is None:  # a limit has refused the run
        raise refused
    if not is_own_workflow(run.wf_spec_id.name):
        raise Conflict(
            f"The key {key!r} belongs to a run of {run.wf_spec_id.name}, not of {request.wf_spec_name}"
        ) from None
    return id
