"""Finds states of all shards that fit each other, with disk space for one shard at a time.

Shards fit each other if none has received a message that its sender has not sent yet; such a set of states is a cut.
Finding a cut takes a replay of all shards together, but their stores may not fit on one disk. The last seconds of the
log read few keys, so these seconds are replayed in memory:

```text
each shard:  fetch ──► replay until shortly before the moment ──► record what the next seconds read ──► delete
all shards:  replay these seconds together, on the recorded values ──► the changes of each shard
```

A server later repeats the first two steps for its own shards, and writes these changes.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.storage import stored_state
from littlehorse._server.storage.data_copy import size_of
from littlehorse._server.storage.stored_state import Changes, load_applied, parse_applied, write_changes
from littlehorse.shard.store import Store

WINDOW_MS = 3_000
"""How far from the moment a shard may have to end: several times the tolerated difference between clocks."""

Entries = list[tuple[bytes, bytes]]


@dataclass(slots=True)
class Batch:
    """The writes of one flush."""

    changes: Changes = field(default_factory=dict)

    def put(self, key: bytes, value: bytes) -> None:
        """Sets the value of a key."""
        self.changes[key] = value

    def delete(self, key: bytes) -> None:
        """Deletes a key."""
        self.changes[key] = None


class RecordedStore:
    """Implements `littlehorse._server.ports.Store` in memory, with the values that it has read from a real store."""

    def __init__(self, store: Store) -> None:
        self.path = store.path
        self.changes: Changes = {}
        self._store: Store | None = store
        self._values: Changes = {}
        self._scans: dict[tuple[bytes, bytes, int], Entries] = {}

    def detach(self) -> None:
        """Discards the changes. From now on only the recorded reads can be repeated."""
        self._store, self.changes = None, {}

    def get_many(self, keys: list[bytes], /) -> list[bytes | None]:
        """See `Store`."""
        if new := [key for key in keys if key not in self.changes and key not in self._values]:
            self._values.update(zip(new, self._attached().get_many(new), strict=True))
        return [self.changes[key] if key in self.changes else self._values[key] for key in keys]

    def scan(self, start: bytes, end: bytes, limit: int, /) -> Entries:
        """See `Store`."""
        assert not self.changes, "a replay scans only while it opens the shard"
        if (start, end, limit) not in self._scans:
            self._scans[start, end, limit] = self._attached().scan(start, end, limit)
        return self._scans[start, end, limit]

    def new_batch(self, _set_bytes: int, /) -> Batch:
        """See `Store`."""
        return Batch()

    def write(self, batch: Batch, /) -> None:
        """See `Store`."""
        self.changes |= batch.changes

    def persist(self) -> None:
        """Does nothing."""

    def _attached(self) -> Store:
        if self._store is None:
            raise OSError("the clocks of the servers differed by seconds at that time: choose another moment")
        return self._store


class _EarlyStore:
    """Implements `littlehorse._server.ports.Store`, and ends a replay at the first flush that reaches a moment. A flush
    never divides a command, as the end of a replay may."""

    def __init__(self, store: Store, before_ms: int) -> None:
        self.path, self.get_many, self.scan, self.persist = store.path, store.get_many, store.scan, store.persist
        self.has_ended = False
        self._store = store
        self._before_ms = before_ms

    def new_batch(self, _set_bytes: int, /) -> Batch:
        return Batch()

    def write(self, batch: Batch, /) -> None:
        if parse_applied(batch.changes.get(stored_state.KEY)).last_stamp_ms >= self._before_ms:
            self.has_ended = True
            raise OSError("the replay has reached its end")
        write_changes(self._store, batch.changes)


@dataclass(frozen=True, slots=True)
class ShardCut:
    """The last steps of a shard to a state that fits the others."""

    base_index: int
    """Entry at which `approach` leaves its store."""
    size: int
    store: RecordedStore
    """Its `changes` lead from `base_index` to the state that fits."""


def approach(replay: Replay, shard: int, store: Store) -> int:
    """Brings a fetched store close to the moment, always to the same entry; returns its index. Raises OSError."""
    early = _EarlyStore(store, replay.origin.until_ms - WINDOW_MS)
    try:
        replay.apply({shard: early}, replay.origin.until_ms)
    except OSError:
        if not early.has_ended:
            raise
    store.persist()
    return load_applied(store).index


def find_cut(replay: Replay, target: Path) -> dict[int, ShardCut]:
    """Returns the last steps of all shards. `target` gets a new identity, and the log that continues them.

    Raises OSError and CopyError.
    """
    origin, path, cuts = replay.origin, replay.scratch / "store", {}
    for shard in origin.shards:
        with replay.fetched({shard: path}) as stores:
            base_index = approach(replay, shard, stores[shard])
            recorded = RecordedStore(stores[shard])
            recorded.get_many([stored_state.KEY])
            replay.apply({shard: recorded}, origin.until_ms + WINDOW_MS)
            recorded.detach()
        cuts[shard] = ShardCut(base_index, size_of(path), recorded)
        shutil.rmtree(path)
    replay.apply({shard: cut.store for shard, cut in cuts.items()}, origin.until_ms, target)
    return cuts
