"""Describes the Raft groups of shards, as the engine of one server reports them.

The extension creates these tuples itself, like those of `engine_values.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple, Protocol

from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.monitoring.metric_samples import Sample


def shard_name(shard: int) -> str:
    """Returns the name of a shard in metrics."""
    return "metadata" if shard == METADATA_SHARD else str(shard)


class PeerProgress(NamedTuple):
    """Progress of a replica on another server, as its leader sees it: the last entry that it has, and whether it
    responds.

    `needs_data_copy`: the entries that it needs next have been compacted. This can be wrong for a moment.
    """

    matched: int
    is_active: bool = True
    needs_data_copy: bool = False


class GroupStatus(NamedTuple):
    """State of a shard's group. Only the leader knows `progress`."""

    shard: int
    leader: int
    """Number of the leader; 0 = none is known."""
    term: int
    voters: frozenset[int]
    learners: frozenset[int]
    """Servers that get the log but have no vote."""
    is_changing: bool
    applied_index: int
    """Last log entry that this server has applied."""
    last_index: int
    """Last log entry that this server has."""
    progress: Mapping[int, PeerProgress] = MappingProxyType({})
    needs_data_copy: bool = False
    """The leader has compacted the entries that this server needs next. This can be wrong for a moment."""

    @property
    def name(self) -> str:
        """The name of the shard in metrics."""
        return shard_name(self.shard)

    @property
    def is_stored(self) -> bool:
        """Whether this server has a replica: otherwise it only knows the leader."""
        return bool(self.voters)

    @property
    def members(self) -> frozenset[int]:
        """All servers that get the log."""
        return self.voters | self.learners


class GroupEngine(Protocol):
    """Methods of the engine for members of a cluster; see `littlehorse._core.Engine` for each."""

    def group_statuses(self, /) -> list[GroupStatus]: ...

    def leader(self, shard: int, /) -> int | None: ...

    def change_members(self, shard: int, changes: list[tuple[str, int]], /) -> None: ...

    def transfer_leadership(self, shard: int, server: int, /) -> None: ...

    def known_metadata(self, prefix: bytes, /) -> list[bytes]: ...

    def member_metrics(self, /) -> list[Sample]: ...

    def flush(self, shard: int, /) -> None: ...

    def set_peer_address(self, server: int, address: str, /) -> None: ...

    def listen_for_peers(self, address: str, advertised: str | None = None, /) -> str: ...
