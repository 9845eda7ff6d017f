"""Tells the server which results need no activation of their own (03/E-2700, decision 078).

In `await asyncio.gather(*(quote(item) for item in items))`, only the last result lets any of the user's code continue.
The operations of such a fan-out form a *join*. The server keeps their results until it has all of them, or until
anything else happens, and then delivers them in their order. `each.py` adds the calls that an `each` will make next.
If a fan-out has more tasks than a run may have open, its joins come with the first queued calls (03/E-2704).

The asyncio tasks of an `each` are its *lanes*, and a *collector* is the `gather`, `TaskGroup` or `wait` that awaits a
task. Collectors cannot report their joins, because each version has frozen its own copy of `library/`. So this module
finds the joins by inspecting the futures of the run.
"""

from __future__ import annotations

from asyncio import FIRST_COMPLETED
from collections import defaultdict
from types import FunctionType, MethodType

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, Joins
from littlehorse.durable.activation import steps
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.joins.each import ANNOUNCED_BYTES_MAX, Announcer, is_lane_in_call, is_of_library
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.futures import PENDING, Task
from littlehorse.durable.machine.operations import CHILD, TASK, Call, Operation
from littlehorse.durable.machine.scope import scope

JOINED_OPERATIONS_MIN = 9
"""Number of open operations from which a run may have any joins. With fewer, its results have early activations."""

_INSPECTED_PER_CHANGE = 128
"""Number of open operations that an activation may look at for each of its outcomes and steps. Otherwise, a fan-out
whose results all need activations would take quadratic time."""

_CALLS_PER_OUTCOME = 8
"""Number of the next calls that an activation sends in advance (*announces*) for each of its outcomes. The number is
small because their arguments are converted and sent in vain if something else keeps waking the run."""

_CALLS_MAX = 512
"""Maximum number of an `each`'s announced calls. The run's record holds them, and one activation gets their results."""

_UNJOINED_MAX = 16
"""Number of the open tasks and child runs outside joins up to which queued calls are announced. The result of each
may need two activations instead of one, because the state must catch up first."""

_COLLECTORS = frozenset(("_Gathering._on_done", "TaskGroup._on_done", "_Counter.on_done"))
"""The callbacks of `gather`, `TaskGroup` and `wait`."""


def add_joins(result: ActivationResult, request: ActivationRequest, state: RunState, host: RunHost) -> None:
    """Adds the joins to a result that has its steps and its rows."""
    loop = scope.loop
    if request.repeats_calls:
        _drop_repeated_arguments(result, request)
    # The condition of an `until` may read any future, and postponed failures wait for any result. In these cases every
    # result needs an activation, so there are no joins.
    if loop.conditions or result.postponed or loop.main is None or loop.main.state != PENDING:
        return
    if loop.queued:
        if request.accepts_queued_calls:
            calls_max = min(steps.OPEN_TASKS_MAX, _CALLS_PER_OUTCOME * len(request.outcomes))
            _add_joins_with_queue(result.joins, calls_max, loop.main, host)
        return
    if len(loop.operations) < JOINED_OPERATIONS_MIN:
        if request.accepts_small_joins and _awaits_one_fan_out(host):
            result.joins.joins.add().operations.extend(loop.operations)
            state.joined_id = state.id
        return
    if len(loop.operations) > _INSPECTED_PER_CHANGE * (len(request.outcomes) + len(result.steps)):
        return
    pools = []
    has_plain_results = True
    for operations in _operations_by_collector().values():
        join = result.joins.joins.add(operations=[operation.number for operation in operations])
        has_plain_results &= all(_has_plain_result(operation, host) for operation in operations)
        if is_lane_in_call(task := loop.tasks[operations[0].branch]):
            pools.append((join, task))
    if not pools:
        return
    calls_max = 0
    if request.accepts_calls and has_plain_results and len(loop.operations) <= steps.OPEN_TASKS_MAX:
        calls_max = min(_CALLS_MAX, _CALLS_PER_OUTCOME * len(request.outcomes))
    announcer = Announcer(host, calls_max // len(pools))
    for join, lane in pools:
        announcer.add_calls(join, lane)
    result.joins.latest_operation = loop.count


def _drop_repeated_arguments(result: ActivationResult, request: ActivationRequest) -> None:
    """Removes the arguments of the queued calls that the server has begun. It drops their steps (03/E-2702)."""
    begun = {outcome.successor for outcome in request.outcomes if outcome.successor_branch}
    for step in result.steps if begun else ():
        if step.operation in begun:
            step.ClearField("arguments")


def _add_joins_with_queue(joins: Joins, calls_max: int, main: Task, host: RunHost) -> None:
    """Adds joins of tasks and the first queued calls, of which the server begins one after each result (03/E-2705).

    The activation that gets those results must begin the same calls. It does so if the queue has only tasks, and if
    they wait for nothing but the maximum of open tasks.
    """
    loop = scope.loop
    announced = _first_queued_calls(calls_max, host)
    if not announced or any(operation.kind != TASK for operation in loop.queued):
        return
    at_server = [it for it in loop.operations.values() if it.arguments is None and it.kind in (TASK, CHILD)]
    if sum(operation.kind == TASK for operation in at_server) != steps.OPEN_TASKS_MAX:
        return
    numbers_by_collector: dict[object | None, list[int]] = defaultdict(list)
    for operation in (*at_server, *announced):
        numbers_by_collector[_collector_of_own_task(operation, host)].append(operation.number)
    unjoined = numbers_by_collector.pop(None, [])
    if len(unjoined) > _UNJOINED_MAX:
        return
    for numbers in numbers_by_collector.values():
        joins.joins.add(operations=numbers, has_more_calls=len(announced) < len(loop.queued))
    is_cleanup = steps.is_cleaning_up(steps.frames_of(main), host.program)
    for operation in reversed(announced):
        joins.queued_calls.add(
            branch=operation.branch,
            operation=operation.number,
            node_name=operation.node,
            arguments=operation.arguments,
            is_cleanup=is_cleanup,
        )


def _first_queued_calls(calls_max: int, host: RunHost) -> list[Operation]:
    """Returns the queued operations up to the first one that only a worker can begin."""
    found = []
    size = 0
    for operation in scope.loop.queued[:calls_max]:
        size += len(operation.arguments or b"")
        if size > ANNOUNCED_BYTES_MAX or _collector_of_own_task(operation, host) is None:
            break
        found.append(operation)
    return found


def _collector_of_own_task(operation: Operation, host: RunHost) -> object | None:
    """Returns the collector that directly awaits an operation, if that is a task and not an external one.

    A rescue retries an external task whose result is unreadable, so no other call may have taken its place.
    """
    task = scope.loop.tasks.get(operation.branch)
    if task is None or task.waiter is not operation or type(task.coroutine) is not Call:
        return None
    if operation.kind != TASK or operation.target.name in host.program.facts["external"]:
        return None
    return _collector_of(task) if _is_undisturbed(task, operation) else None


def _awaits_one_fan_out(host: RunHost) -> bool:
    """Returns whether the run waits for nothing but the tasks of one `gather`, `TaskGroup` or `wait` (03/E-5081)."""
    loop = scope.loop
    collectors = set()
    for operation in loop.operations.values():
        task = loop.tasks.get(operation.branch)
        if task is None or task.waiter is not operation or type(task.coroutine) is not Call:
            return False
        if operation.kind != TASK or not _has_plain_result(operation, host) or not _is_undisturbed(task, operation):
            return False
        collectors.add(_collector_of(task))
    return len(collectors) == 1 and None not in collectors


def _operations_by_collector() -> dict[object, list[Operation]]:
    """Groups the operations whose results run none of the user's code by their `gather`, `TaskGroup` or `wait`."""
    found: dict[object, list[Operation]] = defaultdict(list)
    for task in scope.loop.tasks.values():
        operation = task.waiter
        if not isinstance(operation, Operation) or operation.kind not in (TASK, CHILD):
            continue
        has_no_code = type(task.coroutine) is Call or is_lane_in_call(task)
        if has_no_code and _is_undisturbed(task, operation) and (collector := _collector_of(task)) is not None:
            found[collector].append(operation)
    return found


def _has_plain_result(operation: Operation, host: RunHost) -> bool:
    """Returns whether a result cannot affect the calls that begin after it.

    A masked result masks later arguments, and saved database rows change objects that they may contain. A rescue
    retries an external task whose result is unreadable, so its branch must not have moved on.
    """
    is_external = operation.target.name in host.program.facts["external"]
    return not (host.masks.is_active or operation.detail or is_external)


def _is_undisturbed(task: Task, operation: Operation) -> bool:
    """Returns whether a task will simply take the result of its operation."""
    is_cancelled = task.cancels or task.must_cancel or task.deferral is not None or operation.is_stopping
    return not is_cancelled and len(operation.callbacks) == 1


def _collector_of(task: Task) -> object | None:
    """Returns the `gather`, `TaskGroup` or `wait` that alone waits for a task, or else None.

    A `wait` for the first result does not count, because any result lets the user's code continue.
    """
    if len(task.callbacks) != 1 or not isinstance(callback := task.callbacks[0], MethodType):
        return None
    function = callback.__func__
    if not isinstance(function, FunctionType) or not is_of_library(function.__code__):
        return None
    is_race = getattr(callback.__self__, "return_when", None) == FIRST_COMPLETED
    return callback.__self__ if function.__qualname__ in _COLLECTORS and not is_race else None
