"""Builds the status that the servers of a cluster report."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from littlehorse._connection.admin.admin_pb2 import (
    SERVER_MEMBER,
    ClusterServer,
    ClusterStatusResponse,
    MemberProgress,
    ServerHealth,
    ShardStatus,
)
from littlehorse._connection.admin.cluster_view import ClusterView


def member(number: int, **fields: Any) -> ClusterServer:
    """Returns the entry of a member."""
    return ClusterServer(**({"number": number, "state": SERVER_MEMBER, "addresses": [f"host-{number}:2023"]} | fields))


def group(leader: int, voters: Collection[int] = (1, 2, 3), applied: int = 70, **fields: Any) -> ShardStatus:
    """Returns the state of shard 0 as one server reports it."""
    return ShardStatus(
        **({"shard": "0", "leader": leader, "term": 4, "applied": applied, "last": applied} | fields), voters=voters
    )


def peers(*silent: int, voters: Collection[int] = (1, 2, 3), matched: int = 70) -> list[MemberProgress]:
    """Returns the other voters as leader 1 sees them."""
    return [MemberProgress(server=it, matched=matched, is_heard=it not in silent) for it in voters if it != 1]


def view(
    groups: Mapping[int, ShardStatus | list[ShardStatus]],
    members: Collection[ClusterServer] | int = 3,
    **fields: Mapping[int, Any],
) -> ClusterView:
    """Merges the reports of servers, given by number with their shards. `fields` has further fields by server."""
    fields["health"] = dict.fromkeys(groups, ServerHealth(reached=groups)) | dict(fields.get("health", {}))
    entries = [member(number + 1) for number in range(members)] if isinstance(members, int) else members
    reports = [
        ClusterStatusResponse(
            server=server,
            shards=shards if isinstance(shards, list) else [shards],
            servers=entries,
            **{name: values[server] for name, values in fields.items() if server in values},
        )
        for server, shards in groups.items()
    ]
    return ClusterView(reports[0], reports[1:])
