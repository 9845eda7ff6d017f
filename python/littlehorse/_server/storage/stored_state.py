"""Reads and writes the record with the progress of a shard, and changes stores that no engine uses."""

from __future__ import annotations

import time
from collections.abc import Iterable

from littlehorse._server.internal.command_pb2 import Command, MetaWrite
from littlehorse._server.internal.record_pb2 import AppliedRecord, OutboxEntry, SlotMove, TreeMove
from littlehorse._server.internal.server_calls_pb2 import GroupMembersResponse
from littlehorse.shard.scan import FORMAT, View
from littlehorse.shard.store import Store

KEY = b"S"
"""Key of the record (`TABLE_APPLIED` in rust/lh_machine/src/key.rs)."""
OUTBOX, OUTBOX_END = b"O", b"P"
"""Table of the messages that other shards have not confirmed (`TABLE_OUTBOX`)."""

VOTERS_TAG, LEARNERS_TAG = 0x08, 0x10
"""Fields 1 and 2 of `ConfState`, a varint for each member."""
CLUSTER_BYTES = 16
TERM_BITS = 21
"""Low bits of a Raft term, which elections count up. The bits above them are the second of the latest recovery."""
BUSY_SECONDS = 0.05
"""Pause while RocksDB accepts no writes."""

Changes = dict[bytes, bytes | None]
"""New values by key; None deletes."""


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


def write_changes(store: Store, changes: Changes) -> None:
    """Writes to a store that no engine uses, without persisting it. Raises OSError."""
    while True:
        batch = store.new_batch()
        for key, value in changes.items():
            batch.delete(key) if value is None else batch.put(key, value)
        try:
            return store.write(batch)
        except BlockingIOError:
            time.sleep(BUSY_SECONDS)


def encode_changes(changes: Changes) -> bytes:
    """Serializes changes."""
    return MetaWrite(writes=[MetaWrite.Write(key=key, value=it) for key, it in changes.items()]).SerializeToString()


def decode_changes(content: bytes) -> Changes:
    """Reverses `encode_changes`."""
    return {it.key: it.value if it.HasField("value") else None for it in MetaWrite.FromString(content).writes}


def outbox_entry(target: int, sequence: int, command: Command) -> tuple[bytes, bytes]:
    """Returns key and value of a message to a shard."""
    entry = OutboxEntry(sequence=sequence, target_shard=target, command=command.SerializeToString())
    return OUTBOX + target.to_bytes(4) + sequence.to_bytes(8), FORMAT + entry.SerializeToString()


def term_after_recovery(term: int, now_ms: int) -> int:
    """Returns a term above all that the shard can have had, also in states that are lost."""
    return max(now_ms // 1000, (term >> TERM_BITS) + 1) << TERM_BITS


def recovery_number(view: View) -> int:
    """Returns a number that changes with each recovery of a shard; 0 = it had none."""
    return read_applied(view).term >> TERM_BITS


def voter_ids(members: bytes) -> list[int]:
    """Returns the ids of the voters in a result of `conf_state`.

    The ids of a shard's first members are the numbers of their servers.
    """
    # GroupMembersResponse has the same first field as `ConfState`, so it can parse the voters.
    return list(GroupMembersResponse.FromString(members[CLUSTER_BYTES:]).servers)


def conf_state(cluster: bytes, voters: Iterable[int], learners: Iterable[int] = ()) -> bytes:
    """Returns the members of a Raft group as a store has them: the identity of the cluster, then a `ConfState` of
    raft-proto. Members of another cluster are ignored."""
    encoded = bytearray(cluster)
    for tag, members in ((VOTERS_TAG, voters), (LEARNERS_TAG, learners)):
        for member in members:
            encoded.append(tag)
            while member >= 0x80:
                encoded.append(member & 0x7F | 0x80)
                member >>= 7
            encoded.append(member)
    return bytes(encoded)
