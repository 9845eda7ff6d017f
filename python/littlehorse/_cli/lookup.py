"""Looks up the objects that a command names, which may not exist."""

from __future__ import annotations

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._connection import reads
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import GetLatestWfSpecRequest, WfSpec, WfSpecId


def find[Id, Found](connection: Connection, rpc: Rpc[Id, Found], id: Id) -> Found | None:
    """Returns the object with this id, or None if it does not exist. Raises all other errors."""
    return reads.find(connection.call, rpc, id)


def get_wf_spec(connection: Connection, name: str, major: int | None, revision: int | None) -> WfSpec:
    """Returns the WfSpec of this version, or the latest one if `revision` is None."""
    if revision is None:
        latest: WfSpec = connection.call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name, major_version=major))
        return latest
    if major is None:
        raise CliError("--revision needs --major.", exit_code=2)
    exact: WfSpec = connection.call(RPC.GetWfSpec, WfSpecId(name=name, major_version=major, revision=revision))
    return exact
