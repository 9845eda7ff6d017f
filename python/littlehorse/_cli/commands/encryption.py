"""`lh encryption`: shows with which key each server encrypts, and whether readable data is left."""

from __future__ import annotations

import argparse
from enum import StrEnum

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.cluster import fetch_cluster
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse


class State(StrEnum):
    """How far one server is."""

    UNKNOWN = "does not answer"
    OFF = "not encrypted"
    CONVERTING = "has readable data"
    ROTATING = "needs the previous key"
    ENCRYPTED = "encrypted"


def _state(report: ClusterStatusResponse) -> State:
    if not report.shards:
        return State.UNKNOWN
    if not report.HasField("encryption"):
        return State.OFF
    if report.encryption.has_readable_data:
        return State.CONVERTING
    return State.ROTATING if report.encryption.needs_previous_key else State.ENCRYPTED


def status(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Exits with 0 only if the files of all servers need one key, and no other one."""
    cluster = fetch_cluster(connection)
    numbers = sorted(cluster.servers.keys() | cluster.reports.keys())
    reports = [cluster.reports.get(number, ClusterStatusResponse(server=number)) for number in numbers]
    rows = [
        {"server": it.server, "key": it.encryption.key, "state": _state(it).value, "problem": it.encryption.problem}
        for it in reports
    ]
    table = Table(["SERVER", "KEY", "STATE"])
    table.rows += [[str(it.server), it.encryption.key, _state(it).value] for it in reports]
    notes = [f"Server {it.server}: {it.encryption.problem}." for it in reports if it.encryption.problem]
    states, keys = set(map(_state, reports)), {it.encryption.key for it in reports} - {""}
    if State.OFF in states:
        notes.append("To encrypt, start each server with --encryption-key-file or --encryption-key-command.")
    if State.UNKNOWN in states:
        notes.append("Start the servers that do not answer, or remove them with `lh cluster remove`.")
    if len(keys) > 1:
        notes.append("The servers encrypt with different keys: give all of them the same first line.")
    is_complete = states == {State.ENCRYPTED} and not notes
    if is_complete:
        notes.append("No readable data is left on the servers.")
        notes.append("Earlier backups and archives are unchanged: they are readable, or need the key of their time.")
    message = struct_of({"servers": rows, "is_complete": is_complete})
    return CommandResult(message, [table], "\n".join(notes), exit_code=0 if is_complete else 1)
