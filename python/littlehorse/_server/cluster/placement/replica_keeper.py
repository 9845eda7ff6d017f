"""Gives this server its planned replicas, and deletes those that have left their groups.

```text
planned ──► copy of the leader's store, in rounds ──► shards/N ──► begin the log ──► delete shards/N.remote ──► run
the leader confirms: no member ──► write shards/N.remote ──► close the replica ──► delete shards/N
```

A start ignores a store beside which the file `.remote` exists.

Two threads do this work, and a lock for each shard keeps them apart. The first thread calls `step`, which fetches
missing and outdated replicas one at a time, and also deletes replicas. Because a fetch may take hours, the second
thread (`delete_departed`) looks only for replicas to delete, and hands them to a pool.

A *copy* is the directory `shards/N.copy` with the files that have arrived so far, while `copies` is the number of
replicas that a shard should have. The *source* of a copy is usually the leader (see `_choose_source`), and
`_fetch_round` and `_fetch_file` call it `leader` in any case.
"""

from __future__ import annotations

import random
import shutil
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import zstandard

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupEngine, GroupStatus
from littlehorse._server.cluster.membership.server_calls import LeaderCallingEngine, call, call_leader
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import (
    FinishReplicaRequest,
    FinishReplicaResponse,
    GroupMembersRequest,
    GroupMembersResponse,
    PrepareReplicaRequest,
    PrepareReplicaResponse,
    ReadReplicaRequest,
    ReadReplicaResponse,
)
from littlehorse._server.ports import Store
from littlehorse._server.storage.data_copy import FREE_SPACE_MIN_BYTES
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.durable import sync, sync_file
from littlehorse.shard.store_errors import StoreDamaged
from littlehorse.shard.table_check import verify_table

logger = logger_of(__name__)

INTERVAL_SECONDS = 1.0
LEAVING_SECONDS = 0.2
"""Interval while a replica is about to leave: once it is out of its group, calls at this server wait for its end."""
RETRY_SECONDS = 5.0
FAILURES_REPORTED = 20
"""Failed calls in a row that are a problem: fewer are usual while a shard changes its leader or its members."""
COPY_BYTES_PER_SECOND = 100 << 20
"""Limit of a copy, so that disks and network have room for clients. A shard of 20 GB takes at least three minutes."""
ROUNDS_MAX = 5
"""Each round copies what the shard has written during the previous one."""
LAST_ROUND_BYTES = 16 << 20
"""A round that copied no more than this is the last one: the leader still has all later log entries."""
REFUSALS_MAX = 30
"""Refusals in a row after which the reason is reported."""
DAMAGED_SOURCE_SECONDS = 600.0
"""How long a server that has sent a damaged table is not asked for that shard: this disk may have been the cause."""
CONCURRENT_DELETIONS = 8
"""A deletion waits for the readers of its store, and must not delay that of another replica."""
OUTDATED_ROUNDS = 10
"""Checks in a row after which a replica that lacks entries is replaced: most reports of that are wrong for a moment."""


class ReplicaEngine(GroupEngine, LeaderCallingEngine, Protocol):
    """Methods of `littlehorse._core.Engine` for replicas."""

    def open_replica(self, shard: int, store: Store, uncommitted: str, /) -> None: ...

    def close_replica(self, shard: int, /) -> None: ...


@dataclass(slots=True)
class CopyProgress:
    """A copy of a shard that this server is getting."""

    shard: int
    source: int
    """Server that sends it."""
    copied_bytes: int = 0
    total_bytes: int = 0
    """Bytes of the rounds so far: the next one adds what the shard has written meanwhile."""


class ReplicaKeeper:
    """Compares the replicas of this server with the plan. One thread fetches replicas, which may take hours, and
    others delete them."""

    def __init__(
        self,
        this: int,
        stores: ShardStores,
        engine: ReplicaEngine,
        plan: Callable[[], Mapping[int, PlannedReplicas]],
        copies: Callable[[], int | None] = lambda: None,
        is_member: Callable[[], bool] = lambda: True,
    ) -> None:
        """`copies` returns how many servers should store a shard; None = all. `is_member` returns whether the cluster
        knows the number `this`. An unknown server is in no group, but must not conclude that its replicas have moved
        and delete them."""
        self._is_member = is_member
        self._copies = copies
        self._this = this
        self._stores = stores
        self._engine = engine
        self._plan = plan
        self._outdated: dict[int, int] = {}  # shard -> checks in a row in which the replica has lacked entries
        self._refusals: Counter[int] = Counter()  # shard -> fetches in a row whose first round has failed
        self._damaged: dict[tuple[int, int], float] = {}  # shard and server -> until when it is no source
        self._failures = 0
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, name="replicas", daemon=True),
            threading.Thread(target=self._run_deletions, name="replica-deletions", daemon=True),
        ]
        self._deleters = ThreadPoolExecutor(CONCURRENT_DELETIONS, thread_name_prefix="replica-deletion")
        self._deletions: dict[int, Future[None]] = {}
        self._shard_locks = defaultdict[int, threading.Lock](threading.Lock)
        self.problems: list[str] = []
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        self.copy: CopyProgress | None = None
        """The copy in progress."""

    def start(self) -> None:
        """Starts the threads."""
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Cancels a copy in progress, and waits for the threads."""
        self._stopping.set()
        for thread in self._threads:
            if thread.is_alive():
                thread.join()
        self._deleters.shutdown(cancel_futures=True)

    def _run(self) -> None:
        delay = INTERVAL_SECONDS
        while not self._stopping.wait(delay):
            delay = INTERVAL_SECONDS
            try:
                self.step()
                self.problems = []
                self._failures = 0
            except (RpcError, RuntimeError, OSError) as error:
                if self._stopping.is_set():
                    return
                self._on_failure(error)
                delay = RETRY_SECONDS if self.problems else INTERVAL_SECONDS
            except Exception:
                logger.exception("The replicas of this server cannot be managed")
                self.problems = ["this server cannot manage its replicas: its log says why"]
                delay = RETRY_SECONDS

    def _run_deletions(self) -> None:
        delay = LEAVING_SECONDS
        while not self._stopping.wait(delay):
            try:
                delay = LEAVING_SECONDS if self.delete_departed() else INTERVAL_SECONDS
            except (RpcError, RuntimeError, OSError) as error:
                logger.debug("the departed replicas are not known yet: %s", error)

    def _on_failure(self, error: Exception) -> None:
        self._failures += 1
        if self._failures >= FAILURES_REPORTED or not isinstance(error, RpcError):
            logger.warning("the replicas of this server are not as planned: %s", error)
            reason = error.message if isinstance(error, RpcError) else str(error)
            self.problems = [f"the replicas of this server are not as planned: {reason.removesuffix('.')}"]

    def delete_departed(self) -> bool:
        """Begins to delete the replicas that are just leaving their groups; returns whether the plan lets any leave.

        Raises RpcError.
        """
        for shard in [shard for shard, deletion in self._deletions.items() if deletion.done()]:
            self._deletions.pop(shard).result()
        plan = self._plan().items()
        leaving = {shard for shard, it in plan if self._this not in it.servers and self._stores.get(shard) is not None}
        for group in self._engine.group_statuses() if leaving else ():
            is_member = group.leader and self._this in group.members and not group.is_changing
            if group.shard in leaving and not is_member and group.shard not in self._deletions:
                self._deletions[group.shard] = self._deleters.submit(self._lock_and_delete, group.shard)
        return bool(leaving)

    def _lock_and_delete(self, shard: int) -> None:
        try:
            with self._shard_locks[shard]:
                self._delete_if_departed(shard)
        except (RpcError, RuntimeError, OSError) as error:
            # `step` tries the same, and reports what lasts.
            logger.debug("the replica of shard %d cannot be deleted yet: %s", shard, error)

    def step(self) -> None:
        """Fetches or deletes replicas until they are as planned.

        Raises an error with the reasons if some shards had to wait: OSError if the disk is among them, else RpcError.
        """
        plan = self._plan()
        if all(it.servers == {self._this} for it in plan.values()) and None not in self._stores.in_order():
            return
        errors: list[RpcError | OSError] = []
        for group in self._engine.group_statuses():
            if self._stopping.is_set():
                return
            planned = plan.get(group.shard)
            if planned and (self._this in planned.servers or self._stores.get(group.shard) is not None):
                try:
                    with self._shard_locks[group.shard]:
                        self._follow_plan(group, planned)
                except (RpcError, OSError) as error:
                    errors.append(error)
        if any(isinstance(error, OSError) for error in errors):
            raise OSError("; ".join(dict.fromkeys(map(str, errors))))
        if errors:
            raise errors[0]

    def _follow_plan(self, group: GroupStatus, planned: PlannedReplicas) -> None:
        """Fetches or deletes the replica of a shard if that is necessary. Raises RpcError, OSError."""
        shard = group.shard
        is_stored = self._stores.get(shard) is not None
        is_outdated = is_stored and group.needs_data_copy and group.leader != self._this
        self._outdated[shard] = self._outdated.get(shard, 0) + 1 if is_outdated else 0
        if self._outdated[shard] >= OUTDATED_ROUNDS or (not is_stored and self._is_due(planned)):
            try:
                self._fetch(shard, planned.servers)
            finally:
                self.copy = None
                # A partial copy is never continued, and no erasure would reach it.
                shutil.rmtree(self._stores.directory.stores[shard].with_name(f"{shard}.copy"), ignore_errors=True)
        elif self._this not in planned.servers:
            self._delete_if_departed(shard)

    def _is_due(self, planned: PlannedReplicas) -> bool:
        """Returns whether this server should get a shard. With more servers than copies, it waits for the plan that is
        about to be stored, which gives it only a share."""
        if not planned.has_all_members:
            return self._this in planned.servers
        copies = self._copies()
        return self._this in planned.voters and (copies is None or len(planned.voters) <= copies)

    def _delete_if_departed(self, shard: int) -> None:
        if self._stores.get(shard) is not None and self._is_member() and self._this not in self._members(shard):
            self._delete(shard)

    def _members(self, shard: int) -> list[int]:
        """Returns the members of a group, as confirmed by its leader and a majority. Raises RpcError.

        If no other server leads the group, it returns only this server, so that the caller keeps the replica.
        """
        leader = self._engine.leader(shard)
        if leader is None or leader == self._this:
            return [self._this]
        request = GroupMembersRequest(shard=shard)
        return list(call_leader(self._engine, leader, request, GroupMembersResponse).servers)

    def _delete(self, shard: int) -> None:
        """Deletes a replica. The log keeps its vote and the position of its last entry, for a later replica."""
        marker = self._stores.directory.remote_marker(shard)
        marker.touch()
        sync(marker.parent)
        self._engine.close_replica(shard)
        store = self._stores.remove(shard)
        if store is not None:
            store.close()
        shutil.rmtree(self._stores.directory.stores[shard], ignore_errors=True)
        logger.info("shard %d: this server has deleted its replica", shard)

    def _choose_source(self, shard: int, planned: frozenset[int]) -> int | None:
        """Returns the server from which to copy a shard; None if there is none at present.

        This is the leader, unless it has recently sent a damaged file or the shard has no leader. Another planned
        server is chosen then, because the shard may stay without a leader until this server has its replica again.
        """
        now = time.monotonic()
        unfit = {self._this} | {server for (it, server), until in self._damaged.items() if it == shard and now < until}
        leader, others = self._engine.leader(shard), sorted(planned - unfit)
        if leader is not None and leader not in unfit:
            return leader
        if not others and len(unfit) > 1:
            raise OSError(f"shard {shard} is damaged on all servers that could send it")
        return random.choice(others) if others else None

    def _fetch(self, shard: int, planned: frozenset[int]) -> None:
        """Gets a replica of a shard from its leader. An outdated replica keeps voting until the copy is complete."""
        source = self._choose_source(shard, planned)
        if source is None:
            return
        directory = self._stores.directory
        copy = directory.stores[shard].with_name(f"{shard}.copy")
        # Tables of another source may have the same names.
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir(parents=True)
        progress = self.copy = CopyProgress(shard, source)
        try:
            copied = self._fetch_round(progress, copy)
            self._refusals[shard] = 0
        except RpcError as error:
            # The leader may not have added this server to the group yet.
            self._refusals[shard] += 1
            if error.code != Code.UNAVAILABLE or self._refusals[shard] >= REFUSALS_MAX:
                raise
            return
        for _ in range(ROUNDS_MAX):
            if copied <= LAST_ROUND_BYTES:
                break
            copied = self._fetch_round(progress, copy)
        if self._engine.leader(shard) == self._this and self._stores.get(shard) is not None:
            # The present replica has caught up after all.
            shutil.rmtree(copy)
            return
        with self._stores.keep_shards():
            if self._stores.directory != directory:
                # A directory that has got shards needs a slot table in every store, which the copy may lack.
                self._fetch_round(progress, copy)
            self._install(shard, copy)
        call(self._engine, source, FinishReplicaRequest(shard=shard, server=self._this), FinishReplicaResponse)
        size = progress.copied_bytes / 2**20
        logger.info("shard %d: this server has a replica now (%.1f MiB from server %d)", shard, size, source)

    def replace(self, shard: int, copy: Path | None) -> None:
        """Replaces the replica of a recovered shard by a store, or only deletes it. Raises RpcError, OSError."""
        with self._shard_locks[shard], self._stores.keep_shards():
            if self._stores.get(shard) is not None:
                self._delete(shard)
            if copy is not None:
                self._install(shard, copy)

    def _install(self, shard: int, copy: Path) -> None:
        """Opens a replica with a complete copy, in place of the present one."""
        path = self._stores.directory.stores[shard]
        if self._stores.get(shard) is not None:
            logger.info("shard %d: this replica lacks entries that the others no longer keep", shard)
            self._delete(shard)
            self._outdated[shard] = 0
        shutil.rmtree(path, ignore_errors=True)
        copy.rename(path)
        sync(path.parent)
        store = self._stores.open_new(shard)
        try:
            self._engine.open_replica(shard, store, str(self._stores.directory.remote_marker(shard)))
        except BaseException:
            store.close()
            raise
        self._stores.add(shard, store)

    def _fetch_round(self, progress: CopyProgress, copy: Path) -> int:
        """Updates the files of `copy` to the present state of the leader's store; returns the bytes copied."""
        leader, shard = progress.source, progress.shard
        request = PrepareReplicaRequest(shard=shard, server=self._this)
        files = dict(call(self._engine, leader, request, PrepareReplicaResponse).files)
        for old in list(copy.iterdir()):
            # Tables are immutable, and their names are unique within a store.
            if old.suffix != ".sst" or files.get(old.name) != old.stat().st_size:
                old.unlink()
        missing = {name: size for name, size in files.items() if not (copy / name).exists()}
        needed, free = sum(missing.values()), shutil.disk_usage(copy).free
        if free < needed + FREE_SPACE_MIN_BYTES:
            raise OSError(f"shard {shard} needs {needed >> 20} MiB, but only {free >> 20} MiB are free")
        if not progress.total_bytes:
            logger.info("shard %d: this server is getting %.1f MiB from server %d", shard, needed / 2**20, leader)
        progress.total_bytes += needed
        for name, size in missing.items():
            planned = self._plan().get(shard)
            if planned and self._this not in planned.servers and self._stores.get(shard) is None:
                raise RpcError(Code.UNAVAILABLE, f"Shard {shard} is no longer planned for this server.")
            try:
                self._fetch_file(progress, copy, name, size)
            except (RpcError, StoreDamaged) as error:
                if isinstance(error, RpcError) and error.code != Code.FAILED_PRECONDITION:
                    raise
                self._damaged[shard, leader] = time.monotonic() + DAMAGED_SOURCE_SECONDS
                logger.warning("shard %d: the copy of server %d is damaged, and was not used", shard, leader)
                raise RpcError(Code.UNAVAILABLE, f"Server {leader} has a damaged replica of shard {shard}.") from error
        sync(copy)
        return needed

    def _fetch_file(self, progress: CopyProgress, copy: Path, name: str, size: int) -> None:
        leader, shard = progress.source, progress.shard
        with (copy / Path(name).name).open("xb", buffering=0) as file:
            while (offset := file.tell()) < size:
                if self._stopping.is_set():
                    raise RuntimeError("the server is stopping")
                began = time.monotonic()
                request = ReadReplicaRequest(shard=shard, server=self._this, name=name, offset=offset)
                compressed = call(self._engine, leader, request, ReadReplicaResponse).chunk
                try:
                    chunk = zstandard.ZstdDecompressor().decompress(compressed)
                except zstandard.ZstdError as error:
                    raise OSError(f"{name} was damaged on the way from server {leader}") from error
                if not chunk:
                    raise OSError(f"server {leader} sent less of {name} than it announced")
                file.write(chunk)
                progress.copied_bytes += len(chunk)
                self._stopping.wait(began + len(chunk) / COPY_BYTES_PER_SECOND - time.monotonic())
            sync_file(file.fileno())
        verify_table(copy / Path(name).name)
