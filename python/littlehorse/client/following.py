"""Defines what `Run.follow` yields, and arranges steps and progress in the order in which they happened."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, cast

from littlehorse.client.values import moment, read
from littlehorse.client.waiting import Status
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, LHStatus, NodeRun, NodeRunId, WfRun
from littlehorse.runs.fallback.names import is_internal, node_title, visible_kind, without_edges

if TYPE_CHECKING:
    from littlehorse.connection.admin.admin_pb2 import TaskProgress

FOLLOW_SECONDS = 50.0
"""Time that a call waits for news: as long as servers permit, because a thousand followers renew their calls. The next
call follows at once."""

STEPS_SECONDS_MIN = 0.1
"""Minimum interval between two fetches of steps: a run may execute hundreds in a second."""

FETCHED_STEPS_MAX = 20
"""Number of steps that are fetched one by one. If more are new, all steps of the run are listed."""

_CHANNELS = itertools.cycle(f"follow {number}" for number in range(8))


def next_channel() -> str:
    """Returns the name of a channel for a new follower.

    A server accepts a thousand calls on a connection, so all followers of a program must not share one, and none of
    them the channel of other calls.
    """
    return next(_CHANNELS)


_FINAL = (COMPLETED, ERROR, EXCEPTION)
_SILENT_KINDS = ("entrypoint", "exit", "nop")

Place = tuple[int, int]
"""Thread and position of a step."""


@dataclass(frozen=True, slots=True)
class StepChange:
    """A step that has started, or whose status has changed."""

    name: str
    """Name of the task, event or form, or the purpose of the step."""
    kind: str
    """Kind of the step as in the contract, such as `task`, `user_task`, `external_event` or `sleep`."""
    status: Status
    """RUNNING, COMPLETED, ERROR, EXCEPTION, HALTING or HALTED."""
    error: str
    """Message of the failure; empty if there is none."""
    thread: int
    """Number of the thread; 0 is the main one."""
    position: int
    """Position of the step within its thread."""
    time: datetime
    """Time of the start or the end."""


@dataclass(frozen=True, slots=True)
class Progress:
    """What a running task has reported by `context.stream(value)`."""

    task: str
    """Name of the task."""
    value: Any
    """The reported value; None if the task reported only a fraction. A masked task shows `*****`."""
    fraction: float | None
    """Part of the work that is done, from 0 to 1, if the task says so."""
    attempt: int
    """Number of earlier attempts of the task. A retry starts its report again."""
    number: int
    """Number of the report within its attempt, starting at 1. Gaps mean that reports were lost."""
    thread: int
    """Number of the thread of the task's step."""
    position: int
    """Position of the task's step within its thread."""
    time: datetime
    """Time of the report."""


def progress_of(message: TaskProgress) -> Progress:
    """Converts a message."""
    thread, position = place_of(message)
    return Progress(
        task=message.task_def_name,
        value=read(message.value, Any) if message.HasField("value") else None,
        fraction=message.fraction if message.HasField("fraction") else None,
        attempt=message.attempt_number,
        number=message.number,
        thread=thread,
        position=position,
        time=moment(message.time),
    )


def place_of(message: TaskProgress) -> Place:
    """Returns the step of a task: its guid begins with thread and position (04/TW-76)."""
    thread, position, *_ = message.task_run_id.task_guid.removeprefix("ut-").split("-")
    return int(thread), int(position)


class StepTracker:
    """Remembers the steps of a run that a follower has seen."""

    def __init__(self) -> None:
        self._statuses: dict[Place, int] = {}
        self._first_open: dict[int, int] = {}
        self._is_new = True
        self._is_python = False

    def knows(self, progress: Progress) -> bool:
        """Returns whether the follower has seen the step of a task."""
        return (progress.thread, progress.position) in self._statuses

    def ids_to_fetch(self, run: WfRun) -> list[NodeRunId] | None:
        """Returns the steps that may have changed; None if all steps of the run must be listed."""
        threads = {thread.number: thread.current_node_position for thread in run.thread_runs}
        has_archived = any(number not in threads for number in self._first_open)
        places = [
            NodeRunId(wf_run_id=run.id, thread_run_number=number, position=position)
            for number, current in threads.items()
            for position in range(self._first_open.get(number, 0), current + 1)
        ]
        if self._is_new or has_archived or len(places) > FETCHED_STEPS_MAX:
            return None
        return places

    def changes(self, nodes: Iterable[NodeRun], run: WfRun) -> list[StepChange]:
        """Returns the changes since the last call, in the order in which the steps started."""
        self._is_new = False
        changes = []
        ordered = sorted(nodes, key=lambda node: (node.arrival_time.ToNanoseconds(), node.id.position))
        self._is_python |= any(is_internal(node.node_name) for node in ordered)
        for node in ordered:
            place = node.id.thread_run_number, node.id.position
            if self._statuses.get(place) == node.status:
                continue
            self._statuses[place] = node.status
            if (kind := visible_kind(node)) not in _SILENT_KINDS:
                changes.append(_change(node, kind, self._is_python))
            if node.status in _FINAL:
                self._first_open[place[0]] = max(self._first_open.get(place[0], 0), place[1] + 1)
        active = {thread.number for thread in run.thread_runs}
        self._first_open = {number: at for number, at in self._first_open.items() if number in active}
        return changes


def _change(node: NodeRun, kind: str, is_python: bool) -> StepChange:
    failure = node.failures[-1].message if node.failures else ""
    error = node.error_message or failure if node.status in (ERROR, EXCEPTION) else ""
    return StepChange(
        name=node_title(node.node_name),
        kind=kind,
        status=cast(Status, LHStatus.Name(node.status)),
        error=without_edges(error) if is_python else error,
        thread=node.id.thread_run_number,
        position=node.id.position,
        time=moment(node.end_time if node.HasField("end_time") else node.arrival_time),
    )


def in_order(changes: Iterable[StepChange], progress: Iterable[Progress]) -> Iterator[StepChange | Progress]:
    """Yields the progress of each task after the start of its step and before its end."""
    of_step: defaultdict[Place, list[Progress]] = defaultdict(list)
    for each in progress:
        of_step[each.thread, each.position].append(each)
    changes = list(changes)
    for place in of_step.keys() - {(change.thread, change.position) for change in changes}:
        yield from of_step[place]
    for change in changes:
        reports = of_step[change.thread, change.position]
        if change.status == "RUNNING":
            yield change
            yield from reports
        else:
            yield from reports
            yield change
