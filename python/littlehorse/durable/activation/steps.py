"""Tells the threads of a run where their branches wait after an activation.

A *branch* is an asyncio task or a timer, and the server has a thread for each branch that waits for it. After
`await gather(ship(), mail())`, there are three steps: the thread of the workflow function is *parked* at the node of
the `gather`, and two new threads *enter* the nodes of the tasks. When their branches end, these threads end too.

`Steps.add` first adds the cancellations. It then looks at each branch that has moved in this activation, or that is
*idle* because its thread has delivered an outcome and left its node:

| The branch | Its thread |
|---|---|
| awaits its own operation, which the server lacks | enters the node, unless a maximum makes the operation queue |
| awaits its own operation, which the server has | stays where it is |
| awaits something else, or a queued operation | is parked |
| has ended | ends |

Two fields say what the server has. `Operation.arguments` becomes None when the operation is sent. `Task.node` is the
node of the branch's thread, and is empty while the branch has no thread. Such a branch needs no step to be parked or to
end, but may get a thread that shows its exception.
"""

from __future__ import annotations

import functools
import json
import math
from asyncio import CancelledError
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, BranchStep
from littlehorse._definitions.spec_extensions import END_NODE, EXCEPTION_TAG, WORKFLOW_FRAMES
from littlehorse.durable.activation.failures import failure_data
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.async_generators import Advance
from littlehorse.durable.machine.frames import Awaiting, Frame
from littlehorse.durable.machine.futures import CANCELLED, PENDING, Future, Task
from littlehorse.durable.machine.operations import ASK, CHILD, DEADLINE, TASK, Call, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import Shield, shields_of
from littlehorse.durable.machine.tracking import mark_changed, touch
from littlehorse.durable.values.assignments import literal
from littlehorse.model import Node, VariableValue

MAIN_BRANCH = 1

OPEN_TASKS_MAX = 1_024
"""Maximum number of a run's tasks that are open on the server at a time. Further tasks begin as these end.

Workers of all releases must agree on it, because any of them may repeat the queued calls that the server has begun."""

OPEN_CHILDREN_MAX = 10_000
"""Maximum number of a run's child runs that are open at a time. Further children begin as these end."""

OPERATIONS_MAX = 100_000
"""Maximum number of operations that a run waits for."""

WAITS_MAX = 30_000
"""Maximum number of open operations other than tasks and child runs, such as timers and waits for events. They cannot
be queued, so each has a thread from its start. The maximum allows three for each of 10,000 branches."""

_ARGUMENTS_BYTES_MAX = 16 << 20
"""Size of the arguments of one activation from which further tasks and child runs begin later."""

_RELINKED_MAX = 64
"""Number of open operations up to which a new timeout is also linked with child runs that have begun earlier."""

_NEW_THREADS_MAX = 20
"""Number of branches of one activation that get a thread only to show their exceptions."""

_SHOWN_TEXT_MAX = 1_000
"""Number of the characters of an exception that the thread of its branch keeps."""


def frames_of(task: Task) -> list[Frame]:
    """Returns the calls in which a task waits, outermost first."""
    frames: list[Frame] = []
    awaited = task.coroutine
    while True:
        if type(awaited) is Call:  # a failing `isinstance` is slow, because it also asks for `__class__`
            return frames
        if isinstance(awaited, Frame):
            frames.append(awaited)
            awaited = awaited.inner
        elif isinstance(awaited, Awaiting):
            awaited = awaited.inner
        elif isinstance(awaited, Advance):
            awaited = awaited.generator
        else:
            return frames


def call_path(task: Task | None, program: Program) -> list[int]:
    """Returns the call sites of the awaits of a task in the user's code."""
    return [] if task is None else _await_call_sites(frames_of(task), program)


def _await_call_sites(frames: list[Frame], program: Program) -> list[int]:
    path = []
    for frame in frames:
        if (place := program.await_call_sites.get((id(frame.step.__code__), frame.pc))) is not None:
            path.append(place)
    return path


def _timed_task(timer: Operation) -> Any:
    """Returns the asyncio task that the timer of a timeout cancels.

    It looks for an attribute instead of a class, because each version has frozen its own class `Timeout`.
    """
    timeouts = (getattr(getattr(handle, "callback", None), "__self__", None) for handle in timer.callbacks)
    return next(filter(None, (getattr(it, "_task", None) for it in timeouts)), None)


def _timers_above(operation: Operation, timers: dict[Any, list[int]]) -> Iterator[int]:
    """Yields the numbers of the timers whose expiry would cancel an operation.

    It follows the futures that wait for the operation and would pass a cancellation down to it, and stops at a
    `shielded` block. `timers` has the numbers of all timeouts by the asyncio task that they cancel.
    """
    # Timers and branches are numbered by one counter, in the order of their creation. Of a task's timeouts, only those
    # count that began `after` its innermost `shielded` block, and `before` the branch through which the search came.
    pending: list[tuple[Future, float]] = [(operation, math.inf)]
    seen = set()
    while pending:
        future, before = pending.pop()
        shields = shields_of(future) if isinstance(future, Task) else []
        after = shields[-1].count if shields else 0
        yield from (number for number in timers.get(future, ()) if after < number < before)
        for callback in () if shields or future in seen else future.callbacks:
            above: Any = getattr(callback, "__self__", callback)
            # An asyncio task, a `gather` and a TaskGroup pass a cancellation on, unlike `wait` and `shield`.
            if isinstance(above, Task) or (isinstance(above, Future) and hasattr(above, "children")):
                pending.append((above, math.inf))
            elif isinstance(future, Task) and isinstance(getattr(above, "_parent", None), Task):
                # A timeout that is younger than the task is inside the block of its group.
                pending.append((above._parent, math.inf if above._is_exiting else future.branch))
        seen.add(future)


def is_cleaning_up(frames: list[Frame], program: Program) -> bool:
    """Returns whether the user's code of a task waits in an `except` or `finally` block, or in the exit of a `with`."""
    handlers = 0
    is_called_by_user = False
    for frame in frames:
        # A TaskGroup waits for its ordinary work in its exit.
        if is_called_by_user and frame.step.__code__.co_qualname == "TaskGroup.__aexit__":
            handlers -= 1
        open_handlers = 0
        for kind, _ in frame.blocks:
            open_handlers += kind == "interrupted"
        if is_called_by_user := open_handlers > 0 and program.is_in_own_code(frame):
            handlers += open_handlers
    return handlers > 0


class Steps:
    """Adds the steps of the current activation to its result.

    If the run `is_over`, the main branch gets no step here, because the caller adds the step that ends the run.
    """

    def __init__(self, result: ActivationResult, program: Program, masks: Masks, is_over: bool = False) -> None:
        self._steps = result.steps
        self._loop = scope.current.loop
        self._program = program
        self._masks = masks
        self._is_over = is_over
        self._new_threads = 0
        self._cleaning_branch: float | None = None
        self._links: dict[int, list[int]] | None = None
        self.entered: list[Operation] = []
        """The operations that the server gets with this result."""

    def add(self, idle: set[int]) -> None:
        """Adds the steps. The threads of the `idle` branches have left their nodes."""
        current = scope.current
        loop = self._loop
        for operation in current.cancelled:
            if operation.state == PENDING:
                self._steps.add(action=BranchStep.CANCEL, branch=operation.branch, operation=operation.number)
        if current.cancelled_again:
            self._cancel_cleanups()
        moved: dict[int, Task | Operation | None] = {}
        for branch in sorted(idle) if len(idle) > 1 else idle:
            if branch:
                moved[branch] = loop.main if branch == MAIN_BRANCH else loop.tasks.get(branch)
        moved.update(current.moved)
        new = []
        size = 0
        for branch, owner in moved.items():
            awaited = owner.waiter if isinstance(owner, Task) else owner
            if not isinstance(awaited, Operation) or awaited.branch != branch or awaited.state != PENDING:
                self._leave(branch, owner, branch in idle)
            elif awaited.arguments is not None:
                new.append(awaited)
                size += len(awaited.arguments)
        # `OPEN_TASKS_MAX` is the lowest limit on the number of operations, so no other needs a test here.
        may_exceed_limits = len(loop.operations) > OPEN_TASKS_MAX or size > _ARGUMENTS_BYTES_MAX
        if loop.queued or (new and may_exceed_limits):
            self._begin_within_limits(new, idle)
        else:
            for operation in new:
                self._enter(operation)

    def _cancel_cleanups(self) -> None:
        """Cancels child runs again. All cancellations of one activation count as one (03/E-4406)."""
        just_cancelled = set(scope.cancelled)
        for child in dict.fromkeys(scope.cancelled_again):
            if child.state == PENDING and child not in just_cancelled:
                self._steps.add(action=BranchStep.CANCEL, branch=child.branch, operation=child.number, is_cleanup=True)

    def _leave(self, branch: int, owner: Task | Operation | None, is_idle: bool) -> None:
        """Adds the step for a branch that has no operation on the server: its thread is parked, or it ends."""
        if not isinstance(owner, Task):
            if is_idle or owner is None or owner.arguments is None:  # otherwise the server has never had it
                self._steps.add(branch=branch, node_name=END_NODE)
        elif branch == MAIN_BRANCH:
            if not self._is_over:
                self._park(owner, is_idle)
        elif owner.node and owner.state == PENDING:
            self._park(owner, is_idle)
        elif owner.error or owner.state == CANCELLED:
            self._end_with_exception(branch, owner)
        elif owner.node:
            self._steps.add(branch=branch, node_name=END_NODE)

    def _park(self, task: Task, is_idle: bool) -> None:
        """Moves a thread to the node of the `await` at which its branch waits for other branches."""
        path = _await_call_sites(frames_of(task), self._program)
        node = self._program.plan.node_of("wait", None, path[-1] if path else None)
        if is_idle or node != task.node:
            touch(task).node = node
            self._steps.add(branch=task.branch, node_name=node, call_path=path)

    def _end_with_exception(self, branch: int, task: Task) -> None:
        """Ends a thread with the exception of its branch as its output, for people (03/E-1142)."""
        if not task.node:
            if task.cancelled() or self._new_threads == _NEW_THREADS_MAX:
                return
            self._new_threads += 1
        node = Node(exit={"return_content": literal(self._shown(task.error or CancelledError()))})
        self._steps.add(branch=branch, node_name=END_NODE, arguments=node.SerializeToString())

    def _shown(self, error: BaseException) -> VariableValue:
        failure = failure_data(error)[0]
        shown = {
            "name": failure["name"],
            "classes": failure["classes"],
            "text": "*****" if self._masks.hides_error(error) else failure["text"][:_SHOWN_TEXT_MAX],
            "fields": {WORKFLOW_FRAMES: failure["fields"][WORKFLOW_FRAMES][:1]},
        }
        return VariableValue(json_obj=json.dumps({EXCEPTION_TAG: shown}))

    def _begin_within_limits(self, new: list[Operation], idle: set[int]) -> None:
        """Starts operations in their order, as far as the server may have them. The others are queued."""
        loop = self._loop
        if len(loop.operations) > OPERATIONS_MAX:
            raise Fault(f"A run can wait for {OPERATIONS_MAX:,} operations at a time: use each(), or child workflows")
        ended = set(scope.postponed)  # their failures may wait for the queued ones
        at_server = [operation for operation in loop.operations.values() if operation.arguments is None]
        begun = Counter([operation.kind for operation in at_server if operation.number not in ended])
        limits = {TASK: OPEN_TASKS_MAX, CHILD: OPEN_CHILDREN_MAX}
        queued = []
        size = 0
        for operation in dict.fromkeys((*loop.queued, *new)):
            if operation.state != PENDING or operation.arguments is None:
                continue
            if operation.kind in limits:  # the end of such an operation starts the next ones
                is_full = begun[operation.kind] >= limits[operation.kind] or size > _ARGUMENTS_BYTES_MAX
                if is_full and operation.branch != MAIN_BRANCH:
                    queued.append(operation)
                    continue
                size += len(operation.arguments)
            begun[operation.kind] += 1
            self._enter(operation)
        if begun.total() - begun[TASK] - begun[CHILD] > WAITS_MAX:
            raise Fault(f"A run can wait for {WAITS_MAX:,} timers and events at a time: use each()")
        for operation in filter(set(queued).__contains__, new):
            self._leave(operation.branch, loop.tasks.get(operation.branch), operation.branch in idle)
        mark_changed(loop.queued)[:] = queued

    def _linked(self, operation: Operation) -> list[int]:
        """Returns the earlier operations with which the step of an operation is linked (03/E-1226).

        A user task or a child run is linked with the timers of the timeouts that would cancel it, so that the inbox can
        show its deadline. Whichever of the two begins later carries the link.
        """
        if self._links is None:
            self._links, timers = defaultdict(list), defaultdict(list)
            for each in self._loop.operations.values():
                if each.kind == DEADLINE:
                    timers[_timed_task(each)].append(each.number)
            for limited in filter(self._needs_links, self._loop.operations.values()) if timers else ():
                for timer in _timers_above(limited, timers):
                    # The step that begins later has the link, because the server keeps the earlier one unchanged.
                    self._links[max(limited.number, timer)].append(min(limited.number, timer))
        return self._links[operation.number]

    def _needs_links(self, operation: Operation) -> bool:
        if operation.kind == CHILD:
            return operation.branch in scope.moved or len(self._loop.operations) <= _RELINKED_MAX
        return operation.kind == ASK

    def _first_cleaning_branch(self) -> float:
        """Returns the oldest branch that is known to clean up. Its cleanup may have started any younger branch."""
        if self._cleaning_branch is not None:
            return self._cleaning_branch
        first = math.inf
        for task in {self._loop.main, *scope.moved.values()}:
            if isinstance(task, Task) and (frames := frames_of(task)) and is_cleaning_up(frames, self._program):
                first = min(first, task.branch)
        self._cleaning_branch = first
        return first

    @functools.cached_property
    def _has_shields(self) -> bool:
        """Whether any branch is inside `shielded()`, and so may wait for a child run that another branch starts."""
        return self._program.mentions(Shield.__module__) and any(map(shields_of, self._loop.tasks.values()))

    def _enter(self, operation: Operation) -> None:
        """Adds the step with which the thread of a branch enters the node of a new operation."""
        task = self._loop.tasks.get(operation.branch)
        step = self._steps.add()
        step.branch = operation.branch
        step.operation = operation.number
        step.node_name = operation.node
        step.arguments = operation.arguments or b""
        frames = [] if task is None else frames_of(task)
        if path := _await_call_sites(frames, self._program):
            step.call_path.extend(path)
        if operation.kind in (ASK, CHILD, DEADLINE):
            step.linked_operations.extend(self._linked(operation))
        if operation.branch == MAIN_BRANCH:
            if is_cleaning_up(frames, self._program):
                step.is_cleanup = True
        elif task is not None and task.branch >= self._first_cleaning_branch():
            step.is_cleanup = True
        # Only servers before machine version 20 read `is_shielded`.
        if operation.kind == CHILD:
            step.is_shielded = self._has_shields
        elif operation.branch == MAIN_BRANCH and task is not None and task.callbacks:
            step.is_shielded = bool(shields_of(task))
        self.entered.append(operation)
        touch(operation).arguments = None
        if task is not None:
            touch(task).node = operation.node
