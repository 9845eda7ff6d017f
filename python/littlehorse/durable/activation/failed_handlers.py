"""Finds the handlers of events that have failed, and holds the failures that a rescue can retry (03/E-2320).

Whether the error of a task ends its handler depends on every `except` on its way, so the activation simply tries. If
the handler ends, the attempt is discarded, and the activation is repeated without that failure: it is *held*. The
handler then waits as if its task were still being retried, and continues exactly when a rescue has retried it.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, HandlerFailure, OperationOutcome
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import TASK
from littlehorse.utils import sendable
from littlehorse.worker.calling.exception_data import text_of

Holds = Mapping[int, HandlerFailure]
"""The failures that an activation must hold, by the numbers of their operations."""

NO_HOLDS: Holds = MappingProxyType({})


class MustHold(Exception):
    """An activation must be repeated from its earlier state, and hold these failures."""

    def __init__(self, holds: Holds) -> None:
        super().__init__()
        self.holds = holds


def handler_failures(
    errors: Mapping[str, BaseException], state: RunState, request: ActivationRequest, masks: Masks, holds: Holds
) -> list[HandlerFailure]:
    """Returns what the server must record of the handlers that have ended with `errors`, by their events.

    Raises MustHold if one of them can wait for a rescue instead.
    """
    holdable = _holdable_operations(state, request) - holds.keys()
    dismissed = {outcome.operation for outcome in request.outcomes if outcome.is_dismissed}
    ended = []
    further_holds: dict[int, HandlerFailure] = {}
    for event, error in errors.items():
        failure, causes = failures.failure_data(error, masks)
        if not is_rescuable(failure) or dismissed.intersection(causes):
            continue
        message = type(error).__name__ if masks.hides_error(error) else f"{type(error).__name__}: {text_of(error)}"
        cause = next((operation for operation in causes if operation in holdable), 0)
        if cause and len(holds) + len(further_holds) < request.holdable:
            further_holds[cause] = HandlerFailure(event=event, message=sendable(message), operation=cause)
        else:
            ended.append(HandlerFailure(event=event, message=sendable(message)))
    if further_holds:
        raise MustHold({**holds, **further_holds})
    return ended


def may_hold(main: Task | None) -> bool:
    """Returns whether a run holds failures, given the task of its workflow function.

    A run whose function has returned waits for the tasks of its handlers, so it also waits for their rescue. A run that
    is ending in any other way cancels its handlers.
    """
    if main is None:
        return False
    return not main.done() or (main.error is None and not main.cancelled() and not main.cancels)


def _holdable_operations(state: RunState, request: ActivationRequest) -> set[int]:
    """Returns the tasks whose failures arrive in this activation. Those of a run that may hold none are left out."""
    if not may_hold(state.loop.main):
        return set()
    failed = [outcome for outcome in request.outcomes if outcome.kind == OperationOutcome.FAILED]
    return {outcome.operation for outcome in failed if state.program.plan.node_kinds.get(outcome.node_name) == TASK}
