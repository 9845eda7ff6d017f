"""Adds empty run shards to a data directory. `slot_mover.py` gives them runs later."""

from __future__ import annotations

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.internal.record_pb2 import AppliedRecord, SlotTable
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse._server.storage.stored_state import conf_state, load_applied, write_applied
from littlehorse.shard.durable import sync

logger = logger_of(__name__)


def grow_before_start(stores: ShardStores, wanted: int) -> None:
    """Adds shards up to the wanted number if this server is alone. Raises OSError.

    The servers of a cluster must begin a shard with the same voters, so they wait for a request (`shard_opener.py`).
    """
    stored, path = stores.directory.run_shards, str(stores.directory.path)
    if wanted <= stored:
        return
    is_sole_voter, _ = engine.inspect_stopped(path, stores.in_order())
    if not is_sole_voter:
        return
    identity = engine.stored_identity(path)
    assert identity is not None, "an existing directory has one"
    table = SlotTable(shards=stored)
    for store in stores:
        applied = load_applied(store)
        if not applied.HasField("slot_table"):
            applied.slot_table.CopyFrom(table)
            applied.machine_version = max(applied.machine_version, engine.machine_version())
            write_applied(store, applied)
    for _ in range(stored, wanted):
        add_shard(stores, table, conf_state(identity.cluster, [identity.server]))


def add_shard(stores: ShardStores, table: SlotTable, members: bytes | None) -> None:
    """Adds an empty shard with this slot table and these members; None = only others store it. Raises OSError.

    Every existing store must have a slot table on the disk. A store without one addresses trees by the number of shards
    of the directory, so another number would change the meaning of the entries in its log.
    """
    directory = stores.directory
    marker = directory.remote_marker(directory.run_shards)
    store = None if members is None else stores.open_next()
    try:
        if store is None:
            marker.touch()
        else:
            # An interrupted attempt may have left the marker.
            marker.unlink(missing_ok=True)
            write_applied(store, AppliedRecord(counts_runs=True, conf_state=members, slot_table=table))
        sync(marker.parent)
        engine.write_run_shards(str(directory.path), directory.run_shards + 1)
    except OSError:
        if store is not None:
            store.close()
        raise
    stores.add_next(store)
    logger.info("the data directory has %d shards now", directory.run_shards + 1)
