"""Determines which shards may have a tree, by the slot table."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._server.cluster.placement.slot_plan import SLOTS, after_move, begun, next_move, owners_of, switched
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._text.run_ids import run_name
from littlehorse.model import WfRunId


def slot_table(definitions: Definitions) -> SlotTable | None:
    """Returns the current slot table; None if no slot has ever moved."""
    stored = definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
    return SlotTable.FromString(stored.value) if stored else None


def shards_of_tree(services: DataServices, tenant: str, id: WfRunId) -> Iterator[int]:
    """Yields the shards that may have a run's tree, the most likely one first. Commands to any of them reach it."""
    root_id = run_name(id).partition("_")[0]
    table = slot_table(services.definitions)
    if table is None:
        count = len(services.stores)
        owner = services.keys.shard_of(tenant, root_id, count)
        yield owner
        # Shards may have been added just now.
        yield from (shard for shard in range(count) if shard != owner)
        return
    slot = services.keys.shard_of(tenant, root_id, SLOTS)
    owner = owners_of(table)[slot]
    yield owner
    if slot in table.move.slots:
        yield table.move.target if owner == table.move.source else table.move.source


def count_shards_with_runs(services: DataServices) -> int:
    """Returns the number of shards that may have runs. The servers may have opened further ones, which are empty."""
    # Without a table, the server has no shard that it did not have before the table was read.
    opened, table = len(services.stores), slot_table(services.definitions)
    return table.shards if table else opened


def receiving_shards(services: DataServices) -> set[int]:
    """Returns the shards that receive runs from other shards, now or before all slots are where they belong."""
    table = slot_table(services.definitions)
    shards: set[int] = set()
    while table and (move := table.move if table.HasField("move") else next_move(table, 0)):
        shards.add(move.target)
        table = after_move(switched(begun(table, move)))
    return shards
