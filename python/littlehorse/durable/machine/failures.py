"""Describes an exception of a workflow as a failure (03/E-1001). Shortcuts must build the same failure.

A *failure* is the JSON object that the server stores for an exception. Its `name` decides how the run ends: one of the
contract's error names means ERROR, which a rescue can continue, and any other name is a business exception.
"""

from __future__ import annotations

import json
from asyncio import CancelledError
from typing import Any

from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.passing.sending import send_for_display
from littlehorse._values.raised.writer import classes_of, text_of
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.values.failures import failure_of_class
from littlehorse.exceptions import LHTaskException
from littlehorse.utils import sendable

UNREADABLE = "_lh_unreadable"
"""Attribute of an exception that was raised while reading an event or a result. It has the number of that operation,
which a rescue executes again (03/E-1352, E-1373)."""

SOURCE = "_lh_failure"
"""Attribute of an exception that an operation has raised: the operation's number, and the failure as JSON text."""

_ERROR_NAMES = (
    "CHILD_FAILURE", "VAR_SUB_ERROR", "VAR_MUTATION_ERROR", "USER_TASK_CANCELLED", "TIMEOUT", "TASK_FAILURE",
    "VAR_ERROR", "TASK_ERROR", "INTERNAL_ERROR",
)  # fmt: skip


def own_failure(error: BaseException) -> dict[str, Any]:
    """Returns the failure for an exception that the workflow has raised itself."""
    text = text_of(error)
    if isinstance(error, Fault):
        return {"name": "VAR_SUB_ERROR", "message": text, "classes": [], "text": text, "fields": {}}
    failure = failure_of_class(type(error), text) | {"classes": classes_of(error)}
    if isinstance(error, LHTaskException):
        given = {"name": sendable(str(error.exception_name)), "message": sendable(str(error.message))}
        return failure | given | {"content": data_of_message(send_for_display(error.content))}
    if isinstance(error, BaseExceptionGroup):
        first = error.exceptions[0]
        failure["message"] = f"{text}: {classes_of(first)[0]}: {text_of(first)}"
        members = list(map(_failure_of_member, error.exceptions))
        # A group of nothing but business exceptions ends the run as its first member would.
        if is_rescuable(failure) and not any(map(is_rescuable, members)):
            failure |= {key: members[0][key] for key in ("name", "message", "content") if key in members[0]}
    if UNREADABLE in vars(error):
        return failure | {"name": "VAR_SUB_ERROR"}
    return failure | {"name": "cancelled"} if isinstance(error, CancelledError) else failure


def _failure_of_member(error: BaseException) -> dict[str, Any]:
    if SOURCE not in vars(error):
        return own_failure(error)
    failure: dict[str, Any] = json.loads(vars(error)[SOURCE][1])
    return failure


def is_rescuable(failure: dict[str, Any]) -> bool:
    """Returns whether a failure ends a run in ERROR, rather than as a business exception."""
    return failure["name"] in _ERROR_NAMES
