"""`lh version`: shows the versions of this program and of the server."""

from __future__ import annotations

import argparse

import grpc
from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, FieldList
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.reads import ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.own_version import version_with_commit
from littlehorse.model import LittleHorseVersion


def show_version(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls GetServerVersion, and adds the releases of this program and of the server."""
    reply: LittleHorseVersion = connection.call(RPC.GetServerVersion, Empty())
    api = f"{reply.major_version}.{reply.minor_version}"
    api += f".{reply.patch_version}" if reply.HasField("patch_version") else ""
    api += f"-{reply.pre_release_identifier}" if reply.HasField("pre_release_identifier") else ""
    fields = [("lh", version_with_commit())]
    # Other implementations lack this RPC, and only operators may call it.
    with ignoring(grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED):
        status = connection.call_admin(RPC.ClusterStatus, ClusterStatusRequest())
        fields.append(("Server release", status.release))
    fields += [("Server API", api), ("Server", connection.settings.address)]
    return CommandResult(reply, [FieldList(fields)])
