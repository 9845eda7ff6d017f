"""Servers keep their memory limit while one of them gets a replica or catches up."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

import grpc
import pytest

from littlehorse.model import (
    DeleteWfRunRequest,
    LittleHorseStub,
    RunWfRequest,
    SearchWfRunRequest,
    StopWfRunRequest,
    VariableValue,
    WfRunId,
)
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.new_processes,
    pytest.mark.skipif(not Path("/proc/self").exists(), reason="needs /proc"),
]

LIMIT_MIB = 256


def peak_mib(server: ServerProcess) -> int:
    """Returns the most memory that the server's process has used."""
    [peak_kib] = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())
    return int(peak_kib) >> 10


def test_a_copy_stays_within_the_limit(tmp_path: Path) -> None:
    """03/E-1519: the copy has 200 MiB, under keys that the machine does not use."""
    with cluster(tmp_path, size=2) as servers:
        first, second = servers.servers
        for server in servers.servers:
            server.arguments += ("--memory-limit", f"{LIMIT_MIB}MiB")
        servers.start_first()
        first.terminate()
        store = Store(first.data_dir / "shards" / "0", StoreMemory.share(64 << 20, 1))
        for table in range(25):
            batch = store.new_batch()
            for entry in range(32):
                batch.put(bytes([0xFE, table, entry]), os.urandom(256 << 10))
            store.write(batch)
            store.persist()
        store.close()
        first.start()
        servers.join(second)
        eventually(lambda: "has a replica now" in second.log(), "the copy is complete", JOIN_SECONDS)
        for server in servers.servers:
            assert peak_mib(server) <= LIMIT_MIB


def test_catching_up_stays_within_the_limit(tmp_path: Path) -> None:
    """03/E-1932, 03/E-1933: the missed entries are tiny, but their runs have 200 MiB, and so has the older log."""

    def keep_document(thread: WorkflowThread) -> None:
        thread.declare_bytes("document")
        thread.sleep(3600)

    with cluster(tmp_path) as servers:
        for server in servers.servers:
            server.arguments += ("--memory-limit", f"{LIMIT_MIB}MiB")
        servers.start_first()
        servers.grow()
        at = servers.leader()
        leader, late = servers.servers[at], servers.servers[at - 1]

        def search() -> bool:
            with grpc.insecure_channel(late.address) as channel, contextlib.suppress(grpc.RpcError):
                LittleHorseStub(channel).SearchWfRun(SearchWfRunRequest(wf_spec_name="file"), timeout=DEADLINE_SECONDS)
                return True
            return False

        with grpc.insecure_channel(leader.address) as channel:
            stub = LittleHorseStub(channel)
            stub.PutWfSpec(Workflow("file", keep_document).compile(), timeout=DEADLINE_SECONDS)

            def start() -> WfRunId | None:
                variables = {"document": VariableValue(bytes=os.urandom(512 << 10))}
                with contextlib.suppress(grpc.RpcError):  # refused while the store is behind
                    return stub.RunWf(RunWfRequest(wf_spec_name="file", variables=variables), DEADLINE_SECONDS).id
                return None

            runs = [eventually(start, "a run starts") for _ in range(400)]
            eventually(search, "the server has stored all runs")
            late.terminate()
            for run in runs[:200]:
                stub.DeleteWfRun(DeleteWfRunRequest(id=run), timeout=DEADLINE_SECONDS)
            for run in runs[200:]:
                stub.StopWfRun(StopWfRunRequest(wf_run_id=run), timeout=DEADLINE_SECONDS)
        late.start()
        eventually(search, "the server has caught up", JOIN_SECONDS)
        assert peak_mib(late) <= LIMIT_MIB
