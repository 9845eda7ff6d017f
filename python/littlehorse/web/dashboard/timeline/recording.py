"""Keeps the times of all steps of a run in a compact form. Reads them in portions, and completed steps only once."""

from __future__ import annotations

import threading
import time
from array import array
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.connection.reads import PERMISSION_DENIED
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    HALTING,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    NodeRun,
    NodeRunId,
    TaskRun,
    WfRun,
    WfRunId,
)
from littlehorse.runs.fallback.names import visible_kind
from littlehorse.runs.story.build import threads_of
from littlehorse.web.dashboard.server_client import ServerClient

# A request reads steps for this time. Then the page shows what is there, and requests more.
PORTION_SECONDS = 1.0
_PAGE = 1000
# Maximum number of unfinished steps that a request reads again, each with a call.
_OPEN_STEPS_MAX = 200

OPEN, DONE, FAILED, EXCEPTED, STOPPED = range(5)
_STATES = {COMPLETED: DONE, ERROR: FAILED, EXCEPTION: EXCEPTED, HALTING: STOPPED, HALTED: STOPPED}

# Name of the ThreadSpec, name of the node, kind of the node.
NodeKey = tuple[str, str, str]


class ThreadTimes:
    """The steps of a ThreadRun by position. Times are in ms since the epoch; 0 = not yet, or unknown.

    `begun` has the time at which a worker took the task of a step.
    """

    __slots__ = ("arrived", "begun", "ended", "nodes", "states")

    def __init__(self) -> None:
        self.nodes = array("i")
        self.arrived, self.begun, self.ended = array("q"), array("q"), array("q")
        self.states = bytearray()

    def __len__(self) -> int:
        return len(self.nodes)

    def put(self, position: int, node: int, arrived: int, ended: int, state: int) -> None:
        """Stores a step. Steps that were left out in between stay without a node."""
        missing = position + 1 - len(self.nodes)
        if missing > 0:
            self.nodes.extend([-1] * missing)
            for times in (self.arrived, self.begun, self.ended):
                times.extend([0] * missing)
            self.states.extend(bytes(missing))
        self.nodes[position], self.arrived[position] = node, arrived
        self.ended[position], self.states[position] = ended, state


class Recording:
    """The steps of one run. `advance` reads further ones; `is_complete` tells whether all have been read."""

    def __init__(self, run: WfRun) -> None:
        self.run = run
        self.threads: dict[int, ThreadTimes] = {}
        self.keys: list[NodeKey] = []
        # For tasks with several attempts: start and end of each, by thread and position.
        self.attempts: dict[tuple[int, int], list[tuple[int, int]]] = {}
        # Thread and position of the step that started each thread, or whose failure it handles.
        self.origins: dict[int, tuple[int, int]] = {}
        # The child runs, by thread and position of the step that started them.
        self.child_runs: dict[tuple[int, int], WfRunId] = {}
        self.is_complete = False
        self.steps = 0
        self.lock = threading.Lock()
        self._numbers: dict[NodeKey, int] = {}
        # The start of the last page of each list: this page is read again, because it may have grown.
        self._bookmarks: dict[str, bytes | None] = {"ListNodeRuns": None, "ListTaskRuns": None}
        self._finished_lists: set[str] = set()
        self._open: set[tuple[int, int]] = set()

    def advance(self, client: ServerClient, run: WfRun) -> None:
        """Reads further steps for `PORTION_SECONDS`. `run` is the present state of the run."""
        # The first portion is a single page, so that the timeline opens at once.
        deadline = time.monotonic() + (PORTION_SECONDS if self.steps else 0)
        is_unchanged = self.run == run
        self.run = run
        if self.is_complete and is_unchanged and run.HasField("end_time"):
            return
        if self.is_complete:
            self._finished_lists.clear()
        for rpc, request, put in (
            ("ListNodeRuns", ListNodeRunsRequest(wf_run_id=self.run.id, limit=_PAGE), self._put_node),
            ("ListTaskRuns", ListTaskRunsRequest(wf_run_id=self.run.id, limit=_PAGE), self._put_task),
        ):
            if rpc not in self._finished_lists and not self._read(client, rpc, request, put, deadline):
                self.is_complete = False
                break
        else:
            self._read_open_steps(client)
            self.is_complete = True
        self.steps = sum(map(len, self.threads.values()))

    def _read(self, client: ServerClient, rpc: str, request: Any, put: Any, deadline: float) -> bool:
        """Reads at least one page of a list; returns False if the time is over before its end."""
        while True:
            if self._bookmarks[rpc] is not None:
                request.bookmark = self._bookmarks[rpc]
            page = client.call(rpc, request)
            for found in page.results:
                put(found)
            if not page.HasField("bookmark"):
                self._finished_lists.add(rpc)
                return True
            self._bookmarks[rpc] = page.bookmark
            if time.monotonic() > deadline:
                return False

    def _read_open_steps(self, client: ServerClient) -> None:
        """Reads steps that were not completed, and later ones of their threads, which the end of a list lacks."""
        for thread in self.run.thread_runs:
            known = len(self.threads.get(thread.number, ()))
            self._open.update((thread.number, position) for position in range(known, thread.current_node_position + 1))
        for number, position in sorted(self._open)[-_OPEN_STEPS_MAX:]:
            id = NodeRunId(wf_run_id=self.run.id, thread_run_number=number, position=position)
            node: NodeRun | None = client.find("GetNodeRun", id)
            if node is None:
                self._open.discard((number, position))
                continue
            self._put_node(node)
            if node.task.HasField("task_run_id"):
                task: TaskRun | None = client.find("GetTaskRun", node.task.task_run_id, PERMISSION_DENIED)
                if task is not None:
                    self._put_task(task)

    def _put_node(self, node: NodeRun) -> None:
        key = (node.thread_spec_name, node.node_name, visible_kind(node))
        number = self._numbers.get(key)
        if number is None:
            number = self._numbers[key] = len(self.keys)
            self.keys.append(key)
        id, state = node.id, _STATES.get(node.status, OPEN)
        thread = self.threads.get(id.thread_run_number)
        if thread is None:
            thread = self.threads[id.thread_run_number] = ThreadTimes()
        ended = _ms(node.end_time) if node.HasField("end_time") else 0
        thread.put(id.position, number, _ms(node.arrival_time), ended, state)
        if node.failures or key[2] != "task":
            self._put_relatives(node)
        if state == DONE:
            self._open.discard((id.thread_run_number, id.position))
        else:
            self._open.add((id.thread_run_number, id.position))

    def _put_relatives(self, node: NodeRun) -> None:
        step = node.id.thread_run_number, node.id.position
        # A thread has a greater number than the one that started it. This check prevents cycles.
        self.origins.update({number: step for number in threads_of(node) if number > step[0]})
        if node.run_child_wf.HasField("child_wf_run_id"):
            # A part of a message would keep its whole page in memory.
            self.child_runs[step] = WfRunId.FromString(node.run_child_wf.child_wf_run_id.SerializeToString())

    def _put_task(self, task: TaskRun) -> None:
        source = task.source.task_node.node_run_id
        thread = self.threads.get(source.thread_run_number)
        started = [attempt for attempt in task.attempts if attempt.HasField("start_time")]
        if thread is None or source.position >= len(thread) or not started:
            return
        thread.begun[source.position] = _ms(started[0].start_time)
        if len(started) > 1:
            self.attempts[source.thread_run_number, source.position] = [
                (_ms(attempt.start_time), _ms(attempt.end_time) if attempt.HasField("end_time") else 0)
                for attempt in started
            ]


def fetch_recording(client: ServerClient, id: WfRunId) -> Recording:
    """Returns the recording of a run after reading a further portion. The client keeps the latest ones."""
    run: WfRun = client.call("GetWfRun", id)
    # A run with the same id may follow one that was deleted.
    key = (id.SerializeToString(deterministic=True), run.start_time.ToNanoseconds())
    recording: Recording = client.recordings.get(key, lambda: Recording(run))
    with recording.lock:
        recording.advance(client, run)
    return recording


def _ms(time: Timestamp) -> int:
    """Faster than `ToMilliseconds`, which matters for 100,000 steps."""
    return int(time.seconds) * 1000 + int(time.nanos) // 1_000_000
