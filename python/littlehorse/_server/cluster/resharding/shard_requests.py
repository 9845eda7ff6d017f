"""Requests more run shards while the servers run. `slot_mover.py` adds them, and `shard_opener.py` opens them."""

from __future__ import annotations

from littlehorse._server.cluster.placement.slot_plan import next_move, owners_of
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.settings.setting import SHARDS_MAX


def split_shard(services: DataServices, name: str) -> None:
    """Requests a new shard, which gets half of the runs of shard `name`. Raises RpcError."""
    run_shards = len(services.stores)
    if name not in map(str, range(run_shards)):
        raise invalid(f"There is no shard {name[:50]!r} with runs: the last one is {run_shards - 1}.")

    def add_shard() -> MetadataChange[None]:
        stored = services.definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
        table = SlotTable.FromString(stored.value) if stored else SlotTable(shards=run_shards)
        if is_changing(table, run_shards):
            raise RpcError(
                Code.FAILED_PRECONDITION,
                "Runs are moving to another shard: split this one when `lh cluster status` shows no such move.",
            )
        if table.shards == SHARDS_MAX:
            raise RpcError(Code.FAILED_PRECONDITION, f"There are {SHARDS_MAX} shards already, which is the maximum.")
        if owners_of(table).count(int(name)) < 2:
            raise RpcError(Code.FAILED_PRECONDITION, f"Shard {name} is too small to be split.")
        table.wanted_shards, table.split_shard = table.shards + 1, int(name)
        change: MetadataChange[None] = MetadataChange(None)
        change.put(services.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, ""), table.SerializeToString(), stored)
        return change

    services.definitions.change(add_shard)


def is_changing(table: SlotTable, run_shards: int) -> bool:
    """Returns whether shards are being added, or runs move between them, or will do so."""
    is_growing = max(table.wanted_shards, run_shards) > table.shards
    return is_growing or table.HasField("move") or next_move(table, 0) is not None
