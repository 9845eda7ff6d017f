"""A majority with an older disk forgets acknowledged runs, which one server still has."""

from __future__ import annotations

import contextlib
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.workflow import Workflow
from tests.faults.backups import run_lh
from tests.server.cluster.live.servers import JOIN_SECONDS, MEMORY, cluster, fetch_probe
from tests.support.driver import ServerProcess, eventually
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

LOST = "the cluster has lost acknowledged writes"


def start_runs(prefix: str, number: int) -> None:
    with Client() as client:
        for at in range(number):
            client.start("wait", key=f"{prefix}-{at}")


@pytest.mark.parametrize("same_term", [False, True], ids=["crash, later term, shorter log", "same term, longer log"])
def test_the_last_copy_is_kept_and_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, same_term: bool) -> None:
    """03/E-1920, E-1921, E-1950, E-1951, E-1952."""
    with cluster(tmp_path) as servers:
        first, second, third = servers.servers
        servers.start_first()
        servers.grow()
        monkeypatch.setattr("littlehorse.config.order_of_process", list)
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        with LHConfig() as config:
            create_workflow_spec(Workflow("wait", lambda thread: thread.sleep(3600)), config)
        for shard in ("0", "metadata"):
            if servers.leader(shard) != 0:
                servers.command(first, "transfer", shard, "--to", 1)
        third.terminate()
        second.terminate()
        shutil.copytree(second.data_dir, older := tmp_path / "older")
        second.start()
        for _ in range(2 if same_term else 0):  # the others can then reach this term exactly
            leader = servers.leader()
            servers.command(servers.servers[leader], "transfer", 0, "--to", 2 if leader == 0 else 1)
        start_runs("paid", 10)
        lost_term = next(it["term"] for it in servers.call_admin(first)["shards"] if it["shard"] == "0")
        second.kill()
        (first.terminate if same_term else first.kill)()
        shutil.rmtree(second.data_dir)
        older.rename(second.data_dir)

        def term() -> int:
            return int(servers.shards().get("0", {}).get("term", 0))

        def elect_other() -> None:
            servers.command(second, "transfer", 0, "--to", 2 if servers.leader() == 2 else 3)

        with ThreadPoolExecutor() as executor:
            list(executor.map(ServerProcess.start, (second, third)))
        while eventually(term, "the others elect a leader") < lost_term + (not same_term):
            elect_other()
        if same_term:
            start_runs("later", 30)
            elect_other()  # this leader sends none of the entries that differ

        health, aside = f"127.0.0.1:{free_port()}", first.data_dir / "set-aside"
        first.arguments += ("--health", health)
        with contextlib.suppress(AssertionError):  # it may restart before it is ready
            first.start()
        eventually(lambda: re.search(rf"ERROR .*is from \d+-.*{LOST}.*{aside}", first.log()), "the loss is logged")
        eventually(aside.exists, "the data is kept", JOIN_SECONDS)
        first.kill()
        first.start()
        eventually(lambda: re.search(f"{LOST}. {aside}", servers.command(second, "status")), "it is shown", pause=1)
        assert re.search(r"^lh_problems\S* [1-9]", fetch_probe(health, "metrics")[1], re.MULTILINE)
        assert LOST not in second.log() + third.log()

        kept = ServerProcess(tmp_path / "kept", *MEMORY)
        shutil.move(aside, kept.data_dir)
        eventually(lambda: LOST not in servers.command(second, "status"), "the problem ends", pause=1)
    run_lh("cluster", "recover", "--unsafe", "--yes", kept.data_dir)
    try:
        monkeypatch.setenv("LHC_API_HOST", kept.start())
        assert len(set(re.findall(r"paid-\d", run_lh("runs", "list", "-o", "json", address=kept.address)))) == 10
    finally:
        kept.kill()
