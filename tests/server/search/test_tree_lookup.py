"""Tests which shards a job must read while shards are added."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.cluster.placement.slot_plan import SLOTS
from littlehorse._server.internal.record_pb2 import SlotMove, SlotTable
from littlehorse._server.search.tree_lookup import count_shards_with_runs, receiving_shards

ALL_AT_FIRST = [0] * SLOTS
A_THIRD = SlotMove(source=0, target=1, slots=range(SLOTS // 3))


@pytest.mark.parametrize(
    ("table", "shards", "receiving"),
    [
        (None, 3, set()),
        (SlotTable(shards=3), 3, set()),
        (SlotTable(shards=2, wanted_shards=3, split_shard=0), 2, set()),
        (SlotTable(shards=3, owners=[0, 1] * (SLOTS // 2), split_shard=0), 3, {2}),
        (SlotTable(shards=3, owners=ALL_AT_FIRST), 3, {1, 2}),
        (SlotTable(shards=3, owners=ALL_AT_FIRST, move=A_THIRD), 3, {1, 2}),
    ],
)
def test_an_empty_shard_is_not_read_before_it_has_its_runs(
    table: SlotTable | None, shards: int, receiving: set[int]
) -> None:
    """A bulk job reads each shard once, so it would miss the runs that arrive later. The server has three shards."""
    stored = table and SimpleNamespace(value=table.SerializeToString())
    services: Any = SimpleNamespace(stores=[0, 1, 2], definitions=SimpleNamespace(get=lambda *_: stored))
    assert (count_shards_with_runs(services), receiving_shards(services)) == (shards, receiving)
