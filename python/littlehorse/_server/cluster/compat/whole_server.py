"""Adds the run shards to the copy with which a server joins or catches up, as long as the cluster has an older release.

Such a release fetches single shards only by a plan that is stored in metadata. Without one, it expects all shards in
the copy of the metadata, and sends such copies itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.errors import CopyError, StartError
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry

PROTOCOL_VERSION_MIN = 1
"""From this version of the protocol between servers on, a server fetches every run shard by itself."""


def shards_to_send(
    servers: Iterable[ServerEntry], plan: Mapping[int, PlannedReplicas], groups: Iterable[GroupStatus]
) -> list[int]:
    """Returns the run shards that a copy of the metadata must include. Raises CopyError if this server lacks one.

    `groups` are this server's Raft groups. An entry without a peer address is ignored: its server has not started yet.
    """
    has_older_release = any(
        entry.peer_address and entry.state != SERVER_REMOVED and entry.protocol_version < PROTOCOL_VERSION_MIN
        for entry in servers
    )
    shards = [shard for shard, planned in plan.items() if planned.has_all_members] if has_older_release else []
    if lacking := [it.name for it in groups if it.shard in shards and (it.needs_data_copy or not it.is_stored)]:
        raise CopyError(f"This server itself lacks entries of shard {' and '.join(lacking)}: ask another server.")
    return shards


def has_all_shards(copy: Path, data_dir: Path, source: str) -> bool:
    """Returns whether a copy from `source` replaces the run shards in `data_dir`, too.

    Raises StartError if it has only some of them.
    """
    # An earlier round of the copy may have left empty folders.
    copied = sum(path.is_dir() and any(path.iterdir()) for path in (copy / "shards").iterdir())
    identity = engine.stored_identity(str(data_dir))
    assert identity is not None, "the server has run on this directory"
    if copied not in (0, identity.run_shards):
        raise StartError(f"{source} has {copied} shards, and this server has {identity.run_shards}.")
    return copied > 0
