"""Represents this server as a member of a cluster, for its peers and for `lh cluster`.

A server that has never had peers does not listen for them. Its first `admit` opens that port and starts the threads of
the group controller, the readiness check and the peer finder. Any other server does both in `start`. The controller
then keeps calling `_member_states` and `_resync_if_needed`, which also do this module's periodic work.

The list of servers is metadata, which is read in two ways. `members.all()` is up to date, but needs a leader.
`known_servers()` reads this server's own replica, so it works without a leader, but may be outdated.

A server is removed in three steps:

1. `remove` marks it as LEAVING, and the groups begin to drop it.
2. When no group has it any more, the leader of the metadata marks it as REMOVED (`_member_states`).
3. The server learns of that through the metric `lh_removed`, and stops for good (`_resync_if_needed`).
"""

from __future__ import annotations

import errno
import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import EncryptionStatus, JoinRequest, RunMove
from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.expulsion import record_expulsion
from littlehorse._server.cluster.membership.group_plan import (
    MemberState,
    PlannedReplicas,
    best_successor,
    draining_full_servers,
    is_eligible,
)
from littlehorse._server.cluster.membership.groups import GroupEngine, GroupStatus
from littlehorse._server.cluster.membership.member_registry import (
    FAILURE_LENGTH_MAX,
    FIRST_SERVER,
    LEAVING_STATES,
    MemberRegistry,
    ServerDescription,
    member_states,
)
from littlehorse._server.cluster.membership.peer_address import PeerListenConfig, local_host_towards, reachable
from littlehorse._server.cluster.membership.peer_finder import PeerFinder
from littlehorse._server.cluster.membership.readiness import NOT_CAUGHT_UP, Readiness
from littlehorse._server.cluster.placement.group_controller import GroupController
from littlehorse._server.cluster.placement.placement_registry import is_spare
from littlehorse._server.cluster.placement.replica_service import ReplicaService
from littlehorse._server.cluster.placement.slot_plan import owners_of
from littlehorse._server.cluster.transfer.copy_provider import CopyProvider
from littlehorse._server.data_services import wall_clock_ms
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError, StartError, invalid
from littlehorse._server.internal.cluster_pb2 import (
    SERVER_DRAINING,
    SERVER_JOINING,
    SERVER_LEAVING,
    SERVER_MEMBER,
    SERVER_REMOVED,
    ServerEntry,
)
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.server_status import hanging_disk
from littlehorse._server.storage import damage

logger = logger_of(__name__)

LOW_DISK_SPACE = 2
"""From this value of the metric `lh_disk_space` on, new runs are rejected."""
RECOVERY_TIMEOUT = 600.0
"""How long a shard may be busy with its log before this server gives up its start."""
SILENCE_TIMEOUT = 6.0
"""The connection to a server whose machine has disappeared is considered broken after four seconds."""
POLL_SECONDS = 0.1
CLAIM_SECONDS = 30.0
"""How long the claim of another cluster to this address is reported. Its members repeat it every few seconds."""
FAILURE_SECONDS = 60.0
"""How long a failure that could not be stored is reported. A server that waits for a majority repeats it."""


class Membership:
    """Runs this server as a member of its cluster. Without peers it is passive until another server joins."""

    def __init__(
        self,
        this: ServerDescription,
        engine: GroupEngine,
        definitions: Definitions,
        copy_provider: CopyProvider,
        peers: PeerListenConfig,
        start_resync: Callable[[Membership, bool], None],
        end: Callable[[str], None],
        configured: Sequence[str],
        replicas: ReplicaService,
        threads: int,
    ) -> None:
        """`start_resync` is called repeatedly with whether this server needs a new copy of the metadata, and `end` with
        the reason if this server must stop for good. `configured` are HOST:PORT of servers from the settings, and
        `threads` is the number of threads that shards are spread over; 0 = the operator has chosen the shards."""
        self.this = this
        self.copy_provider = copy_provider
        self.members = MemberRegistry(definitions, this.cluster, wall_clock_ms)
        self.replicas = replicas
        self.controller = GroupController(
            engine,
            self._member_states,
            self._register,
            this.number,
            self._resync_if_needed,
            self._zones,
            self.plan,
            lambda: self._needed,
            lambda: draining_full_servers(member_states(self.known_servers()), self._unfit_leaders()),
        )
        self._needed: set[int] = set()
        """The leaving servers that must stay in the metadata group for now. `_member_states` computes them."""
        self.readiness = Readiness(this.number, self._groups_in_use, self._catch_up, self.plan)
        self.threads = threads
        self.wanted_shards: Callable[[], int] = lambda: 0
        """Returns the number of run shards that the servers are getting; 0 = they have all."""
        self.run_move: Callable[[], RunMove | None] = lambda: None
        """Returns the move of runs between shards that this server executes."""
        self.slot_problems: Callable[[], list[str]] = list
        """Returns what new shards wait for."""
        self.obstacle: Callable[[], str | None] = lambda: self.readiness.obstacle
        """Returns why this server is not ready, also for reasons outside its groups."""
        self.all_problems: Callable[[], list[str]] = list
        """Returns the problems of all parts of this server, as its probes report them."""
        self.is_damaged: Callable[[], bool] = lambda: False
        """Returns whether this server has found damage in its data."""
        self.encryption: Callable[[], EncryptionStatus | None] = lambda: None
        """Returns how far the files of this server are encrypted, if it has a key."""
        self.new_until = -math.inf
        """Time (s of `time.monotonic`) until which this server counts as having just begun without data."""
        self._claim = -math.inf, ""
        """Until when another cluster's claim to this address is reported, and the text of that problem."""
        self._unstored_failures: dict[int, tuple[float, str]] = {}
        """By server: until when a failure that the metadata lacks is reported, and its text."""
        self._stored_members: list[str] | None = None
        self._definitions = definitions
        self._finder = PeerFinder(
            this.cluster, this.number, configured, self._silent_servers, self._has_leader, self._set_peer_address
        )
        self._configured = configured
        self._start_resync = start_resync
        self._end = end
        self._engine = engine
        self._peers = peers
        self._prefix = definitions.prefix(Kind.SERVER, CLUSTER_SCOPE)
        self._join_lock = threading.Lock()

    @property
    def problems(self) -> list[str]:
        """Problems that need attention, for `littlehorse._server.monitoring.server_status`."""
        if self.controller.is_leaving:
            return ["this server is being removed from the cluster, and stops when the others have all its shards"]
        until, claim = self._claim
        return self.controller.problems + self._finder.problems + ([claim] if time.monotonic() < until else [])

    @property
    def has_peers(self) -> bool:
        """Whether this server has ever had an address for peers."""
        return bool(self.this.peer_address)

    def is_alone(self) -> bool:
        """Returns whether this server is known to have no other in its cluster."""
        try:
            return not self.has_peers or self.known_servers().keys() <= {self.this.number}
        except RpcError, RuntimeError:  # its copy of the metadata does not respond
            return False

    def start(self) -> None:
        """Listens for peers, if there are any. The engine must run. Raises StartError or OSError if that is
        impossible."""
        before = self._peers.stored_address()
        if self.this.number == FIRST_SERVER and not before:
            return
        entries = self._await_known_servers()
        peers = [entry.peer_address for entry in entries if entry.number != self.this.number]
        # The IDENTITY file of an earlier release has no checksum. It is damaged if the cluster does not know its server
        # number, but knows this server's address under another number.
        if before and before in peers and len(peers) == len(entries):
            file = self._peers.file.with_name("IDENTITY")
            text = f"{file} is damaged, because the cluster has no server {self.this.number}: {damage.REJOIN}."
            raise StartError(text, is_permanent=True)
        hosts = (local_host_towards(peer) for peer in (*peers, *self._configured) if peer)
        self._listen_for_peers(next(filter(None, hosts), before.rpartition(":")[0]), before)
        if peers:
            self.readiness.obstacle = NOT_CAUGHT_UP
        self._start_threads()

    def _await_known_servers(self) -> list[ServerEntry]:
        """Returns the known servers. The shard may first be busy with its log, which must not end the start."""
        deadline = time.monotonic() + RECOVERY_TIMEOUT
        while True:
            try:
                return list(self.known_servers().values())
            except RpcError as error:
                if error.code != Code.DEADLINE_EXCEEDED or time.monotonic() > deadline:
                    raise

    def _start_threads(self) -> None:
        self.controller.start()
        self.readiness.start()
        self._finder.start()

    def stop(self) -> None:
        """Transfers the leadership of this server's shards, as far as possible."""
        self._finder.stop()
        self.readiness.stop()
        self.copy_provider.stop()
        self.controller.stop()

    def groups(self) -> list[GroupStatus]:
        """Returns the groups of all shards."""
        return self._engine.group_statuses()

    def samples(self) -> MetricSamples:
        """Returns the metrics of this server as a member, without the metrics of its shards."""
        return MetricSamples(self._engine.member_metrics())

    def plan(self) -> dict[int, PlannedReplicas]:
        """Returns the servers that should store each run shard."""
        return self.replicas.plan()

    def leads_metadata(self) -> bool:
        """Returns whether this server leads the metadata group, whose leader also runs the durable jobs."""
        return self._engine.leader(METADATA_SHARD) == self.this.number

    def known_servers(self) -> dict[int, ServerEntry]:
        """Returns the servers by number from this server's own copy of the metadata, which needs no leader."""
        return self.members.of_this_cluster(map(ServerEntry.FromString, self._engine.known_metadata(self._prefix)))

    def described_servers(self) -> list[ServerEntry]:
        """Returns the known servers like `known_servers`, but with this server's present addresses."""
        entries = self.known_servers()
        if own := entries.get(self.this.number):
            self.this.write_to(own)
        for server, (until, failure) in self._unstored_failures.copy().items():
            if server in entries and time.monotonic() < until:
                entries[server].failure = failure
        return list(entries.values())

    def set_failure(self, server: int, failure: str) -> None:
        """Stores why a server stops. While the metadata has no leader, only this server knows it. Raises RpcError."""
        if server in self.known_servers():
            self._unstored_failures[server] = time.monotonic() + FAILURE_SECONDS, failure[:FAILURE_LENGTH_MAX]
        if not self.members.set_failure(server, failure):
            raise RpcError(Code.NOT_FOUND, f"There is no server {server} in the cluster.")
        self._unstored_failures.pop(server, None)

    def responding_servers(self) -> set[int]:
        """Returns the other servers that respond to this server."""
        return {int(labels["server"]) for labels, responds in self.samples().by_name("lh_other_responds") if responds}

    def slot_table(self) -> SlotTable:
        """Returns the run shard of each hash slot, as far as this server knows, which needs no leader."""
        stored = self._engine.known_metadata(self._definitions.prefix(Kind.SLOT_TABLE, CLUSTER_SCOPE))
        return SlotTable.FromString(stored[0]) if stored else SlotTable(shards=len(self.replicas.run_stores))

    def _groups_in_use(self) -> list[GroupStatus]:
        """Returns the groups on which this server's readiness depends.

        It leaves out new shards, which all servers open at once and no call needs yet, and shards of which this server
        has only a spare replica (see `is_spare`).
        """
        shards, plan = self.slot_table().shards, self.plan()
        groups = (group for group in self.groups() if not is_spare(self.this.number, group, plan))
        return [group for group in groups if group.shard < shards or group.shard == METADATA_SHARD]

    def slots(self) -> Counter[int]:
        """Returns the number of hash slots of each run shard in `slot_table`."""
        return Counter(owners_of(self.slot_table()))

    def _silent_servers(self) -> dict[int, ServerEntry]:
        """Returns the members that do not respond."""
        responding = self.responding_servers()
        return {
            number: entry
            for number, entry in self.known_servers().items()
            if number not in responding | {self.this.number}
            and entry.state not in LEAVING_STATES
            and (entry.state != SERVER_JOINING or entry.peer_address)
        }

    def _catch_up(self, shard: int) -> None:
        """Waits until this server has applied everything that a shard has acknowledged. Raises RpcError."""
        if shard == METADATA_SHARD:
            self.members.all()
        else:
            self._engine.flush(shard)

    def _set_peer_address(self, server: int, address: str) -> None:
        self._engine.set_peer_address(server, address)

    def _has_leader(self) -> bool:
        return all(group.leader for group in self.groups())

    def on_expected_by(self, cluster: str, server: int) -> None:
        """Handles the claim of a working cluster that this address is that of its member `server`.

        `cluster` is its identity in hexadecimal digits. A server that has just begun without data is that member after
        the loss of its disk, and stops. Any other server has data of its own, and only reports the claim.
        """
        if cluster == self.this.cluster.hex():
            return
        if self.has_peers or time.monotonic() > self.new_until:
            problem = (
                f"another cluster expects its server {server} at this address, so its clients get wrong answers: move "
                f"this server, or use `lh cluster remove {server}` there"
            )
            self._claim = time.monotonic() + CLAIM_SECONDS, problem
            return
        reason = (
            f"This address is that of server {server} of another cluster, whose data is not in this directory, so "
            "clients would get wrong answers. To join that cluster, start with a new --data-dir and --join; to run "
            f"beside it, first use `lh cluster remove {server}` there."
        )
        self._expel(reason)

    def _expel(self, reason: str) -> None:
        """Stops this server, and prevents its next start with the same data."""
        record_expulsion(self._peers.file.parent, reason)
        self._end(reason)

    def admit(self, request: JoinRequest, *, has_stopped_shards: bool = False) -> int:
        """Assigns a number to a new server. Raises RpcError if it cannot become a member.

        A silent member with the same address for clients has lost its data, since the new server listens there. It is
        removed.
        """
        versions = [entry.machine_version for entry in self.members.all().values() if entry.state != SERVER_REMOVED]
        if request.machine_version < min(versions, default=self.this.machine_version):
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"The new server has an older release ({request.release}) than all other servers: install a newer one "
                "there.",
            )
        with self._join_lock:
            if not self.this.peer_address:
                try:
                    self._listen_for_peers(request.contacted_address.rpartition(":")[0], "")
                except StartError as error:
                    raise RpcError(Code.FAILED_PRECONDITION, f"Other servers cannot reach this one: {error}") from error
            self._register()
            self._start_threads()
        replaced = self._former_selves(request.addresses)
        entry = ServerEntry(zone=request.zone, addresses=request.addresses)
        entry.machine_version, entry.protocol_version = request.machine_version, request.protocol_version
        number = self.members.add(entry, has_stopped_shards=has_stopped_shards)
        logger.info("server %d is joining the cluster", number)
        for server in replaced:
            logger.info("server %d replaces server %d, which had the same address", number, server)
            self.remove(server)
        return number

    def _former_selves(self, addresses: Sequence[str]) -> list[int]:
        """Returns the silent members that a new server replaces, because they have one of its addresses.

        An address that several members share belongs to a load balancer, and is ignored. If such a member still counts
        as responding, this method waits a moment, because the member may just have been killed.
        """
        entries = [entry for entry in self.members.all().values() if entry.state not in LEAVING_STATES]
        uses = Counter(address for entry in entries for address in set(entry.addresses))
        own = {address for address in addresses if uses[address] == 1}
        same = {entry.number for entry in entries if own & set(entry.addresses)} - {self.this.number}
        deadline = time.monotonic() + SILENCE_TIMEOUT
        # A server that was killed while it joined has an entry without an address for other servers.
        unfinished = {entry.number for entry in entries if not entry.peer_address}
        while (responding := same - unfinished - self._silent_servers().keys()) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
        return sorted(same - responding)

    def _listen_for_peers(self, host: str, before: str) -> None:
        """Starts to listen for peers; `host` is how they reach this machine, `before` the previous address."""
        listen_address = self._peers.listen_address(before)
        try:
            address_for_peers = self._listen_at(listen_address, host)
        except OSError as error:
            if error.errno != errno.EADDRINUSE or self._peers.peer_listen is not None:
                raise
            # The port was free to choose. Another program has taken it while this server was stopped.
            address_for_peers = self._listen_at(self._peers.listen_address(""), host)
        self._peers.store_address(address_for_peers)
        addresses = tuple(reachable(address, host) for address in self.this.addresses)
        self.this = replace(self.this, peer_address=address_for_peers, addresses=addresses)

    def _listen_at(self, listen_address: str, host: str) -> str:
        advertised = self._peers.peer_advertise or reachable(listen_address, host)
        return self._engine.listen_for_peers(listen_address, None if advertised == listen_address else advertised)

    def _zones(self) -> dict[int, str]:
        return {server: entry.zone for server, entry in self.known_servers().items()}

    def _resync_if_needed(self, needs_data_copy: bool) -> None:
        """Does the periodic work: updates local files and flags, ends a removed or duplicate server, and resyncs."""
        self.copy_provider.delete_if_idle()
        entries = self.known_servers()
        self._store_members(entries)
        entry = entries.get(self.this.number)
        self.controller.is_leaving = entry is not None and entry.state in LEAVING_STATES
        samples = self.samples()
        if samples.total("lh_removed"):
            self._end_removed()
        if samples.total("lh_duplicate"):
            self._end(
                f"This server is a duplicate: another process runs as server {self.this.number} of the cluster, so one "
                "data directory is a copy of the other. To add a server, start it with an empty --data-dir and --join."
            )
        self._start_resync(self, needs_data_copy and not self.controller.is_leaving)

    def _store_members(self, entries: dict[int, ServerEntry]) -> None:
        """Stores the addresses of the other members, for a start with damaged metadata."""
        others = (it for number, it in sorted(entries.items()) if number != self.this.number and it.addresses)
        members = [",".join(entry.addresses) for entry in others if entry.state not in LEAVING_STATES]
        if members != self._stored_members:
            try:
                damage.store_members(self._peers.file.parent, members)
                self._stored_members = members
            except OSError as error:  # a full disk, which is reported; the next round tries again
                logger.debug("the addresses of the members were not stored: %s", error)

    def _end_removed(self) -> None:
        others = [
            entry.addresses[0]
            for entry in self.known_servers().values()
            if entry.number != self.this.number and entry.state not in LEAVING_STATES and entry.addresses
        ]
        self._expel(
            "This server was removed from the cluster, which is still running at "
            f"{', '.join(others) or 'other addresses'}. Its machine can join again with a new or empty --data-dir."
        )

    def _register(self) -> None:
        self.members.register(self.this)

    def remove(self, server: int) -> None:
        """Removes a server from the cluster permanently. Raises RpcError if it is unknown or the only member.

        The server first transfers its leaderships, then leaves its groups, and is disconnected last. So pending
        requests are answered, and no group has to detect the loss of its leader.
        """
        entries = self.members.all()
        staying = [number for number in member_states(entries) if number != server]
        if server not in entries or entries[server].state == SERVER_REMOVED:
            raise RpcError(Code.NOT_FOUND, f"There is no server {server} in the cluster.")
        if not staying:
            raise invalid(f"Server {server} is the only server: stop it instead.")
        self.members.set_state(server, SERVER_LEAVING)
        self.copy_provider.delete(server)

    def _member_states(self) -> dict[int, MemberState]:
        """Returns the states of the members for the group controller, and marks a leaving server as removed once it has
        no shard."""
        entries = self.members.all()
        leaving = {server for server, entry in entries.items() if entry.state == SERVER_LEAVING}
        self._needed = set()
        if leaving and self.leads_metadata():
            members = self._members_by_shard()
            in_run_groups = {server for shard, found in members.items() if shard != METADATA_SHARD for server in found}
            # A leaving server stays in the metadata group while it has run shards, even if it is silent: if it returns,
            # it needs the metadata to serve calls and to delete its replicas.
            self._needed = leaving & in_run_groups
            for server in leaving - in_run_groups - members[METADATA_SHARD]:
                self.members.set_state(server, SERVER_REMOVED)
                logger.info("server %d has left the cluster", server)
        return draining_full_servers(member_states(entries), self._unfit_leaders())

    def _members_by_shard(self) -> dict[int, frozenset[int]]:
        """Returns the servers that each group may have, also the groups of shards that this server is yet to get."""
        table = self.slot_table()
        members = dict.fromkeys(range(table.shards), frozenset(self.known_servers()))
        members |= dict.fromkeys(range(table.shards, table.wanted_shards), frozenset(table.first_voters))
        groups = [(it.term, it.shard, it.members) for it in self.groups() if it.shard == METADATA_SHARD]
        led = (group for report in self.replicas.reports().values() for group in report.groups)
        groups += [(it.term, it.shard, frozenset(it.voters[:] + it.learners[:])) for it in led]
        # If two servers report that they lead a shard, the report with the higher term wins.
        return members | {shard: found for _, shard, found in sorted(groups, key=lambda group: group[0])}

    def full_servers(self) -> set[int]:
        """Returns the servers whose disks have no space for new work, as far as this server knows."""
        samples = self.samples()
        others = {int(labels["server"]): space for labels, space in samples.by_name("lh_other_disk_space")}
        spaces = others | {self.this.number: samples.total("lh_disk_space")}
        return {server for server, space in spaces.items() if space >= LOW_DISK_SPACE}

    def _unfit_leaders(self) -> set[int]:
        """Returns the full servers, and this server while its disk hangs, which an idle shard does not notice."""
        return self.full_servers() | ({self.this.number} if hanging_disk(self.samples()) else set())

    def drain(self, server: int, *, ends: bool) -> None:
        """Makes a server lead no shard until it restarts, or `ends` its drain. Raises RpcError."""
        if not self.members.set_state(server, SERVER_MEMBER if ends else SERVER_DRAINING):
            raise RpcError(Code.NOT_FOUND, f"There is no server {server} in the cluster.")

    def transfer(self, shard: str, server: int | None) -> int:
        """Transfers a shard that this server leads to `server`, or to the best successor; returns its number.

        Raises RpcError.
        """
        group = next((group for group in self.groups() if group.name == shard), None)
        if group is None:
            raise RpcError(Code.NOT_FOUND, f"There is no shard {shard!r}; `lh cluster status` lists the shards.")
        if group.leader != self.this.number:
            raise RpcError(Code.FAILED_PRECONDITION, f"Server {group.leader or 'none'} leads shard {shard}.")
        states = self.members.member_states()
        successor = server if server is not None else best_successor(group, states)
        if successor is None or successor not in group.voters or not is_eligible(group, successor, states):
            subject = "No other server can" if successor is None else f"Server {successor} cannot"
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"{subject} lead shard {shard} now: the new leader must be a voter and up to date.",
            )
        self._engine.transfer_leadership(group.shard, successor)
        return successor
