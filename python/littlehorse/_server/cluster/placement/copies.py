"""Keeps the number of copies of each shard in metadata, so that it does not depend on the server that plans."""

from __future__ import annotations

from collections.abc import Collection

from littlehorse._server.definitions import Definitions, Kind, MetadataChange
from littlehorse._server.engine_port import EnginePort
from littlehorse._server.internal.server_calls_pb2 import Copies

SCOPE = "*"
"""The number is stored as a `Kind.PLACEMENT` entry of this made-up tenant, whose name no real tenant can have.

Older releases would reject a new kind of metadata, and would take an entry in the cluster's scope for a shard's plan.
"""


class CopiesRegistry:
    """The number of copies in metadata."""

    def __init__(self, engine: EnginePort, definitions: Definitions) -> None:
        self.cluster = b""
        """Identity of the cluster, once it is known."""
        self._engine = engine
        self._definitions = definitions

    def known(self) -> int | None:
        """Returns the number as far as this server has applied it, which needs no leader; None if none is stored."""
        values = self._engine.known_metadata(self._definitions.prefix(Kind.PLACEMENT, SCOPE))
        return next(filter(None, map(self._number, values)), None)

    def current(self) -> int | None:
        """Returns the number including every acknowledged change. Raises RpcError."""
        stored = self._definitions.get(Kind.PLACEMENT, SCOPE, "copies")
        return self._number(stored.value) if stored else None

    def store(self, copies: int, *, replaces: bool) -> int:
        """Stores the number, unless there is one and `replaces` is False; returns the result. Raises RpcError."""

        def evaluate() -> MetadataChange[int]:
            stored = self._definitions.get(Kind.PLACEMENT, SCOPE, "copies")
            if stored and not replaces and (before := self._number(stored.value)):
                return MetadataChange(before)
            change = MetadataChange(copies)
            value = Copies(copies=copies, cluster=self.cluster).SerializeToString()
            change.put(self._definitions.key(Kind.PLACEMENT, SCOPE, "copies"), value, stored)
            return change

        return self._definitions.change_unread(evaluate)

    def _number(self, value: bytes) -> int | None:
        entry = Copies.FromString(value)
        return entry.copies if entry.cluster == self.cluster else None


def agreed_copies(flags: Collection[int | None]) -> int | None:
    """Returns the `--copies` that all servers have, if any. In `flags`, 0 = unset and None = unknown."""
    return (next(iter(flags)) or None) if len(set(flags)) == 1 else None


def provisional_copies(flags: Collection[int | None], planned: int) -> int | None:
    """Returns the number of copies to use while the servers' flags differ; None = every server stores every shard.

    The result is never below `planned`, which is the most copies that a shard has in the plan, or 0 without a plan.
    """
    if not planned and not all(flags):
        return None
    return max(planned, *(flag or 0 for flag in flags))
