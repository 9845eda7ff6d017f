"""How a run was at an earlier step, who has signed it, and how users have corrected it: other values, and reruns."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import WfRunHistory, WfRunMoment
from littlehorse._connection.admin.scheduled_time import origin_text
from littlehorse._connection.reads import NOT_FOUND, PERMISSION_DENIED, all_results, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.correct.effects import describe_tasks, unreached
from littlehorse._runs.declared.schemas import variable_schema
from littlehorse._runs.failed_handlers import state_of
from littlehorse._runs.fallback.names import is_generated, is_internal, node_title
from littlehorse._runs.signatures import Signature, change_text, read_run_signatures, signer_text
from littlehorse._runs.story.program import variable_title
from littlehorse._runs.story.run_data import fetch_history
from littlehorse._runs.versions import version_of_rerun
from littlehorse._text.json_numbers import write_json
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import WRAPPED
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.schema_values import looks_wrapped, unwrapped
from littlehorse._web.dashboard.forms.signatures import shown_rows
from littlehorse._web.dashboard.gaps import omitting
from littlehorse._web.dashboard.json_view import DETAIL_TEXT_MAX, LIST_TEXT_MAX, to_json_value, truncate
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rescue_choices import is_outdated
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.catalog.signature_export import Selection, answer_texts, read_stored
from littlehorse.model import ListUserTaskRunRequest, NodeRunId, UserTaskRun, VariableValue, WfRunId, WfSpecId

_OPEN = ("STARTING", "RUNNING", "HALTING", "HALTED")


def run_history(client: ServerClient, wf_run_id: WfRunId, status: str) -> dict[str, Any]:
    """Returns the corrections of a run, the oldest first, its origin, reruns, failed handlers and trace."""
    history: WfRunHistory = client.call_admin(RPC.GetWfRunHistory, wf_run_id)
    has_blocked_handlers = any(handler.is_held for handler in history.failed_handlers)
    origin, latest = history.origin, history.corrections[-1:]
    kept = [sentence for it in latest for sentence in unreached(wf_run_id, it, client.call)]
    return {
        "corrections": [
            {
                "name": it.name,
                "thread": it.thread_run_number,
                "before": to_json_value(it.before, LIST_TEXT_MAX),
                "value": to_json_value(it.value, LIST_TEXT_MAX),
                "time": to_json_value(it.time),
                "principal": it.principal,
                "tasks": describe_tasks(it) + (kept if it in latest else []),
            }
            for it in history.corrections
        ],
        "isCancelling": status in _OPEN and any(it.HasField("cancellation") for it in history.interventions),
        "starter": history.starter.name,
        "forcedChanges": len(history.forced_changes),
        "origin": {"run": run_name(origin.wf_run_id), "step": node_title(origin.node_name)}
        if history.HasField("origin")
        else None,
        "scheduled": origin_text(history.scheduled) if history.HasField("scheduled") else None,
        "reruns": [run_name(id) for id in history.reruns],
        "failedHandlers": [
            {
                "event": handler.event.partition("/")[0],
                "message": truncate(handler.message, LIST_TEXT_MAX),
                "time": handler.failed_ms,
                "isHeld": handler.is_held,
                "state": state_of(handler, status, history).value,
            }
            for handler in history.failed_handlers
        ],
        "canMoveHandlers": has_blocked_handlers and is_outdated(client.call, wf_run_id),
        "trace": {"id": history.trace_id, "url": history.trace_url or None} if history.trace_id else None,
    }


def editable_value(client: ServerClient, version: WfSpecId, name: str, stored: VariableValue) -> VariableValue:
    """Returns a variable as a user would type it in a correction: a union as JSON without its wrapper."""
    schema = variable_schema(client.call, client.wf_spec(version), name) if looks_wrapped(stored) else None
    if not (schema and schema.get(WRAPPED)):
        return stored
    return VariableValue(json_obj=write_json(unwrapped(read_json(stored.json_obj))))


def view_moment(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns how the run `id` was when `thread` entered the step `position`: variables, and where its threads were."""
    step = NodeRunId(
        wf_run_id=query.run_id(),
        thread_run_number=query.number("thread", 0),
        position=query.number("position", 0),
    )
    moment: WfRunMoment = client.call_admin(RPC.GetWfRunMoment, step)
    version = client.call(RPC.GetNodeRun, step).wf_spec_id
    program = client.program(version)
    return {
        "variables": [
            {
                "name": name,
                "thread": variable.id.thread_run_number,
                "value": to_json_value(editable_value(client, version, name, variable.value), DETAIL_TEXT_MAX),
            }
            for variable in moment.variables
            if (name := variable_title(program, variable.id.name)) is not None
        ],
        "places": [
            {"thread": place.thread_run_number, "position": place.position, "title": node_title(place.node_name)}
            for place in moment.places
            if not is_internal(place.node_name)
        ],
        "rerunVersion": version_of_rerun(client.call, client.call(RPC.GetWfRun, step.wf_run_id).wf_spec_id),
        "unknown": [name for name in moment.unknown_variables if not is_generated(name)],
    }


def view_signatures(client: ServerClient, query: Query) -> dict[str, object]:
    """Returns the latest signatures of the run `id`, and all changes."""
    id = query.run_id()
    request = ListUserTaskRunRequest(wf_run_id=id)
    tasks: list[UserTaskRun] = []
    with omitting("user tasks and their signatures"):
        tasks = all_results(client.call, RPC.ListUserTaskRuns, request)
    found = read_run_signatures(client.call, tasks, fetch_history(client.call, id))
    forced = [{"text": change_text(change), "time": change.time_ms} for change in found.changes]
    exported = _count_exported(client, id, len(found.signatures) + 1)
    return {
        "signatures": [_signature(signature) for signature in found.signatures],
        "hasMore": found.has_more or (exported or 0) > len(found.signatures),
        "canExport": exported is not None,
        "warning": found.warning(),
        "changes": [*forced, *({"text": text, "time": None} for text in found.difference_texts())],
    }


def _count_exported(client: ServerClient, id: WfRunId, most: int) -> int | None:
    """Counts the export's signatures, with those of child runs and earlier generations; None if it is forbidden."""
    with ignoring(PERMISSION_DENIED):
        with ignoring(NOT_FOUND):
            return len(read_stored(client.call, Selection(run=id), b"", most)[0])
        return 0
    return None


def _signature(signature: Signature) -> dict[str, object]:
    form = signature.form
    shown = shown_rows(form) if form.has_recorded_values else ()
    return {
        "task": form.task.id.user_task_guid,
        "signer": signer_text(form.signature),
        "group": form.task.user_group,
        "time": form.signature.time_ms,
        "values": [_named(row.path, VariableValue(str=row.text)) | {"file": row.file} for row in shown],
        "answer": [_named(name, VariableValue(str=text)) for name, text in answer_texts(form).items()],
        "isRefused": bool(form.repeated_as),
        "isChanged": signature.is_changed(),
    }


def _named(name: str, value: VariableValue) -> dict[str, object]:
    return {"name": name, "value": to_json_value(value, DETAIL_TEXT_MAX)}
