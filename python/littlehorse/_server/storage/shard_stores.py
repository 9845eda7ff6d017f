"""Holds the open stores of this server, which change as it gets and loses replicas."""

from __future__ import annotations

import contextlib
import math
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.shard.scan import View
from littlehorse.shard.store import Store, StoreMemory

VIEWS_TIMEOUT = 5.0
"""How long open views may delay the end of a store."""
SHRINK_PAUSE_SECONDS = 0.05
"""Pause after the change of a store's options, in which calls that need a store can use the interpreter."""


class ShardStores:
    """The stores by shard. Iterating yields the open ones, run shards in order, then metadata."""

    def __init__(self, directory: DataDir, memory: StoreMemory) -> None:
        """Opens nothing."""
        self.directory = directory
        self.close_remote_views: Callable[[Collection[int]], None] = lambda _shards: None
        """Closes the views of these shards that other servers have opened: a server that has failed never does."""
        self._is_ending = False
        self._memory = memory
        self._open_files: dict[int, int] = {}
        self._users_of_directory = 0
        self._is_growing = False
        self._stores: dict[int, Store] = {}
        self._added: dict[int, float] = {}
        self._views: Counter[int] = Counter()
        self._changed = threading.Condition()

    def __iter__(self) -> Iterator[Store]:
        with self._changed:
            return iter([self._stores[shard] for shard in sorted(self._stores)])

    def open_all(self) -> None:
        """Opens the store of every shard that this server has, and deletes partial copies and the remains of
        deleted replicas, which no erasure would reach. Raises OSError."""
        for shard, path in self._paths().items():
            if path is not None:
                self._stores[shard] = Store(path, self._memory)
        # Files are deleted only now, when the lock of the metadata store proves that no other server uses them.
        paths = self.directory.stores
        for shard in range(self.directory.run_shards):
            path = paths[shard]
            shutil.rmtree(path.with_name(f"{shard}.copy"), ignore_errors=True)
            if self.directory.remote_marker(shard).exists():
                shutil.rmtree(path, ignore_errors=True)

    def _paths(self) -> dict[int, Path | None]:
        return dict(zip(self._shards(), self.directory.own_stores, strict=True))

    def _shards(self) -> list[int]:
        return [*range(self.directory.run_shards), METADATA_SHARD]

    def in_order(self) -> list[Store | None]:
        """Returns the stores of the run shards by number, then that of metadata; None = other servers have it."""
        with self._changed:
            return [self._stores.get(shard) for shard in self._shards()]

    def get(self, shard: int) -> Store | None:
        """Returns the store of a shard; None if this server has none."""
        return self._stores.get(shard)

    def age(self, shard: int) -> float | None:
        """Returns the seconds since the store of a shard was added, infinite if the server began with it; None if this
        server has none."""
        with self._changed:
            return time.monotonic() - self._added.get(shard, -math.inf) if shard in self._stores else None

    def open_new(self, shard: int) -> Store:
        """Opens the store of a new replica, which nothing else uses before `add`. Raises OSError."""
        return self._open(self.directory, shard)

    def _open(self, directory: DataDir, shard: int) -> Store:
        open_files = self._open_files.get(shard, self._memory.open_files)
        return Store(directory.stores[shard], replace(self._memory, open_files=open_files))

    @contextlib.contextmanager
    def keep_shards(self) -> Iterator[Sequence[Store | None]]:
        """Yields `in_order()`, and keeps the number of shards during the block. Blocks of this kind may overlap."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_growing)
            self._users_of_directory += 1
        try:
            yield self.in_order()
        finally:
            with self._changed:
                self._users_of_directory -= 1
                self._changed.notify_all()

    @contextlib.contextmanager
    def growing(self, timeout: float) -> Iterator[None]:
        """Excludes `keep_shards` during the block. Raises TimeoutError if such a block does not end in time."""
        with self._changed:
            if not self._changed.wait_for(lambda: not self._is_growing and not self._users_of_directory, timeout):
                raise TimeoutError
            self._is_growing = True
        try:
            yield
        finally:
            with self._changed:
                self._is_growing = False
                self._changed.notify_all()

    def open_next(self) -> Store:
        """Opens the store of the run shard after the last one, which nothing else uses before `add_next`."""
        shard = self.directory.run_shards
        return self._open(DataDir(self.directory.path, shard + 1), shard)

    def add_next(self, store: Store | None) -> None:
        """Adds the run shard after the last one; None = only other servers store it."""
        with self._changed:
            if store is not None:
                self.add(self.directory.run_shards, store)
            self.directory = DataDir(self.directory.path, self.directory.run_shards + 1)

    def make_room_for_next(self, write_buffer_bytes: int, open_files: int) -> None:
        """Sets the write buffers of all stores, and the open files of the next run shard. Raises OSError."""
        self._open_files[self.directory.run_shards] = open_files
        self._memory = replace(self._memory, write_buffer_bytes=write_buffer_bytes)
        for _, store in self.each_in_use():
            if store.shrink_buffers(write_buffer_bytes):
                time.sleep(SHRINK_PAUSE_SECONDS)

    def each_in_use(self) -> Iterator[tuple[int, Store]]:
        """Yields the shards that this server stores; none is closed while the caller works with it."""
        for shard in self._shards():
            with self._use(shard) as store:
                if store is not None:
                    yield shard, store

    def add(self, shard: int, store: Store) -> None:
        """Adds the store of a replica that runs."""
        with self._changed:
            self._stores[shard] = store
            self._added[shard] = time.monotonic()

    def remove(self, shard: int) -> Store | None:
        """Removes a store, and waits until it has no open view; the caller closes it."""
        with self._changed:
            store = self._stores.pop(shard, None)
        if store is not None:
            store.views_end = time.monotonic() + VIEWS_TIMEOUT
            self._await_views({shard})
            self._end_views({shard})
        return store

    def end_views(self) -> None:
        """Ends the views of all stores, and opens no more: RocksDB keeps a store locked as long as it has one."""
        with self._changed:
            self._is_ending = True
            shards = set(self._stores)
        self._end_views(shards)

    def _end_views(self, shards: Collection[int]) -> None:
        self.close_remote_views(shards)
        if not self._await_views(shards):
            # A view was being opened meanwhile.
            self.close_remote_views(shards)

    def _await_views(self, shards: Collection[int]) -> bool:
        with self._changed:
            return self._changed.wait_for(lambda: not any(self._views[shard] for shard in shards), VIEWS_TIMEOUT)

    @contextlib.contextmanager
    def view(self, shard: int, until: float) -> Iterator[View | None]:
        """Opens a view of a store, see `Store.view`; yields None if this server does not have it."""
        with self._use(shard) as store, contextlib.nullcontext() if store is None else store.view(until) as view:
            yield view

    @contextlib.contextmanager
    def _use(self, shard: int) -> Iterator[Store | None]:
        """Yields the store of a shard, and counts as one of its views; None if this server does not have it."""
        with self._changed:
            store = None if self._is_ending else self._stores.get(shard)
            self._views[shard] += store is not None
        try:
            yield store
        finally:
            with self._changed:
                self._views[shard] -= store is not None
                self._changed.notify_all()
