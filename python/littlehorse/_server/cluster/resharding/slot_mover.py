"""Moves the trees of hash slots from one shard to another while their runs continue.

```text
table with the move ──► for each part: freeze ► flush ► import at the target ► release ──► table with the new owner
```

A part is a range of trees by key, some hundred KiB of data. Only its trees wait, and only while it moves. Every step
can be repeated, so a server that takes over continues where the former leader has stopped.

The stored slot table says what `_step` does next:

* If more shards are wanted and no move is under way, `_open_shards` has the servers open them, gives them the
  definitions, and adds them to the table. They own no slots yet.
* Otherwise, without a move, it stores the next move. If none is needed, `_grow` may request more shards.
* With a move, it moves parts until none is left, and then marks the move as `is_switching`.
* With a switching move, it waits for the messages that are under way, and then ends the move.
"""

from __future__ import annotations

import contextlib
import copy
import time
from collections.abc import Iterator
from heapq import merge
from itertools import groupby, islice
from operator import attrgetter
from typing import NamedTuple, Protocol

from littlehorse._connection.admin.admin_pb2 import RunMove
from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.groups import shard_name
from littlehorse._server.cluster.placement.slot_plan import (
    SLOTS,
    after_move,
    begun,
    can_become_even,
    next_move,
    owners_of,
    switched,
)
from littlehorse._server.cluster.resharding.cluster_shards import FIRST_SHARDS_AT_ONCE, ClusterShards
from littlehorse._server.cluster.resharding.large_trees import PIECES_SINCE, pieces_of
from littlehorse._server.cluster.resharding.shard_needs import GrowthPolicy
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, StoredDefinition
from littlehorse._server.engine_port import EnginePort
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import (
    Command,
    FreezeTrees,
    ImportTrees,
    InstallDefinitions,
    ReleaseTrees,
    StoredRecord,
)
from littlehorse._server.internal.record_pb2 import ChangesKept, RunRecord, SlotMove, SlotTable
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest
from littlehorse._server.storage.stored_state import read_applied, tree_move
from littlehorse._server.storage.tree_keys import (
    TREES,
    TREES_END,
    chunk_range,
    first_permit,
    is_blob,
    tree_id,
    tree_of,
    tree_of_pool,
    without_chunks,
)
from littlehorse.shard.scan import FORMAT, View

logger = logger_of(__name__)

DEFINITIONS, DEFINITIONS_END = b"D", b"E"
"""Table of a store (`TABLE_DEFINITION` in rust/lh_machine/src/key.rs)."""

PART_BYTES = 192 << 10
"""Data of a part. Its trees wait for about three log entries and a flush."""
CHUNKS_PER_PIECE = 8
"""Chunks of a blob in one command."""
RECORD_BYTES = 100
"""What a record adds to its value."""
STEP_SECONDS = 1.0
"""How long a step moves parts before it checks whether this server still leads."""
TIMEOUT_MS = 60_000
READ_SECONDS = 60.0
RETRY_SECONDS = 0.2
FAILURES_RETRIED = 20
"""So many failed steps in a row are repeated at once, because a part may be frozen while a shard elects a leader."""
PAUSE_SECONDS = 0.5
"""Pause while a server lacks the new shards."""
SHARDS_AT_ONCE = 8
"""Beyond `FIRST_SHARDS_AT_ONCE`, shards are added in groups of this size, since a group begins on the same servers."""
CHECK_SECONDS = 60.0
"""Time between two checks of whether more shards are needed."""


class SlotEngine(EnginePort, Protocol):
    """Methods of `littlehorse._core.Engine` for moves of slots."""

    def meta_write(
        self,
        expects: list[tuple[bytes, int]],
        writes: list[tuple[bytes, bytes | None]],
        timeout_ms: int,
        /,
        expected_sequence: int | None = None,
    ) -> bool: ...


class _TreeRecord(NamedTuple):
    """A stored record, and the tree to which it belongs."""

    tree: bytes
    key: bytes
    value: bytes


class SlotMover:
    """Distributes the hash slots evenly over the run shards, on the leader of the metadata group."""

    def __init__(
        self,
        services: DataServices,
        engine: SlotEngine,
        cluster: ClusterShards,
        wanted_shards: int,
        *,
        is_automatic: bool,
    ) -> None:
        """The operator wants `wanted_shards` at least. `is_automatic`: more shards are added without a request."""
        self.problems: list[str] = []
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        self.run_move: RunMove | None = None
        """The move in progress."""
        self.wanted_shards = 0
        """Number of run shards that the servers are getting; 0 = they have all."""
        self._wanted_shards = wanted_shards  # the operator's minimum, which never changes
        self._cluster = cluster
        self._policy = GrowthPolicy(cluster.slot_load) if is_automatic else None
        self._failures = 0
        self._next_check = 0.0  # when `_grow` asks the policy again; 0 = at once, and after resetting the policy
        self._services = services
        self._engine = engine
        self._key = services.definitions.key(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
        self._began = time.monotonic()
        self._has_grown = True  # False once the store of shard 0 is known to have no slot table

    def step(self) -> float | None:
        """Continues a move, or begins one; returns the seconds to pause, None if all slots are where they belong."""
        try:
            delay = self._step()
        except (RpcError, TimeoutError) as error:
            # TimeoutError is retried too, because a view ends early if its replica leaves this server.
            self._failures += 1
            if self._failures == 1 and (self.run_move or self.wanted_shards):
                logger.info("the change of shards is interrupted, and continues at once: %s", error)
            if self._failures > FAILURES_RETRIED:
                raise
            return RETRY_SECONDS
        self._failures = 0
        return delay

    def _step(self) -> float | None:
        stored = self._services.definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")
        table = SlotTable.FromString(stored.value) if stored else self._table_of_store()
        self.wanted_shards = max(table.wanted_shards, self._wanted_shards, len(self._services.stores))
        # A move in progress ends first: its frozen trees would wait for the slowest server.
        if self.wanted_shards > table.shards and not table.HasField("move"):
            return self._open_shards(stored, table)
        self.wanted_shards, self.problems = 0, []
        if not table.HasField("move"):
            self.run_move = None
            move = next_move(table, stored.version if stored else 1)
            if move is None:
                return self._grow(stored, table)
            self._next_check = 0.0
            logger.info("shard %d gives %d of %d slots to shard %d", move.source, len(move.slots), SLOTS, move.target)
            self._write(stored, begun(table, move))
        elif not table.move.is_switching:
            if self._move_parts(table.move):
                self._write(stored, switched(table))
        else:
            # Messages that were sent to the source go on to the target, and only then may others go there directly.
            for shard in [*range(table.shards), table.move.source]:
                self._cluster.await_delivery(shard, TIMEOUT_MS)
            # Some readers request no flush, so the moved trees must be in the target's store before the move ends.
            self._engine.flush(table.move.target)
            self._write(stored, after_move(table))
            self.run_move = None
            slots, took = len(table.move.slots), time.monotonic() - self._began
            logger.info("shard %d has %d slots of shard %d (%.0f s)", table.move.target, slots, table.move.source, took)
        return 0.0

    def _grow(self, stored: StoredDefinition | None, table: SlotTable) -> float | None:
        """Requests more shards if the servers have needed them for long; returns the seconds to pause."""
        now = time.monotonic()
        if self._policy is None or now < self._next_check:
            return None
        if not self._next_check or now > self._next_check + CHECK_SECONDS:
            self._policy.reset()
        self._next_check = now + CHECK_SECONDS
        if wanted := self._policy.wanted(table, self._cluster.size()):
            logger.info("the servers need %d shards, and have %d", wanted.wanted_shards, table.shards)
            self._write(stored, wanted)
            return 0.0
        return None

    def _table_of_store(self) -> SlotTable:
        """Returns the table that the shards had before any slot moved."""
        # A running server adds shards only after the metadata have a table.
        if self._has_grown:
            with self._view(0) as view:
                applied = read_applied(view)
            self._has_grown = applied.HasField("slot_table")
            if self._has_grown:
                return applied.slot_table
        return SlotTable(shards=len(self._services.stores))

    def _write(self, stored: StoredDefinition | None, table: SlotTable, expected_sequence: int | None = None) -> bool:
        """Stores the table, unless another server has changed it. Returns once all shards have it."""
        expects = [(self._key, stored.version if stored else 0)]
        writes: list[tuple[bytes, bytes | None]] = [(self._key, table.SerializeToString())]
        return self._engine.meta_write(expects, writes, TIMEOUT_MS, expected_sequence)

    @contextlib.contextmanager
    def _view(self, shard: int) -> Iterator[View]:
        """Opens the store of a shard with all that it has applied."""
        self._engine.flush(shard)
        with self._services.stores[shard].view(time.monotonic() + READ_SECONDS) as view:
            yield view

    def _propose(self, shard: int, command: Command) -> None:
        rejections = self._engine.propose(shard, [command.SerializeToString()], TIMEOUT_MS)
        if rejections[0] is not None:
            raise RpcError(Code.UNAVAILABLE, rejections[0])

    def _open_shards(self, stored: StoredDefinition | None, table: SlotTable) -> float:
        """Gives new shards the definitions that the others have, and then all later definitions.

        Returns the seconds to pause.
        """
        run_shards, wanted = len(self._services.stores), self.wanted_shards
        next_shards = min(wanted, max(table.shards + SHARDS_AT_ONCE, run_shards, FIRST_SHARDS_AT_ONCE))
        late, silent = self._cluster.servers_without(next_shards - 1)
        # Some server lacks the next shards. Their first voters are stored before any server is asked to open them.
        if late or silent or run_shards < next_shards:
            if table.wanted_shards == wanted and self._cluster.are_known(table.first_voters):
                request = AddShardsRequest(run_shards=next_shards, first_voters=table.first_voters)
                self.problems = self._cluster.add_shards(late, silent, request)
            elif voters := self._cluster.first_voters(table.shards):
                table.wanted_shards, table.first_voters[:] = wanted, voters
                self._write(stored, table)
                return 0.0
            return PAUSE_SECONDS
        self.problems = []
        with self._view(0) as view:
            sequence = read_applied(view).definitions_sequence
            records = [StoredRecord(key=key, value=value) for key, value in view.scan(DEFINITIONS, DEFINITIONS_END)]
        keys = {record.key for record in records}
        for shard in range(table.shards, run_shards):
            with self._view(shard) as view:
                deleted = [key for key, _ in view.scan(DEFINITIONS, DEFINITIONS_END) if key not in keys]
            install = InstallDefinitions(sequence=sequence, records=records, deleted_keys=deleted)
            self._propose(shard, Command(install_definitions=install))
        new = SlotTable(shards=run_shards, owners=owners_of(table))
        if run_shards < wanted:
            new.wanted_shards = wanted
        if table.HasField("split_shard"):
            new.split_shard, new.split_slots[:] = table.split_shard, table.split_slots
        elif can_become_even(new):
            # The number stays in the table, so that `next_move` gives each shard its exact share.
            new.wanted_shards = wanted
        # If something was deployed in the meantime, the next step begins again.
        return 0.0 if self._write(stored, new, sequence) else RETRY_SECONDS

    def _move_parts(self, move: SlotMove) -> bool:
        """Moves parts for some time; returns whether all trees have moved."""
        source, target = shard_name(move.source), shard_name(move.target)
        if self.run_move is None or (self.run_move.source, self.run_move.target) != (source, target):
            self.run_move, self._began = RunMove(source=source, target=target), time.monotonic()
        with self._view(move.source) as view:
            progress = tree_move(view, move)
            moved_until, end = progress.moved_until or TREES, progress.frozen_until
            # A part that an interrupted step has left frozen keeps its end. Otherwise a new part is measured.
            if end <= moved_until:
                end = self._end_of_part(view, move, moved_until)
        # The time counts from here on: a busy server may need all of it to find the first part.
        until = time.monotonic() + STEP_SECONDS
        while moved_until < TREES_END and time.monotonic() < until:
            began = time.monotonic()
            moved_until, end = self._move_part(move, moved_until, end)
            if moved_until < TREES_END:
                # Clients of the shards, and searches over both, get half of the time. A part that has waited for an
                # election needs no such pause.
                time.sleep(min(time.monotonic() - began, STEP_SECONDS))
        return moved_until >= TREES_END

    def _move_part(self, move: SlotMove, start: bytes, end: bytes) -> tuple[bytes, bytes]:
        """Moves the trees from `start` up to `end`; returns both keys of the next part."""
        self._propose(move.source, Command(freeze_trees=FreezeTrees(move=move.number, until=end)))
        with self._view(move.source) as view:
            found = list(self._records(view, move, start, end))
            applied = read_applied(view)
            feeds = list(self._feeds(view, {tree_id(record.tree)[0] for record in found}))
            # The trees must not move before their messages have arrived.
            self._cluster.await_delivery(move.source, TIMEOUT_MS)
            records = {record.key: record.value for record in found}
            template = ImportTrees(move=move.number, until=end, feeds=feeds, last_stamp_ms=applied.last_stamp_ms)
            blobs = [record for record in found if is_blob(record.tree)]
            chunk_keys = [key for blob in blobs for key in self._copy_chunks(move, template, blob)]
            has_pieces = applied.machine_version >= PIECES_SINCE
            for keys, is_partial in pieces_of(self._services.keys, records) if has_pieces else [(list(records), False)]:
                part = copy.deepcopy(template)
                part.records.extend(StoredRecord(key=key, value=records[key]) for key in keys)
                part.is_partial = is_partial
                self._propose(move.target, Command(import_trees=part))
            release = ReleaseTrees(move=move.number, until=end, keys=[*records, *chunk_keys])
            self._propose(move.source, Command(release_trees=release))
            if self.run_move:
                self.run_move.moved_bytes += sum(map(len, records.values()))
            if not blobs:  # no tree is frozen while the next part is measured
                return end, self._end_of_part(view, move, end)
        # Copying a large blob may have taken longer than a view lasts.
        with self._view(move.source) as view:
            return end, self._end_of_part(view, move, end)

    def _copy_chunks(self, move: SlotMove, template: ImportTrees, blob: _TreeRecord) -> Iterator[bytes]:
        """Copies the chunks of a frozen blob to the target in constant memory, and yields their keys."""
        start, end = chunk_range(blob.tree)
        while True:
            with self._services.stores[move.source].view(time.monotonic() + READ_SECONDS) as view:
                chunks = list(islice(view.scan(start, end), CHUNKS_PER_PIECE))
            if not chunks:
                return
            part = copy.deepcopy(template)
            part.records.extend(StoredRecord(key=key, value=value) for key, value in [(blob.key, blob.value), *chunks])
            part.is_partial = True
            self._propose(move.target, Command(import_trees=part))
            if self.run_move:
                self.run_move.moved_bytes += sum(len(value) for _, value in chunks)
            yield from (key for key, _ in chunks)
            start = chunks[-1][0] + b"\0"

    def _feeds(self, view: View, tenants: set[str]) -> Iterator[ImportTrees.FeedEnd]:
        """Yields the ends of the change feeds of these tenants."""
        for tenant in sorted(tenants):
            kept = view.get(self._services.keys.change_retention_key(tenant))
            if kept is not None:
                yield ImportTrees.FeedEnd(tenant=tenant, next=ChangesKept.FromString(kept.removeprefix(FORMAT)).next)

    def _end_of_part(self, view: View, move: SlotMove, start: bytes) -> bytes:
        """Returns a key between two trees, so that the moving trees from `start` to it have about `PART_BYTES`."""
        if start >= TREES_END:
            return TREES_END
        size = 0
        current = b""
        for tree, _, value in self._records(view, move, start, TREES_END):
            content_bytes = RunRecord.FromString(value[1:]).blob.size if is_blob(tree) else 0
            if tree != current:
                # Runs must not stay frozen while a large blob is copied.
                if size >= PART_BYTES or (size and content_bytes >= PART_BYTES):
                    return tree
                current = tree
            size += len(value) + content_bytes + RECORD_BYTES
        return TREES_END

    def _records(self, view: View, move: SlotMove, start: bytes, end: bytes) -> Iterator[_TreeRecord]:
        """Yields the records of the moving trees with start <= tree < end, in their order, except chunks of blobs."""
        slots = frozenset(move.slots)
        trees = (_TreeRecord(tree_of(key), key, value) for key, value in without_chunks(view, start, end))
        permits = (
            _TreeRecord(tree_of_pool(key), key, value)
            for key, value in view.scan(first_permit(start), first_permit(end))
        )
        for tree, records in groupby(merge(trees, permits, key=attrgetter("tree")), key=attrgetter("tree")):
            if self._services.keys.shard_of(*tree_id(tree), SLOTS) in slots:
                yield from records
