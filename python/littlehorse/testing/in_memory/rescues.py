"""Continues a failed run as `lh runs rescue` does without options (03/E-1112, E-1150, E-1202, E-1820, E-2321).

A rescue returns a run to its *savepoint*: the state before the activation that received the failure. It retries the
failed operations and those that were cancelled since, and delivers all other outcomes again. If the run has begun a new
operation since the savepoint, the workflow would repeat that operation, so the rescue is refused.

A run that is still RUNNING can be rescued too, if one of its event handlers is blocked by a failed operation.

Suppose that three tasks run at once. `charge` fails, the workflow cancels `ship`, and `reserve` completes meanwhile:

    outcome since the savepoint    what the rescue does
    charge: FAILED                 begins the task again
    ship: CANCELLED                begins the task again, because the cancellation is undone
    reserve: FINISHED              puts the outcome into the inbox again

A child run that has failed, or that was cancelled since the savepoint, is first rescued in the same way. The fields
that a rescue reads and sets are described in `ServedRun` and `Savepoint` (`runs.py`).
"""

from __future__ import annotations

import json

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationFailure, OperationOutcome
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.format.nodes import TASK
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.runs import ServedRun


def can_rescue(run: ServedRun) -> bool:
    """Returns whether a run has failed, and has done nothing since then that a rescue would have to undo.

    As a side effect, it gives up the run's savepoint if a child that was cancelled since then cannot be continued.
    """
    if run.status != "ERROR" or run.failure is None:
        children = [run.children.get(number) for number in run.blocked_operations]
        # A blocked operation without a child run, such as a task, can always be retried.
        return run.status == "RUNNING" and any(child is None or can_rescue(child) for child in children)
    if not _can_continue_children(run):
        run.savepoint = None
    # A failed operation can be retried only if the restored state has not received its outcome yet.
    undone = [*(run.savepoint.outcomes if run.savepoint else ()), *run.inbox, *run.postponed]
    causes = run.failure.operations
    if not {outcome.operation for outcome in undone}.issuperset(causes):
        return False
    child = run.children.get(causes[0]) if causes else None
    return child is None or child.status != "ERROR" or can_rescue(child)


def is_rescued_with_parent(run: ServedRun) -> bool:
    """Returns whether the ancestors of a failed run have failed with it, and can be rescued with it (03/E-8003)."""
    parent = run.parent
    if parent is None or parent.status != "ERROR" or parent.failure is None or not can_rescue(parent):
        return False
    is_cause = any(parent.children.get(number) is run for number in parent.failure.operations)
    return is_cause and (parent.parent is None or parent.has_failed_cleanup or is_rescued_with_parent(parent))


def _can_continue_children(run: ServedRun) -> bool:
    """Returns whether each child that was cancelled since the run's savepoint can return to a savepoint of its own."""
    children = run.savepoint.cancelled_children if run.savepoint else []
    cancelled = [child for child in children if child.is_cancelled]
    return all(child.savepoint is not None and _can_continue_children(child) for child in cancelled)


def rescue(engine: Engine, run: ServedRun) -> None:
    """Continues a run for which `can_rescue` holds, with its failed children and handlers."""
    if run.status != "RUNNING":
        _return_to_savepoint(engine, run)
    if run.is_cancelled:  # its cleanup continues, but not its handlers
        return
    blocked_operations = run.blocked_operations
    run.blocked_operations = []
    run.postponed = [outcome for outcome in run.postponed if outcome.operation not in blocked_operations]
    for number in blocked_operations:
        if (child := run.children.get(number)) is not None and child.status == "ERROR" and can_rescue(child):
            rescue(engine, child)
        run.retry(number)


def _return_to_savepoint(engine: Engine, run: ServedRun) -> None:
    """Restores the savepoint of a failed or cancelled run, and retries or redelivers what has ended since."""
    # A run without a savepoint gets its current state, which a failed activation has left unchanged.
    savepoint = run.save()
    failure = run.failure or ActivationFailure()
    # If the workflow's own code has failed, an error that it had caught may be the cause, so that operation is retried
    # (03/E-1413).
    retries_caught = not (failure.operations or run.is_cancelled)
    stays_cancelled = run.has_failed_cleanup
    undone = [*savepoint.outcomes, *run.inbox]
    # These three fields are the saved state. The calls that were cancelled since then count as not cancelled.
    run.changes = savepoint.changes
    run.written = savepoint.written
    run.history = savepoint.history
    run.uncancelled |= savepoint.cancelled
    run.inbox = []
    run.savepoint = run.failure = run.last_step = run.ending = None
    run.status = "RUNNING"
    run.is_cancelled = stays_cancelled
    run.is_rescued = True
    # With `needs_cleanup`, a later cancellation gets an activation. If the run allows shortcuts, a real server would
    # have failed it without a worker, and so the flag stays as it was (03/E-1106).
    run.needs_cleanup |= not run.allows_shortcuts
    awaited = {outcome.operation for outcome in (*undone, *run.postponed)}
    for number, child in run.children.items():
        # The child is still cancelled at this point, and this rescue undoes its cancellation.
        is_uncancelled = child.is_cancelled and child in savepoint.cancelled_children
        is_given_up = stays_cancelled and number not in failure.operations and not child.has_failed_cleanup
        if is_uncancelled or (number in awaited and child.status == "ERROR" and not is_given_up and can_rescue(child)):
            rescue(engine, child)
    for outcome in undone:
        if _is_retried(run, outcome, failure, retries_caught):
            run.retry(outcome.operation)
            # Rivals are branches that ran beside the failure without being joined, so the order of outcomes matters.
            # No activation is executed until the tasks in `retried_first` have ended, and their outcomes enter the
            # inbox at `retried_place`, where the first of their failures was.
            if failure.has_rivals and outcome.kind == outcome.FAILED and run.calls[outcome.operation].kind == TASK:
                if not run.retried_first:
                    run.retried_place = len(run.inbox)
                run.retried_first.add(outcome.operation)
        elif outcome.kind != outcome.RUN_CANCELLED or stays_cancelled:
            # A cause that has FINISHED is the timer of an expired timeout. OUTDATED makes the workflow start it again.
            if outcome.kind == outcome.FINISHED and outcome.operation in failure.operations:
                outcome.kind = outcome.OUTDATED
            run.inbox.append(outcome)
    run.resume_retries()
    # If nothing is to be delivered and the workflow function waits for a call, the end of that call wakes the run.
    if run.inbox or all(call.step.branch != MAIN_BRANCH for call in run.open.values()):
        engine.wake(run)


def _is_retried(run: ServedRun, outcome: OperationOutcome, failure: ActivationFailure, retries_caught: bool) -> bool:
    """Returns whether a rescue begins an operation again, instead of delivering its outcome again."""
    number = outcome.operation
    if outcome.kind != outcome.FAILED:
        return outcome.kind == outcome.CANCELLED and number in run.uncancelled
    if number in failure.operations or number in failure.further_operations:
        return True
    # A child without an `ending` has just been rescued by the caller, so the run waits for it again.
    if number in run.children:
        return run.children[number].ending is None
    return retries_caught and is_rescuable(json.loads(outcome.value.json_obj))
