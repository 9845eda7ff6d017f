"""Fails a run whose end would cancel a branch that has work left (03/E-7508).

The end of the workflow function cancels the branches that sleep or wait, which suits a heartbeat. But their later steps
would be lost, and so would the items of their queues. While other branches remain, a branch with such work is left
alone, because they may finish that work. So is a branch to which they may give some, or on which theirs may depend.
After a rescue, nothing is cancelled until the work is done, as in `await queue.join()`.
"""

from __future__ import annotations

from pathlib import PurePath

from littlehorse.durable.activation.failures import UnfinishedBranchFault
from littlehorse.durable.activation.losses import unread_failure, unread_failures
from littlehorse.durable.activation.pools.members import Pools, Remainder, Work, above
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import HANDLE, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import shields_of


class PoolGuard:
    """Watches the branches that the end of the workflow function cancels in one activation. See `EndGuard`."""

    def __init__(self, state: RunState, is_rescued: bool) -> None:
        self._state = state
        self._is_rescued = is_rescued
        self._lost: list[Work] = []
        self._can_finish = False
        """Whether anything would still happen if the selected branches were not cancelled."""
        self.halting_error: BaseException | None = None
        """The unread failure that has kept a pool from finishing, if any. The run must fail with it."""

    def select(self, branches: list[Task]) -> list[Task]:
        """Returns those of some branches that may be cancelled now."""
        loop, program = self._state.loop, self._state.program
        is_patient = self._is_rescued or "awaits_pools" in self._state.notes
        # A cancelled branch passes its CancelledError on to those that await it.
        chains = {branch: above(branch) for branch in branches}
        affected = loop.tasks.values() if is_patient else dict.fromkeys(it for chain in chains.values() for it in chain)
        examined = [it for it in affected if isinstance(it, Task) and not it.cancels and not it.done()]
        self._can_finish = any(operation.kind != HANDLE for operation in loop.operations.values())
        work = {}
        for found in (pools := Pools(program, loop)).work_of(examined):
            work[found.branch] = found
            self._can_finish &= not found.is_endless
            if self._can_finish and "awaits_pools" in self._state.notes:  # one is reason enough to go on waiting
                break
        if work and (failed := unread_failures(loop)):  # a rescue must retry the step of that worker
            self.halting_error = unread_failure(failed[0])
            return []
        if work and is_patient and self._can_finish:
            self._state.notes["awaits_pools"] = True
            return []
        is_fed = any(it.kind is Remainder.PUTS for it in work.values())  # the others may then stay busy for ever
        if (len(branches) < len(loop.tasks) and not is_fed) or any(map(shields_of, branches)):
            kept = set(work)
            if any(isinstance(it.waiter, Operation) for it in loop.tasks.values() if it not in chains):
                idle = [it for it in examined if it not in work]
                kept.update(it for it in idle if pools.may_get_work(it) or pools.may_release_step(it))
            return [branch for branch in branches if kept.isdisjoint(chains[branch])]
        self._lost = list(work.values())
        return branches

    def on_cancelled(self) -> None:
        """Raises Fault if the cancellation of the selected branches has lost work."""
        for work in self._lost:
            if not _is_taken_over(work):
                raise _fault(work, self._state.program.line(work.code, work.pc), self._can_finish)
        self._lost = []


def _is_taken_over(work: Work) -> bool:
    """Returns whether a cancelled branch drains its queue, or executes a step for the batch that it has kept."""
    is_draining = work.queue is not None and len(work.queue._queue) < work.queued
    return is_draining or not all(branch.done() for branch in work.flushers)


def _fault(work: Work, line: int | None, can_finish: bool) -> Fault:
    place = f" ({PurePath(work.code.co_filename).name}:{line})" if line else ""
    branch = f"the branch {work.code.co_name}{place}"
    state = f"{work.kind.value}, in `{work.variable}`" if work.variable else work.kind.value
    remedy = "await it, or cancel it"
    if work.kind is Remainder.ITEMS:
        remedy += ", or put `await queue.join()` before the end and `queue.task_done()` after each item"
    rescue = "A rescue lets the branch finish" if can_finish else "Then rescue the run with `--migrate`"
    text = f"The workflow has ended while {branch} {state}: {remedy}. {rescue}"
    fault = UnfinishedBranchFault(text, can_finish=can_finish)
    return fault.with_traceback(scope.host.traceback(work.code, work.pc, None))
