"""Stores the settings of the cluster's archive, runs this server's archiver, and collects the progress of all servers.

Each server writes its own parts of the archive. A part is a stretch of its log without gaps (see `archive_files.py`).
"""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import ArchiveStatus, GetArchiveRequest, ServerArchive
from littlehorse._server import engine as server_engine
from littlehorse._server.backup.archive_files import CopyTarget
from littlehorse._server.backup.archive_targets import open_archive
from littlehorse._server.backup.backup_runner import BackupRunner
from littlehorse._server.backup.log_archiver import ArchiveSettings, LogArchiver
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.member_registry import LEAVING_STATES
from littlehorse._server.cluster.placement.placement_registry import is_spare
from littlehorse._server.cluster.placement.replica_service import ReplicaService
from littlehorse._server.cluster.placement.server_report import responses_of
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind, MetadataChange
from littlehorse._server.engine import Engine
from littlehorse._server.errors import CopyError, RpcError
from littlehorse._server.job_thread import JobThread
from littlehorse._server.monitoring.metric_samples import Sample
from littlehorse._server.storage.stored_state import load_applied, voter_ids
from littlehorse.shard.store import Store

# How long a copy of the stores waits until the engine has deleted old segments, and the interval of its checks.
EXPIRY_SECONDS = 30.0
EXPIRY_POLL_SECONDS = 0.1


class ArchiveService:
    """The archive of the cluster, for the RPCs and the monitoring of this server."""

    def __init__(
        self,
        data_dir: Path,
        engine: Engine,
        definitions: Definitions,
        replicas: ReplicaService,
        cluster: Membership,
        backups: BackupRunner,
    ) -> None:
        """The engine must already be running."""
        identity = server_engine.stored_identity(str(data_dir))
        assert identity is not None, "the engine has made one"
        self._data_dir = data_dir
        self._engine = engine
        self._definitions = definitions
        self._cluster = cluster
        self._replicas = replicas
        self._back_up = backups.create
        self._check_stopping = backups.check_cancelled
        self._step_lock = threading.Lock()
        self._archiver = LogArchiver(
            data_dir,
            engine,
            identity,
            settings=self.settings,
            back_up=self._copy_stores,
            clock_ms=engine.wall_ms,
            has_everything=self._has_everything,
            replicas=self._archived_shards,
            check_cancelled=backups.check_upload_cancelled,
            copied_ms=server_engine.copied_ms(str(data_dir)),
            began_here=self._began_here,
            expire_log=self._expire_log,
        )
        self.job = JobThread("archive", self._step, lambda: True)
        replicas.calls.offer(GetArchiveRequest, lambda _request: self.status(only_this=True))

    @property
    def problems(self) -> list[str]:
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        return self._archiver.problems

    def samples(self) -> list[Sample]:
        """Returns how far the archive of this server is behind, if it has one."""
        lag = self._archiver.lag_seconds()
        return [] if lag is None else [("lh_archive_lag_seconds", [], lag)]

    def settings(self) -> ArchiveSettings | None:
        """Returns where the logs are archived; None if they are not."""
        prefix = self._definitions.prefix(Kind.ARCHIVE, CLUSTER_SCOPE)
        values = self._engine.known_metadata(prefix)
        settings = ArchiveSettings(**json.loads(values[0])) if values else None
        return settings if settings is not None and settings.cluster == self._cluster.this.cluster.hex() else None

    def change(self, settings: ArchiveSettings | None) -> None:
        """Makes all servers archive their logs, or stop if `settings` is None.

        Raises CopyError if this server cannot write to the archive.
        """
        if settings is not None:
            try:
                open_archive(settings.directory).prepare(self._data_dir)
            except OSError as error:
                raise CopyError(f"The server cannot write to {settings.directory}: {error.strerror}.") from error

        def evaluate() -> MetadataChange[None]:
            stored = self._definitions.get(Kind.ARCHIVE, CLUSTER_SCOPE, "")
            change: MetadataChange[None] = MetadataChange(None)
            if settings is not None:
                content = asdict(replace(settings, cluster=self._cluster.this.cluster.hex()))
                change.put(self._definitions.key(Kind.ARCHIVE, CLUSTER_SCOPE, ""), json.dumps(content).encode(), stored)
            elif stored is not None:
                change.delete(stored)
            return change

        self._definitions.change_unread(evaluate)
        self.job.wake_event.set()

    def current_part(self) -> ArchiveStatus:
        """Returns the progress of the part that this server is writing."""
        return self._status([self._archiver.status()])

    def status(self, *, only_this: bool = False) -> ArchiveStatus:
        """Returns a row for each part, ended or not. The row of a member that does not answer has only a problem."""
        this, entries = self._cluster.this.number, self._cluster.known_servers()
        others = {server for server, entry in entries.items() if entry.state not in LEAVING_STATES} - {this}
        archives = [*(it for it in self._archiver.other_parts if it.server not in others), self._archiver.status()]
        if not only_this:
            replies = responses_of(self._engine, others, GetArchiveRequest(only_this=True), ArchiveStatus)
            # Servers that share the archive all report the parts of former members, so duplicates are dropped.
            for archive in (archive for reply in replies.values() for archive in reply.servers):
                if archive not in archives:
                    archives.append(archive)
            silent = others - replies.keys()
            archives += [ServerArchive(server=server, problem="the server does not answer") for server in silent]
        return self._status(archives)

    def stop(self) -> None:
        """Stops the archiver. The next start continues."""
        self.job.stop()
        self._archiver.stop(self._shards_in_use, is_alone=not self._cluster.has_peers)

    @contextmanager
    def between_parts(self) -> Iterator[None]:
        """Ends the part of this server before the block, and begins another one after it."""
        with self._step_lock:
            self._archiver.end_part()
            yield

    def _began_here(self, shard: int) -> bool:
        """Returns whether this server was among the first members of a shard.

        Only a first member has its server number as its Raft id, so the ids of the voters tell.
        """
        with self._replicas.own_stores() as stores:
            store = stores[shard]
            return store is not None and self._cluster.this.number in voter_ids(load_applied(store).conf_state)

    def _expire_log(self, last: int) -> int:
        """Has the engine delete its present segments, which end with `last`; returns the first one that is left."""

        def first_segment() -> int:
            return min(int(path.stem.removeprefix("log-")) for path in (self._data_dir / "log").glob("log-*.seg"))

        # The deletion needs further steps of the archive, and continues after the time-out.
        deadline = time.monotonic() + EXPIRY_SECONDS
        with contextlib.suppress(RpcError):
            self._engine.expire_log(1)
        while first_segment() <= last and time.monotonic() < deadline:
            self._check_stopping()
            time.sleep(EXPIRY_POLL_SECONDS)
        return first_segment()

    def _step(self) -> float | None:
        with self._step_lock, self._replicas.own_stores():
            self._archiver.set_run_shards(self._shards_in_use())
            return self._archiver.step()

    def _shards_in_use(self) -> int:
        """Returns the number of run shards, without those of a split that still waits for a server."""
        return min(self._cluster.slot_table().shards, len(self._replicas.run_stores))

    def _groups(self) -> list[GroupStatus]:
        """Returns the groups of the shards that the archiver knows, in the order of `DataDir.stores`."""
        *run_groups, metadata = self._cluster.groups()
        return [*run_groups[: self._archiver.run_shards], metadata]

    def _copy_stores(self, target: CopyTarget, shards: set[int]) -> int:
        """Copies the stores of these run shards and the metadata; returns when their checkpoints were made. The copy
        of the files may end much later."""
        # The backup leaves the block of `timed_stores` when it has made the checkpoints, which records the time here.
        moments_ms = []

        @contextmanager
        def timed_stores(_check_cancelled: Callable[[], None]) -> Iterator[Sequence[Store | None]]:
            with self._replicas.own_stores() as stores:
                yield [*(store if shard in shards else None for shard, store in enumerate(stores[:-1])), stores[-1]]
            moments_ms.append(self._engine.wall_ms())

        self._back_up(target, timed_stores)
        return moments_ms[0]

    def _archived_shards(self) -> set[int]:
        """Returns the positions of the replicas that this server has, except those that only serve a backup."""
        this, plan = self._cluster.this.number, self._replicas.plan()
        groups = enumerate(self._groups())
        return {position for position, group in groups if group.is_stored and not is_spare(this, group, plan)}

    def _has_everything(self) -> list[bool]:
        """Returns for each shard whether this server gets all acknowledged entries."""
        readiness = self._cluster.readiness if self._cluster.has_peers else None
        return [readiness is None or readiness.has_everything(group) for group in self._groups()]

    def _status(self, archives: Iterable[ServerArchive | None]) -> ArchiveStatus:
        settings = self.settings()
        if settings is None:
            return ArchiveStatus()
        servers = sorted((archive for archive in archives if archive is not None), key=lambda it: it.server)
        return ArchiveStatus(directory=settings.directory, kept_seconds=settings.kept_seconds, servers=servers)
