"""Reads and writes the record with the progress of a shard."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse.server.internal.record_pb2 import AppliedRecord, SlotMove, TreeMove
from littlehorse.shard.scan import FORMAT, View
from littlehorse.shard.store import Store

KEY = b"S"
"""Key of the record (`TABLE_APPLIED` in rust/lh_machine/src/key.rs)."""


VOTERS_TAG = 0x08
"""Field 1 of `ConfState`, a varint for each voter."""


def parse_applied(value: bytes | None) -> AppliedRecord:
    """Returns the content of the record; None stands for a shard that has never written one."""
    return AppliedRecord(counts_runs=True) if value is None else AppliedRecord.FromString(value.removeprefix(FORMAT))


def read_applied(view: View) -> AppliedRecord:
    """Returns the progress of a shard as of a view of its store."""
    return parse_applied(view.get(KEY))


def load_applied(store: Store) -> AppliedRecord:
    """Returns the progress of a shard as its store has it now."""
    return parse_applied(store.get_many([KEY])[0])


def tree_move(view: View, move: SlotMove) -> TreeMove:
    """Returns the progress of a move at one of its shards."""
    progress = read_applied(view).tree_move
    return progress if progress.number == move.number else TreeMove()


def moved_until(view: View, move: SlotMove) -> bytes:
    """Returns the key before which the trees of a move have left this shard, or have arrived there."""
    return tree_move(view, move).moved_until


def write_applied(store: Store, applied: AppliedRecord) -> None:
    """Replaces the record in the store of a stopped server."""
    batch = store.new_batch()
    batch.put(KEY, FORMAT + applied.SerializeToString())
    store.write(batch)
    store.persist()


def conf_state(cluster: bytes, voters: Iterable[int]) -> bytes:
    """Returns the members of a Raft group as a store has them: the identity of the cluster, then a `ConfState` of
    raft-proto. Members of another cluster are ignored."""
    encoded = bytearray(cluster)
    for voter in voters:
        encoded.append(VOTERS_TAG)
        while voter >= 0x80:
            encoded.append(voter & 0x7F | 0x80)
            voter >>= 7
        encoded.append(voter)
    return bytes(encoded)
