"""Provides copies of the metadata to servers that join or lag, one at a time: the store, then the log that follows.

```text
1. checkpoint of the store (hard links) ──► send its files in chunks           the log is compacted as usual
2. wait until the server is a member of the group ──► pin the log ──► checkpoint, copy of the log ──► send new files
```

The second copy shares most tables with the first one, because tables are immutable. So the log is pinned for a moment
only, whatever the amount of data, and the other server lacks no more than what is written in that moment.
"""

from __future__ import annotations

import math
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path

from littlehorse._server.cluster.transfer.file_chunks import read_chunk
from littlehorse._server.engine import Engine
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, CopyError, RpcError
from littlehorse._server.storage.data_copy import checkpoint_stores
from littlehorse._server.storage.data_dir import DataDir
from littlehorse.shard.store import Store

MEMBERSHIP_TIMEOUT = 30.0
"""How long the leader may take to add the new server to its group."""
POLL_SECONDS = 0.05
IDLE_SECONDS = 30.0
"""After this time without a request, the server is considered gone, and the next one is served."""


class CopyInProgress(CopyError):
    """Another server is receiving a copy at present."""


class CopyProvider:
    """Makes copies for other servers, each in a folder of its own below the data directory."""

    def __init__(
        self,
        directory: DataDir,
        engine: Engine,
        stores: Callable[[], AbstractContextManager[Sequence[Store | None]]],
    ) -> None:
        """Deletes the leftovers of a killed server.

        `stores` provides this server's stores in the order of `directory.stores`.
        """
        self._engine = engine
        self._stores = stores
        self._copies_dir = directory.path / "copies"
        self._prepare_lock = threading.Lock()
        self._stopping = threading.Event()
        self._originals: dict[Path, Store | None] = {}  # by directory in the latest copy
        self._served = 0
        self._last_request = -math.inf  # last request of `_served` in s of `time.monotonic`; inf = one is in progress
        self._served_lock = threading.Lock()
        if self._copies_dir.exists():
            shutil.rmtree(self._copies_dir)

    def stop(self) -> None:
        """Cancels a copy that is being prepared."""
        self._stopping.set()

    def prepare(self, server: int, *, with_log: bool) -> dict[str, int]:
        """Makes a new copy for a server, in place of the previous one; returns its files by name, with their sizes.

        With the log the copy is complete, and the server is a member of the group. Raises CopyError.
        """
        if any(it.shard == METADATA_SHARD and it.needs_data_copy for it in self._engine.group_statuses()):
            raise CopyError("This server itself lacks entries of shard metadata: ask another server.")
        self._mark_started(server)
        try:
            return self._prepare(server, with_log=with_log)
        finally:
            self._last_request = time.monotonic()

    def _mark_started(self, server: int) -> None:
        with self._served_lock:
            if server != self._served:
                if time.monotonic() - self._last_request < IDLE_SECONDS:
                    raise CopyInProgress(
                        f"This server is sending a copy of its data to server {self._served}: ask again in a moment."
                    )
                self._delete(self._served)
            self._served, self._last_request = server, math.inf

    def _prepare(self, server: int, *, with_log: bool) -> dict[str, int]:
        if with_log:
            self._wait_until_member(server)
        with self._prepare_lock, self._stores() as own:
            self._delete(server)
            copy = DataDir(self._copies_dir / str(server), len(own) - 1)
            log_target = copy.path if with_log else None
            stores = [*(None for _ in own[:-1]), own[-1]]
            self._originals = dict(zip(copy.stores, stores, strict=True))
            checkpoint_stores(self._engine, stores, copy, log_target=log_target, for_member=True)
        files = (path for path in copy.path.rglob("*") if path.is_file())
        return {path.relative_to(copy.path).as_posix(): path.stat().st_size for path in files}

    def read_chunk(self, server: int, name: str, offset: int) -> bytes:
        """Returns a chunk of a file from this offset on, as a zstandard frame with a checksum. Raises CopyError,
        RpcError."""
        if server == self._served:
            self._last_request = time.monotonic()
        copy = self._copies_dir / str(server)
        path = copy / name
        if not path.resolve().is_relative_to(copy.resolve()) or not path.is_file():
            raise CopyError(f"There is no file {name!r} in the copy for server {server}: start the copy again.")
        return read_chunk(path, offset, self._originals.get(path.parent))

    def delete(self, server: int) -> None:
        """Deletes the copy for a server, if there is one, so that the next server can be served."""
        self._delete(server)
        if server == self._served:
            self._last_request = -math.inf

    def delete_if_idle(self) -> None:
        """Deletes the copy for a server that has stopped fetching: its links would keep old tables on the disk."""
        with self._served_lock:
            if self._served and time.monotonic() - self._last_request >= IDLE_SECONDS:
                self._delete(self._served)
                self._served = 0

    def _delete(self, server: int) -> None:
        shutil.rmtree(self._copies_dir / str(server), ignore_errors=True)

    def _wait_until_member(self, server: int) -> None:
        """Waits until the server is a member of the metadata group, whose leader then retains new entries for it."""
        deadline = time.monotonic() + MEMBERSHIP_TIMEOUT
        while missing := [
            group.name
            for group in self._engine.group_statuses()
            if server not in group.members and group.shard == METADATA_SHARD
        ]:
            if self._stopping.wait(POLL_SECONDS):
                raise RpcError(Code.UNAVAILABLE, "The server is shutting down.")
            if time.monotonic() > deadline:
                raise CopyError(
                    f"Server {server} is still not a member of shard {' and '.join(missing)} after "
                    f"{MEMBERSHIP_TIMEOUT:.0f} s: check with `lh cluster status` whether that shard has a leader."
                )
