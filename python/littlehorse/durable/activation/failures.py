"""Converts between the failures of the server (03/E-1001) and exceptions."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome
from littlehorse._definitions.missing_results import MissingResult, Remedy
from littlehorse._definitions.spec_extensions import CAN_FINISH, SKIPPED_RESULT, TASK_FRAMES, WORKFLOW_FRAMES
from littlehorse._values.libraries import EXPIRED_ROW_ADVICE, EXPIRED_ROW_ERROR
from littlehorse.durable.activation.exceptions import ExceptionReader
from littlehorse.durable.activation.masks import MASKED_FAILURE, Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.failures import SOURCE, is_rescuable, own_failure
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.primitives import UserTaskCancelled
from littlehorse.durable.state import tracebacks
from littlehorse.worker.calling.exception_details import fields_of

_SKIP_ADVICE: dict[Remedy, str] = {
    "retry": "A rescue retries the step, or supplies its result",
    "correction": "Correct that variable, and rescue the run",
    "rerun": "Start a rerun from that step",
}


class ServerFault(Fault):
    """A failure of the server, such as a missing definition, for which Python has no exception."""


class SkipFault(Fault):
    """The error of a run that needs the result of a skipped step, perhaps by reading its variable."""

    def __init__(self, step: str, variable: str = "", remedy: Remedy = "retry") -> None:
        lack = f"'{variable}' has no value. {_SKIP_ADVICE[remedy]}"
        super().__init__(f"{step} was skipped, so {lack if variable else 'it has no result. A rescue retries it'}")
        self.missing = MissingResult(remedy, variable)


class UnfinishedBranchFault(Fault):
    """The error of a run whose end would cancel a branch or a handler with work left (03/E-7504, E-7508)."""

    def __init__(self, text: str, *, can_finish: bool) -> None:
        super().__init__(text)
        self.can_finish = can_finish
        """Whether a rescue with the same version lets the branch finish."""


def exception_of(outcome: OperationOutcome, form: str | None, program: Program) -> BaseException:
    """Returns the exception for the failure of an operation. `form` names its user task. Raises ServerFault."""
    failure = json.loads(outcome.value.json_obj)
    if form is not None and failure["name"] == "user-task-cancelled":
        return UserTaskCancelled(f"The user task {form} was cancelled")
    try:
        error = ExceptionReader(program).read(failure) if failure["classes"] else ServerFault(failure["message"])
    except AttributeError, LookupError, TypeError, ValueError:  # its fields do not have our workers' format
        error = ExceptionReader(program).read(failure | {"classes": ["Exception"], "fields": {}})
    failure["fields"] = {name: value for name, value in failure["fields"].items() if name == TASK_FRAMES}
    vars(error).update({SOURCE: (outcome.operation, json.dumps(failure)), MASKED_FAILURE: outcome.is_masked})
    if isinstance(error, ServerFault):
        raise error
    return error


def related(error: BaseException | None, seen: set[int], has_contexts: bool = False) -> Iterator[BaseException]:
    """Yields an exception, the members of its groups, and the chain of its causes and contexts.

    By default, the chain ends at the error of an operation, and a context counts only if there is no explicit cause.
    With `has_contexts`, every link is followed.
    """
    if error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        if SOURCE in vars(error) and not has_contexts:  # its context did not cause the operation to fail
            return
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        for other in (*members, error.__cause__, error.__context__ if has_contexts or not error.__cause__ else None):
            yield from related(other, seen, has_contexts)


def failure_data(error: BaseException, masks: Masks | None = None) -> tuple[dict[str, Any], list[int]]:
    """Returns the failure with which an exception ends a run, and the failed operations that have caused it.

    If `masks` hides any exception in the chain, the failure does not describe the chain.
    """
    sources = [vars(each)[SOURCE] for each in related(error, set()) if SOURCE in vars(each)]
    # Technical errors take precedence, because a rescue does not retry a business exception.
    sources = [each for each in sources if is_rescuable(json.loads(each[1]))] or sources
    first = json.loads(sources[0][1]) if sources else {}
    origin = first["origin"] | {"exception": "".join(first["classes"][:1])} if first.get("origin") else None
    failure: dict[str, Any] = first if SOURCE in vars(error) else own_failure(error) | {"origin": origin}
    if (host := getattr(scope, "host", None)) is not None and SOURCE not in vars(error):
        failure["classes"] = _with_aliases(failure["classes"], host.program.facts.get("aliases", {}))
    if type(error).__name__ == EXPIRED_ROW_ERROR and SOURCE not in vars(error):
        failure["text"] += f". {EXPIRED_ROW_ADVICE}"
    if isinstance(error, SkipFault):
        failure["fields"][SKIPPED_RESULT] = error.missing._asdict()
    elif isinstance(error, UnfinishedBranchFault):  # it has the name of other errors of the code, as no value is wrong
        failure |= {"name": "TASK_FAILURE", "fields": {CAN_FINISH: error.can_finish}}
    elif not isinstance(error, Fault):
        has_causes = masks is None or not any(map(masks.hides_error, related(error, set(), has_contexts=True)))
        failure["fields"] = fields_of(error, failure["fields"], has_causes=has_causes)
    failure["fields"][WORKFLOW_FRAMES] = tracebacks.entries_of(error.__traceback__)
    return failure, [operation for operation, _ in sources]


def _with_aliases(classes: list[str], aliases: Mapping[str, str]) -> list[str]:
    """Adds the aliases of a version's classes, which the program of an earlier worker lacks (03/E-6410)."""
    return list(dict.fromkeys([*classes, *(alias for alias, name in aliases.items() if name in classes)]))


def is_own(error: BaseException) -> bool:
    """Returns whether the workflow has raised an exception itself, rather than passed on the error of an operation."""
    if SOURCE in vars(error):
        return False
    return not isinstance(error, BaseExceptionGroup) or any(map(is_own, error.exceptions))
