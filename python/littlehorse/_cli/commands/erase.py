"""`lh erase`: finds and deletes everything that is stored about a person.

A mention is an object that contains the value in some other place than the variable, so it may be about another person.
A shared key is a correlation key that may also have other people's events or readers. The events of a key can only be
deleted together, so such a key is reported and not deleted.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from itertools import accumulate

from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.erasure import HELD, SIGNED, PersonalData, erasure_result
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import find
from littlehorse._cli.parser import add_override
from littlehorse._connection.admin.admin_pb2 import (
    EraseWfRunsRequest,
    EraseWfRunsResponse,
    FindWfRunsByValueRequest,
    FindWfRunsByValueResponse,
    ListBackupsRequest,
    ListWebhooksRequest,
    ListWebhooksResponse,
    RepeatedSearch,
    ValueMention,
)
from littlehorse._connection.reads import all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.delete import delete_correlated_events
from littlehorse._operations.holds import list_holds
from littlehorse._operations.schedules import delete as delete_schedule
from littlehorse._runs.story.run_data import list_node_runs
from littlehorse._text.run_ids import is_signature_record, run_id_of, run_name
from littlehorse._values.readers.durations import second_text
from littlehorse.model import (
    COMPLETED,
    EXCEPTION,
    CorrelatedEventId,
    ExternalEventDefId,
    LHStatus,
    ListExternalEventsRequest,
    ListUserTaskRunRequest,
    ListWorkflowEventsRequest,
    SearchWfSpecRequest,
    WfRun,
    WfRunId,
    WfSpec,
)

# Runs that one call erases. Each call reads the whole change feed.
RUNS_AT_ONCE = 5_000
CALL_SECONDS = 600.0
# Maximum number of searches. Each finds the runs that have started during the previous search and deletion.
ROUNDS_MAX = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh erase`."""
    parser.description = (
        "Delete every run in which a variable has or had a value, in all workflows of the tenant, whatever its "
        "status: with its child runs, events, user tasks and changes, and with the schedules that would start more of "
        "them. Signed and held cases stay, and so does a child that another open run still needs. An input or field of "
        "that name counts too, unless the run has another value under the name. Other objects that contain the value "
        "are listed. The readers of the change feed get a notice. This cannot be undone: try it with --dry-run first."
    )
    parser.add_argument(
        "--where",
        type=_condition,
        required=True,
        metavar="VARIABLE=VALUE",
        help="e.g. customer=4711; customer.id=4711 looks into a JSON object, Struct or Map",
    )
    parser.add_argument("--mentions", action="store_true", help="also delete everything else that contains the value")
    parser.add_argument("--run", action="append", default=[], metavar="ID", help="also delete this run; repeatable")
    add_override(parser, "also delete signed cases whose retention has not ended")
    parser.add_argument("--dry-run", action="store_true", help="list what would be deleted, and delete nothing")


def erase(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls FindWfRunsByValue and EraseWfRuns until nothing is left."""
    variable, value = arguments.where
    chosen = map(run_id_of, arguments.run)
    request = FindWfRunsByValueRequest(variable=variable, value=value, with_mentions=arguments.mentions, wf_runs=chosen)
    found, overrides = PersonalData(), arguments.override_signatures
    if overrides and not connection.call(RPC.GetCallerProfile, Empty()).may_override_signatures:
        raise CliError("Erasing a signed case needs the right override-signatures. Nothing was deleted.")
    for number in range(ROUNDS_MAX):
        left = _find(connection, request)
        if number == 0:
            left.correlated_events.extend(_correlated_by(connection, variable, value))
            if unknown := set(arguments.run) - set(map(run_name, left.wf_runs)):
                raise CliError(f"There is no run {', '.join(sorted(unknown))}. Nothing was deleted.")
        _spare(connection, left, found, overrides)
        _describe(connection, left, found)
        is_left = bool(left.wf_runs or left.schedules or left.correlated_events or left.records)
        # Even if nothing is found, the backups may have runs that were deleted since.
        if not arguments.dry_run and (is_left or number == 0):
            _delete(connection, request, left, found, overrides, is_first=number == 0)
        if arguments.dry_run or not is_left:
            break
    else:
        raise CliError(
            f"Deleted {len(found.runs)} runs, but data with this value is still there after {ROUNDS_MAX} searches. "
            "Stop what creates it, or finish the upgrade of the cluster, and repeat the command."
        )
    webhooks: ListWebhooksResponse = connection.call_admin(RPC.ListWebhooks, ListWebhooksRequest())
    backups = connection.call_admin(RPC.ListBackups, ListBackupsRequest())
    return erasure_result(found, value, backups, [it.name for it in webhooks.webhooks], is_dry_run=arguments.dry_run)


def _condition(text: str) -> tuple[str, str]:
    variable, separator, value = text.partition("=")
    if not (variable and separator and value):
        raise argparse.ArgumentTypeError("write VARIABLE=VALUE, e.g. customer=4711")
    return variable, value


def _find(connection: Connection, first: FindWfRunsByValueRequest) -> FindWfRunsByValueResponse:
    """Returns all pages of the search as one."""
    request, found = FindWfRunsByValueRequest(), FindWfRunsByValueResponse()
    request.CopyFrom(first)
    while True:
        page: FindWfRunsByValueResponse = connection.call_admin(RPC.FindWfRunsByValue, request, CALL_SECONDS)
        found.MergeFrom(page)
        if not page.bookmark:
            return found
        request.bookmark = page.bookmark


def _spare(connection: Connection, left: FindWfRunsByValueResponse, found: PersonalData, overrides: bool) -> None:
    """Takes the runs that must stay out of a search (07/E-8160, E-8161, E-8171)."""
    runs = {run_name(id): id for id in left.wf_runs}
    reasons = {} if overrides else dict.fromkeys(left.signed_roots, SIGNED)
    for name, id in runs.items():
        if run_name(id.parent_wf_run_id) not in runs and _is_needed(connection, id):
            reasons[name] = f"the open run {run_name(id.parent_wf_run_id)} would fail without it"
    held = {hold.wf_run_id.id for hold in list_holds(connection.call)}
    reasons |= dict.fromkeys(held, HELD)
    found.kept = {}
    left.ClearField("wf_runs")
    for name, id in runs.items():
        if top := next((it for it in accumulate(name.split("_"), "{}_{}".format) if it in reasons), ""):
            found.kept[top if is_signature_record(id) else name] = reasons[top]
        else:
            left.wf_runs.append(id)
    if found.kept:  # the search has assumed that these runs go, but they may still need the events of their keys
        found.kept_keys.update(map(_event_name, left.correlated_events))
        left.ClearField("correlated_events")
    if overrides:
        found.signed_roots.update(set(left.signed_roots) - held)


def _is_needed(connection: Connection, id: WfRunId) -> bool:
    """Returns whether a run has a parent that is open or waits for a rescue, and that may still need its outcome."""
    if not id.HasField("parent_wf_run_id") or is_signature_record(id):
        return False
    run, parent = (find(connection, RPC.GetWfRun, it) for it in (id, id.parent_wf_run_id))
    if run is None or parent is None or not run.HasField("parent_trigger") or parent.status in (COMPLETED, EXCEPTION):
        return False
    # A rescue of the parent continues a child that has failed, even if the parent has caught that failure.
    if run.status not in (COMPLETED, EXCEPTION):
        return True
    nodes = list_node_runs(connection.call, parent.id)
    if waits := [node for node in nodes if node.wait_for_child_wf.child_wf_run_id == id]:
        return any(not node.HasField("end_time") for node in waits)
    wf_spec = find(connection, RPC.GetWfSpec, parent.wf_spec_id) or WfSpec()
    declared = (node for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    is_started = any(node.run_child_wf.child_wf_run_id == id for node in nodes)
    return is_started and any(node.HasField("wait_for_child_wf") for node in declared)


def _delete(
    connection: Connection,
    search: FindWfRunsByValueRequest,
    left: FindWfRunsByValueResponse,
    found: PersonalData,
    overrides: bool,
    *,
    is_first: bool,
) -> None:
    """Deletes the schedules first, so that they start no more runs. Keeps keys that have got an event meanwhile."""
    for schedule in left.schedules:
        delete_schedule(connection.call, schedule)
    events = []
    for name, event in {_event_name(id): id for id in left.correlated_events}.items():
        if (newest := find(connection, RPC.GetCorrelatedEvent, event)) is not None:
            if name in left.examined_ms and left.examined_ms[name] != newest.created_at.ToMilliseconds():
                found.events.discard(name)
                found.shared_keys.add(name)
                found.mentions["correlated-event", name] = "an event before its newest one"
                continue
            delete_correlated_events(connection.call, event)
        events.append(event)
    runs = list({run_name(id): id for id in left.wf_runs}.values())
    kept_roots = sorted({name.partition("_")[0] for name in found.kept})
    # There is always one call, because the server may have other records with the value.
    for start in range(0, max(len(runs), len(events), len(left.schedules), 1), RUNS_AT_ONCE):
        part = slice(start, start + RUNS_AT_ONCE)
        request = EraseWfRunsRequest(
            wf_runs=runs[part],
            correlated_events=events[part],
            schedules=left.schedules[part],
            variable=search.variable,
            value=search.value,
            overrides_signatures=overrides,
            repeated_search=RepeatedSearch(kept_roots=kept_roots) if is_first and start == 0 else None,
        )
        reply: EraseWfRunsResponse = connection.call_admin(RPC.EraseWfRuns, request, CALL_SECONDS)
        found.changes += reply.changes


def _correlated_by(connection: Connection, variable: str, value: str) -> Iterator[CorrelatedEventId]:
    """Yields the CorrelatedEvents with this key that a WfSpec awaits by this variable, also unclaimed ones."""
    names = set()
    for id in all_results(connection.call, RPC.SearchWfSpec, SearchWfSpecRequest()):
        wf_spec: WfSpec | None = find(connection, RPC.GetWfSpec, id)
        for thread in [] if wf_spec is None else wf_spec.thread_specs.values():
            waits = [node.external_event for node in thread.nodes.values()]
            names |= {it.external_event_def_id.name for it in waits if it.correlation_key.variable_name == variable}
    for name in sorted(names):
        event_id = CorrelatedEventId(key=value, external_event_def_id=ExternalEventDefId(name=name))
        if find(connection, RPC.GetCorrelatedEvent, event_id) is not None:
            yield event_id


def _describe(connection: Connection, left: FindWfRunsByValueResponse, found: PersonalData) -> None:
    """Adds the objects of a search to the report.

    The mentions of this search replace those of earlier searches. Shared keys stay in the report, because the run that
    connected them with the person may have been deleted since.
    """
    for id in left.wf_runs:
        if run_name(id) not in found.runs:
            found.runs[run_name(id)] = _cells(connection, id)
    found.events.update(map(_event_name, left.correlated_events))
    found.schedules.update(id.id for id in left.schedules)
    found.records.update(left.records)
    found.readers.update((_event_name(it.key), run_name(it.wf_run)) for it in left.readers)
    deleted = {"wf-run": found.runs, "correlated-event": found.events, "schedule": found.schedules}
    found.shared_keys.update(_event_name(it.correlated_event) for it in left.mentions if it.is_shared)
    found.shared_keys -= found.events
    found.mentions = {
        (kind, name): place
        for (kind, name), place in found.mentions.items()
        if kind == "correlated-event" and name in found.shared_keys
    }
    for mention in left.mentions:
        kind, name = _object_of(mention)
        if name not in deleted[kind]:
            found.mentions.setdefault((kind, name), mention.place)


def _cells(connection: Connection, id: WfRunId) -> list[str]:
    """Returns workflow, status and start of a run, and the numbers of its events and user tasks."""
    if is_signature_record(id):
        return ["", "only signatures", "", "0", "0"]
    received = all_results(connection.call, RPC.ListExternalEvents, ListExternalEventsRequest(wf_run_id=id))
    run: WfRun | None = find(connection, RPC.GetWfRun, id)
    if run is None:
        return ["", "only events" if received else "only changes", "", str(len(received)), "0"]
    thrown = all_results(connection.call, RPC.ListWorkflowEvents, ListWorkflowEventsRequest(wf_run_id=id))
    user_tasks = all_results(connection.call, RPC.ListUserTaskRuns, ListUserTaskRunRequest(wf_run_id=id))
    events = len(received) + len(thrown)
    status, start = LHStatus.Name(run.status), second_text(run.start_time)
    return [run.wf_spec_id.name, status, start, str(events), str(len(user_tasks))]


def _object_of(mention: ValueMention) -> tuple[str, str]:
    """Returns the kind and the id of the object, as `lh get` names them."""
    if mention.HasField("wf_run"):
        return "wf-run", run_name(mention.wf_run)
    if mention.HasField("schedule"):
        return "schedule", mention.schedule.id
    return "correlated-event", _event_name(mention.correlated_event)


def _event_name(id: CorrelatedEventId) -> str:
    return f"{id.key}/{id.external_event_def_id.name}"
