"""Adds run shards to the data directory of a server that is about to start. `slot_mover.py` gives them runs later."""

from __future__ import annotations

import logging

from littlehorse.server import engine
from littlehorse.server.data_files.data_copy import sync
from littlehorse.server.data_files.data_dir import DataDir
from littlehorse.server.internal.record_pb2 import AppliedRecord, SlotTable
from littlehorse.server.replicas.shard_stores import ShardStores
from littlehorse.server.slots.server_restart import ServerRestart
from littlehorse.server.slots.stored_state import KEY, conf_state, parse_applied, write_applied

logger = logging.getLogger(__name__)


def grow(stores: ShardStores, wanted: int, restart: ServerRestart | None) -> None:
    """Adds shards up to the wanted number if this server is alone, or those of a request of its cluster.

    Raises OSError. The servers of a cluster must begin a shard with the same voters, so they wait for the request.
    """
    stored = stores.directory.run_shards
    identity = engine.stored_identity(str(stores.directory.path))
    assert identity is not None, "an existing directory has one"
    if restart and (request := restart.requested) is not None and request.run_shards > stored:
        is_stored = identity.server in request.first_voters or not restart.has_plan
        add_shards(
            stores, request.run_shards, conf_state(identity.cluster, request.first_voters) if is_stored else None
        )
    elif wanted > stored and _is_alone(stores):
        add_shards(stores, wanted, conf_state(identity.cluster, [identity.server]))


def _is_alone(stores: ShardStores) -> bool:
    is_sole_voter, _ = engine.inspect_stopped(str(stores.directory.path), stores.in_order())
    return is_sole_voter


def add_shards(stores: ShardStores, run_shards: int, members: bytes | None) -> None:
    """Adds empty shards with these members, and opens their stores; None = only others store them. Raises OSError.

    The existing shards first record how many there were: their logs may have entries whose meaning depends on it.
    """
    stored = stores.directory.run_shards
    table = SlotTable(shards=stored)
    for store in stores:
        applied = parse_applied(store.get_many([KEY])[0])
        if not applied.HasField("slot_table"):
            applied.slot_table.CopyFrom(table)
            applied.machine_version = max(applied.machine_version, engine.machine_version())
            write_applied(store, applied)
    directory = DataDir(stores.directory.path, run_shards)
    stores.directory = directory
    for shard in range(stored, run_shards):
        if members is None:
            directory.remote_marker(shard).touch()
        else:
            store = stores.open_new(shard)
            stores.add(shard, store)
            write_applied(store, AppliedRecord(counts_runs=True, conf_state=members, slot_table=table))
    sync(directory.stores[0].parent)
    engine.write_run_shards(str(directory.path), run_shards)
    logger.info("the data directory has %d shards now, and had %d before", run_shards, stored)
