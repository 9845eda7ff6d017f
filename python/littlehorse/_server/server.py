"""Composition root of the server: opens the stores, creates the engine over them and connects all parts.

`__init__` opens the data directory and creates the engine. `start` runs the engine, and then creates the parts that
need it running: the membership in the cluster, the archive and the background jobs. `wait` blocks on `_events`, where
`request_stop` puts None and the monitor thread puts a failure of the engine. `stop` ends all parts.
"""

from __future__ import annotations

import contextlib
import errno
import os
import queue
import threading
import time
from collections.abc import Collection, Sequence
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.loopback import is_loopback
from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.attempt_drain import drain_attempts
from littlehorse._server.backup.archive_service import ArchiveService
from littlehorse._server.backup.backup_list import BackupList
from littlehorse._server.backup.backup_runner import BackupRunner
from littlehorse._server.backup.conversations import Conversations
from littlehorse._server.backup.erasures import places
from littlehorse._server.backup.erasures.publisher import ErasurePublisher
from littlehorse._server.backup.recovery.coordinator import Coordinator
from littlehorse._server.backup.recovery.participant import PROCEDURE, Participant
from littlehorse._server.backup.shard_backup import ShardBackups
from littlehorse._server.cluster.bootstrap import configured_servers, find_or_begin_cluster
from littlehorse._server.cluster.cluster_status import own_status, replica_samples
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.expulsion import require_no_expulsion
from littlehorse._server.cluster.membership.member_registry import ServerDescription
from littlehorse._server.cluster.membership.peer_address import PeerListenConfig
from littlehorse._server.cluster.placement.replica_service import ReplicaService
from littlehorse._server.cluster.replacement import DamageWatch, has_restarted_itself, replace_if_damaged
from littlehorse._server.cluster.resharding import shard_growth
from littlehorse._server.cluster.resharding.cluster_shards import ClusterShards
from littlehorse._server.cluster.resharding.shard_opener import ShardOpener
from littlehorse._server.cluster.resharding.slot_mover import SlotMover
from littlehorse._server.cluster.resync import Resync
from littlehorse._server.cluster.stopped_shards import StoppedShards
from littlehorse._server.cluster.transfer.copy_provider import CopyProvider
from littlehorse._server.definitions import Definitions
from littlehorse._server.encryption.job import EncryptionJob
from littlehorse._server.encryption.masked_values import MaskedValues
from littlehorse._server.engine_settings import engine_settings
from littlehorse._server.errors import EngineFailed, EngineStopped, FailureKind, RpcError, ServerFailure, StartError
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest
from littlehorse._server.job_thread import JobThread
from littlehorse._server.jobs.erased_data import ErasedDataRemover, sweep_offset_of
from littlehorse._server.jobs.reclaimed_space import manage_reserve, reclaim_space, reserve_space
from littlehorse._server.jobs.webhooks import WebhookSender
from littlehorse._server.monitoring import access_notice, open_files
from littlehorse._server.monitoring.audit import AuditLog
from littlehorse._server.monitoring.dependencies import CertificateExpiry, MonitoredIdentityProvider
from littlehorse._server.monitoring.health import Health
from littlehorse._server.monitoring.memory import default_limit, split
from littlehorse._server.monitoring.memory_watch import MemoryWatch
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.metrics import Exposition
from littlehorse._server.monitoring.problem_log import ProblemLog
from littlehorse._server.monitoring.server_status import ServerLifecycle, State
from littlehorse._server.monitoring.work_metrics import WorkMetrics
from littlehorse._server.named_admins import NamedAdmins
from littlehorse._server.notifications.notifier import Notifier
from littlehorse._server.ports import IdentityProvider
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.rpc.runs.erasure.repetition import ErasureRepeater
from littlehorse._server.rpc.table import ColdRpcs
from littlehorse._server.search.failing_tasks import FailingTasks, TaskName
from littlehorse._server.server_jobs import create_jobs
from littlehorse._server.services import Services
from littlehorse._server.settings.config import ServerConfig, default_threads
from littlehorse._server.settings.identity_settings import list_items
from littlehorse._server.settings.listeners import NONE, Listener, listeners_of, unused_settings
from littlehorse._server.settings.web_process import check_web_settings, link_url, web_settings_of
from littlehorse._server.storage import atomic_replace, data_copy, orphan_tables
from littlehorse._server.storage.data_dir import create, require_shard_count, resolve_data_dir, unclean_holder
from littlehorse._server.storage.doctor import COPIED_IN_USE
from littlehorse._server.storage.key_source import KeySource, UnusableKey, require_keys
from littlehorse._server.storage.reserve import free_for_start
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse._server.traces.exporter import SpanExporter
from littlehorse._web.settings.process import WebSettings
from littlehorse.shard.scrubber import StoreScrubber
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import StoreUnavailable
from littlehorse.shard.store_options import background_threads, set_flush_threads

logger = logger_of(__name__)

# Errors that will recur on the next start: damage, settings that do not match, permissions. An address or directory in
# use is none of them: the program that uses it may be stopping, and the address of a machine may appear later.
PERMANENT_ERRORS = (errno.EINVAL, errno.EACCES, errno.EPERM, errno.EROFS)
# How often the waiting threads check whether the server is stopping; a failure itself is reported at once.
MONITOR_INTERVAL_MS = 200
# A server with a new directory may really be a member of another cluster that has lost its disk. For this long, it
# stops if that cluster claims it. The members find it within seconds, and after a power cut within minutes.
NEW_SECONDS = 600.0


class Server:
    """One server process in parts: `start`, `wait`, `stop`, in this order. Tests and examples embed it, too."""

    def __init__(
        self,
        config: ServerConfig,
        resync: Resync | None = None,
        lifecycle: ServerLifecycle | None = None,
    ) -> None:
        """Opens everything; nothing is served yet. Raises StartError with one sentence that says what to do.

        A server without data may first have to wait for the others of its cluster. `resync` belongs to the process: if
        it is due when `wait` returns, the caller must finish it after `stop`.
        """
        self._config = config
        self._resync = resync or Resync(config.data_dir, configured_servers(config))
        self.lifecycle = lifecycle or ServerLifecycle(MetricSamples)
        self._expulsion: str | None = None
        self._events: queue.SimpleQueue[ServerFailure | None] = queue.SimpleQueue()
        self._stopping = threading.Event()
        self._monitor_thread = threading.Thread(target=self._monitor, name="watch")
        self._jobs: list[JobThread] = []
        self._listeners = _configured_listeners(config)
        self.dashboard_address = ""
        """The URL at which its web process listens, while it has one."""
        self._peers = PeerListenConfig.from_config(config)
        self._key_source = KeySource(config.encryption_key_file, config.encryption_key_command)
        self._use_keys()
        self._prepare_directory()
        threads = config.threads or default_threads(engine.available_processors())
        limit = config.memory_limit or default_limit(threads)
        self._store_threads = background_threads(threads, limit)
        set_flush_threads(self._store_threads)
        self._memory_watch = MemoryWatch(limit, engine.resident_bytes)
        self._stores: ShardStores | None = None
        self._cold = ColdRpcs()
        self._spans = SpanExporter(os.environ, config.trace_url)
        self._lock: engine.Lock | None = None
        try:
            stores, files = self._open_directory(threads, limit)
            directory = stores.directory
            self._threads = 0 if config.shards else threads  # the shards that it asks its cluster for; 0 with --shards
            settings = engine_settings(config, directory, threads, limit, files.connections)
            settings.listeners.extend(listener.settings() for listener in self._listeners)
            settings.peers.CopyFrom(self._peers.settings())
            self._engine = engine.create(
                settings,
                identity_provider=self._identity_provider(),
                tracer=self._spans.tracer,
                stores=stores.in_order(),
                cold=self._cold,
                lock=self._lock,
            )
            self._replicas = ReplicaService(
                stores, self._engine, Definitions(self._engine, engine.keys), threads, config.copies
            )
            self._cold.server_calls = self._replicas.calls
            self._shard_opener = ShardOpener(
                stores,
                self._engine,
                self._replicas,
                memory_bytes=split(limit).stores,
                files_in_use=files.total(directory.run_shards),
                has_space=self._has_disk_space,
            )
            self._backups = BackupRunner(
                directory, self._engine, self._replicas.all_stores, lambda: self._cluster.slot_table().shards, stores
            )
            self._copy_provider = CopyProvider(directory, self._engine, stores.keep_shards)
            self._repeater = ErasureRepeater(config.data_dir, self._engine.set_erasing)
            self._scrubber = StoreScrubber(stores)
            self.damage = DamageWatch(config, stores, self.request_stop)
            self.audit = None if config.audit_log is None else AuditLog(config.audit_log, self._engine)
        except OSError as error:
            self._close_stores()
            raise self._start_error(error) from error
        self._monitor_parts()

    def _open_directory(self, threads: int, memory_limit: int) -> tuple[ShardStores, open_files.OpenFiles]:
        """Locks the data directory, opens its stores, and adds the shards that are due. Raises OSError."""
        config = self._config
        stored_shards = engine.stored_run_shards(str(config.data_dir))
        self._is_new = stored_shards is None
        data_copy.log_origin(config.data_dir)
        default_shards = max(1, min(threads, open_files.shards_max()))
        directory = resolve_data_dir(config.data_dir, config.shards, stored_shards, default_shards)
        wanted = config.shards or (default_shards if config.split else 1)
        # The limit of open files is checked before shards are added, which cannot be undone.
        files = open_files.divide(config.max_connections, max(directory.run_shards, wanted))
        # The lock is taken before the stores are opened: opening changes files, which another server may be using.
        killed = unclean_holder(config.data_dir)
        self._lock = engine.lock(str(config.data_dir))
        if killed is not None and not has_restarted_itself():
            logger.warning("the previous process %s was killed or crashed", killed)
        atomic_replace.recover(config.data_dir)
        # Skip the check if `recover` has installed another number of shards: the next start succeeds with that number.
        if directory.run_shards == engine.stored_run_shards(str(config.data_dir)):
            require_shard_count(directory)
        orphan_tables.require_no_loss(directory)
        memory = StoreMemory.share(split(memory_limit).stores, len(directory.stores), files.per_store)
        stores = self._stores = ShardStores(directory, memory)
        stores.open_all()
        if stored_shards is not None:
            shard_growth.grow_before_start(stores, wanted)
        return stores, files

    def _use_keys(self) -> None:
        """Reads the keys, and makes sure that they fit the data before anything is changed. Raises StartError."""
        try:
            self._key_source.use()
            require_keys(self._config.data_dir)
        except UnusableKey as error:
            raise StartError(error.sentence, is_permanent=error.is_permanent) from error
        except OSError as error:
            raise StartError(describe_error(error), is_permanent=_is_permanent(error)) from error

    def _prepare_directory(self) -> None:
        """Creates the data directory, and makes it that of a member if the server is configured with others. Raises
        StartError."""
        has_configured_servers = bool(configured_servers(self._config))
        create(self._config.data_dir, joins=has_configured_servers)
        require_no_expulsion(self._config.data_dir)
        try:
            free_for_start(self._config.data_dir)
            replace_if_damaged(self._config, self._listeners, self.lifecycle.sources)
            if has_configured_servers:
                self._peers.listen_address("")  # raises for unusable peer settings before the server joins
                find_or_begin_cluster(self._config, self._listeners, self.lifecycle.sources)
        except OSError as error:
            raise StartError(
                describe_error(error), is_permanent=_is_permanent(error), kind=FailureKind.of(error)
            ) from error

    def _identity_provider(self) -> IdentityProvider | None:
        """Returns the provider that identifies bearer tokens; None if none is configured."""
        if not self._config.checks_tokens:
            return None
        from littlehorse._server.tokens.provider import provider_of  # imported here: slow to load and seldom needed

        provider = MonitoredIdentityProvider(provider_of(self._config))
        self.lifecycle.sources.append(provider.problems)
        return provider

    def _monitor_parts(self) -> None:
        """Lets probes, metrics and the log report the state of the engine and of everything that it needs."""
        self.lifecycle.samples = lambda: MetricSamples([*self._engine.metrics(), *self._spans.samples()])
        self.lifecycle.sources.append(self.damage.problems)
        certificates = [listener.certificate for listener in self._listeners if listener.certificate]
        certificates += [self._peers.files.certificate] if self._peers.files else []
        expiry = CertificateExpiry(certificates, engine.certificate_valid_until)
        backups = BackupList(self._config.data_dir)
        self.lifecycle.sources += [expiry.problems, self._replicas.warnings]
        self.lifecycle.gauges += [expiry.samples, lambda: backups.samples(self._engine.wall_ms())]
        if self.audit is not None:
            self.lifecycle.sources.append(self.audit.problems)

    def _monitor_work(self, services: Services) -> None:
        """Lets the metrics report the runs and tasks of the shards that this server leads."""
        failing_tasks = FailingTasks()

        def failing_calls(names: Collection[TaskName]) -> dict[TaskName, int]:
            shards = range(len(services.stores))
            led = [shard for shard in shards if self._engine.leader(shard) == self._cluster.this.number]
            return failing_tasks.calls_in(services, names, led)

        self.lifecycle.work_samples = WorkMetrics(self._engine, engine.keys, failing_calls).samples

    def start(self) -> str:
        """Recovers, listens and stores the first objects; returns the HOST:PORT it listens on. Raises StartError."""
        started_at = time.monotonic()
        definitions = Definitions(self._engine, engine.keys)
        services = self._create_services(definitions)
        self._cold.serve(services)  # calls may arrive as soon as the engine runs; the cluster's services follow below
        try:
            addresses = self._engine.start()
            self._cluster = self._create_membership(definitions, addresses)
            services = replace(services, stopped_shards=StoppedShards(self._cluster))
            self._archive = ArchiveService(
                self._config.data_dir, self._engine, definitions, self._replicas, self._cluster, self._backups
            )
            erasures = self._create_erasure_publisher(definitions)
            services = replace(services, erasures=erasures)
            self._cold.serve(replace(self._with_shard_backups(services), cluster=self._cluster, archive=self._archive))
            self.lifecycle.sources += [lambda: self._cluster.problems, lambda: self._resync.problems]
            self.lifecycle.archive = self._archive.current_part
            self.lifecycle.obstacle = lambda: self._cluster.readiness.obstacle or self._repeater.obstacle or None
            admins = NamedAdmins(services, list(list_items(self._config.admin)))
            if not self._cluster.has_peers:
                store_first_objects(services)
                self._repeater.step(services)
                admins.step()
                if all(listener.authentication != NONE for listener in self._listeners):
                    admins.require_any()
        except (OSError, RpcError, StartError) as error:
            with contextlib.suppress(EngineStopped):  # the engine is not running if its own start failed
                self._engine.stop(0)
            self._close_stores()
            # The caught error may only be a consequence of an engine failure.
            failure = self._engine_failure(0)
            if failure is not None:
                # A restart does not help with a damaged table, which fails again at the next compaction that reads it.
                is_damaged = any(store.damage for store in self._open_stores)
                advice = "" if is_damaged else " and must be restarted"
                lead = f"The server failed during its start{advice}: "
                raise EngineFailed(failure.cause, is_permanent=is_damaged, kind=failure.kind, lead=lead) from error
            raise self._start_error(error) from error
        self._monitor_work(services)
        self._monitor_thread.start()
        self._spans.start()
        if self.audit is not None:
            self.audit.start()
        self.lifecycle.set_state(State.RUNNING, addresses[0])
        entries = self.lifecycle.status().samples.total("lh_shard_recovered_entries")
        took = time.monotonic() - started_at
        logger.info("serving at %s; recovery applied %.0f log entries in %.1f s", addresses[0], entries, took)
        if self._config.scrub:
            self._scrubber.start()
        self._start_jobs(services, erasures, admins)
        self._listeners = [
            replace(listener, address=at) for listener, at in zip(self._listeners, addresses, strict=True)
        ]
        self.lifecycle.set_listening([listener.address for listener in self._listeners if listener.is_open])
        access_notice.log_access(self._listeners, services)
        return addresses[0]

    def _start_jobs(self, services: Services, erasures: ErasurePublisher, admins: NamedAdmins) -> None:
        with_cluster = replace(services, cluster=self._cluster)
        webhooks, notifier = WebhookSender(with_cluster), Notifier(with_cluster)
        slot_mover = self._create_slot_mover(services)
        self.lifecycle.sources.append(lambda: self._archive.problems)
        self.lifecycle.gauges += [self._archive.samples, lambda: replica_samples(self._cluster)]
        self.lifecycle.sources.append(lambda: self._problems_of_jobs([webhooks, notifier, slot_mover]))

        def leads_metadata() -> bool:
            # Webhooks and messages would send erased data.
            return not self._repeater.obstacle and self._cluster.leads_metadata()

        erased_data = self._create_erased_data_remover(services)
        self._jobs = create_jobs(services, webhooks, notifier, slot_mover, erased_data, leads_metadata)
        self._jobs += [self._archive.job, self._create_recovery_job(services, erasures), *self._create_space_jobs()]
        self._jobs.append(JobThread("erasure-records", erasures.step, lambda: True))
        self._jobs.append(JobThread("repeated-erasures", lambda: self._repeater.step(services), lambda: True))
        self._jobs.append(JobThread("admins", admins.step, lambda: True))
        self._jobs.append(JobThread("damage", lambda: self.damage.step(self._cluster), lambda: True))
        if self._key_source:
            self._jobs.append(self._create_encryption_job(with_cluster))
        for job in self._jobs:
            job.start()

    def _create_encryption_job(self, services: Services) -> JobThread:
        assert self._stores is not None, "they are open"
        between_copies = self._backups.between_copies
        job = EncryptionJob(self._key_source, self._stores, self._engine, MaskedValues(services), between_copies)
        self._cluster.encryption = job.status
        self.lifecycle.sources.append(job.problems)
        return JobThread("encryption", job.step, lambda: True)

    def _create_erasure_publisher(self, definitions: Definitions) -> ErasurePublisher:
        def archive() -> str:
            settings = self._archive.settings()
            return "" if settings is None else settings.directory

        backups = BackupList(self._config.data_dir)
        publisher = ErasurePublisher(definitions, backups, archive, self._engine.applied_erasures)
        self.lifecycle.sources.append(publisher.problems)
        return publisher

    def _create_services(self, definitions: Definitions) -> Services:
        """Returns the services that exist before the engine runs."""
        services = Services(
            self._engine,
            engine.keys,
            definitions,
            self._replicas.run_stores,
            self._engine.wall_ms,
            self._backups.create,
            BackupList(self._config.data_dir),
            upload_backup=self._backups.upload,
            wake_jobs=self._wake_jobs,
            dashboard_url=lambda: link_url(self._config, self.dashboard_address),
            metadata_store=self._replicas.metadata_store,
            open_views=self._replicas.open_views,
        )
        return services if self.audit is None else replace(services, on_disclosure=self.audit.add_disclosure)

    def _with_shard_backups(self, services: Services) -> Services:
        """Lets this server back up shards together with the others."""
        assert self._stores is not None, "they are open"
        cluster, runner = self._cluster, self._backups
        self._conversations = Conversations(
            self._engine, self._replicas.calls, cluster.this.number, runner.check_cancelled
        )
        backups = ShardBackups(self._stores, self._engine, cluster, runner, self._conversations)
        return replace(services, back_up=backups.create, upload_backup=backups.upload)

    def _create_recovery_job(self, services: Services, erasures: ErasurePublisher) -> JobThread:
        assert self._stores is not None, "they are open"
        participant = Participant(
            self._stores, self._engine, self._cluster, self._backups.check, self._archive.between_parts
        )
        self._conversations.offer(PROCEDURE, participant)

        def on_recovered() -> None:
            places.write(str(self._config.data_dir), erasures.records())
            self._wake_jobs()

        coordinator = Coordinator(
            self._stores, self._engine, services.definitions, self._cluster, self._conversations, on_recovered
        )
        return JobThread("recovery", coordinator.step, lambda: True)

    def _create_erased_data_remover(self, services: Services) -> ErasedDataRemover:
        offset_ms = sweep_offset_of(self._config.data_dir)
        remover = ErasedDataRemover(self._engine, lambda: len(services.stores), lambda: self._open_stores, offset_ms)
        self.lifecycle.sources.append(lambda: remover.problems)
        return remover

    def _create_slot_mover(self, services: Services) -> SlotMover:
        cluster = self._cluster
        self._replicas.calls.offer(AddShardsRequest, self._shard_opener.add_shards)
        shards = ClusterShards(cluster, self._replicas, self._engine, self._shard_opener.add_shards)
        wanted = self._config.shards or 0
        slot_mover = SlotMover(services, self._engine, shards, wanted, is_automatic=self._config.split)
        cluster.slot_problems = lambda: slot_mover.problems
        cluster.run_move = lambda: slot_mover.run_move
        cluster.wanted_shards = lambda: slot_mover.wanted_shards
        return slot_mover

    def _create_space_jobs(self) -> list[JobThread]:
        return [
            JobThread("reserve-space", self._reserve_space, lambda: True),
            JobThread("reclaim-space", self._reclaim_space, lambda: True),
        ]

    def _reserve_space(self) -> float:
        return reserve_space(self._engine, self._open_stores, self._store_threads)

    def _reclaim_space(self) -> float:
        samples = MetricSamples(self._engine.member_metrics())
        manage_reserve(samples, self._open_stores, self._config.data_dir)
        return reclaim_space(samples, self._open_stores)

    def _has_disk_space(self) -> bool:
        return self.lifecycle.status().samples.total("lh_disk_space") == 0

    def _problems_of_jobs(self, jobs: Sequence[WebhookSender | Notifier | SlotMover]) -> list[str]:
        """Returns the problems of jobs that only the leader of the metadata group executes."""
        try:
            return [problem for job in jobs for problem in job.problems] if self._cluster.leads_metadata() else []
        except RpcError, EngineStopped:  # the engine has failed or is stopping, which `_monitor` reports
            return []

    def _create_membership(self, definitions: Definitions, addresses: list[str]) -> Membership:
        """Starts this server as a member of its cluster, perhaps the only one. Raises StartError, OSError."""
        identity = engine.stored_identity(str(self._config.data_dir))
        assert identity is not None, "the engine has made one"
        this = ServerDescription(
            identity.server,
            identity.cluster,
            identity.copy_of,
            addresses=tuple(
                listener.advertise or address for listener, address in zip(self._listeners, addresses, strict=True)
            ),
            zone=self._config.zone,
            machine_version=engine.machine_version(),
        )
        member = Membership(
            this,
            self._engine,
            definitions,
            self._copy_provider,
            self._peers,
            self._start_resync,
            self._expel,
            configured_servers(self._config),
            self._replicas,
            self._threads,
        )
        member.all_problems = lambda: self.lifecycle.status().problems
        member.obstacle = lambda: self.lifecycle.status().unready_reason
        member.is_damaged = lambda: self.damage.known is not None
        if self._is_new:
            member.new_until = time.monotonic() + NEW_SECONDS
        self._replicas.set_cluster(identity.cluster, member)
        self._replicas.calls.offer(ClusterStatusRequest, lambda _request: own_status(member))
        member.start()
        self._replicas.start(identity.server, self._config.replace_after, member)
        if self._config.join and not member.has_peers:
            raise StartError(
                f"{self._config.data_dir} already contains data, and a server can only join a cluster with a new or "
                "empty directory: choose another --data-dir, or leave out --join.",
                is_permanent=True,
            )
        return member

    def _expel(self, reason: str) -> None:
        """Makes `wait` return, and `main` end with an exit code that prevents a restart."""
        if self._expulsion is None:
            self._expulsion = reason
            self.request_stop()

    @property
    def expulsion(self) -> str | None:
        """Why this server must not be started again with its data; None if it may."""
        return self._expulsion

    def _start_resync(self, cluster: Membership, is_needed: bool) -> None:
        if is_needed:
            self._resync.start(cluster, self.request_stop)
        else:
            self._resync.problems = []

    @property
    def web_settings(self) -> WebSettings | None:
        """The settings of the web process of a running server; None if it has none."""
        return web_settings_of(self._config, self._listeners)

    def health(self) -> Health:
        """Returns the handlers for probes and Prometheus."""
        return health_handlers(self._config, self.lifecycle)

    def _wake_jobs(self) -> None:
        for job in self._jobs:
            job.wake_event.set()

    def request_stop(self) -> None:
        """Makes `wait` return. Safe inside a signal handler."""
        self._events.put(None)

    def wait(self) -> ServerFailure | None:
        """Waits for a request to stop (returns None) or a fatal failure of the engine (returns the reason)."""
        while True:
            # Python runs signal handlers in the main thread only, and a signal that the system delivers to another
            # thread (under a tracer, for example) does not wake it: hence the timeout.
            with contextlib.suppress(queue.Empty):
                return self._events.get(timeout=MONITOR_INTERVAL_MS / 1000)

    def stop(self) -> ServerFailure | None:
        """Lets tasks and calls finish for as long as configured, then stops everything and releases the directory.

        Returns the reason if the stores could not be brought up to date, else None. The log still has all data then.
        """
        self._stopping.set()
        self.lifecycle.set_state(State.STOPPING)
        drain_seconds = self._config.drain_seconds
        if self._stores is not None and self._cluster.is_alone():  # otherwise, the other servers take the reports
            drain_seconds = drain_attempts(self._engine, self._stores.directory.run_shards, drain_seconds)
        # Without a majority, each step of a job waits long. So all jobs are told to stop before any is awaited.
        self._engine.prepare_stop(int(drain_seconds * 1000))
        for job in self._jobs:
            job.request_stop()
        self._backups.stop()
        self._conversations.stop()
        self._replicas.stop()
        self._cluster.stop()
        self._scrubber.stop()
        for job in self._jobs:
            job.stop()
        self._archive.stop()
        for store in self._open_stores:
            store.views_end = time.monotonic() + drain_seconds
        self._engine.stop(int(drain_seconds * 1000))
        if self.audit is not None:
            self.audit.stop()
        self._monitor_thread.join()
        close_error = self._close_stores()
        self._spans.stop()
        failure = self._engine_failure(0) or close_error
        if failure is None and self._stores is not None:
            orphan_tables.record_tables(self._stores.directory)
        return failure

    def _start_error(self, error: OSError | RpcError | StartError) -> StartError:
        """Converts the error of a failed start. The stores must be closed."""
        if isinstance(error, StartError):
            return error
        text = describe_error(error)
        is_damage = isinstance(error, StoreUnavailable) or (isinstance(error, OSError) and error.errno == errno.EINVAL)
        if is_damage and engine.is_copied_in_use(str(self._config.data_dir)):
            text += f" {COPIED_IN_USE}"
        return StartError(text, is_permanent=_is_permanent(error), kind=FailureKind.of(error))

    def _engine_failure(self, timeout_ms: int) -> ServerFailure | None:
        failure = self._engine.wait_failed(timeout_ms)
        if failure is None:
            return None
        kind, cause = failure
        return ServerFailure(FailureKind[kind], cause)

    def _monitor(self) -> None:
        problem_log = ProblemLog(self.lifecycle.samples, time.monotonic())
        self.lifecycle.sources += [lambda: problem_log.problems, lambda: self._memory_watch.problems]
        while not self._stopping.is_set():
            reason = self._engine_failure(MONITOR_INTERVAL_MS)
            try:
                problem_log.check(time.monotonic())
                self._memory_watch.check(time.monotonic())
            except Exception:  # the loop must go on: it also detects that the engine has failed
                logger.exception("The log says nothing about the last seconds")
            if reason is not None:
                self.lifecycle.set_state(State.FAILED)
                self._events.put(reason)
                return

    @property
    def _open_stores(self) -> list[Store]:
        return [] if self._stores is None else list(self._stores)

    def _close_stores(self) -> ServerFailure | None:
        """Closes all stores, even if some fail; returns the first error."""
        failures: list[ServerFailure] = []
        if self._stores is not None:
            self._stores.end_views()
        for store in self._open_stores:
            try:
                store.close()
            except OSError as error:
                failures.append(ServerFailure(FailureKind.of(error), describe_error(error)))
        if self._lock is not None:
            self._lock.release()
        return failures[0] if failures else None


def _configured_listeners(config: ServerConfig) -> Sequence[Listener]:
    """Returns the listeners, and logs settings that none of them uses. Raises StartError."""
    try:
        listeners = listeners_of(config)
        check_web_settings(config, listeners)
    except ValueError as error:
        raise StartError(f"{error}.", is_permanent=True) from error
    if idle := ", ".join(unused_settings(config, listeners)):
        logger.warning("%s has no effect: no listener uses it in the two --listeners-...-map settings", idle)
    return listeners


def health_handlers(config: ServerConfig, lifecycle: ServerLifecycle) -> Health:
    """Returns the handlers for probes and Prometheus."""
    metrics = Exposition(
        lifecycle.status, lambda: lifecycle.work_samples(), config.data_dir, config.cluster_id, lifecycle.gauges
    )
    # The health port has no login, and by default it is as reachable as the API, which has one (08/E-7903).
    is_private = bool(config.health) or config.trusted_network or is_loopback(config.listen)
    return Health(
        lifecycle.status, metrics, config.data_dir, lambda: lifecycle.archive(), has_only_probes=not is_private
    )


def _is_permanent(error: OSError | RpcError) -> bool:
    """Returns whether the next start would fail as well."""
    return isinstance(error, StoreUnavailable) or (isinstance(error, OSError) and error.errno in PERMANENT_ERRORS)


def describe_error(error: OSError | RpcError) -> str:
    """Returns the text of an error as one sentence."""
    if isinstance(error, RpcError):
        text = error.message
    elif error.strerror and error.filename:
        text = f"{error.filename}: {error.strerror}"
    else:
        # str() of an error with a number would include the number.
        text = error.strerror or str(error)
    # A file name at the beginning keeps its case.
    first = text[:1].upper() if text.partition(" ")[0].isalpha() else text[:1]
    return first + text[1:].rstrip(".") + "."
