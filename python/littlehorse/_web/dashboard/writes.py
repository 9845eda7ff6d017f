"""Executes changes: requests of the contract, which the page sends in protobuf's JSON format."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from google.protobuf import json_format
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct

from littlehorse._connection.admin.client import request_class
from littlehorse._connection.admin.struct_form import InvalidStruct, from_struct, to_struct
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc import Rpc
from littlehorse._operations import cancel, delete, forms, holds, queues, repairs, schedules, stop
from littlehorse._operations.migrate.stored_plans import put_plans_of_failed_runs
from littlehorse._operations.refusal import OperationRefused
from littlehorse._operations.rescue import execution, planning
from littlehorse._operations.rescue.requests import rescue_plan
from littlehorse._process.loggers import logger_of
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.replays import lines_of, refusal_of
from littlehorse._web.dashboard.forms import (
    FORMS,
    FormInput,
    bulk_corrections,
    changed_values,
    delete_schedule,
    switch_view,
)
from littlehorse._web.dashboard.graph import inputs_of
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError, as_json
from littlehorse._web.dashboard.run_pages import chosen_version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views.repairs import search_of
from littlehorse.model import STR, TIMESTAMP, RescueThreadRunRequest, VariableDef, VariableValue, WfSpec

logger = logger_of(__name__)

# The operations that pages ask for, by the RPC whose request they send. The rescue has a body of its own.
_OPERATIONS: dict[str, Callable[[Call, Any], Message | None]] = {
    "AssignUserTaskRun": forms.assign,
    "CancelWfRun": cancel.execute,
    "ChangeInboxTask": forms.change_in_inbox,
    "DeleteCorrelatedEvent": lambda call, request: delete.delete_correlated_events(call, request.id),
    "DeleteScheduledWfRun": lambda call, request: delete_schedule(call, request.id),
    "LiftLegalHold": holds.lift,
    "PauseTask": lambda call, request: queues.pause(call, request.task),
    "PlaceLegalHold": holds.place,
    "PurgeTask": queues.purge_part,
    "ResumeTask": lambda call, request: queues.resume(call, request.task),
    "ResumeWfRun": lambda call, request: stop.resume(call, request.wf_run_id, request.thread_run_number),
    "RetryTaskNow": queues.retry_part,
    "RetryWfRunNow": queues.retry_part,
    "ScheduleWf": schedules.create,
    "StopWfRun": lambda call, request: stop.stop(call, request.wf_run_id, request.thread_run_number),
}
# The requests of pages that are forwarded as they are. A page that needs another one must add it here.
FORWARDED_RPCS = (
    "AcknowledgeCause",
    "CompleteUserTaskRun",
    "DeleteNotificationChannel",
    "DeleteSavedView",
    "PutCorrelatedEvent",
    "PutExternalEvent",
    "PutNotificationChannel",
    "PutPerson",
    "PutSavedView",
    "PutUserTaskRunComment",
    "RunWf",
    "SaveUserTaskRunProgress",
    "TestNotificationChannel",
)
RPCS = (*FORWARDED_RPCS, *_OPERATIONS, "RescueThreadRun")
# The log contains the ids of changed objects, but no contents.
_LOG_LENGTH_MAX = 200
# Fields of repairs, which have no message in the contract.
_LOGGED_FIELDS = ("id", "wf_spec", "does", "state", "runs")


def write(client: ServerClient, rpc: str, body: bytes, user: str) -> bytes:
    """Calls the RPC and returns its response as JSON. Raises RequestError for an invalid request, and grpc.RpcError."""
    if rpc in ("CreateRepair", "ChangeRepair"):
        request = repair_of(client, body) if rpc == "CreateRepair" else _parse(body, Struct())
        # Filters may contain masked values, so they are not logged.
        summary = " ".join(
            f"{name}={value}" for name, value in MessageToDict(request).items() if name in _LOGGED_FIELDS
        )
        logger.info("%s asks for %s of %s", user, rpc, ascii(summary)[1:-1][:_LOG_LENGTH_MAX])
        try:
            message = from_struct(request, request_class(rpc))
        except InvalidStruct as error:
            raise RequestError(400, "INVALID_ARGUMENT", str(error)) from error
        if "variables" in request:  # a Struct cannot carry their type notes
            for name, value in _rerun_values(client, MessageToDict(_parse(body, Struct()))).items():
                message.variables[name].CopyFrom(value)
        execute = repairs.create if rpc == "CreateRepair" else repairs.change
        return as_json(MessageToDict(to_struct(execute(client.call, message))))
    if rpc not in RPCS:
        raise RequestError(404, "not found", f"The dashboard cannot call {rpc[:50]!r}.")
    if rpc == "RescueThreadRun":
        try:
            return as_json(MessageToDict(_rescue(client, body, user)))
        except OperationRefused as refusal:
            raise RequestError(409, "FAILED_PRECONDITION", str(refusal)) from refusal
    request = _parse(body, request_class(rpc)())
    logger.info("%s asks for %s of %s", user, rpc, _object_of(request))
    response = _OPERATIONS[rpc](client.call, request) if rpc in _OPERATIONS else client.call(Rpc(rpc), request)
    return as_json({} if response is None else MessageToDict(response))


def _rescue(client: ServerClient, body: bytes, user: str) -> Any:
    """Retries the step at which the failure of a run began, or skips the step of the thread that the request names.

    Beside the fields of the contract's request, the body may have `force`, `migrate`, `skipsOrigin` and
    `overrideSignatures`, or `dismiss`.
    With `preview`, the response has the `lines` that say what the latest version would do, and its `refusal`.
    """
    fields = MessageToDict(_parse(body, Struct()))
    force = fields.pop("force", False) is True
    migrate = fields.pop("migrate", False) is True
    skips_origin = fields.pop("skipsOrigin", False) is True
    override_signatures = fields.pop("overrideSignatures", False) is True
    dismiss = fields.pop("dismiss", False) is True
    preview = fields.pop("preview", False) is True
    request = _parse(json.dumps(fields).encode(), RescueThreadRunRequest())
    logger.info("%s asks for RescueThreadRun of %s", user, _object_of(request))
    if preview:
        return _preview(client, request)
    if dismiss:
        return execution.dismiss_handlers(client.call, request.wf_run_id)
    options = planning.Options(force=force, migrate=migrate, override_signatures=override_signatures)
    if skips_origin:
        options = replace(options, skip="origin")
    elif request.skip_current_node:
        options = replace(options, skip="own", thread=request.thread_run_number)
    return execution.execute(client.call, planning.plan(client.call, request.wf_run_id, options)).run


def _preview(client: ServerClient, request: RescueThreadRunRequest) -> Struct:
    refusal = rescue_plan(client.call, request.wf_run_id, migrate=True).refusal
    force = bool(refusal)
    status = execution.preview_rescue(client.call, request.wf_run_id, force=force)
    needs_force = status.reports[0].needs_force if refusal_of(status) else force
    preview = Struct()
    preview.update({"lines": lines_of(status), "refusal": refusal_of(status) or refusal, "needsForce": needs_force})
    return preview


def submit(client: ServerClient, rpc: str, body: bytes, user: str, attempt: str = "") -> bytes:
    """Submits a form: `request` in protobuf's JSON format, with the fields of `FormInput`. Raises like `write`.

    `switch` changes nothing. Its `request` has the parameters of `switch_view`.
    """
    if rpc not in FORMS and rpc != "switch":
        raise RequestError(404, "not found", f"There is no form for {rpc[:50]!r}.")
    try:
        content = json.loads(body)
        form = replace(FormInput.from_json(content), attempt=attempt)
        request = Struct() if rpc == "switch" else request_class(rpc)()
        json_format.ParseDict(content["request"], request)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError, json_format.ParseError) as error:
        raise RequestError(400, "bad request", f"This is not a form for {rpc}: {error}") from error
    if rpc == "switch":
        return as_json(switch_view(client, Query({name: [str(it)] for name, it in request.items()}), form))
    logger.info("%s asks for %s of %s", user, rpc, _object_of(request))
    return as_json(MessageToDict(FORMS[rpc](client, Rpc(rpc), request, form)))


def repair_of(client: ServerClient, body: bytes) -> Struct:
    """Converts `does`, `skips` and `filter`, which has the fields of a list of runs, to a CreateRepair request.

    It may also have `migrates`, `force`, and a form `task`.
    `rerun` also has the `step` to begin with, and other values as the fields of a `FormInput`.
    Alternatively, `runs` has the ids of selected runs, and `workflow` their workflow if they have only one. Together
    with `filter`, `runs` are those that its plan has listed.
    """
    arguments = MessageToDict(_parse(body, Struct()))
    if "runs" in arguments and "filter" not in arguments:
        selection = Struct()
        selection.update(
            {"wf_spec": arguments.get("workflow"), "does": arguments.get("does"), "runs": arguments["runs"]}
        )
        return selection
    fields = arguments.get("filter")
    if not isinstance(fields, dict) or not all(isinstance(value, str) for value in fields.values()):
        raise RequestError(400, "bad request", "filter must have the fields of a list of runs, which are text.")
    query = Query({name: [value] for name, value in fields.items()})
    is_listed = "runs" in arguments
    if is_listed and not arguments["runs"]:
        raise RequestError(400, "bad request", "runs must have the ids of runs.")
    search = {"status": query.text("status")} if is_listed else MessageToDict(search_of(client, query))
    request = Struct()
    request.update(
        {
            "wf_spec": query.required_text("workflow"),
            "does": str(arguments.get("does", "")),
            "node": query.text("step"),
            "cause": query.text("cause"),
            "skips": arguments.get("skips") is True,
            "search": {name: value for name, value in search.items() if name != "status"},
        }
    )
    request.update({choice: True for choice in ("migrates", "force") if arguments.get(choice) is True})
    if "task" in arguments:
        request.update({"task": _task_filter(client, arguments["task"]), "previews": True})
    if arguments.get("migrates") is True:
        status = search.get("status", "") if arguments.get("does") == "rerun" else "RUNNING"
        put_plans_of_failed_runs(client.call, query.text("workflow"), status)  # runs without a plan are reported
    if arguments.get("does") == "cancel" or search.get("status") == "EXCEPTION":
        request.update({"search": search})
    if arguments.get("does") == "rerun":
        spec = chosen_version(client, query.text("workflow"), query.text("version"))
        values = _rerun_values(client, arguments)
        variables = {name: MessageToDict(value) for name, value in values.items()}
        request.update({"search": search, "variables": variables})
        if arguments.get("step") or "task" not in arguments:
            request.update({"step": _step_name(spec, str(arguments.get("step")))})
    if is_listed:
        request.update({"runs": arguments["runs"], "search": {}, "node": "", "cause": ""})
    return request


def _rerun_values(client: ServerClient, arguments: Mapping[str, Any]) -> dict[str, VariableValue]:
    """Returns the new values in the arguments of `repair_of`."""
    query = Query({name: [value] for name, value in arguments["filter"].items()})
    spec = chosen_version(client, query.text("workflow"), query.text("version"))
    declared = (variable.var_def for variable in inputs_of(spec))
    return bulk_corrections(client, declared, spec, FormInput.from_json(arguments))


def _task_filter(client: ServerClient, form: object) -> dict[str, Any]:
    """Converts the fields `name`, `since`, `until` and `where` of a `FormInput` to those of a TaskFilter."""
    types = {"name": STR, "since": TIMESTAMP, "until": TIMESTAMP, "where": STR}
    declared = (VariableDef(name=name, type_def={"primitive_type": kind}) for name, kind in types.items())
    values = changed_values(client, declared, FormInput.from_json(form if isinstance(form, dict) else {}))
    name, since, until, where = (values.get(field, VariableValue()) for field in types)
    return {
        "name": name.str,
        "since_ms": since.utc_timestamp.ToMilliseconds(),
        "until_ms": until.utc_timestamp.ToMilliseconds(),
        "where": [where.str] if where.str else [],
    }


def _step_name(spec: WfSpec, node: str) -> str:
    """Returns the name of a node without its number, which differs between versions, unless that is ambiguous.

    Raises RequestError if there is no such node.
    """
    names = [name for thread in spec.thread_specs.values() for name in thread.nodes]
    if node not in names:
        raise RequestError(400, "no step", "Choose the step from which the runs are repeated.")
    return node_title(node) if sum(node_title(name) == node_title(node) for name in names) == 1 else node


def _parse(body: bytes, request: Any) -> Any:
    try:
        return json_format.Parse(body, request)
    except (json_format.ParseError, UnicodeDecodeError, RecursionError) as error:
        raise RequestError(400, "bad request", f"This is not a {type(request).__name__}: {error}") from error


def _object_of(request: Any) -> str:
    """Returns the ids and names in a request, on one line."""
    parts = [
        f"{field.name}={value!s}".replace("\n", " ").strip()
        for field, value in request.ListFields()
        if field.name.endswith(("id", "name", "number", "node")) or field.name == "task"
    ]
    return ascii(" ".join(parts))[1:-1][:_LOG_LENGTH_MAX] or "nothing"
