"""Leaves a value with a new member of an enum to the workers of the release that has added it (03/E-2460)."""

from __future__ import annotations

import enum
import json
from collections.abc import Awaitable, Callable
from typing import Any

from littlehorse._connection.rpc_table import RPC
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.calling.activations import CallFailed, CannotExecute

_LOOKUP = vars(enum.Enum)["__new__"].__func__.__code__
"""The code that raises ValueError for the value of no member."""


def lacks_member(error: BaseException) -> bool:
    """Returns whether reading a value has failed because an enum of this process lacks a member."""
    cause: BaseException | None = error
    seen: set[int] = set()  # `raise error from error` makes a cycle
    while cause is not None and id(cause) not in seen:
        if _is_unknown_member(cause):
            return True
        seen.add(id(cause))
        cause = cause.__cause__ or cause.__context__
    return False


def _is_unknown_member(error: BaseException) -> bool:
    if callable(problems := getattr(error, "errors", None)) and type(error).__name__ == "ValidationError":
        return all(problem["type"] == "enum" for problem in problems())
    traceback = error.__traceback__
    while traceback is not None and traceback.tb_next is not None:
        traceback = traceback.tb_next
    return traceback is not None and traceback.tb_frame.f_code is _LOOKUP


async def require_deployed_function(
    task: ScheduledTask, own_id: str, call_admin: Callable[[ScheduledTask, str, Any], Awaitable[Any]]
) -> None:
    """Raises CannotExecute if a function with other schemas has been deployed, which may know the member."""
    try:
        stored = await call_admin(task, RPC.GetTaskDefSchema, task.task_def_id)
    except CallFailed:  # the input then fails its task, which can be rescued
        return
    deployed_id = json.loads(stored.json or "{}").get("id", own_id)
    if not deployed_id.startswith(own_id):
        raise CannotExecute("An input has a member of an enum that a worker lacks: the task needs a newer worker")
