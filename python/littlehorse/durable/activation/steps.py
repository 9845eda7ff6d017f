"""Tells the threads of a run where their branches wait after an activation."""

from __future__ import annotations

import json
import math
from asyncio import CancelledError
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import BranchStep
from littlehorse.definitions.spec_extensions import END_NODE, EXCEPTION_TAG, WORKFLOW_FRAMES
from littlehorse.durable.activation.borders import Borders
from littlehorse.durable.activation.failures import failure_data
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.async_generators import Advance
from littlehorse.durable.machine.frames import Awaiting, Frame
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.operations import ASK, CHILD, DEADLINE, TASK, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.values.assignments import literal
from littlehorse.model import Node, VariableValue

MAIN_BRANCH = 1

OPEN_TASKS_MAX = 1_024
"""Number of tasks of a run that the server has at a time. Further ones begin as these end."""

OPEN_CHILDREN_MAX = 10_000
"""The same for child runs."""

OPERATIONS_MAX = 100_000
"""Maximum number of operations that a run waits for."""

WAITS_MAX = 30_000
"""Maximum number of them that are neither, since each has a thread from its start. 10,000 branches can have three."""

_ARGUMENTS_BYTES_MAX = 16 << 20
"""Size of the arguments of one activation from which further tasks and child runs begin later."""

_NEW_THREADS_MAX = 20
"""Number of branches of one activation that get a thread only to show their exceptions."""

_SHOWN_TEXT_MAX = 1_000
"""Number of the characters of such an exception that its thread keeps."""


def frames_of(task: Task) -> list[Frame]:
    """Returns the calls in which a task waits, outermost first."""
    frames, at = [], task.coroutine
    while isinstance(at, (Frame, Awaiting, Advance)):
        if isinstance(at, Frame):
            frames.append(at)
        at = at.generator if isinstance(at, Advance) else at.inner
    return frames


def _timed_task(timer: Operation) -> Any:
    """Returns the asyncio task that the timer of a timeout cancels. Each version has its own class of those."""
    timeouts = (getattr(getattr(handle, "callback", None), "__self__", None) for handle in timer.callbacks)
    return next(filter(None, (getattr(it, "_task", None) for it in timeouts)), None)


def _timers_above(operation: Operation, timers: dict[Any, list[int]]) -> Iterator[int]:
    """Yields the timers that cancel an operation. `timers` has their numbers by the asyncio task that they cancel."""
    pending: list[tuple[Future, float]] = [(operation, math.inf)]
    seen = set()
    while pending:
        future, before = pending.pop()
        yield from (number for number in timers.get(future, ()) if number < before)
        for callback in () if future in seen else future.callbacks:
            above: Any = getattr(callback, "__self__", callback)
            # An asyncio task, a `gather` and a TaskGroup pass a cancellation on, unlike `wait` and `shield`.
            if isinstance(above, Task) or (isinstance(above, Future) and hasattr(above, "children")):
                pending.append((above, math.inf))
            elif isinstance(future, Task) and isinstance(getattr(above, "_parent", None), Task):
                # A timeout that is younger than the task is inside the block of its group.
                pending.append((above._parent, math.inf if above._is_exiting else future.branch))
        seen.add(future)


class Steps:
    """Builds the steps of one activation."""

    def __init__(self, loop: Loop, program: Program, borders: Borders, masks: Masks) -> None:
        self._loop, self._program, self._borders, self._masks = loop, program, borders, masks
        self._new_threads = 0
        self._links: dict[int, list[int]] | None = None
        self._steps: list[BranchStep] = []

    def call_path(self, task: Task | None) -> list[int]:
        """Returns the places of the awaits of a task in the user's code."""
        frames = frames_of(task) if task else ()
        return [place for frame in frames if (place := self._program.site(frame).get("place")) is not None]

    def build(self, idle: set[int]) -> list[BranchStep]:
        """Returns the steps. The threads of the `idle` branches have left their nodes."""
        loop = self._loop
        for operation in scope.cancelled:
            if not operation.done():
                self._steps.append(
                    BranchStep(action=BranchStep.CANCEL, branch=operation.branch, operation=operation.number)
                )
        moved = {branch: loop.main if branch == MAIN_BRANCH else loop.tasks.get(branch) for branch in sorted(idle)}
        new = []
        for branch, each in (moved | scope.moved).items():
            awaited = each.waiter if isinstance(each, Task) else each
            if not isinstance(awaited, Operation) or awaited.branch != branch or awaited.done():
                self._leave(branch, each, branch in idle)
            elif awaited.arguments is not None:
                new.append(awaited)
        if loop.queued or len(new) > 1 or (new and len(loop.operations) > 1):
            self._begin(new, idle)
        elif new:  # no limit can apply
            self._enter(new[0])
        return self._steps

    def _leave(self, branch: int, each: Task | Operation | None, is_idle: bool) -> None:
        """Ends the thread of a branch without an operation, or shows where it waits."""
        if not isinstance(each, Task):
            if is_idle or each is None or each.arguments is None:  # otherwise the server has never had it
                self._steps.append(BranchStep(branch=branch, node_name=END_NODE))
        elif branch == MAIN_BRANCH or (each.node and not each.done()):
            self._park(each, is_idle)
        elif each.error or each.cancelled():
            self._end_with_exception(branch, each)
        elif each.node:
            self._steps.append(BranchStep(branch=branch, node_name=END_NODE))

    def _park(self, task: Task, is_idle: bool) -> None:
        """Moves a thread to the node of the `await` at which its branch waits for other branches."""
        path = self.call_path(task)
        node = self._borders.node_of("wait", None, path[-1] if path else None)
        if is_idle or node != task.node:
            touch(task).node = node
            self._steps.append(BranchStep(branch=task.branch, node_name=node, call_path=path))

    def _end_with_exception(self, branch: int, task: Task) -> None:
        """Ends a thread with the exception of its branch as its output, for people (03/E-1142)."""
        self._new_threads += not (task.node or task.cancelled())
        if task.node or (not task.cancelled() and self._new_threads <= _NEW_THREADS_MAX):
            node = Node(exit={"return_content": literal(self._shown(task.error or CancelledError()))})
            self._steps.append(BranchStep(branch=branch, node_name=END_NODE, arguments=node.SerializeToString()))

    def _shown(self, error: BaseException) -> VariableValue:
        failure = failure_data(error)[0]
        shown = {
            "name": failure["name"],
            "classes": failure["classes"],
            "text": "*****" if self._masks.hides_error(error) else failure["text"][:_SHOWN_TEXT_MAX],
            "fields": {WORKFLOW_FRAMES: failure["fields"][WORKFLOW_FRAMES][:1]},
        }
        return VariableValue(json_obj=json.dumps({EXCEPTION_TAG: shown}))

    def _begin(self, new: list[Operation], idle: set[int]) -> None:
        """Starts operations in their order, as far as the server may have them."""
        loop = self._loop
        if len(loop.operations) > OPERATIONS_MAX:
            raise Fault(f"A run can wait for {OPERATIONS_MAX:,} operations at a time: use each(), or child workflows")
        begun: dict[str, int] = defaultdict(int)
        ended = set(scope.postponed)  # their failures may wait for the queued ones
        for each in loop.operations.values():
            begun[each.kind] += each.arguments is None and each.number not in ended
        limits, queued, size = {TASK: OPEN_TASKS_MAX, CHILD: OPEN_CHILDREN_MAX}, [], 0
        for operation in dict.fromkeys((*loop.queued, *new)):
            if operation.done() or operation.arguments is None:
                continue
            can_wait = operation.kind in limits and operation.branch != MAIN_BRANCH
            if can_wait and (begun[operation.kind] >= limits[operation.kind] or size > _ARGUMENTS_BYTES_MAX):
                queued.append(operation)
                continue
            begun[operation.kind] += 1
            size += len(operation.arguments) if operation.kind in limits else 0  # their end starts the next ones
            self._enter(operation)
        if sum(begun.values()) - begun[TASK] - begun[CHILD] > WAITS_MAX:
            raise Fault(f"A run can wait for {WAITS_MAX:,} timers and events at a time: use each()")
        for operation in filter(set(queued).__contains__, new):
            self._leave(operation.branch, loop.tasks.get(operation.branch), operation.branch in idle)
        loop.queued[:] = queued
        scope.changed.add(id(loop.queued))

    def _linked(self, operation: Operation) -> list[int]:
        """Returns the timers that cancel a user task, or the user tasks that a timer cancels (03/E-1226)."""
        if self._links is None:
            self._links, timers = defaultdict(list), defaultdict(list)
            for each in self._loop.operations.values():
                if each.kind == DEADLINE:
                    timers[_timed_task(each)].append(each.number)
            for ask in (it for it in self._loop.operations.values() if it.kind == ASK):
                for timer in _timers_above(ask, timers):
                    # The step that begins later has the link, because the server keeps the earlier one unchanged.
                    self._links[max(ask.number, timer)].append(min(ask.number, timer))
        return self._links[operation.number]

    def _enter(self, operation: Operation) -> None:
        task = self._loop.tasks.get(operation.branch)
        step = BranchStep(
            branch=operation.branch,
            operation=operation.number,
            node_name=operation.node,
            arguments=operation.arguments,
            call_path=self.call_path(task),
        )
        if operation.kind in (ASK, DEADLINE):
            step.linked_operations.extend(self._linked(operation))
        self._steps.append(step)
        touch(operation).arguments = None
        if task is not None:
            touch(task).node = operation.node
