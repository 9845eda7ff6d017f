"""Tests which hash slots move to which shard."""

import random
from collections import Counter

import pytest

from littlehorse._server.cluster.placement.slot_plan import (
    SLOTS,
    after_move,
    begun,
    can_become_even,
    half_of_load,
    next_move,
    owners_of,
    switched,
)
from littlehorse._server.internal.record_pb2 import SlotTable


def move_all(table: SlotTable) -> tuple[SlotTable, int]:
    """Executes all moves; returns the last table and the number of slots that moved."""
    moved = 0
    while (move := next_move(table, 1)) is not None:
        owners = owners_of(table)
        assert {owners[slot] for slot in move.slots} == {move.source}, "a move has a single source"
        table = after_move(switched(begun(table, move)))
        moved += len(move.slots)
    return table, moved


@pytest.mark.parametrize(("before", "after"), [(1, 2), (1, 16), (2, 3), (3, 8), (5, 6), (16, 64)])
def test_new_shards_get_a_fair_share(before: int, after: int) -> None:
    """No shard has less than half of its share, none gets more, and no slot moves twice."""
    table, moved = move_all(SlotTable(shards=after, owners=owners_of(SlotTable(shards=before))))
    owners = list(table.owners)
    counts = [owners.count(shard) for shard in range(after)]
    assert sum(counts) == SLOTS
    assert min(counts) >= SLOTS // after / 2
    assert moved == sum(counts[before:]), "only new shards receive slots, each of them once"


@pytest.mark.parametrize(("before", "after"), [(16, 300), (16, 600), (64, SLOTS)])
def test_no_shard_keeps_the_remainder_of_many_shares(before: int, after: int) -> None:
    """With 600 shards, 424 slots remain if each gets one."""
    table, _ = move_all(SlotTable(shards=after, owners=owners_of(SlotTable(shards=before))))
    counts = Counter(table.owners)
    assert len(counts) == after
    assert max(counts.values()) <= SLOTS // after + 1


@pytest.mark.parametrize("step", [1, 2, 9])
def test_growth_relieves_every_shard(step: int) -> None:
    """The largest shard limits a cluster, so a fourth server adds nothing while a shard keeps a third of the runs."""
    table = SlotTable(shards=3)
    for shards in range(3 + step, 40, step):
        table = SlotTable(shards=shards, wanted_shards=shards, owners=owners_of(table))
        assert can_become_even(table)
        table, moved = move_all(table)
        counts = Counter(table.owners)
        assert min(counts[shard] for shard in range(shards)) == SLOTS // shards
        assert max(counts.values()) <= SLOTS // shards + 1
        assert moved == sum(counts[shard] for shard in range(shards - step, shards)), "only new shards receive slots"


def test_growth_does_not_refill_the_halves_of_a_split() -> None:
    """Only new shards may receive runs."""
    owners = [0] * 512 + [1] * 256 + [2] * 128 + [3] * 128
    assert [can_become_even(SlotTable(shards=shards, owners=owners)) for shards in (7, 8)] == [False, True]


def test_an_even_table_stays() -> None:
    """A directory that was created with its number of shards never moves anything."""
    for shards in (1, 2, 3, 7, 64, 600, SLOTS):
        assert next_move(SlotTable(shards=shards), 1) is None


@pytest.mark.parametrize("split", [0, 2])
def test_a_split_shard_gives_half_of_its_slots_to_the_new_one(split: int) -> None:
    """The other shards keep all, and nothing moves before every server has the new shard."""
    table = SlotTable(shards=3, wanted_shards=4, split_shard=split)
    assert next_move(table, 1) is None
    before = owners_of(table)
    table = SlotTable(shards=4, owners=before, split_shard=split)
    move = next_move(table, 7)
    assert move is not None
    assert (move.number, move.source, move.target) == (7, split, 3)
    assert len(move.slots) == before.count(split) // 2
    after, _ = move_all(after_move(switched(SlotTable(shards=4, owners=before, move=move))))
    assert [owner for owner in after.owners if owner != 3] == [
        owner for slot, owner in enumerate(before) if slot not in set(move.slots)
    ]


@pytest.mark.parametrize("seed", range(20))
def test_both_halves_of_a_shard_get_the_same_load(seed: int) -> None:
    """Some of the first slots have all the load, so the last half of the slots would have none."""
    chance = random.Random(seed)
    slots = sorted(chance.sample(range(SLOTS), 300))
    loads = {slot: chance.randrange(1, 1000) for slot in chance.sample(slots[:100], 30)}
    # The leader also has samples of slots that have left the shard.
    moving = half_of_load(slots, loads | {slot: 10**6 for slot in range(SLOTS) if slot not in slots})
    assert moving == sorted(set(moving) & set(slots))
    assert len(moving) == len(slots) // 2
    assert sum(loads.get(slot, 0) for slot in moving) == pytest.approx(sum(loads.values()) / 2, rel=0.03)


def test_the_chosen_slots_move() -> None:
    """They take the place of the last half."""
    move = next_move(SlotTable(shards=2, owners=[0] * SLOTS, split_shard=0, split_slots=[3, 8]), 1)
    assert move is not None
    assert (move.source, move.target, list(move.slots)) == (0, 1, [3, 8])
