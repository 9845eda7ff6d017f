"""Fails a run that would otherwise complete without some of its work (03/E-7501 to E-7504).

    asyncio.create_task(charge(order))              # its failure would reach no code
    refunds = [refund(order) for order in orders]   # nothing awaits these calls

Both are *open duties* of the run, which `Loop.neglected` holds: a future until some code has read its exception, and a
call until it starts. The run fails as soon as its code can no longer reach a duty, so that the steps of that activation
do not begin. Finding that out means reading the whole state, so a large run is examined only after a new failure, and
at its end. A run that nothing can wake any more will read no failure either, so it fails too (03/E-7506).

`unstarted_calls.py` decides which calls count.
"""

from __future__ import annotations

from typing import NamedTuple

from littlehorse.durable.activation import cleanup, failures
from littlehorse.durable.activation.entries import ATOMS
from littlehorse.durable.activation.pools.dead_pools import waits_for_dead_pool
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.unstarted_calls import lost_call_fault
from littlehorse.durable.activation.unstorable import readable
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.frames import Awaiting
from littlehorse.durable.machine.futures import FINISHED, Future
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.operations import HANDLE, Renewing
from littlehorse.durable.machine.scope import Fault, scope

_EXAMINED_ROWS_MAX = 500
"""Number of rows up to which each activation of a run with open duties reads its whole state."""


class Loss(NamedTuple):
    """The error for work that a run would lose."""

    error: BaseException
    is_of_cleanup: bool = False
    """Whether that work is the cleanup of a branch, which counts however the workflow function has ended."""


def excuse_losers() -> None:
    """Gives up the failures of the branches that the code has cancelled after a race which another branch has won.

    Such a loser may fail at the same moment as the winner finishes, so that the code cannot cancel it in time.
    """
    cancelled = set(scope.cancelled_too_late)
    for racers in scope.races.values():
        if any(racer.state == FINISHED and racer.error is None for racer in racers):
            for loser in cancelled.intersection(racers):
                scope.loop.set_neglected(loser, False)


def unread_failures(loop: Loop) -> list[Future]:
    """Returns the futures whose exceptions no code has read."""
    return [duty for duty in loop.neglected if isinstance(duty, Future)]


def find_loss(state: RunState, is_over: bool, is_cancelled: bool) -> Loss | None:
    """Returns the loss with which the run must fail, if any. The heap must have written its rows."""
    loop = state.loop
    assert loop.main is not None
    has_raised = (loop.main.done() and not isinstance(loop.main.error, Renewing | None)) or loop.main.cancelled()
    if is_over and (is_cancelled or has_raised):
        for duty in loop.neglected:
            if isinstance(duty, Future) and cleanup.has_failed(state, duty):
                assert duty.error is not None
                return Loss(cleanup.as_rescuable(duty.error), is_of_cleanup=True)
    if is_cancelled and (has_raised or not is_over):  # an error would cut its cleanup short
        return None
    # A run that ends with an exception does not pass for a success, and other branches often fail with it.
    failed = [] if has_raised else unread_failures(loop)
    calls = [duty for duty in loop.neglected if isinstance(duty, Awaiting) and duty.inner.is_unstarted()]
    if (failed or calls) and not is_over and not (failed and (waits_for_dead_pool(state) or _is_stuck(state))):
        if len(state.heap) > _EXAMINED_ROWS_MAX and not (failed and failed[0] in scope.moved.values()):
            return None
        reachable = {id(value) for value, _ in readable(state, without=loop.neglected)}
        failed = [future for future in failed if id(future) not in reachable]
        calls = [duty for duty in calls if id(duty.inner) not in reachable]
    if failed:
        return Loss(unread_failure(failed[0]))
    return Loss(lost_call_fault(calls[0])) if calls else None


def _is_stuck(state: RunState) -> bool:
    """Returns whether no step, timer or event can make a branch of a run continue, or let a handler read a failure.

    A handler counts if it can reach a future, such as that of a wait on a queue, or something that an `until` tests.
    """
    loop = state.loop
    if scope.paused or any(operation.kind != HANDLE for operation in loop.operations.values()):
        return False
    tested = {id(value) for value, _ in readable(state, roots=[condition for _, condition in loop.conditions])}
    handlers = [listener.detail for listener in loop.listeners()]
    return not any(
        isinstance(value, Future) or (id(value) in tested and not isinstance(value, ATOMS))
        for value, _ in readable(state, roots=handlers)
    )


def unread_failure(future: Future) -> BaseException:
    """Returns the error of a branch. A business exception becomes a Fault, because no code has chosen that outcome."""
    error = future.error
    assert error is not None
    if is_rescuable(failures.failure_data(error)[0]):
        return error
    fault = Fault(f"A branch has raised {type(error).__name__}, and no code has read it: await the branch")
    fault.__cause__ = error
    return fault.with_traceback(error.__traceback__)
