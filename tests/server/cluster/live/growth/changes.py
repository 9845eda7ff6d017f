"""Splits shards, kills servers, adds and removes servers: each kind on a thread of its own, all at the same time."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import grpc
from google.protobuf.message import Message

from littlehorse._connection.admin.admin_pb2 import RemoveServerRequest, SplitShardRequest
from littlehorse._connection.admin.cluster_advice import advice
from littlehorse._connection.admin.cluster_view import ClusterView
from tests.faults.disks import MIB, fill, free_bytes, mount
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.servers import COPIES, DISK_BYTES, ChangingCluster, status_at
from tests.server.cluster.live.servers import is_running
from tests.support.driver import ServerProcess

POLL_SECONDS = 1.0
STUCK_SECONDS = 600.0
DOWN_SECONDS_MAX = 4.0
FILLER_BYTES = 64 * MIB
LOSS, FULL_DISK, KILL, SPLIT, MOVE = "lost shard", "full disk", "kill", "split", "move"
METADATA = "metadata"


class Changes:
    """Executes the changes, and records when each kind was under way."""

    def __init__(self, servers: ChangingCluster, caller: Caller, stopping: threading.Event) -> None:
        self.counts = Counter[str]()
        self.periods: dict[str, list[tuple[float, float]]] = defaultdict(list)
        """By kind: beginning and end of each change, in seconds of `time.monotonic`."""
        self._servers = servers
        self._caller = caller
        self._stopping = stopping
        self._view: tuple[float, ClusterView | None] = 0.0, None

    def observe(self) -> None:
        """Reads the status for the other threads, and notes when replicas move."""
        began = time.monotonic()
        view = self._servers.view()
        self._view = began, view
        if view is not None and view.moves:
            self.periods[MOVE].append((began - POLL_SECONDS, time.monotonic() + POLL_SECONDS))
        crashed = self._servers.crashed()
        assert not crashed, f"a server has ended: {crashed[0]}"

    def split(self, choices: random.Random) -> None:
        """Splits one of the larger shards, and waits until the new one has its runs."""
        view = self.wait_for(_has_leaders, "all shards have leaders")
        slots = {shard: view.groups[shard].slots for shard in view.shards if shard != METADATA}
        shard = choices.choices(list(slots), [count * (count > 1) for count in slots.values()])[0]
        new = str(len(slots))

        def has_runs(now: ClusterView) -> bool:
            return new in now.shards and now.groups[new].slots > 0 and not _moves_runs(now)

        with self.period(SPLIT):
            while not self._request("SplitShard", SplitShardRequest(shard=shard), "Runs are moving"):
                # Either the previous split is ending, or a server has accepted this one and failed before its response.
                view = self.wait_for(lambda _view: True, "a server responds")
                if new in view.shards or any(report.wanted_shards > len(slots) for report in view.reports.values()):
                    break
            self.wait_for(has_runs, f"shard {new} has runs of shard {shard}")
        self.counts[SPLIT] += 1

    def kill(self, choices: random.Random) -> None:
        """Kills a server, starts it again, and waits until another one may fail."""
        with self._servers.reserve(choices) as server, self.period(KILL):
            server.kill()
            self.counts[KILL] += 1
            time.sleep(choices.uniform(0, DOWN_SECONDS_MAX))
            server.start()
            self.wait_for(_tolerates_failure, "a server may fail again")

    def restart(self, server: ServerProcess) -> None:
        """Stops a server in order, starts it again, and waits until another one may fail."""
        with self._servers.reserve(random.Random(), among=[server]):
            assert server.terminate() == 0, server.log()[-2000:]
            server.start()
            self.wait_for(_tolerates_failure, "a server may fail again")

    def fill_disk(self, choices: random.Random, work: Callable[[], None]) -> None:
        """Leaves no byte on the disk of a server during `work`, and waits until the server has caught up."""
        with self._servers.reserve(choices) as server, self.period(FULL_DISK):
            number, used = self.number(server), DISK_BYTES - free_bytes(server.data_dir)
            # A smaller disk needs less memory to fill.
            mount(server.data_dir, "remount", f"size={used + FILLER_BYTES}").check_returncode()
            filler = fill(server.data_dir, 0)
            self.wait_for(lambda view: view.has_full_disk(number), f"server {number} reports its full disk")
            fill(server.data_dir, 0)
            work()
            filler.unlink()
            mount(server.data_dir, "remount", f"size={DISK_BYTES}").check_returncode()
            assert is_running(server), f"a full disk has ended {server.data_dir.name}: {server.log()[-2000:]}"
            self.wait_for(lambda view: not view.has_full_disk(number) and _tolerates_failure(view), "it has caught up")
        self.counts[FULL_DISK] += 1

    def add(self) -> None:
        """Adds a server, and waits until no replica moves."""
        with self.period(MOVE):
            self._servers.add()
        self.counts["added"] += 1
        # An attempt to join leaves an entry behind if the server that has accepted it is killed before it responds.
        new = self.number(self._servers.members[-1])
        entries = self.wait_for(lambda view: new in view.servers, f"server {new} is known").servers
        for server in [server for server, entry in entries.items() if server < new and not entry.peer_address]:
            self._request("RemoveServer", RemoveServerRequest(server=server), "There is no server")
        self.wait_for(lambda view: _tolerates_failure(view) and not view.moves, "no replica moves")

    def remove(self, choices: random.Random) -> None:
        """Removes a server, and waits until it has ended. The first member stays, because the worker knows it."""
        with self._servers.reserve(choices, among=self._servers.members[1:]) as server, self.period(MOVE):
            number = self.number(server)
            self._request("RemoveServer", RemoveServerRequest(server=number), "There is no server")
            self.wait_for(lambda _view: not is_running(server), f"server {number} ends after its removal")
            self._servers.forget(server)
        self.counts["removed"] += 1

    def wait_until_settled(self) -> ClusterView:
        """Waits until each shard has its number of copies, and no more."""

        def is_settled(view: ClusterView) -> bool:
            groups = [group for shard, group in view.groups.items() if shard != METADATA]
            is_placed = all(len(group.voters) == COPIES and not group.learners for group in groups)
            return is_placed and _tolerates_failure(view) and not view.moves and not _moves_runs(view)

        return self.wait_for(is_settled, f"each shard has {COPIES} copies")

    def _request(self, rpc: str, request: Message, refusal: str) -> bool:
        """Returns False if the call is refused with this text, as it is if an earlier attempt has taken effect."""
        try:
            self._caller.call(rpc, request)
        except AssertionError as error:
            if refusal not in str(error):
                raise
            return False
        return True

    def number(self, server: ServerProcess) -> int:
        """Returns the number that a running server has in the cluster."""
        while True:
            try:
                return status_at(server.address).server
            except grpc.RpcError:
                # It may be starting.
                assert is_running(server), server.log()[-2000:]
                time.sleep(POLL_SECONDS)

    def wait_for(self, is_done: Callable[[ClusterView], bool], what: str) -> ClusterView:
        """Returns the first status from now on that satisfies `is_done`; `observe` must be called meanwhile."""
        began = time.monotonic()
        while True:
            moment, view = self._view
            if view is not None and moment > began and is_done(view):
                return view
            if time.monotonic() - began > STUCK_SECONDS or self._stopping.wait(POLL_SECONDS / 10):
                raise AssertionError(f"after {time.monotonic() - began:.0f} s still not: {what}\n{_describe(view)}")

    @contextmanager
    def period(self, kind: str) -> Iterator[None]:
        """Records the time of the block as that of a change."""
        began = time.monotonic()
        try:
            yield
        finally:
            self.periods[kind].append((began, time.monotonic()))


def _has_leaders(view: ClusterView) -> bool:
    return not view.leaderless_shards and len({report.run_shards for report in view.reports.values()}) == 1


def _moves_runs(view: ClusterView) -> bool:
    return any(report.wanted_shards or report.HasField("run_move") for report in view.reports.values())


def _tolerates_failure(view: ClusterView) -> bool:
    """A shard that is being added has no runs yet, and no leader until most servers have it."""
    in_use = [shard for shard in view.shards if shard == METADATA or view.groups[shard].slots]
    return all(view.leaders[shard] and view.spare_servers[shard] > 0 for shard in in_use)


def _describe(view: ClusterView | None) -> str:
    if view is None:
        return "no server responds"
    shards = [
        f"shard {shard}: leader {view.leaders[shard]}, voters {group.voters}, learners {group.learners}, "
        f"planned {group.planned}, {group.slots} slots"
        for shard, group in view.groups.items()
    ]
    sizes = {server: report.run_shards for server, report in view.reports.items()}
    return "\n".join([*shards, f"shards by server: {sizes}", *(one.text for one in advice(view))])
