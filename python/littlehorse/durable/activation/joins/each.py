"""Announces the calls that an `each` will make next, so that the server can begin them by itself (03/E-2701).

An `each` has `at_once` asyncio tasks, its *lanes*, which take one call after the other from a list. Announcing a call
changes nothing in the run. When a later activation gets the results, the lanes make the calls as usual, and the server
drops the steps that it has already taken.
"""

from __future__ import annotations

import contextvars
from collections.abc import Sequence
from types import CodeType

from littlehorse._connection.admin.workflow_activation_pb2 import Join
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.requests import REQUESTS
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import TASK, Call
from littlehorse.durable.machine.scope import Fault, Request, scope

ANNOUNCED_BYTES_MAX = 256 << 10
"""Maximum size of the arguments that one activation announces. Each flush of the run writes them again."""


def is_of_library(code: CodeType) -> bool:
    """Returns whether code was frozen from `library/`."""
    return code.co_filename.startswith("<littlehorse")


def is_lane_in_call(task: Task) -> bool:
    """Returns whether a task is a lane that awaits a call directly, and not through a helper."""
    frame = task.coroutine
    if not isinstance(frame, Frame) or type(frame.inner) is not Call:
        return False
    return "_pool_" in frame.step.__code__.co_freevars and is_of_library(frame.step.__code__)


class Announcer:
    """Announces the calls of one activation, up to `calls_max` for each join."""

    def __init__(self, host: RunHost, calls_max: int) -> None:
        self._host = host
        self._calls_max = calls_max
        self._size = 0
        self._announced: set[int] = set()
        """The ids of the calls. A list may have a call twice, which fails when it is awaited again."""

    def add_calls(self, join: Join, lane: Task) -> None:
        """Adds to a join the next calls of the `each` to which a lane belongs, in reverse order."""
        # These are the local variables of `each` in `library/primitives.py`.
        cells = lane.coroutine.cells()
        if cells["failures"].cell_contents:  # no further call begins
            return
        listed: list[object] = cells["listed"].cell_contents
        started: int = cells["started"].cell_contents
        _, retried = cells["_pool_"].cell_contents
        if all(operation.done() for operation in retried):  # no call begins until failed calls are retried
            context = contextvars.copy_context() if lane.context is None else lane.context.copy()
            for node, arguments in reversed(context.run(self._requests, listed[started : started + self._calls_max])):
                join.calls.add(node_name=node, arguments=arguments)
        join.has_more_calls = started + len(join.calls) < len(listed)

    def _requests(self, calls: Sequence[object]) -> list[Request]:
        """Converts calls up to the first one that only a worker can begin."""
        requests = []
        for call in calls:
            if type(call) is not Call or call.kind != TASK or call.args is None or id(call) in self._announced:
                break
            if self._size > ANNOUNCED_BYTES_MAX or call.target.name in self._host.program.facts["external"]:
                break
            try:
                node, arguments = REQUESTS[TASK](call, self._host)
            except Exception, Fault:  # the lane that makes the call gets this error again
                scope.fault = None
                break
            self._size += len(arguments)
            if self._size > ANNOUNCED_BYTES_MAX or self._host.sent_changes:
                break
            self._announced.add(id(call))
            requests.append((node, arguments))
        return requests
