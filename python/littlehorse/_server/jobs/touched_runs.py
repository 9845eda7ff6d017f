"""Finds the runs in which a task has been executed at some time, or with some values (07/E-2431).

The index of TaskRuns has the tasks in the order of their scheduling, but a repair takes runs by their start times.
So the selection is collected first, in several steps if it is large. It is kept in memory, and collected again after
a restart.
"""

from __future__ import annotations

import bisect
import itertools
from dataclasses import dataclass, field

from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.jobs.task_conditions import TaskCondition
from littlehorse._server.search.run_index import Index, RunIndex, read
from littlehorse._text.run_ids import run_name
from littlehorse.model import NodeRun, TaskRunId, TaskStatus, WfRunId
from littlehorse.shard.scan import Position, TimeRange

# Maximum number of TaskRuns that one step of a repair examines.
EXAMINED_MAX = 2000


@dataclass(frozen=True, slots=True)
class TaskSelection:
    """The stored form of a `TaskFilter`."""

    name: str
    since_ms: int = 0
    until_ms: int = 0
    where: list[str] = field(default_factory=list)


class TouchedRuns:
    """The runs of a workflow that have a selected task, themselves or in a child run."""

    def __init__(
        self, workflow: str, selection: TaskSelection, conditions: list[TaskCondition], created_ms: int
    ) -> None:
        self._workflow = workflow
        self._selection = selection
        self._conditions = conditions
        self._times = TimeRange(selection.since_ms, min(selection.until_ms or created_ms, created_ms))
        self._next: Position | None = Position(0, b"")
        self._positions: list[Position] = []
        self.first_tasks: dict[str, TaskRunId] = {}
        """The first selected task of each run."""

    def collect(self, index: RunIndex, reads: RunReads) -> bool:
        """Examines further tasks. Returns whether the selection is complete."""
        if self._next is None:
            return True
        prefixes = [index.prefix(Index.TASK_RUN, self._selection.name, str(status)) for status in TaskStatus.values()]
        entries = index.entries(prefixes, self._times, self._next)
        for found in itertools.islice(entries, EXAMINED_MAX):
            self._examine(index, reads, TaskRunId.FromString(read(found).id))
        self._next = next((found.position for found in entries), None)
        if self._next is None:
            self._positions.sort()
        return self._next is None

    def _examine(self, index: RunIndex, reads: RunReads, id: TaskRunId) -> None:
        run = id.wf_run_id
        while run_name(run) not in self.first_tasks:
            row = index.find_run(run)
            if row is not None and row[0].wf_spec_id.name == self._workflow:
                if self._matches(reads, id):
                    self.first_tasks[run_name(run)] = id
                    self._positions.append(Position(row[0].start_time.ToMilliseconds(), run_name(run).encode()))
                return
            if not run.HasField("parent_wf_run_id"):
                return
            run = run.parent_wf_run_id

    def _matches(self, reads: RunReads, id: TaskRunId) -> bool:
        if not self._conditions:
            return True
        task = reads.task_run(id)
        return all(condition.holds_for(task) for condition in self._conditions)

    def after(self, last: Position) -> itertools.islice[Position]:
        """Returns the positions of the runs that follow `last`."""
        return itertools.islice(self._positions, bisect.bisect_right(self._positions, last), None)

    def first_step(self, run: WfRunId, nodes: list[NodeRun]) -> NodeRun | None:
        """Returns the step of a run with its first selected task, or that has started the child run with that task."""
        task = self.first_tasks[run_name(run)]
        child = task.wf_run_id
        if child == run:
            return next((node for node in nodes if node.task.task_run_id == task), None)
        while child.parent_wf_run_id != run:
            child = child.parent_wf_run_id
        return next((node for node in nodes if node.run_child_wf.child_wf_run_id == child), None)
