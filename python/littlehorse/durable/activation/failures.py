"""Converts between the failures of the server (03/E-1001) and exceptions."""

from __future__ import annotations

import builtins
import json
from asyncio import CancelledError
from collections.abc import Iterator
from typing import Any

from littlehorse.definitions.spec_extensions import WORKFLOW_FRAMES, class_name
from littlehorse.durable.activation.borders import json_value
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.primitives import UserTaskCancelled
from littlehorse.durable.state import tracebacks
from littlehorse.durable.state.instances import new_exception
from littlehorse.durable.values.failures import failure_of
from littlehorse.exceptions import LHTaskException
from littlehorse.worker.reports import truncate_text

_SOURCE = "_lh_failure"
"""Attribute of an exception that an operation has raised: its number, and its failure as JSON text."""

_TEXT = "_lh_text"
_TEXT_BYTES_MAX = 8 << 10
_ERROR_NAMES = (
    "CHILD_FAILURE", "VAR_SUB_ERROR", "VAR_MUTATION_ERROR", "USER_TASK_CANCELLED", "TIMEOUT", "TASK_FAILURE",
    "VAR_ERROR", "TASK_ERROR", "INTERNAL_ERROR",
)  # fmt: skip


class ServerFault(Fault):
    """A failure of the server, such as a missing definition, for which Python has no exception."""


def _known_class(name: str, program: Program) -> type | None:
    known = (*program.exception_classes, LHTaskException, CancelledError)
    found = next((cls for cls in known if class_name(cls) == name), vars(builtins).get(name))
    return found if isinstance(found, type) and issubclass(found, BaseException) else None


def _built(failure: dict[str, Any], program: Program) -> BaseException:
    fields = {name: value for name, value in failure.get("fields", {}).items() if name.isidentifier()}
    arguments = failure.get("fields", {}).get("_@args")
    bases = [cls for name in failure["classes"] if (cls := _known_class(name, program)) is not None]
    members = [_built(each, program) for each in fields.pop("exceptions", ())] if ExceptionGroup in bases else []
    group = (fields.pop("message", ""), members) if members else None
    bases = [cls for cls in bases if group or not issubclass(cls, BaseExceptionGroup)]
    bases = [cls for cls in bases if not any(other is not cls and issubclass(other, cls) for other in bases)]
    for is_exact in (True, False):
        cls = program.stand_in_class(failure["classes"][0], tuple(bases), is_exact)
        error: BaseException = new_exception(cls, group)
        error.args = group or (
            tuple(arguments) if arguments is not None else (failure["text"],) * bool(failure["text"])
        )
        vars(error).update(fields)
        if isinstance(error, OSError) and len(error.args) == 2:
            error.errno, error.strerror = error.args
        if isinstance(error, LHTaskException):
            error.exception_name, error.message = failure["name"], fields.get("message", failure["text"])
            error.content = json_value(failure.get("content"))
        if not is_exact:
            vars(error)[_TEXT] = failure["text"]
        elif _text_of(error) == failure["text"]:
            break
    if cause := failure.get("fields", {}).get("_@cause"):
        error.__cause__ = _built(cause, program)
    return error


def _text_of(error: BaseException) -> str | None:
    try:
        return str(error)
    except Exception:  # it needs an attribute that JSON could not carry
        return None


def exception_of(text: str, operation: int, form: str | None, program: Program) -> BaseException:
    """Returns the exception for the failure of an operation. `form` names its user task. Raises ServerFault."""
    failure = json.loads(text)
    if form is not None and failure["name"] == "user-task-cancelled":
        return UserTaskCancelled(f"The user task {form} was cancelled")
    error = _built(failure, program) if failure["classes"] else ServerFault(failure["message"])
    vars(error)[_SOURCE] = operation, text
    if isinstance(error, ServerFault):
        raise error
    return error


def _related(error: BaseException | None, seen: set[int]) -> Iterator[BaseException]:
    """Yields an exception, and those that have led to it."""
    if error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        for other in (*members, error.__cause__ or error.__context__):
            yield from _related(other, seen)


def failure_data(error: BaseException) -> tuple[dict[str, Any], list[int]]:
    """Returns the failure with which an exception ends a run, and the failed operations that have caused it."""
    sources = [vars(each)[_SOURCE] for each in _related(error, set()) if _SOURCE in vars(each)]
    if _SOURCE in vars(error):
        failure = json.loads(sources[0][1])
    elif isinstance(error, Fault):
        failure = {"name": "VAR_SUB_ERROR", "message": str(error), "classes": [], "text": str(error), "fields": {}}
    elif isinstance(error, CancelledError):
        failure = failure_of(error) | {"name": "cancelled"}
    else:
        failure = failure_of(error)
        failure["text"] = truncate_text(failure["text"], _TEXT_BYTES_MAX)
        failure["origin"] = json.loads(sources[0][1]).get("origin") if sources else None
    failure["fields"] = {**failure["fields"], WORKFLOW_FRAMES: tracebacks.entries_of(error.__traceback__)}
    return failure, [operation for operation, _ in sources]


def is_rescuable(failure: dict[str, Any]) -> bool:
    """Returns whether a failure ends a run in ERROR, rather than as a business exception."""
    return failure["name"] in _ERROR_NAMES
