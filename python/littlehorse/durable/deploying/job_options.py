"""Stores the options of a task for the jobs that are started without its function, as by a schedule (09/E-1637).

A *job* is a call of a task from outside any workflow.

A client that has imported a task reads its retries and timeout from the decorator. A schedule or a call by name cannot
do that, so the options are also stored on the server, in the workflow `task-NAME` (see `job_workflow.py`).
"""

from __future__ import annotations

import logging
import threading

import grpc

from littlehorse._connection.admin.admin_pb2 import ListLimitsRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.admin.owners import taken_text
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import have_same_rules, set_subjects, subjects_of
from littlehorse.config import LHConfig
from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.job_workflow import register_if_missing, set_task_options
from littlehorse.durable.deploying.task_origins import is_of_other_program, shared_name_text
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.durable.limit import Limit
from littlehorse.exceptions import TaskSchemaMismatchException

_log = logging.getLogger("littlehorse.workflow")
_limits_lock = threading.Lock()
"""The workers of a process start together, and each adds its task to a shared limit."""

_PASSING_CODES = grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED


def update_jobs(task: AnyTask, config: LHConfig, *, creates: bool = False) -> None:
    """Gives the workflow `task-NAME` the inputs and the options of a task. Raises grpc.RpcError and ValueError."""
    set_task_options(calls_on(config.channel(), CALL_SECONDS), task.name, task.job_options, creates=creates)


def store_unless_deployed(task: AnyTask, config: LHConfig) -> None:
    """Stores the options and the missing limits of a task whose worker starts.

    Once a task has been deployed, only deployments change its options and limits. Otherwise a worker of an old release
    would undo a deployment by restarting.

    Raises TaskSchemaMismatchException if another program has deployed the task (09/E-4231, 02/E-7651), or if the server
    refuses what the task declares (09/E-8022). Raises grpc.RpcError if another try may succeed.
    """
    is_undeployed = False
    try:
        if stored := stored_schemas(task.name, config, CALL_SECONDS):
            owner = stored.get("application", task.application)
            # A worker without an application may be an earlier release of the owner.
            if task.application not in ("", owner):
                raise TaskSchemaMismatchException(taken_text("task", task.name, owner).removesuffix("."))
            if is_of_other_program(task, stored):
                advice = "Give yours another name with name=..., or deploy it first if it is the same task"
                raise TaskSchemaMismatchException(f"Task {task.name}: {shared_name_text(task, stored)}. {advice}")
            call = calls_on(config.channel(), CALL_SECONDS)
            register_if_missing(call, f"task-{task.name}", creates=False)  # the TaskDef may have changed
            return
        is_undeployed = True
        update_jobs(task, config, creates=not task.is_used_by_workflow)
        if task.options.limits:
            _add_limits(calls_on(config.channel(), CALL_SECONDS), task.options.limits)
    except (grpc.RpcError, ValueError) as error:
        code = error.code() if isinstance(error, grpc.RpcError) else None
        if code in _PASSING_CODES:
            raise
        limits = "".join(f" and its limit {limit.name}" for limit in task.options.limits)
        # The calls of workflows carry their options, and a server without these RPCs has no jobs.
        has_job_options = task.given_options and not task.is_used_by_workflow
        if is_undeployed and (limits or (has_job_options and code is not grpc.StatusCode.UNIMPLEMENTED)):
            problem = f"its options{limits} cannot be stored, so they would not apply: {_reason(error).rstrip('.')}"
            raise TaskSchemaMismatchException(f"Task {task.name}: {problem}. Deploy it with `lh deploy`") from None
        _log.warning("Task %s: its options%s may not be stored: %s", task.name, limits, _reason(error))


def _add_limits(call: Call, limits: tuple[Limit, ...]) -> None:
    """Creates the limits that the server lacks, and adds the task to those that it has with the same rules."""
    with _limits_lock:
        stored = {message.name: message for message in call(RPC.ListLimits, ListLimitsRequest()).limits}
        for limit in map(Limit.to_message, limits):
            known = stored.get(limit.name)
            if known is None:
                call(RPC.PutLimit, limit)
            elif not have_same_rules(known, limit):
                _log.warning("The limit %s differs on the server, and stays so until it is deployed", limit.name)
            elif subjects_of(limit)[0] not in subjects_of(known):
                set_subjects(known, subjects_of(known) + subjects_of(limit))
                call(RPC.PutLimit, known)


def _reason(error: Exception) -> str:
    return str(error.details() if isinstance(error, grpc.RpcError) else error)
