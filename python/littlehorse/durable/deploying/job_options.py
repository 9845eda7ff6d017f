"""Stores the options of a task for the jobs that are started without its function, as by a schedule (09/E-1637)."""

from __future__ import annotations

import logging

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.admin_pb2 import ListLimitsRequest
from littlehorse.connection.admin.client import calls_on
from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.job_workflow import register_if_missing, set_task_options
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.durable.limit import Limit
from littlehorse.runs.story.run_data import Call

_log = logging.getLogger("littlehorse.workflow")


def update_jobs(task: AnyTask, config: LHConfig, *, creates: bool = False) -> None:
    """Gives the workflow `task-NAME` the inputs and the options of a task. Logs a warning if that fails."""
    try:
        set_task_options(calls_on(config.channel(), CALL_SECONDS), task.name, task.job_options, creates=creates)
    except (grpc.RpcError, ValueError) as error:
        _log.warning("Task %s: schedules and calls by name do not get its options: %s", task.name, _reason(error))


def store_unless_deployed(task: AnyTask, config: LHConfig) -> None:
    """Stores the options and the missing limits of a task whose worker starts. Logs a warning if that fails.

    Once a task is deployed, only deployments change them, so that the worker of an old release cannot.
    """
    try:
        if stored_schemas(task.name, config, CALL_SECONDS):
            call = calls_on(config.channel(), CALL_SECONDS)
            register_if_missing(call, f"task-{task.name}", creates=False)  # the TaskDef may have changed
            return
        update_jobs(task, config, creates=not task.is_used_by_workflow)
        if task.options.limits:
            _add_limits(calls_on(config.channel(), CALL_SECONDS), task.options.limits)
    except (grpc.RpcError, ValueError) as error:
        limits = "".join(f" and its limit {limit.name}" for limit in task.options.limits)
        _log.warning("Task %s: its options%s may not be stored: %s", task.name, limits, _reason(error))


def _add_limits(call: Call, limits: tuple[Limit, ...]) -> None:
    messages = call("ListLimits", ListLimitsRequest()).limits
    stored = {message.name: Limit.from_message(message) for message in messages}
    for limit in limits:
        if limit.name not in stored:
            call("PutLimit", limit.to_message())
        elif stored[limit.name] != Limit.from_message(limit.to_message()):
            _log.warning("The limit %s differs on the server, and stays so until it is deployed", limit.name)


def _reason(error: Exception) -> str:
    return str(error.details() if isinstance(error, grpc.RpcError) else error)
