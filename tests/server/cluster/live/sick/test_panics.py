"""A command panics in the machine. A counter in the store is set to its maximum, so that the next task overflows it."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

import grpc
import pytest
from rocksdict import Options, Rdict

from littlehorse._server.internal.record_pb2 import AppliedRecord
from tests.faults.data_dirs import doctor
from tests.faults.script import Script, ServerGone
from tests.server.cluster.live.servers import EXIT_CONFIG, cluster, is_running
from tests.server.cluster.live.trial import APPLIED_KEY
from tests.support.driver import ServerProcess, eventually

pytestmark = pytest.mark.slow

PANIC = r"shard 0: the machine panicked at log entry (\d+) \(\w+\): attempt to add with overflow\. "


def plant_panic(server: ServerProcess) -> None:
    """Stops a server and changes its store."""
    assert server.terminate() == 0
    with Rdict(str(server.data_dir / "shards/0"), Options(raw_mode=True)) as store:
        # A parser merges the appended field.
        store[APPLIED_KEY] += AppliedRecord(queue_sequence=2**64 - 1).SerializeToString()


def await_exit(server: ServerProcess) -> tuple[int, str]:
    """Returns the exit code and the last line of the log."""
    eventually(lambda: not is_running(server), "the server ends")
    server.kill()
    return server.process.returncode, server.log().splitlines()[-1]


def restart(server: ServerProcess) -> None:
    with contextlib.suppress(AssertionError):  # it may end before it is ready
        server.start()


def test_a_panic_that_repeats_ends_the_restarts(tmp_path: Path) -> None:
    """03/E-1843."""
    with cluster(tmp_path, size=1) as servers, contextlib.closing(Script()) as script:
        servers.start_first()
        (server,) = servers.servers
        script.connect(server.address)
        script.define()
        plant_panic(server)
        script.connect(server.start())
        with contextlib.suppress(ServerGone, grpc.RpcError):
            script.start("count")
        code, line = await_exit(server)
        first = re.search(f"{PANIC}.*Start the server again", line)
        assert first, line
        assert code == 1
        restart(server)
        code, line = await_exit(server)
        second = re.search(f"{PANIC}.*a restart does not help", line)
        assert second, line
        assert code == EXIT_CONFIG
        assert first[1] == second[1]
        assert f"log entry {first[1]} cannot be applied" in doctor(server.data_dir).stdout


def test_the_status_names_the_panic_of_a_member(tmp_path: Path) -> None:
    """03/E-1842, E-1843: the advice for a single replica works."""
    with cluster(tmp_path) as servers, contextlib.closing(Script()) as script:
        servers.start_first()
        servers.grow()
        first, _, third = servers.servers
        script.connect(first.address)
        script.define()
        plant_panic(third)
        third.start()
        servers.wait_for_voters()
        with contextlib.suppress(ServerGone, grpc.RpcError):  # it may lead
            script.start("count")
        assert await_exit(third)[0] == 1
        assert re.search(f"Server 3 has stopped, and reported: {PANIC}", servers.command(first, "status"))
        restart(third)
        assert await_exit(third)[0] == EXIT_CONFIG
        assert "with an empty --data-dir and --join" in servers.command(first, "status")
        servers.replace(2)
        eventually(lambda: "has stopped" not in servers.command(first, "status"), "it is replaced", pause=1)
        servers.wait_for_voters()
