"""Registers the definitions that the jobs of a client need, and caches them, so that a job costs one call.

A *job* is a single task that a client starts without a workflow of its own, as `client.run_task` does. The server
executes only workflows, so each job is a run of the generated workflow `task-NAME`, and the client must register that
workflow and the TaskDef if they are missing. See `durable/deploying/job_workflow.py`.
"""

from __future__ import annotations

import json
import threading
import time
from typing import NamedTuple

import grpc

from littlehorse._connection import redirection
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.start_fields import with_result_schema
from littlehorse._values.converter.json_schema import Schema
from littlehorse.client.starts.job_call import JobCall
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.deploying.job_workflow import OPTIONS, Job, JobWorkflow, job_call_rules, register_job_workflow
from littlehorse.model import RunWfRequest, TaskDef, TaskDefId
from littlehorse.worker.task_registration import put_task_def

PINNED_SECONDS = 5
"""How long the cached version of the workflow is used for jobs that have options of their own. Such a job starts
exactly that version, so its remaining options are outdated after a new deployment until the cache is renewed."""


class _Cached(NamedTuple):
    workflow: JobWorkflow
    is_deployed: bool
    input_schema: Schema
    input_names: tuple[str, ...]
    read_at: float


class JobRegistry:
    """The workflows that a client has used for jobs, by the names of their tasks. It is thread-safe."""

    def __init__(self) -> None:
        self._workflows: dict[str, _Cached] = {}
        # Otherwise each of several concurrent calls would store a version without the options of the others.
        self._registration = threading.Lock()
        self._test = redirection.current
        """The redirection to a test's server that was in force when the cache was filled, if any."""

    def prepare_from_cache(self, job_call: JobCall) -> RunWfRequest | None:
        """Returns the request without its id; None if the cached definitions do not fit, since they may be outdated."""
        if self._test is not redirection.current:  # each test has an empty server, whose versions begin at 0.0 again
            self._workflows = {}
            self._test = redirection.current
        cached = self._workflows.get(job_call.name)
        if cached is None:
            return None
        workflow = cached.workflow
        job_call.is_deployed = cached.is_deployed
        job_call.input_schema = cached.input_schema
        job_call.input_names = cached.input_names
        job_call.rules_by_name = workflow.call_rules
        try:
            job = job_call.to_job(workflow.task_def)
        # The call does not fit the cached TaskDef. `prepare` reads it again, and raises if the call still does not fit.
        except TypeError:
            return None
        request = workflow.request(job)
        if request is None or not (_follow_latest(request, job) or time.monotonic() - cached.read_at < PINNED_SECONDS):
            return None
        return with_result_schema(request, job_call.result_schema())

    def prepare(self, job_call: JobCall, call: Call) -> RunWfRequest:
        """Returns the request, after registering what it needs. Raises grpc.RpcError, and as `JobCall.to_job`."""
        with self._registration:
            if (prepared := self.prepare_from_cache(job_call)) is not None:
                return prepared
            task_def = _task_def(job_call, call)
            if job_call.needs_stored_rules:
                job_call.rules_by_name = job_call_rules(call, task_def)
            schemas = find(call, RPC.GetTaskDefSchema, task_def.id, *ABSENT_CODES, UNIMPLEMENTED)
            job_call.is_deployed = bool(schemas and schemas.json)
            job_call.input_schema = json.loads(schemas.json).get("inputs", {}) if schemas and schemas.json else {}
            job_call.input_names = tuple(variable.name for variable in task_def.input_vars)
            workflow, request = register_job_workflow(call, task_def, job_call.to_job(task_def))
            self._workflows[job_call.name] = _Cached(
                workflow, job_call.is_deployed, job_call.input_schema, job_call.input_names, time.monotonic()
            )
            return with_result_schema(request, job_call.result_schema())

    def forget(self, task: str) -> None:
        """Removes the definitions of a task from the cache."""
        self._workflows.pop(task, None)


def _follow_latest(request: RunWfRequest, job: Job) -> bool:
    """Removes the version from the request of a job without options of its own, and returns whether it did so.

    The server then starts the latest version, which has the task's options from the latest deployment.
    """
    own = job.retries, job.timeout_seconds, job.backoff, job.expiry_seconds
    if OPTIONS in request.variables or any(option is not None for option in own):
        return False
    request.ClearField("major_version")
    request.ClearField("revision")
    return True


def _task_def(job_call: JobCall, call: Call) -> TaskDef:
    """Returns the TaskDef. Registers the function if there is none, or if the call uses a parameter that it lacks."""
    is_external = isinstance(job_call.task, TaskDefinition) and job_call.task.is_external
    name, function = job_call.name, None if is_external else job_call.function
    try:
        task_def: TaskDef = call(RPC.GetTaskDef, TaskDefId(name=name))
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.NOT_FOUND or function is None or isinstance(job_call.task, str):
            raise
        return put_task_def(call, function, name)
    return put_task_def(call, function, name) if function is not None and job_call.exceeds(task_def) else task_def
