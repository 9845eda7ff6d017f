"""Fetches all runs of a case, with the earlier generations that a legal hold has kept."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from littlehorse._connection.admin.admin_pb2 import WfRunHistory
from littlehorse._connection.admin.legal_holds_pb2 import HeldItem, LegalHold
from littlehorse._connection.reads import NOT_FOUND, PERMISSION_DENIED, Call, all_results, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._operations.holds import list_holds
from littlehorse._runs.fallback.names import is_renewal
from littlehorse._runs.story.inputs import fetch_inputs
from littlehorse._runs.story.run_data import PAGE_SIZE, RunData, fetch_history, fetch_run_data, with_programs
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.client.catalog.later_calls.reading import held_items
from littlehorse.client.catalog.signature_export import ExportPage, Selection, read_pages
from littlehorse.model import SearchWfRunRequest, VariableValue, WfRunId


@dataclass(slots=True)
class CaseRun:
    """A run of a case. `earlier` has its generations before it has continued as new, by their numbers from 0."""

    data: RunData
    history: WfRunHistory
    inputs: list[tuple[str, VariableValue]]
    schemas: Mapping[str, Any]
    """Those of its version; none if the caller may not read that."""
    earlier: dict[int, RunData] = field(default_factory=dict)


@dataclass(slots=True)
class Case:
    """What the caller may read of a case. `omissions` has a sentence for each part that is missing."""

    root: WfRunId
    runs: list[CaseRun] = field(default_factory=list)
    signatures: list[ExportPage] = field(default_factory=lambda: [ExportPage([], b"")])
    holds: list[LegalHold] = field(default_factory=list)
    held_files: dict[str, bytes] = field(default_factory=dict)
    """The files that the forms of earlier generations have shown, by their SHA-256."""
    omissions: list[str] = field(default_factory=list)


def read_case(call: Call, id: WfRunId) -> Case:
    """Fetches the case of a run. Raises grpc.RpcError if nothing is left of it, or the caller may not read its root."""
    case = Case(WfRunId(id=run_name(id).partition("_")[0]))
    if find(call, RPC.GetWfRun, case.root) is None:
        list_holds(call, case.root)  # refuses a case of which nothing is left
    with _unless_forbidden(case, "its legal holds"):
        case.holds = list_holds(call, case.root)
    with _unless_forbidden(case, "its signatures"), ignoring(NOT_FOUND):
        case.signatures = list(read_pages(call, Selection(case.root)))
    held: defaultdict[str, list[HeldItem]] = defaultdict(list)
    if any(not hold.HasField("lifted") for hold in case.holds):
        with _unless_forbidden(case, "the history that its legal hold has kept"):
            for item in held_items(call, case.root):
                held[run_name(item.wf_run_id)].append(item)
                case.held_files.update(item.shown_files)
    waiting = [case.root.id]
    with _unless_forbidden(case, "the list of its child runs, so only those that its steps name are included"):
        search = SearchWfRunRequest(parent_wf_run_id=case.root, show_full_tree=True, limit=PAGE_SIZE)
        waiting += map(run_name, all_results(call, RPC.SearchWfRun, search))
    known = set(waiting)
    for name in waiting:  # the list grows by the children that only a step names
        run = _read_run(call, case, name, held[name])
        started = [] if run is None else [it for data in (*run.earlier.values(), run.data) for it in _children(data)]
        waiting += (child for child in dict.fromkeys(started) if child not in known)
        known.update(started)
    return case


@contextmanager
def _unless_forbidden(case: Case, part: str) -> Iterator[None]:
    with ignoring(PERMISSION_DENIED):
        yield
        return
    case.omissions.append(f"The person who exported the case may not read {part}.")


def _children(data: RunData) -> list[str]:
    started = (node.run_child_wf for node in data.nodes if not is_renewal(node.node_name))
    names = (run_name(it.child_wf_run_id) for it in started if it.HasField("child_wf_run_id"))
    # A step may also start a run without a parent, which is a case of its own.
    return [name for name in names if name.startswith(f"{run_name(data.run.id)}_")]


def _read_run(call: Call, case: Case, name: str, held: list[HeldItem]) -> CaseRun | None:
    """Adds a run to the case, or the reason why it is missing."""
    id = run_id_of(name)
    with _unless_forbidden(case, f"the run {name}"):
        with ignoring(NOT_FOUND):
            data = fetch_run_data(call, id, archived_threads=0)
            wf_spec = find(call, RPC.GetWfSpec, data.run.wf_spec_id, PERMISSION_DENIED)
            inputs = [] if wf_spec is None else fetch_inputs(call, id, wf_spec).shown()
            run = CaseRun(data, fetch_history(call, id), inputs, {} if wf_spec is None else schemas_of(wf_spec))
            _add_held(call, run, held)
            case.omissions += (f"The person who exported {name} may not read {part}." for part in data.forbidden)
            case.omissions += (f"The run {name} has continued as new, which has deleted {it}." for it in _gaps(run))
            case.runs.append(run)
            return run
        case.omissions.append(f"The run {name} has been deleted.")
    return None


def _gaps(run: CaseRun) -> Iterator[str]:
    """Names the history that a run has dropped while it had no hold. Only the first generation starts with the run."""
    oldest = run.earlier[min(run.earlier)].run if run.earlier else run.data.run
    for main in oldest.thread_runs[:1]:
        if main.start_time != oldest.start_time and 0 not in run.earlier:
            yield f"its steps before {main.start_time.ToJsonString()}"


def _add_held(call: Call, run: CaseRun, items: list[HeldItem]) -> None:
    """Adds what a hold has kept. All generations share the events, because a run passes its latest ones on."""
    run.data.events += (item.external_event for item in items if item.HasField("external_event"))
    for item in items:
        if item.HasField("wf_run"):
            run.earlier[item.generation] = RunData(item.wf_run, events=run.data.events, thrown=run.data.thrown)
    for item in items:
        # The run may be continuing as new right now, so that its own item is still missing.
        data = run.earlier.get(item.generation, run.data)
        data.nodes += [item.node_run] * item.HasField("node_run")
        data.tasks += [item.task_run] * item.HasField("task_run")
        data.user_tasks += [item.user_task_run] * item.HasField("user_task_run")
        data.variables += [item.variable] * item.HasField("variable")
    for data in run.earlier.values():
        with_programs(call, data)
