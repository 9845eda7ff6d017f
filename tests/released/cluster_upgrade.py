"""Upgrades a cluster from a build of an older release, while servers of both releases join and lag behind.

python -m tests.released.cluster_upgrade ../older/python [--copies 3]
"""

from __future__ import annotations

import argparse
import secrets
import tempfile
from pathlib import Path

import grpc

from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.cluster.probe import Probe
from tests.cluster.servers import JOIN_SECONDS, Cluster, cluster
from tests.cluster.test_repair import LONG_TEXT_BYTES, LONG_TEXTS, write
from tests.cluster.test_upgrade import Notes, lead
from tests.faults.soak import specs
from tests.support.driver import ServerProcess, eventually

FETCHED = "shard 0: this server has a replica now"


def upgrade(servers: Cluster, server: ServerProcess) -> None:
    """Restarts a server with this release."""
    assert server.terminate() == 0, server.log()[-2000:]
    server.environment = {}
    server.start()
    servers.wait_for_voters()


def fall_behind(servers: Cluster, server: ServerProcess, name: str, caught_up: str) -> None:
    """Keeps a server down until it lacks entries of the run shard. It logs `caught_up` when it has a new copy."""
    before = server.log().count(caught_up)
    server.kill()
    write(servers.servers[0].address, name, LONG_TEXTS, secrets.token_hex(LONG_TEXT_BYTES // 2))
    server.start()
    eventually(lambda: server.log().count(caught_up) > before, "it has a new copy", JOIN_SECONDS)
    servers.wait_for_voters()


def run(servers: Cluster, older: dict[str, str]) -> None:
    """Runs all steps. `older` is the environment of the older release."""
    first, second, third = servers.servers
    for server in servers.servers:
        server.environment = older
    servers.start_first()
    servers.join(second)
    assert first.terminate() == 0
    first.environment = {}
    first.start()
    servers.join(third)
    servers.wait_for_voters()
    print("an older server has joined through an upgraded one", flush=True)
    with grpc.insecure_channel(first.address) as channel:
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec("keeps", lambda thread: thread.declare_str("text")))
        LittleHorseStub(channel).PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
    with Notes(servers) as notes, Probe(first.address, "nothing"):
        fall_behind(servers, third, "for-older", "; restarting")
        notes.work("one-is-new")
        print("an older server has caught up from an upgraded leader", flush=True)
        upgrade(servers, second)
        lead(servers, 2)
        fall_behind(servers, second, "for-newer", FETCHED)
        print("an upgraded server has caught up from an older leader", flush=True)
        fourth = servers.add(through=third)
        servers.wait_for_voters()
        notes.work("one-is-old")
        print("a new server has joined through an older one", flush=True)
        upgrade(servers, third)
        servers.remove(fourth)
        del servers.servers[fourth]
        new = servers.servers[servers.add()]
        servers.remove(1)
        del servers.servers[1]
        servers.wait_for_voters()
        assert FETCHED in new.log()
        notes.work("all-are-new")
        notes.check()
        print("after the upgrade, a server has joined with the metadata only; no run is lost or doubled")


def main() -> None:
    """Runs the steps once."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python", type=Path, help="folder `python` of a checkout in which the older release is built")
    parser.add_argument("--copies", type=int, help="servers that store each run shard; unset = all")
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="lh-upgrade-"))
    print(f"data and logs: {folder}", flush=True)
    with cluster(folder, copies=arguments.copies) as servers:
        run(servers, {"PYTHONPATH": str(arguments.python.resolve())})


if __name__ == "__main__":
    main()
