"""Tells the failures of a cleanup from the errors that a cancellation has given up (03/E-8000, E-8001).

    try:
        await charge(order)     # has failed, or fails while it is being cancelled: given up
    finally:
        await release(seat)     # fails: the seat is still held, so the run must not end as cancelled

When the cleanup of a run begins, all exceptions that the run holds are marked as *given up*. So are the errors of the
steps that it cancels. Any other error is a failure of the cleanup, however it reaches the end of a branch.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Iterator

from littlehorse.durable.activation.failures import failure_data, related
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.activation.unstorable import readable
from littlehorse.durable.machine.failures import SOURCE, is_rescuable
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.given_up import GIVEN_UP, give_up
from littlehorse.durable.machine.operations import Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import shields_of

RAISED = "The cleanup has raised "
"""Start of the error for a business exception in a cleanup. The name of its class follows."""


def has_begun(state: RunState) -> bool:
    """Returns whether the cleanup of a cancelled run has begun."""
    return "cleanup_after" in state.notes


def begin(state: RunState) -> None:
    """Gives up the errors that a run has had so far, unless its cleanup has already begun."""
    if has_begun(state) or not scope.host.forbids_losses:
        return
    state.notes["cleanup_after"] = state.loop.count
    seen: set[int] = set()
    for value in list(_held_values(state)):
        for error in related(value if isinstance(value, BaseException) else None, seen, has_contexts=True):
            if error.__traceback__ is not None or SOURCE in vars(error):  # others may be constants of the version
                give_up(error)


def _held_values(state: RunState) -> Iterator[object]:
    """Yields the stored objects of a run, and the exceptions that have come up in this activation."""
    yield from (value for value, _ in readable(state))
    yield from scope.raised.values()
    yield from (future.error for future in (state.loop.main, *scope.moved.values()) if future is not None)
    for task in state.loop.tasks.values():
        for frame in frames_of(task):
            yield from (action[1] for kind, action in frame.blocks if kind == "interrupted" and action[0] == "raise")


def is_declined_in_shield(state: RunState, operation: Operation, error: BaseException) -> bool:
    """Returns whether a step that only `shielded()` has kept from its cancellation has raised a business exception.

    Such a step is ordinary work and no cleanup, so its exception is an ordinary outcome.
    """
    for task in filter(None, (state.loop.tasks.get(operation.branch), state.loop.main)):
        if any(kind == "interrupted" for frame in frames_of(task) for kind, _ in frame.blocks):
            return False
        if any(shield.cancels or shield.deferral == 0 for shield in shields_of(task)):
            return not is_rescuable(failure_data(error)[0])
    return False


def is_failure(error: BaseException) -> bool:
    """Returns whether an exception of a cleanup says that its work was not done.

    That holds for any error of a step. The cleanup may raise a business exception itself, or raise any exception `from`
    one that was given up.
    """
    if GIVEN_UP in vars(error):
        return False
    if isinstance(error, BaseExceptionGroup) and SOURCE not in vars(error):
        return any(map(is_failure, error.exceptions))
    if isinstance(error, CancelledError):
        return False
    if any(SOURCE in vars(cause) and GIVEN_UP not in vars(cause) for cause in related(error, set())):
        return True
    is_translation = error.__cause__ is not None and GIVEN_UP in vars(error.__cause__)
    return not is_translation and is_rescuable(failure_data(error)[0])


def has_failed(state: RunState, future: Future) -> bool:
    """Returns whether the error of a future is a failure of a cleanup, and not of other work in the background."""
    assert future.error is not None
    if isinstance(future, Task):
        is_later = future.branch > state.notes.get("cleanup_after", future.branch)
        is_cleanup = bool(future.cancels) or (is_later and not future.event)  # a failed handler has its own record
    else:
        is_cleanup = has_begun(state)
    return is_cleanup and is_failure(future.error)


def as_rescuable(error: BaseException) -> BaseException:
    """Returns a failure of the cleanup as an error after which a rescue can retry the step."""
    if is_rescuable(failure_data(error)[0]):
        return error
    fault = Fault(RAISED + type(error).__name__)
    fault.__cause__ = error
    return fault.with_traceback(error.__traceback__)


def given_up_operations(error: BaseException) -> set[int]:
    """Returns the operations behind an error that no rescue may retry."""
    return {vars(it)[SOURCE][0] for it in related(error, set()) if SOURCE in vars(it) and GIVEN_UP in vars(it)}
