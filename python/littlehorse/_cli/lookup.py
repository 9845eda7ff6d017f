"""Finds objects that may not exist, or that the caller may not be permitted to read."""

from __future__ import annotations

from littlehorse._cli.access.connection import Connection
from littlehorse._connection import reads
from littlehorse._connection.rpc import Rpc


def find[Id, Found](connection: Connection, rpc: Rpc[Id, Found], id: Id) -> Found | None:
    """Returns the object with this id, or None if it does not exist. Raises all other errors."""
    return reads.find(connection.call, rpc, id)
