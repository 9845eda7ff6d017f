"""`lh version`: shows the versions of this program and of the server."""

from __future__ import annotations

import argparse

from google.protobuf.empty_pb2 import Empty

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.display.output import CommandResult, FieldList
from littlehorse.model import LittleHorseVersion
from littlehorse.own_version import version_with_commit


def show_version(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls GetServerVersion, and adds the version of this program."""
    reply: LittleHorseVersion = connection.call("GetServerVersion", Empty())
    api = f"{reply.major_version}.{reply.minor_version}"
    api += f".{reply.patch_version}" if reply.HasField("patch_version") else ""
    api += f"-{reply.pre_release_identifier}" if reply.HasField("pre_release_identifier") else ""
    return CommandResult(
        reply,
        [FieldList([("lh", version_with_commit()), ("Server API", api), ("Server", connection.settings.address)])],
    )
