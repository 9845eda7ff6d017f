"""Executes the steps of a recovery on one server. Only the last step changes its replicas.

`coordinator.py` shows the order of the steps, and says what candidates, links and repairs are.

A candidate is a small data directory with the store of one shard. `offer` copies this server's replica to `N.replica`,
while a restored candidate exists already. `repair` copies the chosen candidate to `N.ready` and changes that copy, and
`install` moves its store into the place of the replica.
"""

from __future__ import annotations

import contextlib
import math
import os
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import asdict
from pathlib import Path
from typing import Any, NamedTuple

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine as server_engine
from littlehorse._server.backup.conversations import Caller
from littlehorse._server.backup.recovery import request
from littlehorse._server.backup.recovery.links import hex_of, read_links
from littlehorse._server.backup.recovery.restored import mark_others_remote
from littlehorse._server.backup.restore.replay import keep_slots
from littlehorse._server.backup.restore.sources import store_folder
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.resharding.slot_mover import DEFINITIONS, DEFINITIONS_END
from littlehorse._server.engine import Engine
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.record_pb2 import ChangesKept
from littlehorse._server.storage import stored_state
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse._server.storage.stored_state import conf_state, load_applied, read_applied, write_applied
from littlehorse.shard.durable import sync
from littlehorse.shard.scan import FORMAT, View
from littlehorse.shard.store import ERASED_MARKER, Store, StoreMemory

logger = logger_of(__name__)

PROCEDURE = "recover-shards"
REPLICA, RESTORED = "replica", "restored"
"""Kinds of candidates for a lost shard."""
FEEDS, FEEDS_END = b"F", b"G"
"""`TABLE_CHANGE_RETENTION` in rust/lh_machine/src/key.rs."""
STORE_BYTES = 32 << 20
"""Memory for the store of a candidate."""
UNCHANGING_FILES = (".sst", ".seg")
"""Files that a candidate shares with its repaired copy."""


class Offer(NamedTuple):
    """A candidate that a server has. It travels as a JSON array."""

    shard: int
    kind: str
    applied: str
    run_shards: int
    """The number of run shards of its directory."""


class CandidateChanges(NamedTuple):
    """The repair of a candidate. It travels as a JSON array."""

    shard: int
    kind: str
    content: str
    replaces_definitions: bool


class Participant:
    """The procedure that a coordinator calls. Each message names one of the public methods, with its arguments."""

    def __init__(
        self,
        stores: ShardStores,
        engine: Engine,
        cluster: Membership,
        check_copy: Callable[[Path], None],
        between_archive_parts: Callable[[], AbstractContextManager[None]],
    ) -> None:
        """`check_copy` raises CopyError for a damaged data directory. Deletes the leftovers of a killed server."""
        self._stores = stores
        self._engine = engine
        self._cluster = cluster
        self._check_copy = check_copy
        self._between_archive_parts = between_archive_parts
        self._folder = stores.directory.path / request.FOLDER
        self._lock = threading.Lock()
        self._check_cancelled: Callable[[], None] = lambda: None
        self._delete_candidates()

    def __call__(self, message: Any, caller: Caller) -> None:
        """Executes steps until the caller leaves, which raises CopyError."""
        if not self._lock.acquire(timeout=request.ACCEPT_SECONDS):
            raise CopyError("It is taking part in another recovery.")
        steps: dict[str, Callable[..., Any]] = {
            step.__name__: step
            for step in (self.survey, self.offer, self.links, self.definitions, self.repair, self.install)
        }
        self._check_cancelled = caller.check
        try:
            while True:
                message = caller.exchange(steps[message[0]](*message[1:]))
        finally:
            self._delete_candidates()
            self._lock.release()

    def survey(self) -> dict[str, Any]:
        """Returns the groups that this server stores, and the servers that respond to it, with the latest metadata."""
        self._engine.meta_get(b"")
        groups = [it for it in self._cluster.groups() if it.is_stored]
        return {
            "groups": [[it.shard, it.leader, sorted(it.voters), sorted(it.members)] for it in groups],
            "reaches": sorted(self._cluster.responding_servers()),
            "free": shutil.disk_usage(self._stores.directory.path).free,
        }

    def offer(self, lost: list[int], with_restored: bool) -> list[Offer]:
        """Returns this server's candidates."""
        offers = []
        for shard in lost:
            self._copy_replica(shard)
            for kind in (REPLICA, RESTORED) if with_restored else (REPLICA,):
                if identity := server_engine.stored_identity(str(self._candidate(shard, kind))):
                    with self._view(shard, kind) as view:
                        offers.append(Offer(shard, kind, hex_of(read_applied(view)), identity.run_shards))
        return offers

    def links(self, shards: list[tuple[int, str]], lost: list[int], owners: list[int]) -> list[dict[str, Any]]:
        """Returns the links of each pair of shard and kind of candidate. The kind "" stands for a working shard."""
        found = []
        for shard, kind in shards:
            with self._view(shard, kind) as view:
                found.append(asdict(read_links(view, shard, lost, owners, self._check_cancelled)))
        return found

    def definitions(self, shard: int, kind: str) -> tuple[str, str]:
        """Returns the progress of a shard, and its definitions at that moment."""
        with self._view(shard, kind) as view:
            records = stored_state.encode_changes(dict(view.scan(DEFINITIONS, DEFINITIONS_END)))
            return hex_of(read_applied(view)), records.hex()

    def repair(self, repairs: list[CandidateChanges]) -> None:
        """Writes changes to copies of candidates, and checks the results."""
        for shard, kind, content, replaces_definitions in repairs:
            ready, changes = self._ready(shard), stored_state.decode_changes(bytes.fromhex(content))
            shutil.copytree(self._candidate(shard, kind), ready, copy_function=_link_or_copy)
            with _opened(ready / store_folder(shard)) as store:
                if replaces_definitions:
                    changes = dict.fromkeys(key for key, _ in store.entries(DEFINITIONS, DEFINITIONS_END)) | changes
                for key, value in list(store.entries(FEEDS, FEEDS_END)):
                    # A reader of the change feed whose position is beyond this point gets an error: see
                    # `recovery_number`.
                    feed = ChangesKept.FromString(value.removeprefix(FORMAT))
                    feed.copy_start = feed.next
                    changes[key] = FORMAT + feed.SerializeToString()
                stored_state.write_changes(store, changes)
                store.persist()
            self._check_copy(ready)

    def install(self, own: list[int], others: list[int]) -> None:
        """Starts the repaired shards `own` with this server as their only member; deletes its replicas of `others`."""
        assert self._cluster.replicas is not None, "a running server has them"
        this, keeper = self._cluster.this, self._cluster.replicas.keeper
        assert keeper is not None, "they were started"
        for shard in own:
            path, identity = (
                self._ready(shard) / store_folder(shard),
                server_engine.stored_identity(str(self._ready(shard))),
            )
            assert identity is not None, "it was checked"
            with _opened(path) as store:
                keep_slots(store, identity.run_shards, self._stores.directory.run_shards)
                applied = load_applied(store)
                applied.conf_state = conf_state(this.cluster, [this.number])
                applied.term = stored_state.term_after_recovery(applied.term, self._engine.wall_ms())
                write_applied(store, applied)
            with self._between_archive_parts():
                keeper.replace(shard, path)
            logger.warning("shard %d was recovered: it continues from entry %d", shard, applied.index)
        for shard in others:
            with self._between_archive_parts():
                keeper.replace(shard, None)
            shutil.rmtree(self._candidate(shard, REPLICA), ignore_errors=True)

    def _copy_replica(self, shard: int) -> None:
        """Makes a candidate of this server's replica with all its entries, also those that no majority confirmed."""
        store, target = self._stores.get(shard), self._candidate(shard, REPLICA)
        if store is None:
            return
        shutil.rmtree(target, ignore_errors=True)
        directory = DataDir(target, self._stores.directory.run_shards)
        path = directory.stores[shard]
        path.parent.mkdir(parents=True)
        last = next(group.last_index for group in self._cluster.groups() if group.shard == shard)
        log = self._engine.pin_log()
        try:
            store.checkpoint(path)
            # Any of the replayed entries may be an erasure, and this marker makes the server compact the store once.
            (path / ERASED_MARKER).touch()
            mark_others_remote(directory)
            with _opened(path) as copy:
                log.replay([copy if it == path else None for it in directory.stores], str(target), {shard: last})
        finally:
            log.release()
        for folder in (path.parent, self._folder, self._folder.parent):
            sync(folder)

    @contextlib.contextmanager
    def _view(self, shard: int, kind: str) -> Iterator[View]:
        if kind:
            with _opened(self._candidate(shard, kind) / store_folder(shard)) as store, store.view() as view:
                yield view
            return
        self._engine.flush(shard)
        with self._stores.view(shard, math.inf) as own:
            if own is None:
                raise CopyError(f"Shard {shard} has just moved to another server: repeat the command.")
            yield own

    def _candidate(self, shard: int, kind: str) -> Path:
        restored = request.command_folder(self._folder.parent) / str(shard)
        return restored if kind == RESTORED else self._folder / f"{shard}.{REPLICA}"

    def _ready(self, shard: int) -> Path:
        return self._folder / f"{shard}.ready"

    def _delete_candidates(self) -> None:
        """Deletes the candidates and their repaired copies.

        The candidate of a replica that an interrupted installation has deleted is kept: it may be the last copy.
        """
        for path in self._folder.glob("*.*"):
            if path.suffix != f".{REPLICA}" or self._stores.get(int(path.stem)) is not None:
                shutil.rmtree(path, ignore_errors=True)


def _opened(path: Path) -> AbstractContextManager[Store]:
    return contextlib.closing(Store(path, StoreMemory.share(STORE_BYTES, 1)))


def _link_or_copy(source: str, target: str) -> None:
    os.link(source, target) if source.endswith(UNCHANGING_FILES) else shutil.copy(source, target)
