"""Sources and long computations outlive the server that leads their shard, and a backup has them."""

import os
import subprocess
from pathlib import Path

import pytest

from littlehorse import create_workflow_spec
from littlehorse._definitions.workflow_source import get_source
from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.durable.extensions.building import PythonWorkflow
from tests.durable.extensions.test_computations import add_up
from tests.durable.extensions.test_source import FIRST, deploy, source_of
from tests.server.cluster.live.servers import cluster
from tests.support.driver import LH, ServerProcess, eventually


def settings_of(server: ServerProcess) -> dict[str, str]:
    host, _, port = server.address.rpartition(":")
    return {"LHC_API_HOST": host, "LHC_API_PORT": port}


def config_of(server: ServerProcess) -> LHConfig:
    config = LHConfig()
    config.load(settings_of(server))
    return config


def check(server: ServerProcess) -> None:
    """Asserts that a server has the source, and that the computation continues."""
    assert get_source(config_of(server), FIRST) == source_of("one")
    with Client(config_of(server)) as client:
        before = client.run("endless").variable("i")
        eventually(lambda: client.run("endless").variable("i") > before, "the loop continues")


@pytest.mark.slow
def test_a_new_leader_and_a_restored_server_continue(tmp_path: Path) -> None:
    """02/V-9, 03/E-307."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        config = config_of(servers.servers[0])
        deploy(config, "one")
        servers.grow()
        create_workflow_spec(PythonWorkflow("add-up", add_up), config)
        with Client(config) as client:
            client.start("add-up", key="endless", inputs={"rounds": 2**62})
        servers.servers[servers.leader()].kill()
        survivor = servers.servers[servers.leader()]
        check(survivor)
        subprocess.run(
            [LH, "backups", "create", tmp_path / "backup"], env=os.environ | settings_of(survivor), check=True
        )
    subprocess.run([LH, "backups", "restore", tmp_path / "backup", tmp_path / "restored"], check=True)
    restored = ServerProcess(tmp_path / "restored")
    try:
        restored.start()
        check(restored)
    finally:
        restored.kill()
