"""Does the worker's part of rescues and reruns: names what a rescue retries, and repeats or skips operations.

A rescue continues from the state *before* the activation that has failed the run, and executes the failed operations
again. So that activation must tell the server which operations these are. In

    await asyncio.gather(charge(a), charge(b), ship(c))

the failure of `charge(a)` ends the run. If `charge(b)` has failed too, and nothing would have caught its error, it is a
*further* operation, which the same rescue retries. To see what could catch an error, the code follows the futures
*above* the operation: the task that awaits it, the `gather` that awaits this task, and so on.

Three cases need more care:

* A failure in `each` is *postponed* until the other calls have ended. These calls may start further operations, which a
  return to an earlier state could not undo.
* A timeout around the retried work is *renewed*, because it has expired while the run was waiting for an operator.
* A failure in a race has *rivals*: branches whose outcomes could let the workflow continue without the retried work.
  The server then keeps these outcomes back until the retry has ended.

An activation uses `Repairs` in this order:

1. Before any outcome is delivered, the constructor records what could catch each failure, and `restart_timeouts` renews
   the timers of a rescued run.
2. `Delivery` asks `postpones` about each failure, and `has_renewed` about each timer. It passes a skipped or outdated
   operation to `redirect`.
3. If the run fails, `describe_failure` and `lasting_cancellations` complete the result. If it continues,
   `still_postponed` names the failures that the server must send again.

`format/notes.py` explains the notes that carry these facts to later activations. The `detail` of a timer is a pair of
times in seconds: when it is due, and when it began.
"""

from __future__ import annotations

import gc
import json
import logging
import math
from asyncio import CancelledError
from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePath
from types import MethodType, NoneType
from typing import Any, NamedTuple

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationFailure,
    ActivationRequest,
    BranchStep,
    OperationOutcome,
)
from littlehorse.durable.activation.failed_handlers import may_hold
from littlehorse.durable.activation.failures import SkipFault, related
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.skipped_results import (
    assigned_variables,
    can_leave_out,
    ignores_result,
    is_ignored_by,
    is_result_awaited,
    may_use_results,
    receiving_frames,
    unbound_name,
)
from littlehorse.durable.activation.steps import MAIN_BRANCH, frames_of
from littlehorse.durable.format.functions import StoredSite
from littlehorse.durable.machine.catchers import could_handle_cancellation
from littlehorse.durable.machine.failures import SOURCE, UNREADABLE, is_rescuable, own_failure
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task, missing_result
from littlehorse.durable.machine.loop import Handle
from littlehorse.durable.machine.operations import CHILD, DEADLINE, HANDLE, RECEIVE, SLEEP, START, TASK, Call, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import mark_changed, touch

_FAILED = OperationOutcome.FAILED

REPAIR_NOTES = frozenset(("postponed", "renewed", "has_failed_child"))
"""The notes of a run for which its next activation needs `Repairs`."""

_CLOCK_STEP = 0.001
"""Resolution of the server's clock, in seconds."""

_TIMEOUT_MAX = 1e10
"""Duration in seconds from which a timeout counts as infinite. Its end may be too late for a timestamp."""

_ASYNCIO_MANAGERS = frozenset(("_Acquirable", "TaskGroup", "Timeout", "shielded"))
"""The context managers of `library/` whose exit changes nothing outside the run."""

_log = logging.getLogger("littlehorse.workflow")


def dependants(future: Future) -> list[Any]:
    """Returns the tasks, gatherings and groups that a future notifies when it ends."""
    found = []
    for callback in future.callbacks:
        function = callback.callback if isinstance(callback, Handle) else callback
        owner = getattr(function, "__self__", function)
        found.append(getattr(owner, "_parent", owner))  # a TaskGroup raises in its parent task
    return found


class _ErrorPath(NamedTuple):
    """A future that an error can reach, and those that depend on it."""

    future: Future
    raising: list[Future]
    """The futures that get its error next."""
    watchers: list[object]
    """Those that only learn that it has ended, such as `asyncio.wait`, and do not raise its error."""


def _ways_up(operation: Operation) -> Iterator[_ErrorPath]:
    """Yields an operation, and then each future above it that its error could reach."""
    passed: list[Future] = [operation]
    for future in passed:
        raising: list[Future] = []
        watchers: list[object] = []
        for dependant in dependants(future):
            # Each version has its own frozen classes, so a `gather` is recognised by its `returns_exceptions`.
            if isinstance(dependant, Task) or getattr(dependant, "returns_exceptions", None) is False:
                raising.append(dependant)
            elif not hasattr(dependant, "returns_exceptions"):
                watchers.append(dependant)
        yield _ErrorPath(future, raising, watchers)
        for above in raising:
            if above not in passed:
                passed.append(above)


def _watchers(operation: Operation) -> set[int]:
    return {id(watcher) for path in _ways_up(operation) for watcher in path.watchers}


def _may_limit_work(timer: Operation) -> bool:
    """Returns whether a timer belongs to a timeout around a task, a child run, or a wait for other branches."""
    tasks = (callback.limited for callback in timer.callbacks if isinstance(callback, Handle) and callback.limited)
    return any(not isinstance(task.waiter, Operation) or task.waiter.kind in (TASK, CHILD) for task in tasks)


def _limiting(operations: Collection[Operation]) -> list[Operation]:
    """Returns the timers among open operations that limit a task or a child run, or race with one."""
    work = [operation for operation in operations if operation.kind in (TASK, CHILD)]
    timers = [operation for operation in operations if operation.kind in (DEADLINE, SLEEP)]
    if not work or not timers:
        return []
    races = set[int]().union(*map(_watchers, work))
    return [timer for timer in timers if _may_limit_work(timer) or not races.isdisjoint(_watchers(timer))]


def _renew(timer: Operation, passed: float = 0) -> None:
    """Restarts a timer with its original duration, counted from `passed` seconds ago."""
    due, began = timer.detail
    touch(timer).detail = scope.now - passed + due - began, scope.now - passed


def exit_methods(frame: Frame) -> list[MethodType]:
    """Returns the `__exit__` and `__aexit__` methods that the `with` statements of a frame hold."""
    # Lowering keeps these methods in temporary variables, whose names begin with `_t`.
    hidden = (cell for name, cell in frame.cells().items() if name.startswith("_t"))
    values = (value for cell in hidden for value in gc.get_referents(cell))
    return [value for value in values if isinstance(value, MethodType)]


def _may_handle(frame: Frame) -> bool:
    """Returns whether a frame might handle an error: it is inside a `try`, or inside a `with` other than a lock.

    Each `with` statement has two entries in `Frame.blocks`.
    """
    locks = sum(method.__qualname__ == "_Acquirable.__aexit__" for method in exit_methods(frame))
    return len(frame.blocks) > 2 * locks


def _has_cleanup(frame: Frame) -> bool:
    """Returns whether a frame is in a handler, or in a `try` or `with` whose code would see a cancellation."""
    of_asyncio = sum(method.__qualname__.partition(".")[0] in _ASYNCIO_MANAGERS for method in exit_methods(frame))
    return sum(kind != "except" for kind, _ in frame.blocks) > of_asyncio or any(
        kind == "except" and could_handle_cancellation(frame, handler) for kind, handler in frame.blocks
    )


def _is_of_timeout(error: BaseException) -> bool:
    return type(error) is TimeoutError and isinstance(error.__cause__, CancelledError)


def _has_result(operation: Operation) -> bool:
    """Returns whether None cannot stand for the result of an operation. `ask` refuses None itself, and asks again."""
    if operation.kind in (START, RECEIVE) and scope.host.forbids_losses:
        return True
    return getattr(operation.target, "result", None) not in (None, NoneType)


def _step_name(operation: Operation) -> str:
    return str(getattr(operation.target, "__name__", operation.target or operation.kind))


def _request(operation: Operation, place: int | None = None) -> None:
    """Prepares new arguments for a timer or a wait for an event, so that the server begins the operation again."""
    call = Call(operation.kind, operation.target, operation.detail)
    call.place = place
    touch(operation).arguments = scope.host.request(call)[1]
    if operation.branch == operation.number:
        scope.moved[operation.branch] = operation


def may_fail_later() -> bool:
    """Returns whether the workflow's own code has raised an error that may end the run in a later activation.

    `each` and a TaskGroup raise an error only after their other branches have ended. A rescue must then return to the
    state before the current activation, so that it executes the fixed code (03/E-2621).
    """
    for task, error in list(scope.raised.items()):
        if task is not None and (task.done() or is_in_handler(task)):
            follows_operation = any(SOURCE in vars(cause) for cause in related(error, set()))
            if not follows_operation and is_rescuable(own_failure(error)):
                return True
    return False


def is_in_handler(task: Task) -> bool:
    """Returns whether a task waits in an `except` or `finally` block that an exception has led to."""
    blocks = (block for frame in frames_of(task) for block in frame.blocks)
    return any(kind == "interrupted" and action[0] == "raise" for kind, action in blocks)


class Repairs:
    """The part of one activation that prepares for a rescue, or continues after a rescue.

    If the request has a failure or follows a rescue, this object must be created before any outcome is delivered,
    because it inspects the branches while they still wait. `held` has the operations whose failures block their
    handlers (03/E-2320).
    """

    def __init__(self, state: RunState, request: ActivationRequest, held: Collection[int]) -> None:
        self._loop = state.loop
        self._program = state.program
        self._notes = state.notes
        self._request = request
        self.has_timed_out = False
        """Whether a timeout has expired in this activation."""
        self._without_result: list[int] = []
        """The skipped operation whose missing result has failed the run, if any. The next rescue retries it."""
        self._postponed: list[int] = self._notes.pop("postponed", [])
        if self._notes.pop("postponed_in", None) != request.run_id or request.is_rescued:
            self._postponed = []  # a rescue or rerun retries them, or the server sends them again (03/E-1912)
        self._blocked = held
        self._postponed += [number for number in held if number not in self._postponed]
        scope.postponed = self._postponed
        scope.blocked_handlers = len(
            {operation.branch for operation in map(self._loop.operations.get, held) if operation}
        )
        self._unhandled: dict[int, tuple[list[str] | None, set[Future]]] = {}
        """The operations that have failed with a technical error and have no `try` in their own branch. Each has the
        classes of its error, and the futures above it that may catch the error."""
        renewed = [number for number in self._notes.pop("renewed", ()) if number in self._loop.operations]
        if renewed:
            self._notes["renewed"] = renewed
        failures = [outcome for outcome in request.outcomes[:] if outcome.kind == _FAILED]
        if failures and self._has_rivals():
            self._note_race(failures)
        for outcome in failures:
            if outcome.branch != MAIN_BRANCH:
                self._note_if_unhandled(outcome)

    def _note_race(self, failures: list[OperationOutcome]) -> None:
        """Records the latest operation that has failed in a race, and the shortest timer that limits the work."""
        latest = max(outcome.operation for outcome in failures)
        self._notes["rivalled"] = max(self._notes.get("rivalled", 0), latest)
        durations = (timer.detail[0] - timer.detail[1] for timer in _limiting(self._loop.operations.values()))
        shortest = min((seconds for seconds in durations if seconds < _TIMEOUT_MAX), default=0)
        self._notes["timeout_ms"] = math.ceil(1000 * shortest)

    def _note_if_unhandled(self, outcome: OperationOutcome) -> None:
        failed = self._loop.operations.get(outcome.operation)
        if failed is None:
            return
        failure = json.loads(outcome.value.json_obj)
        if is_rescuable(failure) and not any(map(_may_handle, self._own_frames(failed))):
            self._unhandled[failed.number] = failure.get("classes"), self._catchers(failed)

    def _has_rivals(self) -> bool:
        """Returns whether the workflow function may continue without one of its branches, as in a race (03/E-1574)."""
        for operation in self._loop.operations.values():
            if operation.kind in (DEADLINE, HANDLE):
                continue
            if all(path.future is not self._loop.main for path in _ways_up(operation)):
                return True
        return False

    def _catchers(self, operation: Operation) -> set[Future]:
        """Returns the futures above an operation at which its error may stop.

        Such a future is a task that waits inside a `try` or `with`, or a future whose error nothing would raise.
        """
        found = set[Future]()
        for future, raising, _ in _ways_up(operation):
            frames = frames_of(future) if isinstance(future, Task) else []
            has_try = any(frame.blocks and self._program.is_in_own_code(frame) for frame in frames)
            if has_try or not (raising or future is self._loop.main):
                found.add(future)
        return found

    def _further(self, causes: Sequence[int]) -> list[int]:
        """Returns the failed operations that would certainly end the run too, so that one rescue retries them all.

        That is certain if nothing can catch the error. It is also certain if one of the `causes`, with the same
        classes, has already passed everything that might catch it (03/E-1150).
        """
        passed = [self._unhandled[number] for number in causes if number in self._unhandled]
        return [
            number
            for number, (classes, catchers) in self._unhandled.items()
            if not catchers or any(classes == same and catchers <= theirs for same, theirs in passed)
        ]

    def _frames(self, operation: Operation) -> list[Frame]:
        task = self._loop.tasks.get(operation.branch)
        return frames_of(task) if task else []

    def _own_frames(self, operation: Operation) -> list[Frame]:
        return [frame for frame in self._frames(operation) if self._program.is_in_own_code(frame)]

    def postpones(self, operation: Operation) -> bool:
        """Returns whether the failure of an operation must be kept from the workflow for now.

        An uncaught failure in an `each` waits until the other calls of that `each` have ended. These calls may start
        further operations, which a rescue could not undo (03/E-1151). Later failures wait for the first failure,
        because `each` raises the error that it gets first (03/E-1910). The failure of a blocked handler waits for a
        rescue.

        The method also adds a failure in an `each` to the variable `_pool_` of that `each`, which then begins no
        further call.
        """
        main = self._loop.main
        if operation.is_stopping:
            return False
        if operation.number in self._blocked:
            return may_hold(main)
        if main is None or main.done():
            return False
        frames = self._frames(operation)
        cell = frames[0].cells().get("_pool_") if frames else None
        if cell is None:
            return False
        busy, failed = touch(cell.cell_contents)
        # `busy` has the tasks of the `each` that are in a call. `stopped` has the operations that have failed, and
        # whose errors nothing in their own branch would catch or that are postponed already.
        stopped = {*self._unhandled, *self._postponed}
        still_failed = (
            other for other in failed if other.error is not None or (other.number in stopped and not other.done())
        )
        # The operation `is_behind` if an earlier failure of the same `each` is still postponed.
        first = next(still_failed, operation)  # earlier failures may have been retried or skipped
        is_behind = first is not operation and not first.done()
        if operation.number not in stopped and (not is_behind or any(map(_may_handle, self._own_frames(operation)))):
            return False
        if operation not in failed:
            failed.append(operation)
        if operation.number not in self._postponed:
            self._postponed.append(operation.number)
        waiters = [task.waiter for task in busy if task.waiter is not operation]
        if any(frame.blocks for frame in self._own_frames(operation)):  # it may hold a lock: wait only for tasks
            waiters = [waiter for waiter in waiters if isinstance(waiter, Operation) and waiter.kind == TASK]
        # The failure is early if another call of the `each` is still under way.
        is_early = any(getattr(waiter, "number", None) not in stopped for waiter in waiters)
        return is_early or (is_behind and not self.postpones(first))

    def on_expired(self, timer: Operation) -> None:
        """Records the end of a timer, which a rescue starts again if its TimeoutError ends the run."""
        if timer.kind == DEADLINE:
            self.has_timed_out = True
            self._notes["expired"] = timer.number

    def redirect(self, operation: Operation, outcome: OperationOutcome) -> None:
        """Applies an outcome which says that a repair has skipped an operation, or has made it outdated.

        After a skip, the frame continues behind the statement of the `await`. For an outdated operation, the frame
        evaluates that statement again, so that the call gets corrected arguments. A timer or a wait for an event is
        simply begun again if no correction can affect it. Raises Fault if the statement allows neither.
        """
        frames = self._own_frames(operation)
        is_skipped = outcome.kind == outcome.SKIPPED
        pc = self._block_to_continue(operation, frames[-1], is_skipped) if frames else None
        is_corrected = any(variable.is_corrected for variable in self._request.variables)
        if operation.kind == DEADLINE or (operation.kind == SLEEP and (pc is None or not is_corrected)):
            _renew(operation)
            _request(operation)
            return
        if operation.kind == RECEIVE and not is_skipped and self._request.is_rescued and not is_corrected:
            _request(operation, self._program.facts["nodes"][operation.node]["place"])
            return
        if pc is not None:
            if is_skipped:
                self._unbind_targets(frames[-1], operation)
            touch(frames[-1]).pc = pc
            frames[-1].inner = None
        elif not is_skipped:
            raise Fault("The correction cannot reach the arguments of the step: start a rerun from an earlier one")
        elif _has_result(operation):
            self._skip_without_result(operation, is_in_own_code=bool(frames))
            return
        operation.set_result(None)

    def _skip_without_result(self, operation: Operation, is_in_own_code: bool) -> None:
        """Ends a skipped operation whose statement cannot be left out. Raises Fault if its result would be used."""
        name, task = _step_name(operation), self._loop.tasks[operation.branch]
        frames = receiving_frames(self._program, task) if scope.host.forbids_losses else frames_of(task)
        is_returned = len(frames) < len(frames_of(task))
        if not (is_in_own_code or scope.host.forbids_losses):
            _log.warning("%s was skipped in the run %s, so its result is None", name, self._request.run_id)
            operation.set_result(None)
        elif is_returned and not frames and not may_use_results(self._program, task):
            operation.set_result(missing_result(name, operation.number))
        elif not frames_of(task) and not is_result_awaited(self._program, task):
            task.end_skipped(name, operation.number)
        elif (is_returned and is_ignored_by(self._program, frames)) or self._is_each_ignored(task, frames):
            operation.set_result(None)
        else:
            self._without_result = [operation.number]
            raise SkipFault(name)

    def _is_each_ignored(self, worker: Task, frames: list[Frame]) -> bool:
        """Returns whether the frames of a task only collect a result for an `each`, whose results the code ignores."""
        if not frames or "_pool_" not in frames[0].cells() or any(map(self._program.is_in_own_code, frames)):
            return False
        return all(isinstance(caller, Task) and ignores_result(self._program, caller) for caller in dependants(worker))

    def _block_to_continue(self, operation: Operation, frame: Frame, is_skipped: bool) -> int | None:
        """Returns the block behind the statement at which a frame waits, or the block that evaluates it again.

        `is_skipped` selects the former. Returns None if the statement has no such block.
        """
        frames = self._frames(operation)
        if any(inner.blocks for inner in frames[frames.index(frame) + 1 :]):
            return None  # `wait_for` must end its timeout
        if is_skipped and scope.host.forbids_losses and not can_leave_out(self._program, frame):
            return None
        site = self._site(frame)
        return site["after"] if is_skipped else site["again"]

    def _site(self, frame: Frame) -> StoredSite:
        site = self._program.site(frame)
        assert site is not None, "the frame waits in the user's code"
        return site

    def _unbind_targets(self, frame: Frame, skipped: Operation) -> None:
        """Unbinds the variables that a skipped statement would have assigned, unless they were corrected.

        Otherwise later steps would take an earlier value, such as that of the previous round of a loop, for its result.
        """
        cells = frame.cells()
        of_workflow = self._loop.frame.cells() if self._loop.frame else {}
        names = self._program.facts["variables"]
        corrected = {names.get(variable.name) for variable in self._request.variables if variable.is_corrected}
        forbids_losses = scope.host.forbids_losses
        targets = assigned_variables(self._program, frame) if forbids_losses else self._site(frame)["replaced"]
        for name in (cells.keys() & targets) - corrected:
            del mark_changed(cells[name]).cell_contents
            if not forbids_losses:
                continue
            can_correct = name in names.values() and cells[name] is of_workflow.get(name)
            self._notes.setdefault("skipped", {})[name] = {"step": _step_name(skipped), "can_correct": can_correct}
            if skipped.kind == TASK:
                scope.unbound[name] = skipped.number

    def _skipped_behind(self, causes: Sequence[BaseException]) -> list[int]:
        """Returns the skipped operations whose variables the code has tried to read (03/E-7505)."""
        names = {unbound_name(cause) for cause in causes if isinstance(cause, NameError)}
        return sorted({number for name, number in scope.unbound.items() if name in names})

    def restart_timeouts(self) -> None:
        """After a rescue, restarts the expired timers that limit the retried work or race with it.

        They would otherwise end the retry at once, because the run has waited for an operator (03/E-1150, E-1417).
        """
        if not self._request.is_rescued:
            return
        for timer in _limiting(self._loop.operations.values()):
            if timer.detail[0] <= scope.now:
                _renew(timer, self._request.waited_ms / 1000)
                if timer.kind == SLEEP:
                    self._notes["renewed"] = [*self._notes.get("renewed", ()), timer.number]

    def has_renewed(self, timer: Operation) -> bool:
        """Returns whether the server has reported the old end of a timer that a rescue has restarted.

        In that case, it also asks the server to wait until the new end.
        """
        may_be = timer.kind == DEADLINE or timer.number in self._notes.get("renewed", ())
        is_renewed: bool = may_be and timer.detail[0] > scope.now + _CLOCK_STEP
        if is_renewed:
            _request(timer)
        return is_renewed

    def lasting_cancellations(self, has_failed_operation: bool) -> Iterator[BranchStep]:
        """Yields the cancellations that take effect although their activation fails the run (03/E-4403).

        After a timeout, all cancellations take effect. After a failed operation, none does, because a rescue undoes the
        reaction to that failure, and the other work should go on. After an error of the workflow's own code, child runs
        are spared: a rescue can begin a cancelled task again, but cannot continue a child that has cleaned up.
        """
        for operation in scope.cancelled:
            if self.has_timed_out or (operation.kind != CHILD and not has_failed_operation):
                yield BranchStep(action=BranchStep.CANCEL, branch=operation.branch, operation=operation.number)

    def release_failed_children(self) -> bool:
        """Returns True once, as soon as the workflow has dealt with the errors of its failed child runs (03/E-4405).

        An error may still end the run while a branch is in a handler, or while nothing has read the exception of a
        task. After that, no rescue of this run will continue these children, so the server can let them clean up.
        """
        if "has_failed_child" not in self._notes or any(isinstance(unread, Future) for unread in self._loop.neglected):
            return False
        return not any(map(is_in_handler, self._loop.tasks.values())) and self._notes.pop("has_failed_child")

    def describe_failure(self, failure: ActivationFailure, error: BaseException) -> None:
        """Adds what the server must know to rescue a run that fails with an error."""
        causes = list(related(error, set()))
        # `failure.operations` is what a rescue retries. It already has the failed operations behind the error.
        # Without any, the cause may be an outcome that could not be read, or a timeout.
        if skipped := self._without_result or self._skipped_behind(causes):
            failure.operations.extend(skipped)
        elif failure.operations:
            given_up_until = self._notes.get("cleanup_after", 0) if failure.is_of_cleanup else 0
            failure.further_operations.extend(it for it in self._further(failure.operations) if it > given_up_until)
        elif unreadable := [vars(cause)[UNREADABLE] for cause in causes if UNREADABLE in vars(cause)]:
            failure.operations.extend(unreadable)
        elif "expired" in self._notes and any(map(_is_of_timeout, causes)):
            failure.operations.append(self._notes["expired"])
        # An earlier race does not concern operations that began later. Earlier releases noted only `has_rivals`.
        is_rivalled = min(failure.operations, default=0) <= self._notes.get("rivalled", -1)
        failure.has_rivals = is_rivalled or "has_rivals" in self._notes
        if is_rivalled:
            failure.timeout_ms = self._notes.get("timeout_ms", 0)
        failure.pending_cleanup.extend(self._pending_cleanup())

    def _pending_cleanup(self) -> list[str]:
        """Returns where other branches wait inside a `try` with `finally`, or inside a `with` (03/E-2421)."""
        call_sites: dict[str, None] = {}
        for task in self._loop.tasks.values():
            for frame in frames_of(task):
                code = frame.step.__code__
                if self._program.is_in_own_code(frame) and _has_cleanup(frame):
                    line = self._program.line(code, frame.pc or 0)
                    call_sites[f"{code.co_name} ({PurePath(code.co_filename).name}:{line})"] = None
        return list(call_sites)

    def still_postponed(self) -> list[int]:
        """Returns the failures that the workflow must not get yet, and records them with the state."""
        if not self._postponed:
            return []
        operations = filter(None, map(self._loop.operations.get, list(self._postponed)))
        numbers = [operation.number for operation in operations if self.postpones(operation)]
        if numbers:
            self._notes["postponed"] = numbers
            self._notes["postponed_in"] = self._request.run_id
        return numbers
