"""Restores a cluster of several servers, each of which gets only its share of the shards."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

from littlehorse._server import engine
from littlehorse._server.backup.bucket import SCHEME
from littlehorse._server.backup.erasures import places
from littlehorse._server.backup.restore import plan as plan_file
from littlehorse._server.backup.restore.cut import approach, find_cut
from littlehorse._server.backup.restore.plan import PlannedShard, RestorePlan
from littlehorse._server.backup.restore.single import owner_of, replay_of, require_all_shards
from littlehorse._server.backup.restore.sources import store_folder
from littlehorse._server.cluster.membership.group_plan import METADATA_VOTERS, VOTERS_MIN
from littlehorse._server.cluster.membership.peer_address import ANY_PEER_ADDRESS
from littlehorse._server.cluster.placement import copies as stored_copies
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.cluster_pb2 import SERVER_MEMBER, ServerEntry
from littlehorse._server.internal.command_pb2 import ApplyDefinitions, Command
from littlehorse._server.internal.record_pb2 import AppliedRecord, MetaEntry
from littlehorse._server.internal.server_calls_pb2 import Copies, Placement
from littlehorse._server.settings.cluster_settings import COPIES_ALLOWED
from littlehorse._server.storage import data_copy, stored_state
from littlehorse._server.storage.stored_state import Changes, conf_state, outbox_entry, parse_applied, write_changes
from littlehorse.shard.durable import sync
from littlehorse.shard.scan import FORMAT

METADATA_TABLE = b"M"
"""`TABLE_META` in rust/lh_machine/src/key.rs."""


def make_plan(backup: str, until_ms: int | None, path: Path, servers: int, copies: int) -> RestorePlan:
    """Reads all shards, one at a time, and writes the plan of a new cluster to the file `path`. Raises CopyError."""
    if copies not in COPIES_ALLOWED:
        raise CopyError(f"A shard can have 3 or 5 copies, not {copies}.")
    if servers < max(copies, VOTERS_MIN):
        raise CopyError(f"{copies} copies need {copies} servers or more. For one server, leave out --servers.")
    if os.path.lexists(path):
        raise CopyError(f"{path} already exists: choose a new file for the plan.")
    with data_copy.as_copy_errors(), TemporaryDirectory(prefix=f"{path.name}.", dir=path.parent) as folder:
        with replay_of(backup, until_ms, Path(folder)) as replay:
            origin, cuts = replay.origin, find_cut(replay, Path(folder))
        identity = engine.stored_identity(folder)
        assert identity is not None, "the replay has written one"
        placed = place({shard: cuts[shard].size for shard in range(origin.run_shards)}, servers, copies)
        placed[METADATA_SHARD] = list(range(1, servers + 1))
        for shard, cut in cuts.items():
            applied = parse_applied(cut.store.get_many([stored_state.KEY])[0])
            applied.conf_state = conf_state(
                identity.cluster, placed[shard][:METADATA_VOTERS], placed[shard][METADATA_VOTERS:]
            )
            if shard == METADATA_SHARD:
                require_all_shards(applied, origin.run_shards)
                entries = _cluster_entries(identity.cluster, placed, copies)
                cut.store.changes |= _write_metadata(applied, entries, origin.run_shards)
            cut.store.changes[stored_state.KEY] = FORMAT + applied.SerializeToString()
        shards = [PlannedShard(shard, placed[shard], cut.base_index, cut.size) for shard, cut in cuts.items()]
        clusters = origin.cluster.hex(), identity.cluster.hex()
        plan = RestorePlan(origin.address, until_ms is not None, origin.until_ms, *clusters, servers, shards)
        plan_file.write_plan(path, plan, Path(folder, "log"), {shard: it.store.changes for shard, it in cuts.items()})
        return plan


def place(sizes: Mapping[int, int], servers: int, copies: int) -> dict[int, list[int]]:
    """Returns the servers of each shard, so that all get about the same number of bytes."""
    loads, placed = dict.fromkeys(range(1, servers + 1), 0), {}
    for shard in sorted(sizes, key=lambda shard: -sizes[shard]):
        placed[shard] = sorted(sorted(loads, key=loads.__getitem__)[:copies])
        for server in placed[shard]:
            loads[server] += sizes[shard] + 1  # the extra byte spreads empty shards, too
    return placed


def _cluster_entries(cluster: bytes, placed: Mapping[int, list[int]], copies: int) -> dict[bytes, bytes]:
    """Returns the metadata of the new cluster. Its servers add their addresses when they start."""
    key = engine.keys.meta_key
    number = Copies(copies=copies, cluster=cluster)
    entries = {key(Kind.PLACEMENT, stored_copies.SCOPE, "copies", []): number.SerializeToString()}
    for server in placed[METADATA_SHARD]:
        version = engine.machine_version()
        entry = ServerEntry(number=server, cluster=cluster, state=SERVER_MEMBER, machine_version=version)
        entries[key(Kind.SERVER, CLUSTER_SCOPE, str(server), [])] = entry.SerializeToString()
    for shard in placed.keys() - {METADATA_SHARD}:
        placement = Placement(shard=shard, servers=placed[shard], cluster=cluster)
        entries[key(Kind.PLACEMENT, CLUSTER_SCOPE, str(shard), [])] = placement.SerializeToString()
    return entries


def _write_metadata(applied: AppliedRecord, entries: Mapping[bytes, bytes], run_shards: int) -> Changes:
    """Returns the changes of the store that the command MetaWrite would make, and updates `applied`."""
    applied.outbox_sequence += 1
    sequence = applied.outbox_sequence
    changes: Changes = {
        METADATA_TABLE + key: FORMAT + MetaEntry(version=sequence, value=value).SerializeToString()
        for key, value in entries.items()
    }
    # Run shards keep neither servers nor placements, but must get every sequence number, so the command is empty.
    command = Command(apply_definitions=ApplyDefinitions(sequence=sequence))
    changes.update(outbox_entry(shard, sequence, command) for shard in range(run_shards))
    return changes


def restore_member(backup: str, path: Path, server: int, data_dir: Path) -> tuple[RestorePlan, int]:
    """Creates the data directory of one server of the plan in `path`; returns the plan and the bytes.

    Raises CopyError, and leaves no files then.
    """
    with data_copy.as_copy_errors():
        plan = plan_file.read_plan(path)
        if not 1 <= server <= plan.servers:
            raise CopyError(f"{path} has the servers 1 to {plan.servers}, not {server}.")
        if backup.startswith(SCHEME) and plan.address.startswith(f"{backup.rstrip('/')}/"):
            # The bucket may have got a later backup.
            backup = plan.address
        with data_copy.new_data_dir(data_dir, owner_of(backup, data_dir)) as unfinished:
            data_copy.require_space(unfinished, sum(shard.size for shard in plan.share(server)))
            original = _fill(backup, path, plan, server, unfinished)
            plan_file.extract_log(path, unfinished / "log")
            (unfinished / "PEERS").write_text(ANY_PEER_ADDRESS if server == 1 else "")
            engine.write_member_identity(
                str(unfinished),
                cluster=bytes.fromhex(plan.cluster),
                copy_of=original,
                server=server,
                run_shards=len(plan.shards) - 1,
            )
            places.hand_to_restored(backup, unfinished)
            return plan, data_copy.size_of(unfinished)


def _fill(backup: str, path: Path, plan: RestorePlan, server: int, target: Path) -> bytes:
    """Writes the stores of a server, and marks the other shards; returns the identity of the original cluster."""
    other = CopyError(f"{path} was made for a different backup than {backup}, or the archive has changed: plan again.")
    (target / "shards").mkdir()
    with replay_of(backup, plan.until_ms if plan.is_archive else None, target) as replay:
        origin = replay.origin
        found = origin.cluster.hex(), origin.until_ms, len(origin.shards)
        if found != (plan.source_cluster, plan.until_ms, len(plan.shards)):
            raise other
        for planned in plan.shards:
            shard = planned.shard
            if server not in planned.servers:
                (target / f"{store_folder(shard)}.remote").touch()
                continue
            with replay.fetched({shard: target / store_folder(shard)}) as stores:
                if approach(replay, shard, stores[shard]) != planned.base_index:
                    raise other
                write_changes(stores[shard], plan_file.read_changes(path, shard))
                stores[shard].persist()
    sync(target / "shards")
    return origin.original
