"""Records what clients and worker have done, and decides which states of a run fit that: pure functions.

All times are in ms since the epoch, like those that the servers on the same machine stamp and announce.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from littlehorse import _core
from littlehorse._connection.admin.cluster_view import SLOTS
from littlehorse.model import TaskRun, TaskStatus

STEPS = 50
"""Tasks of a chain."""


def now_ms() -> int:
    """Returns the present time."""
    return time.time_ns() // 1_000_000


class Span(NamedTuple):
    """The times between which something has happened: a call, or the cut of a backup."""

    first_ms: int
    last_ms: int

    def is_before(self, other: Span) -> bool:
        """Returns whether this has certainly happened first."""
        return self.last_ms < other.first_ms


class Execution(NamedTuple):
    """An attempt that the worker has executed."""

    task: str
    attempt: int
    input: int
    output: int
    """Unique; see `step_of`."""
    time_ms: int


def output_of(serial: int, input: int) -> int:
    """Returns the output of the execution with this serial number."""
    return serial * (STEPS + 1) + step_of(input) + 1


def step_of(output: int) -> int:
    """Returns how many tasks of a chain have led to this output."""
    return output % (STEPS + 1)


@dataclass(frozen=True, slots=True)
class Loss:
    """What a recovery has announced: a shard has lost its work from the time of its copy until its servers failed."""

    slots: frozenset[int]
    span: Span

    def covers(self, root: str) -> bool:
        """Returns whether the shard had this run, or the correlation key `EVENT/KEY`."""
        return _core.shard_of("default", root, SLOTS) in self.slots


def may_be_lost(losses: Collection[Loss], root: str, call: Span) -> bool:
    """Returns whether a recovery has announced the loss of an acknowledged call."""
    return any(not (call.is_before(it.span) or it.span.is_before(call)) and it.covers(root) for it in losses)


def repeatable(losses: Collection[Loss], run: str, executions: Sequence[Execution]) -> set[Execution]:
    """Returns the executions whose reports may be lost: those of the lost time, and the last one before it."""
    found = set()
    for first_ms, last_ms in (loss.span for loss in losses if loss.covers(run)):
        found.update([it for it in executions if it.time_ms < first_ms][-1:])
        found.update(it for it in executions if first_ms <= it.time_ms <= last_ms)
    return found


def faults_of_chain(
    tasks: Sequence[TaskRun], executions: Sequence[Execution], excused: Collection[Execution] = ()
) -> Iterator[str]:
    """Compares the tasks that the cluster has for a finished run with those that the worker has executed.

    `excused` may have been executed in vain. A late report of one may also complete its repetition.
    """
    if len(tasks) != STEPS:
        yield f"the cluster has {len(tasks)} tasks of {STEPS}"
    by_output, stored = {it.output: it for it in executions}, []
    for task in tasks:
        execution = by_output.get(task.attempts[-1].output.int) if task.status == TaskStatus.TASK_SUCCESS else None
        if execution is None or (execution.task, execution.attempt) != (task.id.task_guid, len(task.attempts) - 1):
            yield f"task {task.id.task_guid} lacks the output of the worker"
        else:
            stored.append(execution)
    for execution in set(executions).difference(stored, excused):
        yield f"the cluster lacks {execution}, or has delivered the task twice"
    previous = 0
    for execution in sorted(stored, key=lambda it: step_of(it.output)):
        if execution.input != previous and execution not in excused:
            yield f"a task got {execution.input}, but the previous one had returned {previous}"
        previous = execution.output


def outputs_at(cut: Span, executions: Sequence[Execution], excused: Collection[Execution] = ()) -> set[int]:
    """Returns the values that a chain can have as its latest output in a copy of this time; 0 = no output yet.

    The input of an execution was stored before it, its output after it.
    """
    earlier = [it for it in executions if it.time_ms < cut.first_ms][-1:]
    if earlier and earlier[0] in excused:
        earlier = [it for it in excused if it.time_ms < cut.first_ms]
    during = [it for it in executions if cut.first_ms <= it.time_ms <= cut.last_ms]
    return {it.output for it in earlier + during} | ({it.input for it in earlier} or {0})


def faults_of_entries(entries: Sequence[int], required: Collection[int], possible: Collection[int]) -> Iterator[str]:
    """Compares the list of a ledger with the numbers that it must have, and with all that it may have."""
    if lacking := sorted(set(required).difference(entries)):
        yield f"lacks the entries {lacking}"
    if list(entries) != sorted(set(entries).intersection(possible)):
        yield f"has entries twice, out of order or too early: {entries}"
