"""The verb `send`: sends an event to one run, or to all that wait for its key."""

from __future__ import annotations

import argparse
import sys
from typing import Any

import grpc
from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display import show
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import note_ignored, parse_annotated, parse_wf_run_id
from littlehorse._cli.lookup import find
from littlehorse._cli.parser import whole_number
from littlehorse._connection.event_ids import OTHER_CONTENT, SENT_BEFORE
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.event_types import own_event_types, reads_untyped, with_own_type
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._operations.events import plan_for_key, plan_for_run
from littlehorse._runs.declared.schemas import (
    common_event_schema,
    event_schema_in,
    event_waits,
    fetch_receivers,
    fetch_version,
)
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.run_ids import run_name
from littlehorse._values.notes.senders import typed_by_person
from littlehorse.client.keys import id_of_event
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    CorrelatedEvent,
    ExternalEvent,
    ExternalEventDef,
    ExternalEventDefId,
    ExternalEventId,
    LHStatus,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    TypeDefinition,
    VariableType,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)

_TIME_SCHEMA = {"type": "string", "format": "date-time"}
"""With a schema, a time is sent with its offset, which a TIMESTAMP alone would lose."""
_EVENT_ID_HELP = "id of this one event: repeating the command then has no effect"


def add_post_event_arguments(event: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh events send`."""
    event.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    _add_content(event)
    ids = event.add_mutually_exclusive_group()
    ids.add_argument("--event-id", metavar="ID", help=_EVENT_ID_HELP)
    ids.add_argument(
        "--guid", help="id of the event: the server refuses a second event with the same id and other content"
    )
    event.add_argument("--correlation-key", metavar="KEY", help="send it only to the wait that has this key")
    event.add_argument(
        "--if-missing",
        choices=("raise", "keep"),
        default="raise",
        help="keep: store the event even if no run is open, for one that starts later with this id",
    )
    event.add_argument("--thread", type=whole_number, metavar="N", help="send it only to this thread")
    event.add_argument(
        "--node", type=whole_number, metavar="N", help="send it only to the step at this position of --thread"
    )


def add_post_correlated_event_arguments(correlated: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh correlated-events send`."""
    correlated.add_argument("key", metavar="KEY", help="the key that the runs are waiting for, e.g. a payment's number")
    _add_content(correlated)
    correlated.add_argument("--event-id", metavar="ID", help=_EVENT_ID_HELP)


def _add_content(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("event", metavar="EVENT", help="name of the event")
    parser.add_argument("value", nargs="?", metavar="VALUE", help="the content, in the type that the event declares")
    parser.add_argument(
        "--file",
        action="append",
        default=[],
        metavar="[FIELD=]PATH",
        help="a file as the content, or for a field beside those of VALUE; repeatable",
    )
    parser.add_argument(
        "--type",
        choices=VariableType.keys(),
        type=str.upper,
        metavar="TYPE",
        help="type of VALUE, if the definition declares none",
    )


def post_event(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Sends an event to one run."""
    if arguments.node is not None and arguments.thread is None:
        raise CliError("--node needs --thread.", exit_code=2)
    if arguments.guid == "":
        # The server would treat it as missing and generate an id (05/E-12): a repetition would post a second event.
        raise CliError("--guid is empty: give an id, or leave out --guid.", exit_code=2)
    request = PutExternalEventRequest(
        wf_run_id=parse_wf_run_id(arguments.wf_run),
        external_event_def_id=ExternalEventDefId(name=arguments.event),
        guid=arguments.guid or _event_id(arguments),
        content=typed_by_person(event_content(connection, arguments)),
        thread_run_number=arguments.thread,
        node_run_position=arguments.node,
    )
    put = plan_for_run(
        request,
        is_by_key=arguments.is_by_key,
        correlation_key=arguments.correlation_key,
        keeps=arguments.if_missing == "keep",
    )
    try:
        reply: ExternalEvent = connection.call(put.rpc, put.request, metadata=put.metadata)
    except grpc.RpcError as error:  # only a duplicate id has this status (05/E-13)
        if arguments.event_id is None or error.code() is not grpc.StatusCode.ALREADY_EXISTS:
            raise
        return CommandResult(Empty(), [], _repetition_note(connection, request, arguments.correlation_key, error))
    note = "" if arguments.output == "json" else if_permitted(lambda: _event_state(connection, reply), otherwise="")
    return CommandResult(reply, show.external_event(reply), note)


def _repetition_note(
    connection: Connection, request: PutExternalEventRequest, correlation_key: str | None, refusal: grpc.RpcError
) -> str:
    """Describes an event whose id was used before. Raises CliError if that was certainly another event."""
    from littlehorse.client.repetitions import fetch_difference  # slow to import

    reason = refusal_reason(refusal)
    if reason.code == "OTHER_CONTENT":
        raise CliError(OTHER_CONTENT)
    run = reason.parameters.get("run")  # an earlier run of the key (03/E-1810)
    id = ExternalEventId(
        wf_run_id=WfRunId(id=run) if run else request.wf_run_id,
        external_event_def_id=request.external_event_def_id,
        guid=request.guid,
    )
    earlier = if_permitted(lambda: find(connection, RPC.GetExternalEvent, id), otherwise=None)
    difference = earlier and fetch_difference(connection.call, earlier, request.content, correlation_key)
    if difference and difference.is_certain:
        raise CliError(f"This id has already sent an event with {difference.text}.")
    doubt = f", possibly with {difference.text}" if difference else ""
    return f"An event with this id was sent before{doubt}. Nothing has changed."


def _event_id(arguments: argparse.Namespace) -> str | None:
    if arguments.event_id == "":
        raise CliError("--event-id is empty: give an id, or leave out --event-id.", exit_code=2)
    return id_of_event(arguments.event_id)


def _event_state(connection: Connection, event: ExternalEvent) -> str:
    """Describes the state of a posted event, which the sender may have kept for a missing run."""
    name = run_name(event.id.wf_run_id)
    run: WfRun | None = find(connection, RPC.GetWfRun, event.id.wf_run_id)
    if run is None:
        return f"There is no run {name}. The event waits until a run starts with this id."
    next_step = f"Next: lh runs describe {name}"
    current: ExternalEvent = connection.call(RPC.GetExternalEvent, event.id)
    if current.claimed:
        return next_step
    if run.status == ERROR:
        return f"Run {name} has failed. The event is kept until it is rescued. {next_step}"
    if run.status in (COMPLETED, EXCEPTION):
        status = status_word(LHStatus.Name(run.status))
        return f"Run {name} has ended ({status}), so no step will take the event. {next_step}"
    return f"Run {name} is not waiting for this event. The event is kept until a step takes it. {next_step}"


def post_correlated_event(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Sends an event to the runs that wait for its key."""
    event_id = _event_id(arguments)
    request = PutCorrelatedEventRequest(
        key=arguments.key,
        external_event_def_id=ExternalEventDefId(name=arguments.event),
        content=typed_by_person(event_content(connection, arguments)),
    )
    put = plan_for_key(request, event_id)
    try:
        reply: CorrelatedEvent = connection.call(put.rpc, put.request, metadata=put.metadata)
    except grpc.RpcError as error:
        if refusal_reason(error).code != "SENT_BEFORE":
            raise
        return CommandResult(Empty(), [], f"{SENT_BEFORE} Nothing has changed.")
    note = "" if reply.external_events else "No run is waiting for this key. The event is kept until one is."
    runs = [id.wf_run_id for id in reply.external_events]
    note_ignored_fields(connection, arguments.event, reply.content, runs)
    return CommandResult(reply, show.correlated_event(reply), note)


def note_ignored_fields(connection: Connection, name: str, content: VariableValue, runs: list[WfRunId]) -> None:
    """Prints the fields of a new event that the runs which have got it ignore."""
    from littlehorse._runs.ignored_fields import ReceivedEvent, ignored_fields  # slow to import

    event, schemas = ReceivedEvent(name, content, runs), []
    try:
        for run in event.runs_to_inspect():
            schemas.append(event_schema_in(fetch_version(connection.call, run), name) or {})
    except grpc.RpcError as error:  # a failure would make the caller send the event again
        print(f"Whether the runs know all fields of the event is unknown: {error.details()}", file=sys.stderr)
    note_ignored(f"The receiver of the event {name}", ignored_fields(event, schemas))


def event_content(
    connection: Connection, arguments: argparse.Namespace, started: WfSpec | None = None
) -> VariableValue:
    """Returns VALUE in the type that its receiver declares, or else in that of --type; NULL without VALUE.

    `started` is the version of a start that carries the event, or an empty one if the caller may not read it.
    """
    if arguments.file:
        return _content_with_files(connection, arguments)
    if arguments.value is None:
        if arguments.type is not None:
            raise CliError("--type needs a VALUE.", exit_code=2)
        return VariableValue()
    event = arguments.event
    shared: ExternalEventDef = connection.call(RPC.GetExternalEventDef, ExternalEventDefId(name=event))
    run = getattr(arguments, "wf_run", None)
    version = fetch_version(connection.call, parse_wf_run_id(run)) if run else WfSpec()
    if started is not None and event_waits(started, event):  # otherwise the open run may have an earlier version
        version = started
    if version.HasField("id"):
        definition = with_own_type(shared, own_event_types(version))
        try:
            return _parsed(connection, arguments, definition, event_schema_in(version, event))
        except CliError:
            declared = definition.type_information.return_type.primitive_type
            if started is None or declared not in (VariableType.JSON_OBJ, VariableType.JSON_ARR):
                raise
        # A start has no --type with which to send an unknown field, so the server checks the fields (03/E-6311).
        return _parsed(connection, arguments, definition, None)
    receivers = fetch_receivers(connection.call, event)
    if not run and started is None:
        receivers = [it for it in receivers if any(wait.HasField("correlation_key") for wait in event_waits(it, event))]
    typed = [it for it in receivers if not reads_untyped(it, event)]
    if len(typed) == len(receivers):
        return _parsed(connection, arguments, shared, None if run else common_event_schema(receivers, event))
    value = _parsed(connection, arguments, ExternalEventDef(), {})
    if typed and not arguments.type:
        _require_agreement(connection, arguments, value, shared, typed)
    return value


def _content_with_files(connection: Connection, arguments: argparse.Namespace) -> VariableValue:
    """Returns the content that --file gives, or VALUE with the fields that it adds. Raises CliError."""
    from littlehorse._cli.input.files import FileReader, paths_by_place, record_in  # these are slow to import
    from littlehorse._text.json_numbers import write_json
    from littlehorse.client.catalog.files import file_place
    from littlehorse.client.catalog.schemas import schema_of

    event, run = arguments.event, getattr(arguments, "wf_run", None)
    version = fetch_version(connection.call, parse_wf_run_id(run)) if run else WfSpec()
    if version.HasField("id"):
        schema = event_schema_in(version, event)
    else:
        schema = common_event_schema(fetch_receivers(connection.call, event), event)
    if not schema:
        definition = connection.call(RPC.GetExternalEventDef, ExternalEventDefId(name=event))
        schema = schema_of(with_own_type(definition, own_event_types(version)).type_information.return_type, {})
    is_whole = file_place(schema, []) is not None or not any("=" in text for text in arguments.file)
    content = None if arguments.value is None else record_in(arguments.value, "VALUE")
    files = FileReader(connection, f"Event {event}")
    for place, paths in ({"": arguments.file} if is_whole else paths_by_place(arguments.file)).items():
        content = files.add(content, schema, place, paths)
    text = content if isinstance(content, str) else write_json(content)
    return event_content(connection, argparse.Namespace(**vars(arguments) | {"value": text, "file": []}))


def _require_agreement(
    connection: Connection,
    arguments: argparse.Namespace,
    value: VariableValue,
    shared: ExternalEventDef,
    others: list[WfSpec],
) -> None:
    """Raises CliError if VALUE, which one workflow reads as `value`, means something else to the `others`."""
    schema = common_event_schema(others, arguments.event)
    try:
        other = _parsed(connection, arguments, shared, schema)
    except CliError:  # they cannot be meant
        return
    if other.WhichOneof("value") != value.WhichOneof("value"):
        raise CliError(
            f"Workflows read the event {arguments.event} in different types, and no run says which is meant: "
            "give the type of VALUE, e.g. --type STR."
        )


def _parsed(
    connection: Connection, arguments: argparse.Namespace, definition: ExternalEventDef, schema: dict[str, Any] | None
) -> VariableValue:
    """Parses VALUE for a receiver with this definition of the event, and this schema if it has one."""
    declared = definition.type_information.return_type
    has_type = definition.HasField("type_information")
    if has_type and not definition.type_information.HasField("return_type"):
        raise CliError(f"Event {arguments.event} is declared without content: leave out VALUE.")
    needs_schema = not has_type or arguments.value == "null" or arguments.value.lstrip().startswith(("{", "["))
    if schema is not None and needs_schema and not arguments.type:
        return _by_schema(connection, arguments, schema, declared)
    if not has_type and arguments.type is None:
        raise CliError(f"Event {arguments.event} declares no type: give the type of VALUE, e.g. --type STR.")
    if arguments.type is not None:
        if declared.HasField("primitive_type") and VariableType.Name(declared.primitive_type) != arguments.type:
            expected = VariableType.Name(declared.primitive_type)
            raise CliError(f"Event {arguments.event} declares {expected}, not {arguments.type}.")
        declared = TypeDefinition(primitive_type=arguments.type)
    # The receiver's own schema says whether a time needs a zone.
    schema = (schema or _TIME_SCHEMA) if declared.primitive_type == VariableType.TIMESTAMP else None
    return parse_annotated(arguments.value, schema, declared, arguments.event, "event", connection.struct_def)


def _by_schema(
    connection: Connection, arguments: argparse.Namespace, schema: dict[str, Any], declared: TypeDefinition
) -> VariableValue:
    """Parses VALUE for a Python workflow. Refuses a field that it would drop (03/E-1763)."""
    from littlehorse._values.converter import ValueMismatch  # slow to import

    if arguments.event.startswith(REQUEST_PREFIX) and "content" in schema.get("properties", ()):
        schema = schema | {"additionalProperties": {}}  # the schema of a request lacks its id
    if schema.get("format") == "date-time":  # a time that demands a zone is then read as local time, as in a start
        declared = TypeDefinition(primitive_type=VariableType.TIMESTAMP)
    try:
        return parse_annotated(arguments.value, schema, declared, arguments.event, "event", connection.struct_def)
    except CliError as error:
        kind = {"[": "JSON_ARR", "{": "JSON_OBJ"}.get(arguments.value.lstrip()[:1])
        if kind is None or not isinstance(error.__cause__, ValueMismatch):
            raise
        raise CliError(f"{error} To send it anyway, add --type {kind}.") from error
