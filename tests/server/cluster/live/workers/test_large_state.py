"""The large state of a Python workflow moves between servers."""

from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.activation.run_state import RunState
from littlehorse.model import SearchTaskRunRequest
from littlehorse.worker import Workers
from tests.durable.extensions.test_in_a_cluster import settings_of
from tests.durable.stored.test_large_states import hoard, serve
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.support.driver import eventually

pytestmark = pytest.mark.anyio


@pytest.mark.slow
async def test_a_large_state_survives_a_move_and_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1122, E-1123: its tree moves in pieces, each larger than a segment of the log."""
    with cluster(tmp_path) as servers:
        servers.start_first()
        for name, value in (settings_of(servers.servers[0]) | {"LHC_CODE_KEY": "k" * 16}).items():
            monkeypatch.setenv(name, value)
        servers.grow()
        deploy(hoard)
        monkeypatch.setattr(RunState, "_is_whole_due", lambda *_: True)
        async with AsyncClient() as client:
            run = await client.start(hoard, 320, 100_000, key="moving")
            await run.send_event("more", 1)
            await serve(run, hoard.task_functions(), 3, pause=2)
        servers.command(servers.servers[1], "split", 0)
        eventually(lambda: servers.shards().get("1", {}).get("slots") == 512, "shard 1 has runs", 3 * JOIN_SECONDS)
        for server in servers.servers:
            server.kill()
        servers.start_all()
        async with AsyncClient() as client, Workers([hoard]):
            await client.run("moving").send_event("more", 0)
            assert await client.run("moving").result(timeout=120) == 2
        with LHConfig() as config:
            found = config.stub().SearchTaskRun(SearchTaskRunRequest(task_def_name="hoard-python-step"))
        assert len(found.results) == 4
