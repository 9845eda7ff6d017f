"""Starts one server or a cluster with empty data directories, with its replicas and leaders spread evenly."""

import contextlib
import shutil
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import grpc

from bench.cases.cluster import wait_until
from bench.clusters.delays import paused_syncs, running_relay
from bench.clusters.restore import restore_members
from bench.contract import TIMEOUT_S
from bench.driver import driver_path
from bench.process import listening_ports
from bench.server import BenchError, Server, running_server
from bench.setting import default_shards
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, TransferShardRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.admin.cluster_advice import METADATA, summary
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._connection.reads import ignoring

FLAGS = ("--split", "off", "--dashboard", "off", "--health", "off")
START_TIMEOUT_S = 600.0
"""Time for a server with millions of runs to start, and for a cluster to settle."""
STATUS_INTERVAL_S = 0.5
"""Pause between two requests for the status, each of which occupies all servers."""
WHILE_ELECTING = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.FAILED_PRECONDITION)
"""Statuses of calls that meet a change of leaders."""


@dataclass(frozen=True)
class Layout:
    """The servers to start. In a cluster, each server has one thread, and each shard has three copies."""

    servers: int
    round_trip_ms: float = 0
    """Added to all connections, between servers and from clients."""
    sync_ms: float = 0
    """Pause that replaces each sync; 0 = all servers sync to this machine's disk."""
    shards: int = 0
    """0 = one for each thread."""
    flags: Sequence[str] = ()

    def __str__(self) -> str:
        parts = ["one server" if self.servers == 1 else f"{self.servers} servers on this machine"]
        if self.round_trip_ms:
            parts.append(f"round trips delayed by {self.round_trip_ms:g} ms")
        parts.append(f"each sync replaced by a pause of {self.sync_ms:g} ms" if self.sync_ms else "real syncs")
        return ", ".join(parts)


def cluster_view(address: str) -> ClusterView:
    """Asks a server for the status of its cluster."""
    with grpc.insecure_channel(address) as channel:
        status = AdminClient(channel).call("ClusterStatus", ClusterStatusRequest(with_others=True), TIMEOUT_S)
    return ClusterView(status, status.others)


class LocalCluster:
    """The running servers, by their numbers in the cluster."""

    def __init__(self, layout: Layout, folder: Path, lh: Path | None, driver: Path) -> None:
        self.layout = layout
        self.shards = layout.shards or (layout.servers if layout.servers > 1 else default_shards())
        self.servers: dict[int, Server] = {}
        self._folder = folder
        self._lh = lh
        self._driver = driver
        self._environment = paused_syncs(folder, layout.sync_ms) if layout.sync_ms else {}
        self._relayed: dict[int, str] = {}
        self._processes: dict[int, contextlib.ExitStack] = {}

    @property
    def addresses(self) -> list[str]:
        """`HOST:PORT` at which clients reach each server."""
        return [self._relayed.get(number, server.address) for number, server in self.servers.items()]

    def start(self, number: int) -> None:
        """Starts a server with the data that it has, at a new address."""
        processes = self._processes.setdefault(number, contextlib.ExitStack())
        if not self.layout.round_trip_ms:
            self.servers[number] = processes.enter_context(self._running(number))
            return
        clients = processes.enter_context(running_relay(self._driver, self.layout.round_trip_ms))
        peers = processes.enter_context(running_relay(self._driver, self.layout.round_trip_ms))
        flags = ("--advertise", clients.address, "--peer-listen", "127.0.0.1:0", "--peer-advertise", peers.address)
        server = processes.enter_context(self._running(number, *flags))
        host, _, client_port = server.address.rpartition(":")
        [peer_port] = listening_ports(server.process_id) - {int(client_port)}
        clients.forward_to(server.address)
        peers.forward_to(f"{host}:{peer_port}")
        self.servers[number] = server
        self._relayed[number] = clients.address

    def _running(self, number: int, *more_flags: str) -> contextlib.AbstractContextManager[Server]:
        flags = [*FLAGS, *self.layout.flags, *more_flags]
        if self.layout.servers > 1:
            flags += ["--threads", "1"]
        if self.servers:
            flags += ["--servers", ",".join(self.addresses)]
        return running_server(
            self._folder / str(number),
            self.shards,
            self._folder.with_name(f"{self._folder.name}-{number}.log"),
            self._lh,
            is_fresh=False,
            is_kept=True,
            ends_by_kill=True,
            flags=flags,
            environment=self._environment,
            ready_timeout_s=START_TIMEOUT_S,
        )

    def kill(self, number: int) -> None:
        """Kills a server, and keeps its data. Raises BenchError if it had failed."""
        self.servers.pop(number, None)
        self._processes[number].close()

    def view(self) -> ClusterView:
        """Returns the status of all servers."""
        return cluster_view(self.addresses[0])

    def spread_leaders(self) -> bool:
        """Moves leaders now, as the cluster would after a minute. Returns whether it is healthy and needs no move."""
        time.sleep(STATUS_INTERVAL_S)
        view = self.view()
        if summary(view).tone != "good" or view.moves:
            return False
        leaders = {shard: leader for shard, leader in view.leaders.items() if shard != METADATA}
        counts = Counter(leaders.values())
        is_even = True
        for shard, leader in leaders.items():
            successor = min(view.voters[shard], key=counts.__getitem__)
            if counts[leader] - counts[successor] > 1:
                is_even = False
                counts.update({leader: -1, successor: 1})
                request = TransferShardRequest(shard=shard, to=successor)
                with grpc.insecure_channel(self.servers[leader].address) as channel, ignoring(*WHILE_ELECTING):
                    AdminClient(channel).call("TransferShard", request, TIMEOUT_S)
        return is_even


@contextlib.contextmanager
def local_cluster(
    layout: Layout, folder: Path, lh: Path | None = None, driver: Path | None = None
) -> Iterator[LocalCluster]:
    """Runs the servers during the block. `folder` is replaced, and removed at the end; the logs stay beside it."""
    if layout.servers < 1 or layout.servers == 2:
        raise BenchError("choose one server, or at least three")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, folder)
        cluster = LocalCluster(layout, folder, lh, driver or driver_path())
        if layout.servers > 1:
            with running_server(folder / "empty", cluster.shards, folder / "empty.log", lh, flags=FLAGS) as empty:
                restore_members(empty, layout.servers, folder, lh)
        for number in range(1, layout.servers + 1):
            cleanup.callback(cluster.kill, number)
            cluster.start(number)
        if layout.servers > 1:
            wait_until(cluster.spread_leaders, "the cluster is healthy, and its leaders are even", START_TIMEOUT_S)
        yield cluster
