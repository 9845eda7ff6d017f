"""Reconciles the groups of the shards that this server leads with metadata, step by step; see group_plan.py."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.group_plan import (
    GroupStep,
    MemberState,
    PlannedReplicas,
    best_successor,
    next_step,
    plan_metadata,
)
from littlehorse._server.cluster.membership.groups import GroupEngine, GroupStatus
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import RpcError

logger = logger_of(__name__)

RECONCILE_SECONDS = 0.5
"""Interval between rounds: operators wait for the effect of their commands, and a round costs very little."""
LEAVING_SECONDS = 0.1
"""Interval of the monitor on a server that leaves: once it is removed, its callers wait until it notices and ends."""
PROBLEM_AFTER_SECONDS = 10.0
"""Problems are reported after this time: an election, which resolves many of them, takes some seconds at most."""
TRANSFER_TIMEOUT = 3.0
"""How long a stopping server waits for the transfer of its shards: an election without it takes as long."""
TRANSFER_POLL_SECONDS = 0.02


class GroupController:
    """Manages the groups that server `this` leads, from `start` to `stop`.

    `monitor` has a thread of its own, because `reconcile` waits for metadata, which a server may only get by a resync.
    """

    def __init__(
        self,
        engine: GroupEngine,
        servers: Callable[[], Mapping[int, MemberState]],
        register: Callable[[], None],
        this: int,
        resync_if_needed: Callable[[bool], None] = lambda _lacks_entries: None,
        zones: Callable[[], Mapping[int, str]] = dict,
        plan: Callable[[], Mapping[int, PlannedReplicas]] = dict,
        needed: Callable[[], Collection[int]] = tuple,
        known_servers: Callable[[], Mapping[int, MemberState]] | None = None,
    ) -> None:
        """`servers` reads the members from metadata, and `register` writes the addresses of this server there; both
        raise RpcError while metadata is unavailable.

        `resync_if_needed` is called in every round with whether this server lacks entries of the metadata that the
        others no longer retain. `zones` returns the zones by server; a zone can fail as a whole. `plan` returns the
        servers that should store each run shard. `needed` returns the leaving servers that still have replicas of run
        shards, and need the metadata for as long. `known_servers` is like `servers`, but may be outdated and needs no
        call of another server.
        """
        self._engine = engine
        self._servers = servers
        self._known_servers = known_servers or servers
        self._register = register
        self._is_registered = False
        self._resync_if_needed = resync_if_needed
        self._zones = zones
        self._plan = plan
        self._needed = needed
        self._this = this
        self.is_leaving = False
        """Whether this server is being removed from the cluster."""
        self._known: Mapping[int, MemberState] = {}
        """The members as `_steps` last saw them, so that a stop can choose successors without reading the metadata."""
        self._first_seen: dict[str, float] = {}
        """When each present problem was first found, by its text."""
        self._lasting: list[str] = []
        """The problems that have lasted long enough to be reported. `monitor` also decides on a resync by this list."""
        self._has_failed = False
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._repeat, args=(self.reconcile, lambda: False), name="cluster", daemon=True),
            threading.Thread(
                target=self._repeat, args=(self.monitor, lambda: self.is_leaving), name="group-monitor", daemon=True
            ),
        ]

    @property
    def problems(self) -> list[str]:
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        failures = ["this server cannot manage the members of the shards: its log says why"] if self._has_failed else []
        return self._lasting + failures

    def start(self) -> None:
        """Starts the threads unless they run already."""
        for thread in self._threads:
            if not thread.is_alive() and not self._stopping.is_set():
                thread.start()

    def stop(self) -> None:
        """Stops reconciling and transfers the leadership of this server's shards."""
        is_running = any(thread.is_alive() for thread in self._threads)
        self._stopping.set()
        if is_running:
            try:
                self.transfer_leadership()
            except RpcError as error:  # a busy shard; the others elect a leader after the stop
                logger.warning("the leadership of the shards was not transferred: %s", error)

    def _repeat(self, run_round: Callable[[], None], is_urgent: Callable[[], bool]) -> None:
        while not self._stopping.wait(LEAVING_SECONDS if is_urgent() else RECONCILE_SECONDS):
            try:
                run_round()
            except (RpcError, RuntimeError) as error:
                # There is no leader at present, or the engine is stopping. The next round tries again.
                logger.debug("could not check the members of the shards: %s", error)
            except Exception:
                # A bug, which may only affect the present state.
                self._has_failed = True
                logger.exception("Managing the members of the shards failed; next try in %g s", PROBLEM_AFTER_SECONDS)
                self._stopping.wait(PROBLEM_AFTER_SECONDS)
                self._has_failed = False

    def monitor(self) -> None:
        """Updates the list of problems, and requests a resync if this server needs one. Never waits for a leader."""
        groups = self._engine.group_statuses()
        self._update_problems(groups, time.monotonic())
        # Replicas of run shards are replaced while the server runs; see replica_keeper.py.
        metadata = (group for group in groups if group.shard == METADATA_SHARD)
        self._resync_if_needed(any(_missing_log_problem(group) in self._lasting for group in metadata))

    def reconcile(self) -> None:
        """Applies the next step of each group."""
        if not self._is_registered:
            self._register()
            self._is_registered = True
        led = [group for group in self._engine.group_statuses() if group.leader == self._this]
        if not led:
            return
        leads_metadata = any(group.shard == METADATA_SHARD for group in led)
        # A read of the metadata costs messages to its leader, so it only confirms a step that seems to be due.
        if not leads_metadata and not any(self._steps(led, self._known_servers())):
            return
        for group, step in self._steps(led, self._servers()):
            self._apply_step(group, step)

    def _steps(
        self, led: Sequence[GroupStatus], servers: Mapping[int, MemberState]
    ) -> Iterator[tuple[GroupStatus, GroupStep]]:
        self._known = servers
        # The plan is at least as new as the servers, since it is read later.
        plan = self._plan()
        for group in led:
            planned = plan.get(group.shard)
            if group.shard == METADATA_SHARD:
                copies = max((len(it.voters) for it in plan.values()), default=0)
                planned = plan_metadata(group, servers, self._zones(), self._needed(), copies)
            # A new shard keeps its first voters until it is part of the plan.
            if planned and (step := next_step(group, self._this, servers, planned)):
                yield group, step

    def _update_problems(self, groups: Sequence[GroupStatus], now: float) -> None:
        """`now` is in seconds of a monotonic clock."""
        found = [
            f"this server knows no leader of shard {group.name}: it is cut off from the leader, or most of servers "
            f"{', '.join(map(str, sorted(group.voters)))} are down, cut off or slowed by their disks"
            if group.is_stored
            else f"this server knows no leader of shard {group.name}, which only other servers store"
            for group in groups
            if group.leader == 0
        ]
        found += [
            f"server {server} lacks entries of shard {group.name} that the others no longer keep: it needs a new copy "
            "of the data, and its own log says whether it is getting one"
            for group in groups
            for server, peer in group.progress.items()
            if peer.is_active and peer.needs_data_copy
        ]
        found += [_missing_log_problem(group) for group in groups if group.needs_data_copy]
        self._first_seen = {problem: self._first_seen.get(problem, now) for problem in found}
        lasting = [
            problem for problem, first_seen in self._first_seen.items() if now - first_seen >= PROBLEM_AFTER_SECONDS
        ]
        for problem in lasting:
            if problem not in self._lasting:
                logger.warning("%s", problem)
        self._lasting = lasting

    def _apply_step(self, group: GroupStatus, step: GroupStep) -> None:
        if step.transfer_to:
            logger.info("shard %s: server %d becomes the leader", group.name, step.transfer_to)
            self._engine.transfer_leadership(group.shard, step.transfer_to)
        if step.changes:
            description = ", ".join(f"server {server} becomes {becomes}" for becomes, server in step.changes)
            logger.info("shard %s: %s", group.name, description.replace("becomes removed", "is removed"))
            self._engine.change_members(group.shard, list(step.changes))

    def transfer_leadership(self) -> None:
        """Transfers the leadership of this server's shards before a stop; returns when that is done or impossible."""
        deadline = time.monotonic() + TRANSFER_TIMEOUT
        successors: dict[int, int] = {}
        while time.monotonic() < deadline:
            led = [group for group in self._engine.group_statuses() if group.leader == self._this]
            transferable = [(group, successor) for group in led if (successor := best_successor(group, self._known))]
            if not transferable:
                return
            for group, successor in transferable:
                if group.shard not in successors:
                    logger.info("shard %s: server %d becomes the leader", group.name, successor)
                # The engine continues a transfer to the same server; another target would make it start again.
                with contextlib.suppress(RpcError):  # this server has lost the leadership, which is the aim
                    self._engine.transfer_leadership(group.shard, successors.setdefault(group.shard, successor))
            time.sleep(TRANSFER_POLL_SECONDS)


def _missing_log_problem(group: GroupStatus) -> str:
    """Returns the problem of a server that was offline for too long."""
    return (
        f"this server lacks entries of shard {group.name} that the others no longer keep, and needs a new copy of the "
        "data"
    )
