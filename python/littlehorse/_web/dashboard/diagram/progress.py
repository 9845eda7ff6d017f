"""Reads how far a run has come. The cost depends on how many threads are drawn, not on how many the run has."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property

from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import is_branch, is_generated
from littlehorse._runs.story.python_values import raised_in
from littlehorse._runs.story.run_data import count_steps
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    InactiveThreadRunId,
    LHStatus,
    ListNodeRunsRequest,
    NodeRun,
    NodeRunId,
    ThreadRun,
    WfRun,
)

QUEUED = "QUEUED"
"""The status of a thread that waits for others to end before it starts."""
ENDED = "ENDED"
"""The status of an archived branch that has not been fetched yet to see if its output is an exception."""

# The steps of a run up to this size are read with one call.
_RUN_STEPS_MAX = 1000
# Of a longer thread, the oldest steps are listed, and each of the newest ones costs a call.
_THREAD_STEPS_MAX = 2000
_NEWEST_STEPS = 100
# Each request examines archived branches for this long, and continues where the previous one has stopped.
_EXAMINATION_SECONDS = 0.25


class Progress:
    """The threads of one run with their steps."""

    def __init__(self, client: ServerClient, run: WfRun) -> None:
        self.run = run
        self._client = client
        self._active = {thread.number: thread for thread in run.thread_runs}
        self._queued = set(run.thread_run_queue)
        self._inactive: dict[int, ThreadRun | None] = {}
        self._steps: dict[int, list[NodeRun]] = {}
        self._examination_ends: float | None = None

    def thread(self, number: int) -> ThreadRun | None:
        """Returns a thread; None if the run has none with this number."""
        if number in self._active or number > self.run.greatest_threadrun_number:
            return self._active.get(number)
        if number not in self._inactive:
            id = InactiveThreadRunId(wf_run_id=self.run.id, thread_run_number=number)
            found = self._client.find(RPC.GetInactiveThreadRun, id)
            self._inactive[number] = None if found is None else found.thread_run
        return self._inactive[number]

    def numbers(self) -> Sequence[int]:
        """Returns the numbers of all threads."""
        return range(self.run.greatest_threadrun_number + 1)

    def missed_ends(self) -> set[str]:
        """Returns the nodes of the `return` statements that cannot have produced the result of the run."""
        return set()

    def lineage(self, number: int) -> set[int]:
        """Returns the number of a thread and those of the threads above it."""
        found: set[int] = set()
        while number not in found and (thread := self.thread(number)) is not None:
            found.add(number)
            number = thread.parent_thread_id
        return found

    def statuses(self, numbers: Sequence[int], may_hide_failure: bool) -> dict[int, str]:
        """Returns the status that people see of each thread. Only completed threads are archived (03/E-920).

        With `may_hide_failure`, a completed thread may have an exception as its output.
        """
        key = (self.run.id.SerializeToString(), self.run.start_time.ToNanoseconds())
        examined = self._client.branch_statuses.get(key, dict) if may_hide_failure else {}
        found = {}
        for number in numbers:
            if number in self._active:
                found[number] = shown_status(self._active[number])
            elif number in self._queued:
                found[number] = QUEUED
            elif may_hide_failure:
                if number not in examined and self._may_examine() and (thread := self.thread(number)) is not None:
                    examined[number] = shown_status(thread)
                found[number] = examined.get(number, ENDED)
            else:
                found[number] = "COMPLETED"
        return found

    def passed_threads(self) -> set[int] | None:
        """Returns the threads whose failures have not ended the run; None if that must be derived from the waits."""
        return None

    def recorded_number(self, thread: ThreadRun) -> int:
        """Returns the number under which the server stores a thread. `BranchProgress` numbers its threads itself."""
        return thread.number

    def is_partial(self, thread: ThreadRun, steps: Sequence[NodeRun]) -> bool:
        """Returns whether some steps of a thread are missing."""
        return len(steps) <= thread.current_node_position

    def _may_examine(self) -> bool:
        self._examination_ends = self._examination_ends or time.monotonic() + _EXAMINATION_SECONDS
        return time.monotonic() < self._examination_ends

    def steps(self, thread: ThreadRun) -> list[NodeRun]:
        """Returns the steps of a thread in order. Of a very long one, some in the middle are missing."""
        if thread.number in self._queued:
            return []
        if self._all_steps is not None:
            return self._all_steps[thread.number]
        if thread.number not in self._steps:
            request = ListNodeRunsRequest(wf_run_id=self.run.id, thread_run_number=thread.number)
            found = sorted(self._client.results(RPC.ListNodeRuns, request, _THREAD_STEPS_MAX), key=_position)
            end = thread.current_node_position + 1
            for position in range(max(len(found), end - _NEWEST_STEPS), end):
                id = NodeRunId(wf_run_id=self.run.id, thread_run_number=thread.number, position=position)
                found.append(self._client.call(RPC.GetNodeRun, id))
            if len(found) < end:
                note_gap(
                    f"The diagram has only the first {_THREAD_STEPS_MAX:,} and the last {_NEWEST_STEPS} steps of a "
                    "very long thread. The tab Calls has all of them."
                )
            self._steps[thread.number] = found
        return self._steps[thread.number]

    @cached_property
    def _all_steps(self) -> dict[int, list[NodeRun]] | None:
        return self._steps_of_run(_RUN_STEPS_MAX)

    def _steps_of_run(self, most: int) -> dict[int, list[NodeRun]] | None:
        """Returns all steps by their thread; None if the run has more than `most`."""
        if count_steps(self.run) > most:
            return None
        listed = list(self._client.results(RPC.ListNodeRuns, ListNodeRunsRequest(wf_run_id=self.run.id), most + 1))
        found: dict[int, list[NodeRun]] = defaultdict(list)
        for node in sorted(listed, key=_position):
            found[node.id.thread_run_number].append(node)
        return found if len(listed) <= most else None


def shown_status(thread: ThreadRun) -> str:
    """Returns the status of a thread. A branch that has handed an exception to its group has failed."""
    raised = raised_in(thread.output) if is_generated(thread.thread_spec_name) or is_branch(thread) else None
    if raised is None:
        return LHStatus.Name(thread.status)
    return "HALTED" if raised.name == "cancelled" else "ERROR" if raised.name.isupper() else "EXCEPTION"


def _position(node: NodeRun) -> int:
    return node.id.position
