"""Connects the parts that give a server its share of the replicas.

* `PlacementPlanner` runs on the leader of the metadata. From the reports of all servers, it decides which servers
  should store each shard, and stores that plan in `PlacementRegistry`.
* `ReplicaKeeper` runs on every server, and fetches or deletes replicas until they match the plan.
* `ReplicaSource` sends the files of a replica to the keeper of another server.
* `ViewProvider` lets other servers read the stores of this server. `run_stores` and `open_views` are the reading side.

The service is set up in three steps: its creation, `set_cluster` and `start`. The number of this server is known only
from `start` on, as `_source.this`. `calls` has the handlers for the requests of other servers.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse
from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.group_plan import MemberState, PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.cluster.membership.member_registry import FIRST_SERVER, member_states
from littlehorse._server.cluster.membership.server_calls import ServerCalls, call, call_leader
from littlehorse._server.cluster.placement.copies import CopiesRegistry
from littlehorse._server.cluster.placement.load_meter import LoadMeter
from littlehorse._server.cluster.placement.placement_delays import PlannedRound
from littlehorse._server.cluster.placement.placement_planner import PlacementPlanner
from littlehorse._server.cluster.placement.placement_registry import PlacementRegistry, plan_for_all
from littlehorse._server.cluster.placement.replica_keeper import CopyProgress, ReplicaKeeper
from littlehorse._server.cluster.placement.server_report import (
    all_groups,
    own_report,
    reports_of,
    responses_of,
    run_groups,
)
from littlehorse._server.cluster.transfer.remote_views import ShardStore, ViewProvider
from littlehorse._server.cluster.transfer.replica_source import ReplicaSource
from littlehorse._server.cluster.transfer.view_sets import ViewSets
from littlehorse._server.definitions import Definitions
from littlehorse._server.engine import Engine
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError, invalid
from littlehorse._server.internal.cluster_pb2 import ServerEntry
from littlehorse._server.internal.server_calls_pb2 import (
    AwaitDeliveryRequest,
    AwaitDeliveryResponse,
    CloseViewRequest,
    FinishReplicaRequest,
    GroupMembersRequest,
    OpenViewRequest,
    OpenViewsRequest,
    PrepareReplicaRequest,
    ReadReplicaRequest,
    ReadViewRequest,
    ReadViewsRequest,
    ServerReport,
    ServerReportRequest,
    SlotLoadRequest,
    SlotLoadResponse,
    TransferLeadershipRequest,
    TransferLeadershipResponse,
)
from littlehorse._server.job_thread import JobThread
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.settings.cluster_settings import COPIES_ALLOWED
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.store import Store

logger = logger_of(__name__)

POLL_SECONDS = 0.2
PROBLEM_SECONDS = 30.0
"""How long a backup waits although this server cannot get a replica."""


class Members(Protocol):
    """Methods of `littlehorse._server.cluster.local_member.Membership` that are used here."""

    def known_servers(self) -> dict[int, ServerEntry]: ...

    def responding_servers(self) -> set[int]: ...

    def full_servers(self) -> set[int]: ...

    def leads_metadata(self) -> bool: ...


class ReplicaService:
    """The replicas of this server, for the other parts of the server and for other servers."""

    def __init__(
        self, stores: ShardStores, engine: Engine, definitions: Definitions, threads: int, copies_flag: int | None
    ) -> None:
        """The engine need not run yet; it has this number of threads. `copies_flag` is this server's `--copies`."""
        self.calls = ServerCalls()
        self.run_stores = [ShardStore(shard, stores, engine) for shard in range(stores.directory.run_shards)]
        self.metadata_store = ShardStore(METADATA_SHARD, stores, engine)
        self.open_views = ViewSets(stores, engine)
        self._stores = stores
        self._threads = threads
        self._meter = LoadMeter()
        self._engine = engine
        self._registry = PlacementRegistry(engine, definitions)
        self._copies = CopiesRegistry(engine, definitions)
        self._copies_flag = copies_flag
        self._logged_warning: str | None = None
        self._views = ViewProvider(stores, engine)
        self._source = ReplicaSource(stores, engine)
        self._servers: Callable[[], Mapping[int, ServerEntry]] = dict
        self._responding: Callable[[], set[int]] = set
        self._keeper: ReplicaKeeper | None = None
        self._planner: PlacementPlanner | None = None
        self._jobs: list[JobThread] = []
        self._backup_lock = threading.Lock()
        self.calls.offer(OpenViewRequest, self._views.open)
        self.calls.offer(ReadViewRequest, self._views.read)
        self.calls.offer(OpenViewsRequest, self._views.open_all)
        self.calls.offer(ReadViewsRequest, self._views.read_all)
        self.calls.offer(CloseViewRequest, self._views.close)
        self.calls.offer(PrepareReplicaRequest, self._source.prepare)
        self.calls.offer(ReadReplicaRequest, self._source.read)
        self.calls.offer(FinishReplicaRequest, self._source.finish)
        self.calls.offer(GroupMembersRequest, self._source.members)
        self.calls.offer(TransferLeadershipRequest, self._transfer)
        self.calls.offer(SlotLoadRequest, self._slot_load)
        self.calls.offer(AwaitDeliveryRequest, self._await_delivery)

    @property
    def problems(self) -> list[str]:
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        return self._keeper.problems if self._keeper else []

    @property
    def keeper(self) -> ReplicaKeeper | None:
        """The part that installs and deletes replicas; None before `start`."""
        return self._keeper

    @property
    def copy(self) -> CopyProgress | None:
        """The replica that this server is getting."""
        return self._keeper.copy if self._keeper else None

    @property
    def latest_plan(self) -> PlannedRound | None:
        """The latest round of planning on this server, which may have been long ago."""
        return self._planner.latest if self._planner else None

    def add_run_store(self) -> None:
        """Lets readers use the next run shard, which the engine has opened."""
        self.run_stores.append(ShardStore(len(self.run_stores), self._stores, self._engine))

    def set_cluster(self, cluster: bytes, members: Members) -> None:
        """Sets the identity and the members of the cluster, before the plan is read."""
        self._registry.cluster = self._copies.cluster = cluster
        self._servers, self._responding = members.known_servers, members.responding_servers

    def plan(self) -> dict[int, PlannedReplicas]:
        """Returns the servers that should store each run shard, as far as this server knows, which needs no leader."""
        if stored := self._registry.known():
            return stored
        # The members are read first: a server that was admitted after the plan was stored has no place in all shards.
        members = member_states(self._servers()) or {FIRST_SERVER: MemberState.MEMBER}
        return self._registry.known() or plan_for_all(range(len(self.run_stores)), members)

    def copies(self) -> int | None:
        """Returns how many servers should store each run shard; None if the cluster has stored no number."""
        return self._copies.known()

    def set_copies(self, copies: int) -> None:
        """Changes how many servers should store each run shard. Raises RpcError."""
        if copies not in COPIES_ALLOWED:
            raise invalid(f"A shard can have 3 or 5 copies, not {copies}.")
        self._copies.store(copies, replaces=True)

    def copies_warning(self) -> str | None:
        """Returns a sentence without its full stop if this server's `--copies` has no effect."""
        flag, stored = self._copies_flag, self.copies()
        if flag is None or flag == stored:
            return None
        if stored:
            reason, remedy = f"the cluster keeps {stored} copies", "correct the setting"
        elif len(self._servers()) > 1:
            reason, remedy = "not all servers are known to have it", "give it to all of them"
        else:
            return None
        return f"--copies {flag} is not applied, because {reason}: {remedy}, or run `lh cluster set copies {flag}`"

    def warnings(self) -> list[str]:
        """Returns `problems` and the latest result of `copies_warning`, without waiting for a shard."""
        return [*self.problems, *filter(None, [self._logged_warning])]

    def _log_copies_warning(self) -> None:
        warning = self.copies_warning()
        if warning and warning != self._logged_warning:
            logger.warning("%s", warning)
        self._logged_warning = warning

    def start(self, this: int, replace_after_seconds: float, members: Members) -> None:
        """Starts to manage the replicas of server `this`. The engine must run."""
        self.calls.offer(ServerReportRequest, lambda _request: self.own_report())
        self._source.this = this
        self._keeper = ReplicaKeeper(
            this, self._stores, self._engine, self.plan, self.copies, lambda: this in self._servers()
        )
        self._keeper.start()
        self._planner = PlacementPlanner(
            self._registry,
            self._copies,
            replace_after_seconds,
            self._servers,
            self.reports,
            self._request_transfer,
            full_servers=members.full_servers,
        )

        def has_to_plan() -> bool:
            """A server that never had peers only stores its `--copies`."""
            return members.leads_metadata() and bool(self._copies_flag or self._servers())

        self._jobs = [
            JobThread("idle-copies", self._source.delete_idle, lambda: True),
            JobThread("placement", self._planner.step, has_to_plan),
            JobThread("copies-flag", self._log_copies_warning, lambda: True),
            JobThread("backup-replicas", self._release_backup_replicas, lambda: True),
        ]
        for job in self._jobs:
            job.start()

    def stop(self) -> None:
        """Stops the jobs and threads that `start` has started."""
        for job in self._jobs:
            job.request_stop()
        for job in self._jobs:
            job.stop()
        if self._keeper is not None:
            self._keeper.stop()

    def _release_backup_replicas(self) -> None:
        """Gives up the replicas of a backup that a restart or a failure has ended."""
        this = self._source.this
        if any(this in it.learners for it in self._registry.known().values()) and self._backup_lock.acquire(False):
            try:
                self._registry.store_learner(this, is_learner=False)
            finally:
                self._backup_lock.release()

    def own_stores(self) -> AbstractContextManager[Sequence[Store | None]]:
        """Provides the stores that this server has now, run shards in order, then metadata. No shard is added during
        the block."""
        return self._stores.keep_shards()

    @contextlib.contextmanager
    def all_stores(self, check_cancelled: Callable[[], None]) -> Iterator[Sequence[Store | None]]:
        """Yields the stores of all shards, run shards in order, then metadata, for a backup.

        This server first gets the replicas that it lacks. Those that are not planned for it have no vote, and are
        deleted after the block. `check_cancelled` may raise. Raises CopyError if it does not get them, for example for
        lack of space.
        """
        this = self._source.this
        with self._backup_lock, self.own_stores(), contextlib.ExitStack() as stack:
            is_learner = False
            healthy_at = time.monotonic()
            while True:
                if not is_learner and self._registry.known():
                    self._registry.store_learner(this, is_learner=True)
                    stack.callback(self._registry.store_learner, this, is_learner=False)
                    is_learner = True
                if not self._lacks_replicas(this):
                    break
                check_cancelled()
                if this not in member_states(self._servers()):
                    raise CopyError("This server is leaving the cluster, and lacks some shards: call another one.")
                if not self.problems:
                    healthy_at = time.monotonic()
                elif time.monotonic() - healthy_at > PROBLEM_SECONDS:
                    raise CopyError(f"This server cannot get the shards that it lacks: {'; '.join(self.problems)}")
                time.sleep(POLL_SECONDS)
            yield self._stores.in_order()

    def _lacks_replicas(self, this: int) -> bool:
        groups = run_groups(self._engine.group_statuses())
        return None in self._stores.in_order() or any(this not in group.members for group in groups)

    def _request_transfer(self, leader: int, shard: int, server: int) -> None:
        request = TransferLeadershipRequest(shard=shard, server=server)
        if leader == self._source.this:
            self._transfer(request)
        else:
            call(self._engine, leader, request, TransferLeadershipResponse)

    def _transfer(self, request: TransferLeadershipRequest) -> TransferLeadershipResponse:
        self._engine.transfer_leadership(request.shard, request.server)
        return TransferLeadershipResponse()

    def own_report(self) -> ServerReport:
        """Returns the groups that this server leads, its storage and its load."""
        report = own_report(self._engine, self._stores, self._source.this)
        metrics = MetricSamples(self._engine.metrics())
        silent = (int(labels["server"]) for labels, responds in metrics.by_name("lh_other_responds") if not responds)
        report.silent_servers.extend(silent)
        writes = metrics.total("lh_log_write_seconds_count"), metrics.total("lh_log_write_seconds_sum")
        pending = metrics.total("lh_log_write_pending_seconds")
        report.log_write_seconds = max(self._meter.mean_write_seconds(*writes), pending)
        samples = metrics.by_name("lh_shard_busy_seconds_total")
        busy = {int(labels["shard"]): seconds for labels, seconds in samples if labels["shard"].isdigit()}
        report.loads.update(self._meter.loads(busy, time.monotonic()))
        report.threads = self._threads
        report.copies_flag = self._copies_flag or 0
        return report

    def slot_load(self, shard: int) -> dict[int, int]:
        """Returns the recent load of the hash slots of a shard, as its leader has sampled it. Raises RpcError."""
        request, leader = SlotLoadRequest(shard=shard), self._engine.leader(shard)
        if leader is None or leader == self._source.this:
            return dict(self._slot_load(request).commands)
        return dict(call_leader(self._engine, leader, request, SlotLoadResponse).commands)

    def _slot_load(self, request: SlotLoadRequest) -> SlotLoadResponse:
        return SlotLoadResponse(commands=dict(self._engine.slot_load(request.shard)))

    def await_delivery(self, shard: int, timeout_ms: int) -> None:
        """Waits until other shards have applied all messages that a shard has sent so far. Raises RpcError."""
        request, leader = AwaitDeliveryRequest(shard=shard, timeout_ms=timeout_ms), self._engine.leader(shard)
        if self._stores.get(shard) is not None or leader is None or leader == self._source.this:
            self._await_delivery(request)
        else:
            call_leader(self._engine, leader, request, AwaitDeliveryResponse, timeout_ms)

    def _await_delivery(self, request: AwaitDeliveryRequest) -> AwaitDeliveryResponse:
        self._engine.await_delivery(request.shard, request.timeout_ms)
        return AwaitDeliveryResponse()

    def reports(self) -> dict[int, ServerReport]:
        """Returns the `own_report` of each server that responds, including this server."""
        this = self._source.this
        return {this: self.own_report()} | reports_of(self._engine, self._servers().keys() & self._responding())

    def statuses_of(self, servers: Iterable[int]) -> dict[int, ClusterStatusResponse]:
        """Returns the status of those servers that respond."""
        return responses_of(self._engine, servers, ClusterStatusRequest(), ClusterStatusResponse)

    def all_groups(self) -> list[GroupStatus]:
        """Returns the groups of all shards, also of those that this server does not store."""
        return all_groups(self._engine, lambda servers: reports_of(self._engine, servers))
