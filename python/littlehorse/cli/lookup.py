"""Finds objects that may not exist, or that the caller may not be permitted to read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from littlehorse.cli.access.connection import Connection
from littlehorse.connection import reads

T = TypeVar("T")


def find(connection: Connection, rpc: str, id: Any) -> Any:
    """Returns the object with this id, or None if it does not exist. Raises all other errors."""
    return reads.find(connection.call, rpc, id)


def if_permitted(read: Callable[[], T], otherwise: T) -> T:
    """Returns the result of `read`, or `otherwise` if the caller lacks the permission to read (08/A-4)."""
    with reads.ignoring(reads.PERMISSION_DENIED):
        return read()
    return otherwise
