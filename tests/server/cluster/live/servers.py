"""Runs the servers of one cluster as local processes, and reads their status."""

from __future__ import annotations

import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc

from littlehorse._server.cluster.membership.group_plan import METADATA_VOTERS
from tests.faults.tracing import TracedServer
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.probe import ALONE
from tests.support.admin_json import call_admin
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually
from tests.support.ports import free_port

JOIN_SECONDS = 240.0
# Time for a status where another server can answer instead: a paused one never does.
STATUS_SECONDS = 2.0
# Pause between two checks that ask all servers for their status, each of which asks the others in turn.
STATUS_PAUSE = 0.25
EXIT_CONFIG = 78
MEMORY = ("--memory-limit", "128MiB", "--dashboard", "off", "--health", "off", "--drain-seconds", "1")


class Cluster:
    """Servers of one cluster. Each has a fixed port from the beginning, so that clients can get all addresses."""

    def __init__(
        self, folder: Path, size: int = 3, shards: int = 1, links: Links | None = None, copies: int | None = None
    ) -> None:
        """With `links`, the servers connect to each other through these proxies. With `copies`, so many servers store
        each run shard."""
        self.status_seconds = STATUS_SECONDS
        self._copies = copies
        self._folder = folder
        self._shards = shards
        self._links = links
        self._created = 0
        self.servers = [self._new(f"127.0.0.1:{free_port()}") for _ in range(size)]

    def _new(self, address: str) -> TracedServer:
        self._created += 1
        peer_flags: tuple[str, ...] = ()
        if self._links is not None:
            listen = f"127.0.0.1:{free_port()}"
            peer_flags = ("--peer-listen", listen, "--peer-advertise", self._links.add_proxy(listen))
        if self._copies is not None:
            peer_flags += ("--copies", str(self._copies), "--split", "off")
        server = TracedServer(self._folder / f"server-{self._created}", None, *MEMORY, *peer_flags)
        server.environment = {}
        server.address = address
        server.start_seconds = JOIN_SECONDS
        return server

    @property
    def groups(self) -> int:
        """The number of Raft groups: the run shards, and metadata."""
        return self._shards + 1

    def number(self, at: int) -> int:
        """Returns the number in the cluster of the server at this index, which must be running."""
        return int(self.call_admin(self.servers[at])["server"])

    def add(self, through: ServerProcess | str | None = None) -> int:
        """Adds a server to the cluster; returns its index."""
        self.servers.append(self._new(f"127.0.0.1:{free_port()}"))
        self.join(self.servers[-1], through)
        return len(self.servers) - 1

    @property
    def addresses(self) -> str:
        """The addresses of all servers, separated by commas."""
        return ",".join(server.address for server in self.servers)

    @property
    def run_shards(self) -> int:
        """The number of run shards."""
        return self._shards

    def request_shards(self, number: int) -> None:
        """Makes all servers, and those created later, start with this number of run shards."""
        self._shards = number
        for server in self.servers:
            server.arguments += ("--shards", str(number))

    def slots(self) -> list[int]:
        """Returns the number of hash slots of each run shard, as its leader reports it."""
        shards = self.shards()
        return [int(shards.get(str(number), {}).get("slots", 0)) for number in range(self._shards)]

    def start_first(self) -> None:
        """Starts the first server, which forms a cluster of one."""
        self.servers[0].arguments += ("--shards", str(self._shards))
        self.servers[0].start()

    def grow(self) -> None:
        """Starts the other servers as members, and waits until all vote."""
        for server in self.servers[1:]:
            self.join(server)
        self.wait_for_voters()
        if self._copies:
            self.wait_for_shares()

    def wait_for_shares(self) -> None:
        """Waits until the shards are on their planned servers, and no server has two more of them than another one."""

        def are_spread() -> bool:
            groups = [shard for name, shard in self.shards().items() if name != "metadata"]
            shares = Counter(server for shard in groups for server in shard["voters"])
            least = min(shares.values()) if len(shares) == len(self.servers) else 0
            is_settled = all(it["voters"] == it["planned"] and not it["learners"] for it in groups)
            return len(groups) == self._shards and is_settled and max(shares.values()) - least <= 1

        eventually(are_spread, "each server has its share", JOIN_SECONDS, STATUS_PAUSE)

    def join(self, server: ServerProcess, through: ServerProcess | str | None = None) -> None:
        """Starts a new server as a member. It calls `through` (a server or addresses), or the first one that runs."""
        member = through or next(other for other in self.servers if other is not server and is_running(other))
        server.arguments += ("--join", member if isinstance(member, str) else member.address)
        server.start()

    def replace(self, at: int) -> int:
        """Replaces a lost server by one with an empty directory; returns the number of the new server."""
        self.servers[at] = self._new(self.servers[at].address)
        self.join(self.servers[at])
        return int(self.call_admin(self.servers[at])["server"])

    def remove(self, at: int) -> None:
        """Removes a server from the cluster, and waits until it ends."""
        server, number = self.servers[at], self.number(at)
        member = next(other for other in self.servers if other is not server and is_running(other))
        self.command(member, "remove", number)
        wait_expelled(server)

    def lose_disk(self, at: int) -> None:
        """Deletes the data of a stopped server. Its next start knows all servers, as in `compose-three.yaml`."""
        shutil.rmtree(self.servers[at].data_dir)
        self.servers[at].arguments += ("--servers", self.addresses)

    def move(self, at: int) -> None:
        """Gives a stopped server another address for the other servers."""
        listen = f"127.0.{self._created % 250}.{at + 2}:{free_port()}"
        self._created += 1
        advertised = listen if self._links is None else self._links.add_proxy(listen)
        self.servers[at].arguments += ("--peer-listen", listen, "--peer-advertise", advertised)

    def command(self, server: ServerProcess, *words: object) -> str:
        """Runs `lh cluster` against this server; returns the output."""
        host, _, port = server.address.rpartition(":")
        command = [LH, "cluster", *map(str, words)]
        environment = {**os.environ, "LHC_API_HOST": host, "LHC_API_PORT": port}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=JOIN_SECONDS)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start_all(self) -> None:
        """Starts all servers that do not run, in parallel: a single one may have to wait for the majority."""
        down = [server for server in self.servers if not is_running(server)]
        with ThreadPoolExecutor(max_workers=max(len(down), 1)) as executor:
            list(executor.map(ServerProcess.start, down))

    def close(self) -> None:
        """Kills all servers."""
        for server in self.servers:
            server.kill()

    def call_admin(self, server: ServerProcess, rpc: str = "ClusterStatus", /, **fields: Any) -> dict[str, Any]:
        """Calls an RPC of the admin service; returns the response. Raises grpc.RpcError."""
        return _call_admin(server, rpc, fields, DEADLINE_SECONDS)

    def shards(self) -> dict[str, dict[str, Any]]:
        """Returns the status of each shard as its leader reports it; shards without a leader are missing."""
        found = {}
        for server in filter(is_running, self.servers):
            try:
                status = _call_admin(server, "ClusterStatus", {}, self.status_seconds)
            except grpc.RpcError:
                continue
            found |= {shard["shard"]: shard for shard in status["shards"] if shard["leader"] == status["server"]}
        return found

    def leader(self, shard: str = "0") -> int:
        """Returns the index of the server that leads a shard."""

        def find_leader() -> list[int] | None:
            for at, server in enumerate(self.servers):
                if is_running(server):
                    try:
                        status = _call_admin(server, "ClusterStatus", {}, self.status_seconds)
                    except grpc.RpcError:
                        continue
                    if any(one["shard"] == shard and one["leader"] == status["server"] for one in status["shards"]):
                        return [at]
            return None

        return eventually(find_leader, f"a server leads shard {shard}")[0]

    def wait_for_voters(self, number: int | None = None) -> None:
        """Waits until so many servers (None = all) vote for every shard, respond, and have nearly all of its log."""

        def is_whole() -> bool:
            shards = self.shards()
            copies = self._copies or len(self.servers)
            metadata_voters = min(len(self.servers), METADATA_VOTERS) if self._copies else len(self.servers)
            return len(shards) == self.groups and all(
                len(shard["voters"]) == (number or (metadata_voters if shard["shard"] == "metadata" else copies))
                and not shard["isChanging"]
                and all(other["isHeard"] and shard["last"] - other["matched"] < 1000 for other in shard["others"])
                for shard in shards.values()
            )

        eventually(is_whole, f"all servers vote: {self.shards()}", JOIN_SECONDS, STATUS_PAUSE)


def _call_admin(server: ServerProcess, rpc: str, fields: dict[str, Any], seconds: float) -> dict[str, Any]:
    with grpc.insecure_channel(server.address, options=ALONE) as channel:
        return call_admin(channel, rpc, fields, seconds)


def wait_expelled(server: ServerProcess) -> None:
    """Waits until a server that was removed ends, with the exit code that prevents a restart."""
    eventually(lambda: not is_running(server), "the removed server ends")
    assert server.process.returncode == EXIT_CONFIG, server.log()[-2000:]


def is_running(server: ServerProcess) -> bool:
    """Returns whether the server's process is running."""
    return server._process is not None and server._process.poll() is None


def fetch_probe(address: str, name: str) -> tuple[int, str]:
    """Returns the status and the body of a path at the health port; (0, "") = nothing listens."""
    try:
        with urllib.request.urlopen(f"http://{address}/{name}", timeout=DEADLINE_SECONDS) as response:
            return int(response.status), response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except urllib.error.URLError:
        return 0, ""


@contextmanager
def cluster(
    folder: Path, size: int = 3, shards: int = 1, links: Links | None = None, copies: int | None = None
) -> Iterator[Cluster]:
    """Creates a cluster whose servers are killed at the end of the block."""
    servers = Cluster(folder, size, shards, links, copies)
    try:
        yield servers
    finally:
        servers.close()
