"""Defines what `Run.follow` yields, and arranges steps and progress in the order in which they happened.

A follower can be interrupted and resumed, for example when a browser reconnects. Its *position* therefore has two
parts: the server's position, which has three numbers of 8 bytes (the server's log of progress, the place in that log,
and the run's last change), and a summary of the steps that it has yielded (`SeenSteps`).
"""

from __future__ import annotations

import itertools
import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, cast

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.progress_numbers import followed_attempt, followed_number, without_withdrawn
from littlehorse._runs.fallback.names import is_internal, is_renewal, node_title, visible_kind, without_edges
from littlehorse.client.values import moment, read
from littlehorse.client.waiting import Status
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, LHStatus, NodeRun, NodeRunId, WfRun, WfRunId

if TYPE_CHECKING:
    from littlehorse._connection.admin.admin_pb2 import RemovedStep, TaskProgress

FOLLOW_SECONDS = 50.0
"""Time that a call waits for news: as long as servers permit, because a thousand followers renew their calls. The next
call follows at once."""

STEPS_SECONDS_MIN = 0.1
"""Minimum interval between two fetches of steps: a run may execute hundreds in a second."""

FETCHED_STEPS_MAX = 20
"""Number of steps that are fetched one by one. If more are new, all steps of the run are listed."""

OPEN_THREADS_MAX = 200
"""Number of open threads in a position, which must fit into a header. The steps of later threads are yielded again."""

LOG_POSITION_BYTES = 16
SERVER_POSITION_BYTES = 24
"""Sizes of the position in `FollowWfRunRequest`, without and with the number of the run's last change."""

_CHANNELS = itertools.cycle(f"follow {number}" for number in range(8))


def next_channel() -> str:
    """Returns the name of a channel for a new follower.

    A server accepts a thousand calls on a connection, so all followers of a program must not share one, and none of
    them the channel of other calls.
    """
    return next(_CHANNELS)


_FINAL = (COMPLETED, ERROR, EXCEPTION)
_SILENT_KINDS = ("entrypoint", "exit", "nop")

StepKey = tuple[int, int]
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
    """What a running task has reported by `context.stream(value)`, or the text of an agent that the run awaits."""

    task: str
    """Name of the task."""
    value: Any
    """The reported value; None if the task reported only a fraction. A masked task shows `*****`."""
    fraction: float | None
    """Part of the work that is done, from 0 to 1, if the task says so."""
    attempt: int
    """Number of earlier attempts of the task. A retry starts its report again. So does an agent that withdraws a
    text, which adds 1000."""
    number: int
    """Number of the report within its attempt, starting at 1. Gaps mean that reports were lost."""
    thread: int
    """Number of the thread of the task's step. For an agent, that is the step which waits for its run."""
    position: int
    """Position of the task's step within its thread."""
    time: datetime
    """Time of the report."""


def progress_of(message: TaskProgress, step_key: StepKey | None = None) -> Progress:
    """Converts a message. It belongs to the step of its own task, unless `step_key` names another."""
    thread, position = step_key or step_key_of(message)
    return Progress(
        task=message.task_def_name,
        value=read(message.value, Any) if message.HasField("value") else None,
        fraction=message.fraction if message.HasField("fraction") else None,
        attempt=followed_attempt(message),
        number=followed_number(message),
        thread=thread,
        position=position,
        time=moment(message.time),
    )


def has_run_changed(before: bytes, after: bytes) -> bool:
    """Compares two positions of the server, apart from their places in the log of progress."""
    return before[:8] != after[:8] or before[LOG_POSITION_BYTES:] != after[LOG_POSITION_BYTES:]


def step_key_of(message: TaskProgress) -> StepKey:
    """Returns the step of a task: its guid begins with thread and position (04/TW-76)."""
    thread, position, *_ = message.task_run_id.task_guid.removeprefix("ut-").split("-")
    return int(thread), int(position)


class SeenSteps:
    """A summary of the steps that an earlier follower has yielded. It is short enough for a header (11/E-5651).

    It lists the first open step of each open thread. All other threads below `thread_count` had completed.
    """

    HEAD = struct.Struct("<qqi")
    """The generation, the time of the latest change, and the number of threads."""
    THREAD = struct.Struct("<iib")
    """The number of a thread, and the position and status of its first open step."""

    def __init__(self, summary: bytes = b"") -> None:
        size = len(summary) - self.HEAD.size
        if size < 0 or size % self.THREAD.size:
            summary = bytes(self.HEAD.size)
        self.generation, self._latest_ms, self._thread_count = self.HEAD.unpack_from(summary)
        self._open = {number: step for number, *step in self.THREAD.iter_unpack(summary[self.HEAD.size :])}

    def has(self, node: NodeRun) -> bool:
        """Returns whether the follower has seen a step with its present status."""
        if node.id.thread_run_number >= self._thread_count or _time_of(node).ToMilliseconds() > self._latest_ms:
            return False
        if (first_open := self._open.get(node.id.thread_run_number)) is None:
            return True
        return bool(node.id.position < first_open[0] or [node.id.position, node.status] == first_open)


class StepTracker:
    """Remembers the steps of a run that a follower has seen.

    Each `continue_as_new` begins a generation, whose steps are numbered from 0. The start of thread 0 identifies it.
    """

    def __init__(self, wf_run_id: WfRunId, summary: bytes = b"") -> None:
        self._wf_run_id = wf_run_id
        self.summary = summary
        """The input of `SeenSteps`."""
        self._is_python = False
        self._begin(SeenSteps(summary))

    def _begin(self, seen: SeenSteps) -> None:
        self._seen = seen
        """What an earlier follower has yielded. These steps are recorded here too, but are not yielded again."""
        self._statuses: dict[StepKey, int] = {}
        self._steps_of_children: dict[str, StepKey] = {}
        self._first_open: dict[int, int] = {}
        """By thread, the position after its latest step that has ended. Earlier steps need not be fetched again."""
        self._thread_count = 0
        self._latest_ms = 0

    def _enter_generation(self, generation: int) -> None:
        if generation != self._seen.generation:
            self._begin(SeenSteps(SeenSteps.HEAD.pack(generation, 0, 0)))

    def knows(self, message: TaskProgress) -> bool:
        """Returns whether the follower has seen the step of a message."""
        return self._step_of(message) in self._statuses

    def progress(self, messages: Iterable[TaskProgress]) -> list[Progress]:
        """Converts messages. It leaves out withdrawn ones, and those of children of an earlier generation."""
        valid = without_withdrawn(messages)
        return [progress_of(each, step_key) for each in valid if (step_key := self._step_of(each)) is not None]

    def _step_of(self, message: TaskProgress) -> StepKey | None:
        run = message.task_run_id.wf_run_id
        if run == self._wf_run_id:
            return step_key_of(message)
        while run.HasField("parent_wf_run_id") and run.parent_wf_run_id != self._wf_run_id:
            run = run.parent_wf_run_id
        return self._steps_of_children.get(run.id)

    def ids_to_fetch(self, run: WfRun) -> list[NodeRunId] | None:
        """Returns the steps that may have changed; None if all steps of the run must be listed."""
        threads = {thread.number: thread.current_node_position for thread in run.thread_runs}
        started = range(self._thread_count, run.greatest_threadrun_number + 1)
        known = {*threads, *run.thread_run_queue}
        has_archived = any(number not in known for number in (*self._first_open, *started))
        step_keys = [
            NodeRunId(wf_run_id=run.id, thread_run_number=number, position=position)
            for number, current in threads.items()
            for position in range(self._first_open.get(number, 0), current + 1)
        ]
        is_new = not self._thread_count or _generation_of(run) != self._seen.generation
        if is_new or has_archived or len(step_keys) > FETCHED_STEPS_MAX:
            return None
        return step_keys

    def changes(self, nodes: Sequence[NodeRun], run: WfRun) -> list[StepChange]:
        """Returns the changes since the last call, in the order in which the steps started."""
        self._enter_generation(_generation_of(run))
        changes = self._changes(nodes)
        # The steps were read after the run, so they may belong to newer threads.
        last_thread = max([run.greatest_threadrun_number, *(node.id.thread_run_number for node in nodes)])
        newer = range(run.greatest_threadrun_number + 1, last_thread + 1)
        active = [*(thread.number for thread in run.thread_runs), *run.thread_run_queue, *newer]
        completed = {thread.number for thread in run.thread_runs if thread.status == COMPLETED}
        self._first_open = {number: self._first_open.get(number, 0) for number in active}
        self._thread_count = last_thread + 1
        self.summary = self._summarize(sorted(set(active) - completed))
        return changes

    def last_changes(self, steps: Sequence[RemovedStep]) -> list[StepChange]:
        """Like `changes`, for the steps of a generation that has ended. Its open steps have ended with it."""
        self._enter_generation(steps[0].generation_start.ToMilliseconds())
        for step in steps:
            if step.node_run.status not in _FINAL:
                step.node_run.status = COMPLETED if is_renewal(step.node_run.node_name) else HALTED
        return self._changes(step.node_run for step in steps)

    def _summarize(self, numbers: Sequence[int]) -> bytes:
        """Returns the summary for `SeenSteps`. `numbers` are those of the open threads."""
        count = min(numbers[OPEN_THREADS_MAX:], default=self._thread_count)
        step_keys = [(number, self._first_open.get(number, 0)) for number in numbers[:OPEN_THREADS_MAX]]
        # -1 is no status, so a step that has not been seen yet will count as new.
        threads = (SeenSteps.THREAD.pack(*step_key, self._statuses.get(step_key, -1)) for step_key in step_keys)
        return SeenSteps.HEAD.pack(self._seen.generation, self._latest_ms, count) + b"".join(threads)

    def _changes(self, nodes: Iterable[NodeRun]) -> list[StepChange]:
        changes = []
        ordered = sorted(nodes, key=lambda node: (node.arrival_time.ToNanoseconds(), node.id.position))
        self._is_python |= any(is_internal(node.node_name) for node in ordered)
        for node in ordered:
            step_key = node.id.thread_run_number, node.id.position
            # The wait for a child comes after its start, and replaces it here.
            if child := node.wait_for_child_wf.child_wf_run_id.id or node.run_child_wf.child_wf_run_id.id:
                self._steps_of_children[child] = step_key
            if self._statuses.get(step_key) == node.status:
                continue
            is_repeated = step_key not in self._statuses and self._seen.has(node)
            self._statuses[step_key] = node.status
            self._latest_ms = max(self._latest_ms, _time_of(node).ToMilliseconds())
            if (kind := visible_kind(node)) not in _SILENT_KINDS and not is_repeated:
                changes.append(_change(node, kind, self._is_python))
            if node.status in _FINAL:
                self._first_open[step_key[0]] = max(self._first_open.get(step_key[0], 0), step_key[1] + 1)
        return changes


def _generation_of(run: WfRun) -> int:
    return next((thread.start_time.ToMilliseconds() for thread in run.thread_runs if thread.number == 0), 0)


def _time_of(node: NodeRun) -> Timestamp:
    return node.end_time if node.HasField("end_time") else node.arrival_time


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
        time=moment(_time_of(node)),
    )


def in_order(changes: Iterable[StepChange], progress: Iterable[Progress]) -> Iterator[StepChange | Progress]:
    """Yields the progress of each task after the start of its step and before its end."""
    of_step: defaultdict[StepKey, list[Progress]] = defaultdict(list)
    for each in progress:
        of_step[each.thread, each.position].append(each)
    changes = list(changes)
    for step_key in sorted(of_step.keys() - {(change.thread, change.position) for change in changes}):
        yield from of_step[step_key]
    for change in changes:
        reports = of_step[change.thread, change.position]
        if change.status == "RUNNING":
            yield change
            yield from reports
        else:
            yield from reports
            yield change
