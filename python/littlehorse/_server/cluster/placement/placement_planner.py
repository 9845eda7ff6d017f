"""Plans which servers store and lead each run shard, on the leader of the metadata group.

Each `step` is one round, which works from the reports of the servers that respond:

1. It gives each server a `ServerState`, from the server's entry and from how long it has been silent (`_capacities`).
2. It asks `plan_moves` for the next moves of replicas, and stores their result in the plan. The leaders of the shards
   and the `ReplicaKeeper` of each server then execute the plan.
3. If no replica is moving, it evens out the leaders. It always takes shards from leaders that leave the cluster.

The first two are skipped while there is no number of copies, and while there is no plan and the cluster has no more
members than copies. `groups` maps each run shard whose leader has reported to that leader and its report of the group.
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable, Collection, Iterable, Mapping

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.group_plan import CAUGHT_UP_ENTRIES, PlannedReplicas
from littlehorse._server.cluster.placement.copies import CopiesRegistry, agreed_copies, provisional_copies
from littlehorse._server.cluster.placement.leader_plan import plan_leaders
from littlehorse._server.cluster.placement.placement_delays import SILENT_STATES, PlannedRound
from littlehorse._server.cluster.placement.placement_plan import plan_moves
from littlehorse._server.cluster.placement.placement_registry import PlacementRegistry
from littlehorse._server.cluster.placement.server_loads import (
    Move,
    ServerCapacity,
    ServerState,
    ShardLoad,
    planned_servers,
)
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.internal.cluster_pb2 import (
    SERVER_DRAINING,
    SERVER_JOINING,
    SERVER_LEAVING,
    SERVER_MEMBER,
    SERVER_REMOVED,
    ServerEntry,
)
from littlehorse._server.internal.server_calls_pb2 import LedGroup, ServerReport

logger = logger_of(__name__)


INTERVAL_SECONDS = 3.0
GAP_SECONDS = 60.0
"""After a longer pause between two steps, the planner does not know whether servers were silent."""
ROUNDS_BEFORE_BALANCING = 20
"""Rounds (a minute) for which leaders must be unevenly distributed before any moves. A server that has just started
must first apply its log and could not serve a shard meanwhile."""
IDLE_LOAD = 0.1
"""Share of a thread up to which a shard counts as idle: no data move for the differences within an idle cluster."""
HOT_LOAD = 0.2
"""Shards with so much more load get different leaders, if possible."""
SLOW_WRITE_SECONDS = 0.5
"""Duration of log writes from which a leader would soon hand over by itself."""
SLOW_WRITE_FACTOR = 4
"""How much slower than the median such a disk must be. If all disks are slow, no server is worse than another."""


class PlacementPlanner:
    """Keeps the plan up to date: `step` is the work of a `JobThread`."""

    def __init__(
        self,
        registry: PlacementRegistry,
        copies: CopiesRegistry,
        replace_after_seconds: float,
        servers: Callable[[], Mapping[int, ServerEntry]],
        reports: Callable[[], Mapping[int, ServerReport]],
        transfer: Callable[[int, int, int], None],
        clock: Callable[[], float] = time.monotonic,
        full_servers: Callable[[], Collection[int]] = tuple,
    ) -> None:
        """A server that is silent for `replace_after_seconds` is replaced. If it returns, it gets no replicas for the
        same time: a server that fails again and again would otherwise make data move back and forth.

        `transfer` makes a server transfer the leadership of a shard to another one; it raises RpcError.
        `full_servers` returns the servers whose disks have no space for new work.
        """
        self._registry = registry
        self._copies = copies
        self._lost_seconds = replace_after_seconds
        self._servers = servers
        self._reports = reports
        self._transfer = transfer
        self._clock = clock
        self._full_servers = full_servers
        self._last_response: dict[int, float] = {}  # server -> time of its latest report
        self._returned: dict[int, float] = {}  # server -> time at which it reported again after being lost
        self._last_step = 0.0  # when `_capacities` last ran
        self._uneven = 0  # rounds in a row in which leaders should have moved
        self.latest: PlannedRound | None = None
        """The latest plan, which says what moves wait for; None if this server has not planned any."""

    def step(self) -> float:
        """Plans the next moves of replicas and leaders; returns the seconds to pause."""
        stored = self._registry.current()
        plan = {shard: planned.voters for shard, planned in stored.items()}
        entries = {number: entry for number, entry in self._servers().items() if entry.state != SERVER_REMOVED}
        reports = self._reports()
        self._end_lost_backups(stored.values(), entries, reports)
        copies = self._number_of_copies(entries, reports, max(map(len, plan.values()), default=0))
        groups = {group.shard: (leader, group) for leader, it in reports.items() for group in it.groups}
        groups.pop(METADATA_SHARD, None)
        members = sum(entry.state in (SERVER_MEMBER, SERVER_DRAINING) for entry in entries.values())
        sizes = _largest(report.store_bytes for report in reports.values())
        loads = _largest(report.loads for report in reports.values())
        # Only the load above IDLE_LOAD counts, so that no data move between idle servers.
        loads = {shard: load - IDLE_LOAD for shard, load in loads.items() if load > IDLE_LOAD}
        is_moving = False
        # The first plan is made when there are more members than copies, and each stored shard has a known leader.
        if copies and (plan or (members > copies and sizes.keys() <= groups.keys())):
            capacities = self._capacities(entries, reports)
            plan |= self._plan_present_members(plan, capacities, groups)
            shards = {shard: ShardLoad(it, sizes.get(shard, 0), loads.get(shard, 0.0)) for shard, it in plan.items()}
            is_moving = self._move_replicas(shards, copies, capacities, groups)
        if not is_moving:
            hot = {shard for shard in groups if loads.get(shard, 0.0) > HOT_LOAD}
            self._balance_leaders(entries, groups, hot, _ends_of_broken_links(reports) | _with_slow_disks(reports))
        self._replace_leaving_leaders(entries, groups)
        return INTERVAL_SECONDS

    def _end_lost_backups(
        self, plan: Iterable[PlannedReplicas], entries: Mapping[int, ServerEntry], responding: Collection[int]
    ) -> None:
        """Removes from the plan the extra replicas that a silent, leaving server has got for a backup.

        That server will not return to give them up itself, and could otherwise never leave the cluster.
        """
        for server in {server for planned in plan for server in planned.learners if server not in responding}:
            if server not in entries or entries[server].state == SERVER_LEAVING:
                self._registry.store_learner(server, is_learner=False)

    def _plan_present_members(
        self,
        plan: Mapping[int, frozenset[int]],
        capacities: Mapping[int, ServerCapacity],
        groups: Mapping[int, tuple[int, LedGroup]],
    ) -> dict[int, frozenset[int]]:
        """Makes its present servers the plan of each shard whose plan is missing or unreachable; returns them."""
        present = {server for server, capacity in capacities.items() if capacity.state is not ServerState.LOST}
        found = {}
        for shard, (_, group) in groups.items():
            if shard not in plan:
                # Learners that still wait for their copy have nothing to lose.
                found[shard] = frozenset(group.voters) | {peer.server for peer in group.peers if peer.matched}
            elif 2 * len(plan[shard] & present) <= len(plan[shard]) and plan[shard] != set(group.voters):
                found[shard] = frozenset(group.voters)
        if found:
            self._registry.store_voters(found)
        return found

    def _move_replicas(
        self,
        loads: Mapping[int, ShardLoad],
        copies: int,
        capacities: Mapping[int, ServerCapacity],
        groups: Mapping[int, tuple[int, LedGroup]],
    ) -> bool:
        """Stores the next moves; returns whether any are under way."""
        plan = {shard: load.servers for shard, load in loads.items()}
        moving = {shard: move for shard in plan if (move := _move_under_way(shard, plan[shard], groups.get(shard)))}
        moves = plan_moves(capacities, loads, copies, moving)
        self.latest = PlannedRound(
            capacities, loads, copies, moving | {move.shard: move for move in moves}, self._seconds_left(capacities)
        )
        if moves:
            for move in moves:
                logger.info("shard %d: planned %s", move.shard, _describe(move))
            self._registry.store_voters({move.shard: planned_servers(plan[move.shard], move) for move in moves})
        return bool(moves or moving)

    def _number_of_copies(
        self, entries: Mapping[int, ServerEntry], reports: Mapping[int, ServerReport], planned: int
    ) -> int | None:
        """Returns the stored number of copies. If there is none, it stores the `--copies` that all servers have."""
        if stored := self._copies.current():
            return stored
        known = {number: report.copies_flag for number, report in reports.items() if report.HasField("copies_flag")}
        flags = [known.get(number) for number in entries.keys() | reports.keys()]
        if agreed := agreed_copies(flags):
            return self._copies.store(agreed, replaces=False)
        return provisional_copies(flags, planned)

    def _replace_leaving_leaders(
        self, entries: Mapping[int, ServerEntry], groups: Mapping[int, tuple[int, LedGroup]]
    ) -> None:
        """Takes shards from leaders that leave the cluster. A leader outside the metadata group cannot read the
        plan, so it would neither continue the moves of its shards nor give them up."""
        members = {number for number, entry in entries.items() if entry.state == SERVER_MEMBER}
        leaving = {number for number, entry in entries.items() if entry.state == SERVER_LEAVING}
        for shard, (leader, group) in groups.items():
            if leader in leaving and (successors := _up_to_date(group) & set(group.voters) & members):
                logger.info("shard %d: server %d becomes the leader", shard, min(successors))
                self._transfer(leader, shard, min(successors))

    def _capacities(
        self, entries: Mapping[int, ServerEntry], reports: Mapping[int, ServerReport]
    ) -> dict[int, ServerCapacity]:
        now = self._clock()
        if now - self._last_step > GAP_SECONDS:
            # Another server has planned in the meantime, so silence is measured from now on.
            self._last_response.clear()
            self._returned.clear()
        self._last_step = now
        capacities = {}
        for number, entry in entries.items():
            report = reports.get(number)
            silence = now - self._last_response.setdefault(number, now)
            if report is not None:
                self._last_response[number] = now
                if silence > self._lost_seconds:
                    self._returned[number] = now
            has_returned = now - self._returned.get(number, now - self._lost_seconds) < self._lost_seconds
            if entry.state == SERVER_LEAVING:
                if report is None:
                    continue
                state = ServerState.REMOVED
            elif report is None:
                state = ServerState.LOST if silence > self._lost_seconds else ServerState.SILENT
            elif entry.state in (SERVER_JOINING, SERVER_DRAINING) or has_returned:
                state = ServerState.CORDONED
            else:
                state = ServerState.OPEN
            capacities[number] = ServerCapacity(entry.zone, state, report.free_bytes if report else 0)
        return capacities

    def _seconds_left(self, servers: Mapping[int, ServerCapacity]) -> dict[int, float]:
        """Returns how long silent servers keep their replicas, and how long those that have returned get none."""
        now = self._clock()
        since = {
            server: self._last_response[server] if capacity.state in SILENT_STATES else self._returned[server]
            for server, capacity in servers.items()
            if capacity.state in SILENT_STATES or server in self._returned
        }
        return {server: max(0.0, self._lost_seconds - (now - moment)) for server, moment in since.items()}

    def _balance_leaders(
        self,
        entries: Mapping[int, ServerEntry],
        groups: Mapping[int, tuple[int, LedGroup]],
        hot: Collection[int],
        unfit: set[int],
    ) -> None:
        """Evens out the leaders. The `unfit` servers get no further shard (03/E-1336)."""
        members = {number for number, entry in entries.items() if entry.state == SERVER_MEMBER}
        members.difference_update(self._full_servers())
        candidates = {
            shard: ((_up_to_date(group) - unfit) & set(group.voters) | {leader}) & members
            for shard, (leader, group) in groups.items()
        }
        leaders = {shard: leader for shard, (leader, _) in groups.items()}
        zones = {number: entry.zone for number, entry in entries.items()}
        transfers = plan_leaders(candidates, leaders, zones, hot)
        self._uneven = self._uneven + 1 if transfers else 0
        if self._uneven >= ROUNDS_BEFORE_BALANCING:
            self._uneven = 0
            for shard, server in transfers.items():
                logger.info("shard %d: server %d becomes the leader", shard, server)
                self._transfer(leaders[shard], shard, server)


def _ends_of_broken_links(reports: Mapping[int, ServerReport]) -> set[int]:
    """Returns the servers that do not hear a running server, or are not heard by one."""
    peers = (peer for report in reports.values() for group in report.groups for peer in group.peers)
    running = reports.keys() | {peer.server for peer in peers if peer.is_active}
    links = ((server, other) for server, report in reports.items() for other in report.silent_servers)
    return {end for server, other in links if other in running for end in (server, other)}


def _with_slow_disks(reports: Mapping[int, ServerReport]) -> set[int]:
    usual = statistics.median_low([report.log_write_seconds for report in reports.values()] or [0.0])
    limit = max(SLOW_WRITE_SECONDS, SLOW_WRITE_FACTOR * usual)
    return {server for server, report in reports.items() if report.log_write_seconds > limit}


def _largest[Amount: (int, float)](reported: Iterable[Mapping[int, Amount]]) -> dict[int, Amount]:
    """Returns the largest amount that any server has reported for each shard."""
    largest: dict[int, Amount] = {}
    for amounts in reported:
        for shard in amounts:
            if (amount := amounts[shard]) >= largest.get(shard, amount):
                largest[shard] = amount
    return largest


def _up_to_date(group: LedGroup) -> set[int]:
    """Returns the other members that could lead."""
    return {
        peer.server
        for peer in group.peers
        if peer.is_active and not peer.needs_data_copy and group.last_index - peer.matched <= CAUGHT_UP_ENTRIES
    }


def _move_under_way(shard: int, planned: frozenset[int], led: tuple[int, LedGroup] | None) -> Move | None:
    """Returns the move that a shard has not finished. If no leader has reported, it is a move without servers."""
    if led is None:
        return Move(shard, None, None)
    group = led[1]
    voters = set(group.voters[:])
    if voters == planned:
        return None
    # A learner that is up to date counts as arrived: it may wait for a second learner before it votes, because two
    # voters tolerate no failure.
    coming = sorted(planned - voters - _up_to_date(group))
    going = sorted(voters - planned)
    if not coming and not going:
        return None
    return Move(shard, coming[0] if coming else None, going[0] if going else None)


def _describe(move: Move) -> str:
    if move.to is None:
        return f"to leave server {move.replaces}"
    return f"for server {move.to}" + (f" instead of server {move.replaces}" if move.replaces else "")
