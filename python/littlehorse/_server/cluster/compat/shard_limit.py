"""Keeps a cluster at the number of shards that servers of older releases can run, as long as it has such a member."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry
from littlehorse._server.settings.setting import SHARDS_MAX

PROTOCOL_VERSION_MIN = 2
"""From this version of the protocol between servers on, a server can run `SHARDS_MAX` shards."""
EARLIER_SHARDS_MAX = 64


def shards_max(protocol_version: int) -> int:
    """Returns the number of run shards that a server can run."""
    return SHARDS_MAX if protocol_version >= PROTOCOL_VERSION_MIN else EARLIER_SHARDS_MAX


def servers_below(servers: Iterable[ServerEntry], run_shards: int) -> list[int]:
    """Returns the members whose release is too old for this number of shards."""
    present = (entry for entry in servers if entry.state != SERVER_REMOVED)
    return sorted(entry.number for entry in present if shards_max(entry.protocol_version) < min(run_shards, SHARDS_MAX))
