"""`lh schedules`: starts runs by cron expressions and intervals."""

from __future__ import annotations

import argparse
import copy
import uuid
from collections.abc import Iterable, Mapping
from datetime import date

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.start import INPUT_HELP, add_input_arguments, declaring_inputs, read_inputs
from littlehorse._cli.display import show
from littlehorse._cli.display.output import CommandResult, FieldList, Table
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.cron import EXAMPLE, read_cron
from littlehorse._cli.input.required import raise_if_inputs_are_missing
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.owners import add_application_filter, keep_owned
from littlehorse._cli.parser import Assignments
from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, ListSchedulesRequest, Schedule
from littlehorse._connection.admin.schedule_options_pb2 import ScheduleStart
from littlehorse._connection.admin.scheduled_time import local_text
from littlehorse._connection.admin.schedules import (
    CATCH_UPS,
    DATE_OPTIONS,
    DEFAULT_OVERLAP,
    OUTCOMES,
    OVERLAPS,
    date_of,
    declaration_note,
    find_schedule_id,
    idle_state,
    is_problem,
    set_dates,
    set_policies,
    start_now,
    timing_text,
)
from littlehorse._connection.reads import PERMISSION_DENIED, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.calls import omitted_inputs
from littlehorse._operations import schedules
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.keys import id_of_key
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.durations import interval_ms
from littlehorse._values.readers.timestamps import from_milliseconds, parse_date, time_text
from littlehorse.model import (
    ScheduledWfRun,
    ScheduledWfRunId,
    ScheduledWfRunIdList,
    ScheduleWfRequest,
    SearchScheduledWfRunRequest,
)

_WHEN_HELP = f"minute, hour, day, month, weekday, e.g. {EXAMPLE}; or an interval, e.g. 'every 15m'"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules create`."""
    parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    parser.add_argument("cron", nargs="+", metavar="CRON", help=_WHEN_HELP)
    parser.add_argument(
        "--id", help="id of the schedule; the server refuses an id that is in use, unless the schedule is the same"
    )
    parser.add_argument("--update", action="store_true", help="replace the definition of a schedule that has this id")
    _add_options(parser)
    add_input_arguments(parser)


def _add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--time-zone", metavar="ZONE", help="e.g. Europe/Berlin; at first that of the server")
    parser.add_argument(
        "--overlap", choices=OVERLAPS, help="what a start does while the previous run is open; at first wait"
    )
    parser.add_argument(
        "--catch-up", choices=CATCH_UPS, help="which starts are made up for after an outage; at first all, up to 100"
    )
    for which in ("first", "last"):
        parser.add_argument(
            f"--{which}-date",
            type=_date,
            default=argparse.SUPPRESS,
            metavar="DATE",
            help=f"the {which} day with starts, e.g. 2027-01-31; or none",
        )


def _date(text: str) -> date | None:
    try:
        return None if text.strip().lower() == "none" else parse_date(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} cannot be used, because {error}") from error


def add_id_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the argument of the commands about one schedule."""
    parser.add_argument("id", metavar="SCHEDULE", help="id of the schedule")


def add_update_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules update`."""
    add_id_argument(parser)
    parser.add_argument("--when", metavar="CRON", help=_WHEN_HELP)
    _add_options(parser)
    parser.add_argument(
        "--var", action=Assignments, default=[], metavar="NAME=VALUE", help="an input; the others stay; repeatable"
    )
    parser.add_argument("--input", metavar="JSON|FILE", help=INPUT_HELP)


def add_pause_arguments(parser: argparse.ArgumentParser, name: str) -> None:
    """Declares the argument of `lh schedules pause` or `resume`."""
    add_id_argument(parser)
    parser.set_defaults(is_paused=name == "pause")


def add_run_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules run`."""
    add_id_argument(parser)
    parser.add_argument("--id", dest="run_id", help="id of the run; a repeated command starts no other one")


def add_search_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules list`."""
    parser.description = "List schedules by the time of their next start."
    parser.add_argument(
        "wf_spec", nargs="?", default="", metavar="WORKFLOW", help="name of the workflow (default: all)"
    )
    add_application_filter(parser)
    parser.add_argument("--major", type=int, help="major version of the workflow when the schedule was created")
    parser.add_argument("--revision", type=int, help="revision of the workflow, with --major")


def stored_id(connection: Connection, arguments: argparse.Namespace) -> ScheduledWfRunId:
    """Returns the id of the schedule that the command names by its id or its key."""
    return ScheduledWfRunId(id=find_schedule_id(connection.call, arguments.id, arguments.id))


def schedule(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Creates a schedule, or replaces it with `--update`."""
    id = arguments.id and stored_id(connection, arguments).id
    change = _change_request(id or uuid.uuid4().hex, arguments.cron, arguments)
    is_plain = not arguments.update and change == ChangeScheduleRequest(id=change.id, cron=change.cron)
    wf_spec = declaring_inputs(connection, arguments)
    request = ScheduleWfRequest(
        id=id,
        wf_spec_name=arguments.wf_spec,
        major_version=arguments.major,
        revision=arguments.revision,
        variables=omitted_inputs(wf_spec) | read_inputs(connection, arguments, wf_spec),
        parent_wf_run_id=None if arguments.parent is None else parse_wf_run_id(arguments.parent),
        cron_expression=change.cron,
    )
    existing = find(connection.call, RPC.GetScheduledWfRun, ScheduledWfRunId(id=id), PERMISSION_DENIED) if id else None
    is_known = is_plain and existing
    if existing and not arguments.update:
        _keep_inputs_without_notes(request, existing)
    try:
        if is_plain:
            reply = schedules.create(connection.call, request)
        else:
            # Options that the command does not give are reset to their defaults.
            whole = ChangeScheduleRequest(target=request, time_zone="", keeps_existing=not arguments.update)
            set_policies(whole, DEFAULT_OVERLAP, "all")
            set_dates(whole, dict.fromkeys(DATE_OPTIONS))
            whole.MergeFrom(change)
            reply = schedules.replace(connection.call, whole).schedule
    except grpc.RpcError as error:
        if refusal_reason(error).code == "INVALID_CRON":
            raise CliError(f"{error.details()} A valid expression is {EXAMPLE}.") from error
        raise_if_inputs_are_missing(connection, wf_spec, request.variables, error)
        raise
    blocks = _blocks(reply, _details(connection, reply))
    remark = "The schedule already existed, and keeps its time zone and policies: --update resets them. "
    return CommandResult(reply, blocks, f"{remark if is_known else ''}To stop it: lh schedules delete {reply.id.id}")


def _keep_inputs_without_notes(request: ScheduleWfRequest, existing: ScheduledWfRun) -> None:
    """Drops the type notes of inputs that equal those of the existing schedule apart from these notes.

    A type note is an extra field of a value, such as the zone of a time. Earlier releases stored none, so repeating the
    command that created the schedule would otherwise be refused as a different schedule.
    """
    for name, value in request.variables.items():
        plain = copy.deepcopy(value)
        plain.DiscardUnknownFields()
        if plain == existing.variables.get(name):
            value.DiscardUnknownFields()


def _change_request(id: str, when: list[str], arguments: argparse.Namespace) -> ChangeScheduleRequest:
    request = ChangeScheduleRequest(id=id, time_zone=arguments.time_zone)
    set_policies(request, arguments.overlap, arguments.catch_up)
    set_dates(request, {name: getattr(arguments, name) for name in DATE_OPTIONS if name in arguments})
    try:
        every_ms = interval_ms(" ".join(when))
    except ValueError as error:
        raise CliError(f"{error}.", exit_code=2) from error
    if every_ms is not None:
        request.every_ms = every_ms
    elif when:
        request.cron = read_cron(when)
    return request


def update(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Changes the parts of a schedule that are given."""
    id = stored_id(connection, arguments)
    request = _change_request(id.id, [] if arguments.when is None else [arguments.when], arguments)
    if arguments.var or arguments.input is not None:
        found: Schedule = connection.call_admin(RPC.GetSchedule, id)
        version = [getattr(found, name) if found.HasField(name) else None for name in ("major_version", "revision")]
        arguments.wf_spec, (arguments.major, arguments.revision) = found.schedule.wf_spec_id.name, version
        wf_spec = declaring_inputs(connection, arguments)
        request.MergeFrom(ChangeScheduleRequest(inputs=read_inputs(connection, arguments, wf_spec)))
    if request == ChangeScheduleRequest(id=id.id):
        flags = "--when, --time-zone, --first-date, --last-date, --overlap, --catch-up or --var"
        raise CliError(f"Name what to change: {flags}.", exit_code=2)
    reply = schedules.change(connection.call_admin, request)
    return CommandResult(reply, _blocks(reply.schedule, reply), declaration_note(reply))


def pause(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Pauses or resumes a schedule."""
    request = ChangeScheduleRequest(id=stored_id(connection, arguments).id, is_paused=arguments.is_paused)
    reply = schedules.change(connection.call_admin, request)
    state = f"starts next at {_next_text(reply)}" if reply.next_ms else "has no start left until its last date"
    if arguments.is_paused:
        state = f"is paused. To continue: lh schedules resume {arguments.id}"
    return CommandResult(reply, [], f"Schedule {arguments.id} {state}")


def run_now(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Starts a run of a schedule now. Raises CliError if the start is skipped or fails."""
    run_id = id_of_key(arguments.run_id or uuid.uuid4().hex)
    start = start_now(connection.call, stored_id(connection, arguments).id, run_id)
    if is_problem(start):
        raise CliError(f"Schedule {arguments.id} has not started a run: {start.reason.rstrip('.')}.")
    state = "has started" if start.outcome == ScheduleStart.STARTED else "starts when the previous one has ended"
    return CommandResult(start, [], f"Run {run_name(start.wf_run_id)} {state}.")


def get(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetScheduledWfRun. Shows also its latest starts, and why one has failed (07/SC-3)."""
    reply: ScheduledWfRun
    reply, metadata = connection.call_with_metadata(RPC.GetScheduledWfRun, stored_id(connection, arguments))
    found = _details(connection, reply)
    if found is None or not found.time_zone:
        return CommandResult(reply, _blocks(reply, found), _refused_start(metadata))
    problems = [start for start in found.starts if is_problem(start)][-1:]
    note = "".join(f"It could not start a run at {local_text(it.time)}: {it.reason}" for it in problems)
    return CommandResult(reply, _blocks(reply, found), note, details=[found])


def _details(connection: Connection, scheduled: ScheduledWfRun) -> Schedule | None:
    """Returns the details of a schedule that the contract lacks; None if the server does not report it."""
    return next(
        (it for it in _schedules(connection, scheduled.wf_spec_id.name) if it.schedule.id == scheduled.id), None
    )


def _blocks(scheduled: ScheduledWfRun, found: Schedule | None) -> list[Table | FieldList]:
    if found is None:
        return show.scheduled_wf_run(scheduled, [])
    details = [
        ("Interval", timing_text(found) if found.options.every_ms else ""),
        ("Time zone", found.time_zone),
        ("First date", str(date_of(found.options.first_date) or "")),
        ("Last date", str(date_of(found.options.last_date) or "")),
        ("Overlap", OVERLAPS[found.options.overlap]),
        ("Catch-up", CATCH_UPS[found.options.catch_up]),
        ("Next start", _next_text(found)),
    ]
    starts = [
        [
            local_text(it.time),
            OUTCOMES[it.outcome] + " on request" * it.time.is_manual,
            it.reason or run_name(it.wf_run_id),
        ]
        for it in found.starts
    ]
    blocks = show.scheduled_wf_run(scheduled, details)
    return [*blocks, Table(["START", "OUTCOME", "RUN OR REASON"], starts)] if starts else blocks


def _next_text(row: Schedule) -> str:
    if row.HasField("next"):
        return local_text(row.next)
    return idle_state(row)


def _schedules(connection: Connection, wf_spec: str) -> list[Schedule]:
    """Returns the schedules of a WfSpec with details that the contract lacks; empty without the right to list them."""
    with ignoring(PERMISSION_DENIED):
        return list(
            connection.call_admin(RPC.ListSchedules, ListSchedulesRequest(wf_spec=wf_spec, exact=True)).schedules
        )
    return []


def _refused_start(metadata: Mapping[str, str | bytes]) -> str:
    """Describes the latest start that failed. The contract's message has no field for it, so it is sent as metadata."""
    reason, minute_ms = metadata.get("refused-start-bin"), metadata.get("refused-start-ms")
    if not isinstance(reason, bytes) or minute_ms is None:
        return ""
    minute = from_milliseconds(int(minute_ms))
    return f"It could not start a run at {time_text(minute)}: {reason.decode()}"


def search(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchScheduledWfRun, or lists all schedules if no WfSpec is named. Shows the next start of each."""
    if not arguments.wf_spec:
        if arguments.major is not None or arguments.revision is not None:
            raise CliError("--major and --revision need a WORKFLOW.", exit_code=2)
        listed = connection.call_admin(RPC.ListSchedules, ListSchedulesRequest(exact=True))
        keep_owned(
            connection, arguments.application, listed.schedules, lambda row: ("workflow", row.schedule.wf_spec_id.name)
        )
        return CommandResult(listed, [_table(listed.schedules)])
    if arguments.application:
        raise CliError("Give either a WORKFLOW or --application.", exit_code=2)
    request = SearchScheduledWfRunRequest(
        wf_spec_name=arguments.wf_spec, major_version=arguments.major, revision=arguments.revision
    )
    reply: ScheduledWfRunIdList = connection.call(RPC.SearchScheduledWfRun, request)
    found = {id.id for id in reply.results}
    rows = [row for row in _schedules(connection, arguments.wf_spec) if row.schedule.id.id in found]
    table = _table(rows) if rows else Table(["SCHEDULE"], [[id.id] for id in reply.results])
    return CommandResult(reply, [table], details=rows)


def _table(schedules: Iterable[Schedule]) -> Table:
    rows = [[it.schedule.id.id, it.schedule.wf_spec_id.name, timing_text(it), _next_text(it)] for it in schedules]
    return Table(["SCHEDULE", "WF SPEC", "CRON", "NEXT START"], rows)
