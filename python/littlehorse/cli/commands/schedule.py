"""`lh schedules`: starts runs by cron expressions."""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Mapping

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.commands.run import add_input_arguments, declaring_inputs, read_inputs
from littlehorse.cli.display import show
from littlehorse.cli.display.output import CommandResult, Table
from littlehorse.cli.errors import CliError
from littlehorse.cli.input.cron import EXAMPLE, read_cron
from littlehorse.cli.input.required import raise_if_inputs_are_missing
from littlehorse.cli.input.values import parse_wf_run_id
from littlehorse.connection.admin.admin_pb2 import ListSchedulesRequest, Schedule
from littlehorse.model import (
    DeleteScheduledWfRunRequest,
    ScheduledWfRun,
    ScheduledWfRunId,
    ScheduledWfRunIdList,
    ScheduleWfRequest,
    SearchScheduledWfRunRequest,
)
from littlehorse.runs.fallback.refusals import refusal_reason
from littlehorse.values.readers.durations import second_text
from littlehorse.values.readers.timestamps import time_text


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules create`."""
    parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    parser.add_argument("cron", nargs="+", metavar="CRON", help=f"minute, hour, day, month, weekday, e.g. {EXAMPLE}")
    parser.add_argument(
        "--id", help="id of the schedule; the server refuses an id that is in use, unless the schedule is the same"
    )
    add_input_arguments(parser)


def add_search_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules list`."""
    parser.description = "List schedules by the time of their next start."
    parser.add_argument(
        "wf_spec", nargs="?", default="", metavar="WORKFLOW", help="name of the workflow (default: all)"
    )
    parser.add_argument("--major", type=int, help="major version of the workflow when the schedule was created")
    parser.add_argument("--revision", type=int, help="revision of the workflow, with --major")


def schedule(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ScheduleWf."""
    cron = read_cron(arguments.cron)
    wf_spec = declaring_inputs(connection, arguments)
    request = ScheduleWfRequest(
        id=arguments.id,
        wf_spec_name=arguments.wf_spec,
        major_version=arguments.major,
        revision=arguments.revision,
        variables=read_inputs(connection, arguments, wf_spec),
        parent_wf_run_id=None if arguments.parent is None else parse_wf_run_id(arguments.parent),
        cron_expression=cron,
    )
    try:
        reply: ScheduledWfRun = connection.call("ScheduleWf", request)
    except grpc.RpcError as error:
        if refusal_reason(error).code == "INVALID_CRON":
            raise CliError(f"{error.details()} A valid expression is {EXAMPLE}.") from error
        raise_if_inputs_are_missing(connection, wf_spec, request.variables, error)
        raise
    blocks = show.scheduled_wf_run(reply, _next_start(connection, reply))
    return CommandResult(reply, blocks, f"To stop it: lh schedules delete {reply.id.id}")


def get(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetScheduledWfRun. Shows also why the schedule could not start its latest WfRun (07/SC-3)."""
    reply: ScheduledWfRun
    reply, metadata = connection.call_with_metadata("GetScheduledWfRun", ScheduledWfRunId(id=arguments.id))
    return CommandResult(reply, show.scheduled_wf_run(reply, _next_start(connection, reply)), _refused_start(metadata))


def _next_start(connection: Connection, scheduled: ScheduledWfRun) -> str:
    """Returns when the schedule starts its next WfRun; empty if the server does not report it."""
    rows = map(_row, _schedules(connection, scheduled.wf_spec_id.name))
    return next((row[3] for row in rows if row[0] == scheduled.id.id), "")


def _schedules(connection: Connection, wf_spec: str) -> list[Schedule]:
    """Returns the schedules of a WfSpec with details that the contract lacks; empty if the server has no such RPC."""
    try:
        return list(connection.call_admin("ListSchedules", ListSchedulesRequest(wf_spec=wf_spec, exact=True)).schedules)
    except grpc.RpcError as error:
        if error.code() not in (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED):
            raise
        return []


def _row(row: Schedule) -> list[str]:
    """Returns the id, workflow, cron expression and next start of a schedule."""
    schedule, next_start = row.schedule, Timestamp()
    next_start.FromMilliseconds(row.next_ms)
    moment = second_text(next_start) if row.next_ms else ""
    return [schedule.id.id, schedule.wf_spec_id.name, schedule.cron_expression, moment]


def _refused_start(metadata: Mapping[str, str | bytes]) -> str:
    """Describes the latest start that failed. The contract's message has no field for it, so it is sent as metadata."""
    reason, minute_ms = metadata.get("refused-start-bin"), metadata.get("refused-start-ms")
    if not isinstance(reason, bytes) or minute_ms is None:
        return ""
    minute = Timestamp()
    minute.FromMilliseconds(int(minute_ms))
    return f"It could not start a run at {time_text(minute)}: {reason.decode()}"


def search(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls SearchScheduledWfRun, or lists all schedules if no WfSpec is named. Shows the next start of each."""
    if not arguments.wf_spec:
        if arguments.major is not None or arguments.revision is not None:
            raise CliError("--major and --revision need a WORKFLOW.", exit_code=2)
        listed = connection.call_admin("ListSchedules", ListSchedulesRequest(exact=True))
        return CommandResult(listed, [_table(listed.schedules)])
    request = SearchScheduledWfRunRequest(
        wf_spec_name=arguments.wf_spec, major_version=arguments.major, revision=arguments.revision
    )
    reply: ScheduledWfRunIdList = connection.call("SearchScheduledWfRun", request)
    found = {id.id for id in reply.results}
    rows = [row for row in _schedules(connection, arguments.wf_spec) if row.schedule.id.id in found]
    table = _table(rows) if rows else Table(["SCHEDULE"], [[id.id] for id in reply.results])
    return CommandResult(reply, [table], details=rows)


def _table(schedules: Iterable[Schedule]) -> Table:
    return Table(["SCHEDULE", "WF SPEC", "CRON", "NEXT START"], [_row(row) for row in schedules])


def delete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeleteScheduledWfRun. It succeeds even if the schedule does not exist."""
    id = ScheduledWfRunId(id=arguments.id)
    reply = connection.call("DeleteScheduledWfRun", DeleteScheduledWfRunRequest(id=id))
    return CommandResult(reply, [], f"Schedule {arguments.id} starts no more runs; those that it started continue.")
