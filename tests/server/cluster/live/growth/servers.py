"""Runs a cluster with three copies of each shard, whose servers come and go while several threads use it."""

from __future__ import annotations

import contextlib
import random
import re
import shutil
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

import grpc

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.cluster_view import ClusterView
from tests.faults.disks import mount, unmount
from tests.server.cluster.live.probe import ALONE
from tests.server.cluster.live.servers import EXIT_CONFIG, JOIN_SECONDS, MEMORY, is_running
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

COPIES = 3
DISK_BYTES = 4 << 30
"""Size of each server's own disk. It takes memory only as far as it is used."""
BUG_IN_LOG = re.compile(r"Traceback|panicked|must be restarted")
MOVE_IN_LOG = "this server has a replica now"


class ChangingCluster:
    """Each server has a loopback address of its own, so that no other program takes its ports while it is down."""

    def __init__(self, folder: Path, *, has_disks: bool) -> None:
        """With `has_disks`, each data directory is a file system in memory, which only root can mount."""
        self.members: list[ServerProcess] = []
        """The servers that clients use; replaced as a whole, since other threads read it."""
        self.stops = 0
        """How often `reserve` has yielded a server."""
        self._has_disks = has_disks
        self._all: list[ServerProcess] = []
        self._folder = folder
        self._network = "127.{}.{}".format(*random.SystemRandom().sample(range(16, 250), 2))
        self._reserved: set[ServerProcess] = set()
        self._lock = threading.Lock()

    def add(self) -> None:
        """Starts a new server. The first one begins the cluster, with one shard."""
        number = len(self._all) + 1
        first = ("--join", ",".join(self.addresses)) if self.members else ("--shards", "1")
        arguments = (
            *MEMORY,
            "--memory-limit",
            "1GiB",
            "--copies",
            str(COPIES),
            "--threads",
            "1",
            "--split",
            "off",
            *first,
        )
        server = ServerProcess(self._folder / f"server-{number}", *arguments)
        server.address, server.start_seconds = f"{self._network}.{number}:0", JOIN_SECONDS
        if self._has_disks:
            server.data_dir.mkdir()
            mounted = mount(server.data_dir, f"size={DISK_BYTES}", "mode=700")
            assert mounted.returncode == 0, f"a disk cannot be mounted (see --full-disks): {mounted.stderr}"
        self._all.append(server)
        server.start()
        self.members = [*self.members, server]

    def forget(self, server: ServerProcess) -> None:
        """Ends the use of a server that was removed, and has stopped."""
        assert server.process.returncode == EXIT_CONFIG, f"{server.data_dir.name}: {server.log()[-2000:]}"
        self.members = [other for other in self.members if other is not server]

    def lose(self, servers: list[ServerProcess]) -> None:
        """Kills servers for good, all at the same moment."""
        with self._lock:
            self.members = [other for other in self.members if other not in servers]
        for server in servers:
            server.process.kill()
        for server in servers:
            server.kill()

    @property
    def is_whole(self) -> bool:
        """Whether no member is reserved."""
        return not self._reserved

    @property
    def addresses(self) -> list[str]:
        """The addresses of the members."""
        return [server.address for server in self.members]

    @contextlib.contextmanager
    def reserve(self, choices: random.Random, among: Sequence[ServerProcess] = ()) -> Iterator[ServerProcess]:
        """Yields a member that no other thread stops meanwhile; one of `among`, if given."""
        with self._lock:
            server = choices.choice([server for server in among or self.members if server not in self._reserved])
            self._reserved.add(server)
            self.stops += 1
        try:
            yield server
        finally:
            self._reserved.remove(server)

    def crashed(self) -> list[str]:
        """Returns the logs of the members that have ended by themselves."""
        with self._lock:
            ended = [server for server in self.members if server not in self._reserved and not is_running(server)]
        return [f"{server.data_dir.name}: {server.log()[-2000:]}" for server in ended]

    def view(self) -> ClusterView | None:
        """Returns the status of the cluster; None if no server responds."""
        for address in random.sample(self.addresses, len(self.addresses)):
            with contextlib.suppress(grpc.RpcError):  # the next server is asked
                status = status_at(address, with_others=True)
                return ClusterView(status, status.others)
        return None

    def moves(self) -> int:
        """Returns how many replicas servers have copied from others."""
        return sum(server.log().count(MOVE_IN_LOG) for server in self._all)

    def bugs(self) -> list[str]:
        """Returns the lines of all logs that indicate a bug."""
        lines = ((server.data_dir.name, line) for server in self._all for line in server.log().splitlines())
        return [f"{name}: {line}" for name, line in lines if BUG_IN_LOG.search(line)]

    def close(self, *, keeps_data: bool) -> None:
        """Kills all servers, and unmounts their disks."""
        for server in self._all:
            server.kill()
        for server in self._all if self._has_disks else ():
            try:
                if keeps_data:
                    kept = server.data_dir.with_suffix(".kept")
                    shutil.copytree(server.data_dir, kept, ignore=shutil.ignore_patterns("filler"))
            finally:
                unmount(server.data_dir)


def status_at(address: str, *, with_others: bool = False) -> ClusterStatusResponse:
    """Returns the status of a server. Raises grpc.RpcError."""
    with grpc.insecure_channel(address, options=ALONE) as channel:
        request = ClusterStatusRequest(with_others=with_others)
        status: ClusterStatusResponse = rpc_on(channel, "ClusterStatus")(request, timeout=DEADLINE_SECONDS)
        return status
