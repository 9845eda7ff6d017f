"""Arranges the steps of a run by thread and position, in a form in which two runs can be compared."""

from __future__ import annotations

from array import array
from typing import NamedTuple

from littlehorse._runs.calls.records import RunRecords, StepRecord
from littlehorse._runs.fallback.names import is_internal, role_by_name
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.dashboard.run_calls import run_calls
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import WfRun, WfRunId

OPEN, DONE, FAILED, EXCEPTED, STOPPED = range(5)
_STATES = {"COMPLETED": DONE, "ERROR": FAILED, "EXCEPTION": EXCEPTED, "HALTING": STOPPED, "HALTED": STOPPED}


class NodeKey(NamedTuple):
    """A node of a version."""

    thread_spec: str
    node: str
    kind: str


class ThreadTimes:
    """The steps of a ThreadRun by position. Times are in ms since the epoch; 0 = not yet, or unknown."""

    __slots__ = ("arrived", "ended", "nodes", "states")

    def __init__(self) -> None:
        self.nodes = array("i")
        self.arrived, self.ended = array("q"), array("q")
        self.states = bytearray()

    def __len__(self) -> int:
        return len(self.nodes)

    def put(self, position: int, node: int, arrived: int, ended: int, state: int) -> None:
        """Stores a step. Earlier steps that have not been read get the node number -1."""
        missing = position + 1 - len(self.nodes)
        if missing > 0:
            self.nodes.extend([-1] * missing)
            for times in (self.arrived, self.ended):
                times.extend([0] * missing)
            self.states.extend(bytes(missing))
        self.nodes[position], self.arrived[position] = node, arrived
        self.ended[position], self.states[position] = ended, state


class Recording:
    """The steps of one run. `is_complete` tells whether all have been read."""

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
        self._numbers: dict[NodeKey, int] = {}

    def add(self, records: RunRecords) -> None:
        """Adds the steps that have been read."""
        for key in sorted(records.steps):
            self._add_step(records.steps[key])
        for key, task in records.tasks.items():
            started = [(attempt.started, attempt.ended or 0) for attempt in task.attempts if attempt.started]
            if len(started) > 1 and key in records.steps:
                self.attempts[key] = started

    def _add_step(self, step: StepRecord) -> None:
        is_hidden = is_internal(step.node) or role_by_name(step.node) == "deadline"
        key = NodeKey(step.thread_spec, step.node, "nop" if is_hidden else step.kind)
        if key not in self._numbers:
            self._numbers[key] = len(self.keys)
            self.keys.append(key)
        if step.thread not in self.threads:
            self.threads[step.thread] = ThreadTimes()
        state = _STATES.get(step.status, OPEN)
        self.threads[step.thread].put(step.position, self._numbers[key], step.arrived, step.ended or 0, state)
        self.origins.update(dict.fromkeys(step.started_threads, step.key))
        if step.kind == "run_child_wf" and step.child_run:
            self.child_runs[step.key] = run_id_of(step.child_run)


def fetch_recording(client: ServerClient, id: WfRunId) -> Recording:
    """Returns the recording of a run after reading a further portion of its steps."""
    with run_calls(client, id) as calls:
        recording = Recording(calls.records.run)
        recording.add(calls.records)
        recording.is_complete = calls.is_complete
    return recording
