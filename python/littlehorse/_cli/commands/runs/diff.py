"""`lh runs diff`: says in words what differs between two WfRuns, or between two moments of an archive."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.data_files.buckets import is_address
from littlehorse._cli.data_files.moments import compare_moments
from littlehorse._cli.display.output import CommandResult, Sentences, struct_of
from littlehorse._cli.display.value_pairs import value_pair
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import parse_wf_run_id
from littlehorse._cli.lookup import find
from littlehorse._connection.channel_clients import ChannelClients
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.story.python_values import readable
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.timestamps import latest
from littlehorse._web.dashboard.gaps import with_gaps
from littlehorse._web.dashboard.json_view import FORM_TEXT_MAX, to_json_value
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import compare
from littlehorse._web.settings.address import ServerTarget
from littlehorse.model import VariableId

_SIDES = ("one", "other")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs diff`."""
    parser.description = (
        "Describe the differences between two runs. With --archive, show which definitions and runs changed between "
        "two points in time; this needs no server, only temporary space for two copies of the data."
    )
    parser.add_argument("one", metavar="RUN", nargs="?", help="id of a run")
    parser.add_argument(
        "other",
        metavar="OTHER",
        nargs="?",
        help="id of the run to compare it with (default: the latest completed run of the same workflow)",
    )
    parser.add_argument(
        "--archive", metavar="DIR", help="an archive of `lh backups create --follow`, or s3://BUCKET/PATH"
    )
    parser.add_argument("--from", dest="first", type=latest, metavar="TIME", help="the first moment")
    parser.add_argument(
        "--until", dest="last", type=latest, metavar="TIME", help="the second moment (default: the end of the archive)"
    )


def diff(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Compares two WfRuns, or two moments."""
    moments = arguments.first, arguments.last
    if arguments.archive is not None:
        if arguments.first is None or arguments.one:
            raise CliError(
                "--archive needs a start time and no run: lh runs diff --archive DIR --from TIME [--until TIME]",
                exit_code=2,
            )
        archive = arguments.archive if is_address(arguments.archive) else Path(arguments.archive)
        return compare_moments(archive, arguments.first, arguments.last)
    if moments != (None, None) or not arguments.one:
        raise CliError(
            "Name what to compare: lh runs diff RUN OTHER, or lh runs diff --archive DIR --from TIME --until TIME", 2
        )
    return _of_runs(connection, arguments.one, arguments.other)


class _Channel(ServerChannel):
    """Lets the code of the dashboard use the connection of `lh`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def connect(self) -> ChannelClients:
        """Returns the channel and its clients."""
        return self._connection.clients


def _of_runs(connection: Connection, one: str, other: str | None) -> CommandResult:
    names = [run_name(parse_wf_run_id(name)) if name else "" for name in (one, other)]
    target = ServerTarget(connection.settings.address)
    client = ServerClient(target, tenant=connection.settings.tenant or "", channel=_Channel(connection))
    query = Query({"one": [names[0]], "other": [names[1]]})
    view = with_gaps(compare.view)
    try:
        found = view(client, query)
        while not found["isComplete"]:
            found = view(client, query)
    except RequestError as error:
        raise CliError(str(error)) from error
    message = struct_of(found)
    if found["other"] is None:
        raise CliError(
            f"No other run of {found['one']['workflow']} has completed yet: name the run to compare it with."
        )
    for variable in found["variables"]:
        variable |= {side: _whole_value(connection, found[side]["id"], variable, side) for side in _SIDES}
    return CommandResult(message, [Sentences(sentences(found))])


def _whole_value(connection: Connection, run: str, variable: dict[str, Any], side: str) -> Any:
    """Returns the value of a variable in one run. The dashboard's data may end before the difference."""
    if variable[side] is None:
        return variable[side]
    found = find(connection, RPC.GetVariable, VariableId(wf_run_id=parse_wf_run_id(run), name=variable["name"]))
    return variable[side] if found is None else to_json_value(readable(found.value), FORM_TEXT_MAX)


def sentences(found: dict[str, Any]) -> list[str]:
    """Returns what differs between two runs, one sentence each, from the data of the dashboard's page."""
    one, other = found["one"]["id"], found["other"]["id"]
    lines = [
        f"{run['id']} of {run['workflow']} {run['version']} has the status {status_word(run['status'])}."
        for run in (found["one"], found["other"])
    ]
    if found["parting"] is None:
        lines.append("Both took the same path" + (", as far as they were compared." if "gaps" in found else "."))
    else:
        after = f"After {found['parting']['after']}, " if found["parting"]["after"] else "From the start, "
        lines.append(after + ", and ".join(_side(found["parting"][key]) for key in ("one", "other")) + ".")
    if result := found["result"]:
        values = value_pair(result["one"], result["other"])
        lines.append(f"{result['step']} returned {values[0]} for {one}, and {values[1]} for {other}.")
    for variable in found["variables"]:
        values = value_pair(variable["one"], variable["other"])
        lines.append(f"{variable['name']} is {values[0]} in {one}, and {values[1]} in {other}.")
    return [*lines, *found.get("gaps", ())]


def _side(side: dict[str, Any]) -> str:
    text = f"{side['run']} {side['does']}" + (f" {side['step']}" if side["step"] else "")
    return f"{text}, because {side['when']}" if side["when"] else text
