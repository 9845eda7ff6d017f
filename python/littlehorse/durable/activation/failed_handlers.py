"""Makes the handler of an event wait for a rescue when it fails, so that its event is not lost (03/E-2320).

    @on("refund")
    async def refund(order):
        await pay_back(order)       # fails after its last retry

The run continues when a handler fails, so a rescue cannot return to an earlier state. Instead, the handler must never
get the error. Whether an error would end the handler depends on every `except` on its way, so the activation simply
tries. If the handler ends, the attempt is discarded, and the activation is repeated without delivering that failure.
The handler is then *blocked*: it waits as if its task were still being retried, until a rescue retries the task.

For any other error, such as a bug in the handler itself, the repetition *pauses* the handler's branch, which then does
not run at all. It continues when the server no longer lists it as paused, perhaps on another version (03/E-3020).

A *hold* is the instruction to block or pause one handler in the repeated activation.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, HandlerFailure, OperationOutcome
from littlehorse._values.raised.writer import text_of
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import CHILD, TASK, Renewing
from littlehorse.durable.machine.scope import scope
from littlehorse.utils import sendable

Holds = Mapping[int, HandlerFailure]
"""The failures that an activation must keep from its handlers, by the failed operation or the paused branch."""

NO_HOLDS: Holds = MappingProxyType({})


class MustHold(Exception):
    """The activation must be repeated from its earlier state, with the handlers in `holds` blocked or paused."""

    def __init__(self, holds: Holds) -> None:
        super().__init__()
        self.holds = holds


def handler_failures(
    failed: Sequence[Task], state: RunState, request: ActivationRequest, masks: Masks, holds: Holds
) -> list[HandlerFailure]:
    """Returns the failures that the server must record for handlers that have ended with an exception.

    Raises MustHold if one of these handlers can be blocked or paused instead. The request says how many more of each
    kind the server accepts.
    """
    holdable = _holdable_operations(state, request) - holds.keys()
    dismissed = {outcome.operation for outcome in request.outcomes if outcome.is_dismissed}
    ended = []
    further_holds: dict[int, HandlerFailure] = {}
    pausable = request.pausable - len(holds) if may_hold(state.loop.main) else 0
    for task in failed:
        event, error = task.event, task.error
        assert error is not None
        failure, causes = failures.failure_data(error, masks)
        if dismissed.intersection(causes) or event in request.dismissed_events:
            state.loop.set_neglected(task, False)
            continue
        if not (is_rescuable(failure) or scope.host.forbids_losses):
            continue
        message = type(error).__name__ if masks.hides_error(error) else f"{type(error).__name__}: {text_of(error)}"
        cause = next((operation for operation in causes if operation in holdable), 0)
        if cause and len(holds) + len(further_holds) < request.holdable:
            further_holds[cause] = HandlerFailure(event=event, message=sendable(message), operation=cause)
        elif len(further_holds) < pausable and task.branch not in holds and not task.cancels:
            further_holds[task.branch] = HandlerFailure(
                event=event, message=sendable(message), paused_branch=task.branch
            )
        else:
            ended.append(HandlerFailure(event=event, message=sendable(message)))
    if further_holds:
        raise MustHold({**holds, **further_holds})
    return ended


def paused_branches(state: RunState, request: ActivationRequest, holds: Holds) -> set[int]:
    """Returns the branches that must not run in an activation."""
    kept = set(request.paused_branches).intersection(state.notes.get("paused", ()))
    return kept | {failure.paused_branch for failure in holds.values() if failure.paused_branch}


def keep_paused(state: RunState, branches: Collection[int]) -> None:
    """Keeps these branches from running, and schedules the paused branches that are no longer among them."""
    for task in map(state.loop.tasks.get, state.notes.pop("paused", ())):
        if task is not None and task.branch not in branches and task.waiter is None:
            scope.ready.append((task, ()))
    scope.paused = branches
    if branches:
        state.notes["paused"] = sorted(branches)


def cancel_paused(state: RunState) -> None:
    """Ends the paused handlers of a run that no longer waits for a rescue."""
    for task in filter(None, map(state.loop.tasks.get, sorted(scope.paused))):
        # The handler has never begun, so the `finally` block that would count its end will not run.
        if task.coroutine.pc == 0:
            state.loop.count_handlers(-1)
        task.cancel()
    keep_paused(state, ())
    state.loop.run()


def may_hold(main: Task | None) -> bool:
    """Returns whether the failed handlers of a run may wait for a rescue. `main` is the task of its workflow function.

    A run whose function has returned, or continues as new, waits for the tasks of its handlers, so it also waits for
    their rescue. A run that is ending in any other way cancels its handlers.
    """
    if main is None:
        return False
    has_returned = main.error is None or (isinstance(main.error, Renewing) and scope.host.forbids_losses)
    return not main.done() or (has_returned and not main.cancelled() and not main.cancels)


def _holdable_operations(state: RunState, request: ActivationRequest) -> set[int]:
    """Returns the tasks and child runs whose failures arrive in this activation, if the run may hold any."""
    if not may_hold(state.loop.main):
        return set()
    failed = [outcome for outcome in request.outcomes if outcome.kind == OperationOutcome.FAILED]
    kinds = (TASK, CHILD) if request.pausable else (TASK,)
    nodes = {node["awaited"] for node in state.program.facts["nodes"].values() if node["kind"] in kinds}
    return {outcome.operation for outcome in failed if outcome.node_name in nodes}
