"""Decides which hash slots move to which shard: pure functions.

A shard's share is the number of slots that it would have in an even distribution. A move goes through three slot
tables: `begun`, while the trees are copied; `switched`, in which the target owns the slots; and `after_move`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from littlehorse._server.internal.record_pb2 import SlotMove, SlotTable

SLOTS = 1024
"""Number of hash slots (`SLOTS` in rust/lh_machine/src/key.rs)."""
ROUNDED_UP_BELOW = 16
"""A new shard gets its share rounded up if that has fewer slots."""
LOAD_SHARE_MIN = 0.2
"""A split that would take less of the load from a shard is not worth another shard."""


def owners_of(table: SlotTable) -> list[int]:
    """Returns the shard of each slot."""
    return list(table.owners) or [slot % table.shards for slot in range(SLOTS)]


def next_move(table: SlotTable, number: int) -> SlotMove | None:
    """Returns the next move towards an even distribution; None if every shard has enough slots.

    If `wanted_shards` equals `shards`, each shard needs its exact share: with less, some old shards would keep all
    their load. Otherwise half of its share is enough, because a split makes shards unequal on purpose.

    A move has a single source, with most slots to spare. The source keeps at least its share. A shard that is split
    first gives the chosen slots to the last shard, or half of its slots.
    """
    owners = owners_of(table)
    if table.HasField("split_shard") and table.wanted_shards <= table.shards:
        slots = [slot for slot, owner in enumerate(owners) if owner == table.split_shard]
        moving_slots = table.split_slots or slots[(len(slots) + 1) // 2 :]
        return SlotMove(number=number, source=table.split_shard, target=table.shards - 1, slots=moving_slots)
    counts = Counter(owners)
    choose = _towards_exact_shares if table.wanted_shards == table.shards else _towards_half_shares
    source, target, moving = choose(counts, table.shards)
    if moving <= 0:
        return None
    slots = [slot for slot, owner in enumerate(owners) if owner == source]
    return SlotMove(number=number, source=source, target=target, slots=sorted(slots[-moving:]))


def can_become_even(table: SlotTable) -> bool:
    """Returns whether all shards get their exact shares although only the empty shards receive slots.

    Old shards must receive none, because a bulk job that has finished a shard would miss the runs that arrive there.
    """
    counts = Counter(owners_of(table))
    return all(count >= _exact_share(shard, table.shards) for shard, count in counts.items())


def _exact_share(shard: int, shards: int) -> int:
    """Returns the number of slots that a shard has in a directory that was created with so many shards."""
    return len(range(shard, SLOTS, shards))


class _Move(NamedTuple):
    """A number of slots that go from one shard to another."""

    source: int
    target: int
    slots: int


def _towards_exact_shares(counts: Counter[int], shards: int) -> _Move:
    """Returns the source, the target and the number of slots of a move."""
    surplus = [counts[shard] - _exact_share(shard, shards) for shard in range(shards)]
    most, least = max(surplus), min(surplus)
    return _Move(surplus.index(most), surplus.index(least), min(most, -least))


def _towards_half_shares(counts: Counter[int], shards: int) -> _Move:
    """Returns the source, the target and the number of slots of a move to a shard with less than half its share."""
    share = SLOTS // shards
    source = max(range(shards), key=counts.__getitem__)
    target = min(range(shards), key=counts.__getitem__)
    # With few slots for each shard, the remainder of the division would be a large load for the first shards.
    wanted = math.ceil(SLOTS / shards) if share < ROUNDED_UP_BELOW else share
    moving = min(counts[source] - share, wanted - counts[target])
    return _Move(source, target, moving if counts[target] < share / 2 else 0)


def half_of_load(slots: Sequence[int], loads: Mapping[int, int]) -> list[int]:
    """Returns those of a shard's slots that carry about half of its load, ascending; the busiest one stays.

    Slots without a known load make both halves equally large. Empty = a split would not help, because a single slot has
    nearly all of the load.
    """
    halves: tuple[list[int], list[int]] = [], []
    sums = [0, 0]
    for slot in sorted(slots, key=lambda slot: (-loads.get(slot, 0), slot)):
        load = loads.get(slot, 0)
        half = min((0, 1), key=lambda half: (sums[half] if load else 0, len(halves[half])))
        halves[half].append(slot)
        sums[half] += load
    return sorted(halves[1]) if sums[1] >= LOAD_SHARE_MIN * sum(sums) else []


def begun(table: SlotTable, move: SlotMove) -> SlotTable:
    """Returns the table in which this move is under way."""
    result = SlotTable(shards=table.shards, owners=owners_of(table), move=move)
    if table.wanted_shards == table.shards:
        result.wanted_shards = table.shards
    return result


def switched(table: SlotTable) -> SlotTable:
    """Returns the table in which the target of the move owns its slots, and messages to them still wait."""
    result = begun(table, table.move)
    for slot in table.move.slots:
        result.owners[slot] = table.move.target
    result.move.is_switching = True
    return result


def after_move(table: SlotTable) -> SlotTable:
    """Returns the table after the end of its move."""
    return SlotTable(shards=table.shards, owners=table.owners, wanted_shards=table.wanted_shards)
