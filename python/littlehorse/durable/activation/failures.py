"""Converts between the failures of the server (03/E-1001) and exceptions."""

from __future__ import annotations

import json
from asyncio import CancelledError
from collections.abc import Iterator
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import OperationOutcome
from littlehorse.definitions.spec_extensions import TASK_FRAMES, WORKFLOW_FRAMES
from littlehorse.durable.activation.borders import UNREADABLE, json_data
from littlehorse.durable.activation.exceptions import ExceptionReader
from littlehorse.durable.activation.masks import MASKED_FAILURE, Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.primitives import UserTaskCancelled
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.failures import failure_of_class
from littlehorse.exceptions import LHTaskException
from littlehorse.utils import sendable
from littlehorse.worker.calling.exception_data import classes_of, text_of
from littlehorse.worker.calling.exception_details import fields_of

_SOURCE = "_lh_failure"
"""Attribute of an exception that an operation has raised: its number, and its failure as JSON text."""

_ERROR_NAMES = (
    "CHILD_FAILURE", "VAR_SUB_ERROR", "VAR_MUTATION_ERROR", "USER_TASK_CANCELLED", "TIMEOUT", "TASK_FAILURE",
    "VAR_ERROR", "TASK_ERROR", "INTERNAL_ERROR",
)  # fmt: skip


class ServerFault(Fault):
    """A failure of the server, such as a missing definition, for which Python has no exception."""


def exception_of(outcome: OperationOutcome, form: str | None, program: Program) -> BaseException:
    """Returns the exception for the failure of an operation. `form` names its user task. Raises ServerFault."""
    failure = json.loads(outcome.value.json_obj)
    if form is not None and failure["name"] == "user-task-cancelled":
        return UserTaskCancelled(f"The user task {form} was cancelled")
    try:
        error = ExceptionReader(program).read(failure) if failure["classes"] else ServerFault(failure["message"])
    except (AttributeError, LookupError, TypeError, ValueError):  # no worker of ours has described it
        error = ExceptionReader(program).read(failure | {"classes": ["Exception"], "fields": {}})
    failure["fields"] = {name: value for name, value in failure["fields"].items() if name == TASK_FRAMES}
    vars(error).update({_SOURCE: (outcome.operation, json.dumps(failure)), MASKED_FAILURE: outcome.is_masked})
    if isinstance(error, ServerFault):
        raise error
    return error


def related(error: BaseException | None, seen: set[int], has_contexts: bool = False) -> Iterator[BaseException]:
    """Yields an exception, and those that have led to it; with `has_contexts`, also the context beside a cause."""
    if error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        if _SOURCE in vars(error) and not has_contexts:  # the operation has failed by itself, even in a handler
            return
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        for other in (*members, error.__cause__, error.__context__ if has_contexts or not error.__cause__ else None):
            yield from related(other, seen, has_contexts)


def _own_failure(error: BaseException) -> dict[str, Any]:
    """Returns the failure for an exception that the workflow has raised itself."""
    text = text_of(error)
    if isinstance(error, Fault):
        return {"name": "VAR_SUB_ERROR", "message": text, "classes": [], "text": text, "fields": {}}
    failure = failure_of_class(type(error), text) | {"classes": classes_of(error)}
    if isinstance(error, LHTaskException):
        given = {"name": sendable(str(error.exception_name)), "message": sendable(str(error.message))}
        return failure | given | {"content": json_data(error.content)}
    if isinstance(error, BaseExceptionGroup):
        first = error.exceptions[0]
        failure["message"] = f"{text}: {classes_of(first)[0]}: {text_of(first)}"
        members = [
            json.loads(vars(it)[_SOURCE][1]) if _SOURCE in vars(it) else _own_failure(it) for it in error.exceptions
        ]
        if is_rescuable(failure) and not any(map(is_rescuable, members)):
            failure |= {key: members[0][key] for key in ("name", "message", "content") if key in members[0]}
    if UNREADABLE in vars(error):
        return failure | {"name": "VAR_SUB_ERROR"}
    return failure | {"name": "cancelled"} if isinstance(error, CancelledError) else failure


def failure_data(error: BaseException, masks: Masks | None = None) -> tuple[dict[str, Any], list[int]]:
    """Returns the failure with which an exception ends a run, and the failed operations that have caused it.

    With `masks`, it has no causes if one of them is masked.
    """
    sources = [vars(each)[_SOURCE] for each in related(error, set()) if _SOURCE in vars(each)]
    sources = [each for each in sources if is_rescuable(json.loads(each[1]))] or sources  # an answer is not retried
    first = json.loads(sources[0][1]) if sources else {}
    origin = first["origin"] | {"exception": "".join(first["classes"][:1])} if first.get("origin") else None
    failure = first if _SOURCE in vars(error) else _own_failure(error) | {"origin": origin}
    if not isinstance(error, Fault):
        has_causes = masks is None or not any(map(masks.hides_error, related(error, set(), has_contexts=True)))
        failure["fields"] = fields_of(error, failure["fields"], has_causes=has_causes)
    failure["fields"][WORKFLOW_FRAMES] = tracebacks.entries_of(error.__traceback__)
    return failure, [operation for operation, _ in sources]


def is_own(error: BaseException) -> bool:
    """Returns whether the workflow has raised an exception itself, rather than passed on those of its operations."""
    if _SOURCE in vars(error):
        return False
    return not isinstance(error, BaseExceptionGroup) or any(map(is_own, error.exceptions))


def is_rescuable(failure: dict[str, Any]) -> bool:
    """Returns whether a failure ends a run in ERROR, rather than as a business exception."""
    return failure["name"] in _ERROR_NAMES
