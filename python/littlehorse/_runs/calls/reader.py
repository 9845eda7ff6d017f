"""Fetches the steps of a run in portions. After that, it fetches only the pages in which something may have changed."""

from __future__ import annotations

import math
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from littlehorse._connection.reads import ABSENT_CODES, PERMISSION_DENIED, Call, find, ignoring
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.calls.records import RunRecords, StepKey, key_of_task
from littlehorse._runs.story.run_data import PAGE_SIZE
from littlehorse.model import COMPLETED, ERROR, ListNodeRunsRequest, ListTaskRunsRequest, NodeRun, WfRun, WfRunId

_OPEN_TASKS = ("TASK_SCHEDULED", "TASK_RUNNING", "TASK_PENDING")


class _PagedList:
    """The NodeRuns or TaskRuns of a run, as pages that can be fetched again one by one.

    The list is sorted by thread and position, so it grows in the middle, at the end of each thread. Remembering the
    bookmark and the first key of every page allows reading only the pages around the steps that may have changed.
    """

    def __init__(self, rpc: AnyRpc, request: Any, key_of: Callable[[Any], StepKey]) -> None:
        self._rpc = rpc
        self._request = request
        self._key_of = key_of
        self._firsts: list[StepKey] = [(-1, -1)]
        """For each page, the key of its first item. The first page has all smaller keys."""
        self._bookmarks = [b""]

    def pages(self, call: Call, changing: Sequence[StepKey]) -> Iterator[Sequence[Any]]:
        """Yields the pages that contain the `changing` keys, then reads on as far as those pages have grown.

        The last known page is always read. Later pages come first, so that inserting a page moves no pending index.
        """
        wanted = {bisect_right(self._firsts, key) - 1 for key in changing}
        for index in sorted({*wanted, len(self._firsts) - 1}, reverse=True):
            yield from self._pages_from(call, index)

    def _pages_from(self, call: Call, index: int) -> Iterator[Sequence[Any]]:
        """Reads up to the next known page. If the items no longer fit into one page, it records the new pages."""
        bookmark = self._bookmarks[index]
        while True:
            self._request.bookmark = bookmark
            page = call(self._rpc, self._request)
            keys = [self._key_of(item) for item in (*page.results[:1], *page.results[-1:])]
            following = self._firsts[index + 1 : index + 2]
            if keys and bookmark != self._bookmarks[index] and not (following and keys[0] >= following[0]):
                index += 1
                self._firsts.insert(index, keys[0])
                self._bookmarks.insert(index, bookmark)
            yield page.results
            bookmark = page.bookmark
            is_known = bool(following) and (bookmark == self._bookmarks[index + 1] or keys[-1:] >= following)
            if is_known or not page.HasField("bookmark"):
                return


class RunReader:
    """The records of one run. `advance` brings them up to date."""

    def __init__(self, run: WfRun) -> None:
        self.changes = 0
        """Increases whenever the records may have changed."""
        self._begin(run)

    def _begin(self, run: WfRun) -> None:
        self.records = RunRecords(run)
        self.is_complete = False
        """Whether all steps have been read at least once."""
        nodes = ListNodeRunsRequest(wf_run_id=run.id, limit=PAGE_SIZE)
        tasks = ListTaskRunsRequest(wf_run_id=run.id, limit=PAGE_SIZE)
        self._nodes = _PagedList(RPC.ListNodeRuns, nodes, _key_of_node)
        self._tasks = _PagedList(RPC.ListTaskRuns, tasks, key_of_task)
        self._pass: Iterator[None] | None = None
        self._read_run: WfRun | None = None
        """The run as it was before the latest pass that has finished."""
        self._changing: list[StepKey] = []

    def advance(self, call: Call, run: WfRun, seconds: float = math.inf) -> None:
        """Reads at least one page, and further ones for some seconds. `run` is the present state of the run."""
        if _generation_of(run) != _generation_of(self.records.run):
            self._begin(run)
        self.records.run = run
        # The variables of a failed run can be corrected, which does not change its WfRun.
        if run.status == ERROR or run != self._read_run or not run.HasField("end_time"):
            self._read_history(call)
        if self._pass is None and run.HasField("end_time") and run == self._read_run and not self._has_open_task():
            return
        self.changes += 1
        deadline = time.monotonic() + seconds
        # A pass that has raised an error cannot continue. The next one reads the same pages.
        current, self._pass = self._pass or self._read(call, run), None
        for _ in current:
            if time.monotonic() > deadline:
                self._pass = current
                return

    def _read_history(self, call: Call) -> None:
        history = find(call, RPC.GetWfRunHistory, self.records.run.id, *ABSENT_CODES)
        if history is not None and history != self.records.history:
            self.records.history = history
            self.changes += 1

    def _read_answers(self, call: Call, nodes: Sequence[NodeRun]) -> Iterator[None]:
        """Fetches each completed user task once, and yields after each."""
        with ignoring(PERMISSION_DENIED):
            for node in nodes:
                is_answered = node.status == COMPLETED and node.user_task.HasField("user_task_run_id")
                if is_answered and _key_of_node(node) not in self.records.forms:
                    if (user_task := find(call, RPC.GetUserTaskRun, node.user_task.user_task_run_id)) is not None:
                        self.records.add(user_tasks=[user_task])
                    yield

    def _read(self, call: Call, run: WfRun) -> Iterator[None]:
        """Makes one pass over both lists, and yields between pages."""
        changing = self._changing
        for number, nodes in enumerate(self._nodes.pages(call, changing)):
            self.records.add(nodes=nodes)
            yield from self._read_answers(call, nodes)
            # A run that fits into one short page is read without a pause.
            if number or len(nodes) == PAGE_SIZE:
                yield
        with ignoring(PERMISSION_DENIED):
            for number, tasks in enumerate(self._tasks.pages(call, changing)):
                self.records.add(tasks=tasks)
                if number or len(tasks) == PAGE_SIZE:
                    yield
        self._changing = self._find_changing(run)
        self._read_run = run
        self.is_complete = True

    def _find_changing(self, run: WfRun) -> list[StepKey]:
        """Returns the open steps and tasks, and the last step of each thread that may continue."""
        steps = self.records.steps
        found = [key for key, task in self.records.tasks.items() if task.status in _OPEN_TASKS]
        for (thread, position), step in steps.items():
            is_last = (thread, position + 1) not in steps
            has_finished = step.kind == "exit" and step.status == "COMPLETED"
            if step.ended is None or (is_last and not has_finished):
                found.append((thread, position))
        # A queued thread gets its first step after later threads have got theirs.
        found += [(number, 0) for number in range(run.greatest_threadrun_number + 1) if (number, 0) not in steps]
        return found

    def _has_open_task(self) -> bool:
        """Returns whether a worker may still report a task, although the run has ended."""
        tasks = self.records.tasks
        return any(key in tasks and tasks[key].status == "TASK_RUNNING" for key in self._changing)


def read_run(call: Call, id: WfRunId) -> RunRecords:
    """Fetches all steps of a run."""
    run: WfRun = call(RPC.GetWfRun, id)
    reader = RunReader(run)
    reader.advance(call, run)
    return reader.records


def _key_of_node(node: NodeRun) -> StepKey:
    return node.id.thread_run_number, node.id.position


def _generation_of(run: WfRun) -> tuple[int, int]:
    """Returns what tells a run from a deleted one with its id, and from itself before it has continued as new."""
    first = run.thread_runs[0].start_time if run.thread_runs else run.start_time
    return run.start_time.ToNanoseconds(), first.ToNanoseconds()
