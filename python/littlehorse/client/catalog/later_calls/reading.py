"""Fetches the calls of a case and of its reruns with the caller's rights, so that masks apply."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._connection.admin.legal_holds_pb2 import HeldItem, ReadHeldHistoryRequest
from littlehorse._connection.reads import ABSENT_CODES, PERMISSION_DENIED, Call, all_results, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.arguments import Argument, written_arguments
from littlehorse._runs.fallback.names import is_generated, is_renewal, node_title
from littlehorse._runs.form_json import finite
from littlehorse._runs.story.run_data import PAGE_SIZE, fetch_history, list_node_runs
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.client.catalog.schemas import to_exact_json
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    ListTaskRunsRequest,
    ListWorkflowEventsRequest,
    NodeRun,
    SearchWfRunRequest,
    TaskRun,
    VariableValue,
    WfRun,
    WfRunId,
)

_SINGLE_TASKS_MAX = 3
"""Up to this number, the tasks of a run are fetched one by one, because their list also has all earlier ones."""

type _Contents = dict[tuple[str, int], VariableValue]
"""Those of emitted events, by their names and numbers."""


class RecordedCall(NamedTuple):
    """A task, the start of a run, or an event. `arguments` is None if they are not stored, or are forbidden."""

    time_ms: int
    run: str
    name: str
    arguments: dict[str, object] | None
    has_failed: bool
    child: str = ""
    """The run that it has started."""


class Gap(NamedTuple):
    """Calls that may have been made until a time, and that cannot be read."""

    until_ms: float
    reason: str


class UnansweredForm(NamedTuple):
    """A form that is open, has timed out or was cancelled."""

    id: str
    opened_ms: int


@dataclass(slots=True)
class CaseCalls:
    """What can be read of the calls of a case."""

    calls: list[RecordedCall] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    reruns: dict[str, int] = field(default_factory=dict)
    """The times at which its reruns began, by their ids. What they have of earlier times is a copy."""
    start_ms: int = 0
    """Earlier signatures belong to a deleted case with the same id."""
    unanswered: list[UnansweredForm] = field(default_factory=list)


def held_items(call: Call, root: WfRunId) -> Iterator[HeldItem]:
    """Yields what legal holds have kept of a run and its descendants."""
    request = ReadHeldHistoryRequest(wf_run_id=root)
    while True:
        page = call(RPC.ReadHeldHistory, request)
        yield from page.items
        if not page.next:
            return
        request.start = page.next


def read_calls(call: Call, root: str, since_ms: int) -> CaseCalls:
    """Returns the calls from a time on. Raises grpc.RpcError."""
    reader = _Reader(call, root, since_ms)
    reader.read()
    return reader.case


class _Reader:
    def __init__(self, call: Call, root: str, since_ms: int) -> None:
        self.case = CaseCalls()
        self._call, self._root, self._since_ms = call, root, since_ms
        self._names = [root]
        """The runs to read, in the order in which they were found."""
        self._known = {root}
        self._ends_ms: dict[str, int] = {}
        """When the children have returned their results."""
        self._rerun_names: set[str] = set()
        self._has_searched = False
        self._held: dict[str, defaultdict[str, list[HeldItem]]] = {}

    def read(self) -> None:
        for name in self._names:
            reason = f"the caller may not read the run {name}"
            with ignoring(PERMISSION_DENIED):
                if (run := find(self._call, RPC.GetWfRun, run_id_of(name))) is not None:
                    with ignoring(*ABSENT_CODES):
                        self._read_run(name, run)
                        continue
                else:
                    reason = f"the run {name} has been deleted"
            self.case.gaps.append(Gap(self._ends_ms.get(name, math.inf), reason))

    def _add_runs(self, ids: Iterable[WfRunId]) -> None:
        found = [name for name in dict.fromkeys(map(run_name, ids)) if name not in self._known]
        self._names += found
        self._known.update(found)

    def _read_run(self, name: str, run: WfRun) -> None:
        history, since_ms = fetch_history(self._call, run.id), self._since_ms
        if name in self._rerun_names:
            since_ms = self.case.reruns[name] = run.start_time.ToMilliseconds()
        elif name == self._root and not history.HasField("origin"):
            self.case.start_ms = run.start_time.ToMilliseconds()
        self._rerun_names.update(map(run_name, history.reruns))
        self._add_runs(history.reruns)
        if name == self._root or name in self._rerun_names:
            with ignoring(PERMISSION_DENIED):  # the steps name the children too
                search = SearchWfRunRequest(parent_wf_run_id=run.id, show_full_tree=True, limit=PAGE_SIZE)
                self._add_runs(all_results(self._call, RPC.SearchWfRun, search))
                self._has_searched = True
        nodes, held = list_node_runs(self._call, run.id), self._held_of(name, run)
        nodes += (item.node_run for item in held if item.HasField("node_run"))
        for node in nodes:
            if node.run_child_wf.child_wf_run_id.HasField("parent_wf_run_id") and not is_renewal(node.node_name):
                self._add_runs([node.run_child_wf.child_wf_run_id])
            if node.HasField("wait_for_child_wf") and node.HasField("end_time") and not node.failures:
                self._ends_ms[run_name(node.wait_for_child_wf.child_wf_run_id)] = node.end_time.ToMilliseconds()
        later = [it for it in nodes if it.arrival_time.ToMilliseconds() >= since_ms and it.node_name != ACTIVATION_NODE]
        later.sort(key=lambda it: (it.arrival_time.ToNanoseconds(), it.id.position))
        tasks = self._tasks(run.id, later) | {it.task_run.id.task_guid: it.task_run for it in held}
        events = self._emitted(run.id, later)
        self.case.calls += filter(None, (_recorded(name, node, tasks, events) for node in later))
        self.case.gaps += _independent_runs(later)
        self.case.unanswered += _unanswered_forms(nodes)

    def _held_of(self, name: str, run: WfRun) -> list[HeldItem]:
        """Returns what is left of the earlier generations of a run."""
        if not _has_continued(run):
            return []
        root = name.partition("_")[0]
        if root not in self._held:
            self._held[root] = defaultdict(list)
            with ignoring(*ABSENT_CODES):
                for item in held_items(self._call, WfRunId(id=root)):
                    self._held[root][run_name(item.wf_run_id)].append(item)
        held = self._held[root][name]
        oldest = next((it.wf_run for it in held if it.HasField("wf_run")), run)
        if _has_continued(oldest):
            reason = f"the run {name} has continued as new, which has deleted its earlier steps"
            self.case.gaps.append(Gap(oldest.thread_runs[0].start_time.ToMilliseconds(), reason))
        if not self._has_searched:
            self.case.gaps.append(Gap(math.inf, f"the caller may not list the earlier children of {name}"))
        return held

    def _tasks(self, id: WfRunId, nodes: list[NodeRun]) -> dict[str, TaskRun]:
        ids = [node.task.task_run_id for node in nodes if node.task.HasField("task_run_id")]
        if len(ids) > _SINGLE_TASKS_MAX:
            with ignoring(PERMISSION_DENIED):  # a single task needs only the right to read its run
                listed = all_results(self._call, RPC.ListTaskRuns, ListTaskRunsRequest(wf_run_id=id, limit=PAGE_SIZE))
                return {task.id.task_guid: task for task in listed}
        found = (find(self._call, RPC.GetTaskRun, it, PERMISSION_DENIED) for it in ids)
        return {task.id.task_guid: task for task in found if task is not None}

    def _emitted(self, id: WfRunId, nodes: list[NodeRun]) -> _Contents:
        if any(node.throw_event.HasField("workflow_event_id") for node in nodes):
            with ignoring(PERMISSION_DENIED):
                events = all_results(self._call, RPC.ListWorkflowEvents, ListWorkflowEventsRequest(wf_run_id=id))
                return {(it.id.workflow_event_def_id.name, it.id.number): it.content for it in events}
        return {}


def _recorded(run: str, node: NodeRun, tasks: dict[str, TaskRun], events: _Contents) -> RecordedCall | None:
    """Returns the call of a step; None if it makes none."""
    name, inputs = node_title(node.node_name), None
    if node.task.HasField("task_run_id"):
        if task := tasks.get(node.task.task_run_id.task_guid):
            name, inputs = task.task_def_id.name, [(it.var_name, it.value) for it in task.input_variables]
    elif node.run_child_wf.HasField("child_wf_run_id") and not is_renewal(node.node_name):
        name, inputs = node.run_child_wf.wf_spec_id.name, sorted(node.run_child_wf.inputs.items())
    elif node.throw_event.HasField("workflow_event_id"):
        id = node.throw_event.workflow_event_id
        content = events.get((id.workflow_event_def_id.name, id.number))
        inputs = None if content is None else [("content", content)]
    elif not (node.HasField("throw_event") and name.startswith("send-")):  # a sender does not store the content
        return None
    arguments = None if inputs is None else _json_of(inputs)
    child = run_name(node.run_child_wf.child_wf_run_id) if node.HasField("run_child_wf") else ""
    has_failed = node.status in (ERROR, EXCEPTION)
    return RecordedCall(node.arrival_time.ToMilliseconds(), run, name, arguments, has_failed, child)


def _independent_runs(nodes: list[NodeRun]) -> Iterator[Gap]:
    """Yields a gap for each started run that is a case of its own. It concerns the forms that had opened by then."""
    for node in nodes:
        id = node.run_child_wf.child_wf_run_id
        if id.id and not id.HasField("parent_wf_run_id") and not is_renewal(node.node_name):
            yield Gap(node.arrival_time.ToMilliseconds(), f"{run_name(id)} is an independent run")


def _unanswered_forms(nodes: list[NodeRun]) -> Iterator[UnansweredForm]:
    for node in nodes:
        if node.HasField("user_task") and node.status != COMPLETED:
            id = f"{run_name(node.id.wf_run_id)}/{node.user_task.user_task_run_id.user_task_guid}"
            yield UnansweredForm(id, node.arrival_time.ToMilliseconds())


def _has_continued(run: WfRun) -> bool:
    """Only the first generation starts with its run."""
    return any(main.start_time.ToNanoseconds() > run.start_time.ToNanoseconds() for main in run.thread_runs[:1])


def _json_of(inputs: Iterable[Argument]) -> dict[str, object]:
    return {name: finite(to_exact_json(value)) for name, value in written_arguments(inputs) if not is_generated(name)}
