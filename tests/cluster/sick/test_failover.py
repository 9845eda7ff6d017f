"""One server of three is half alive, and the shipped client and worker continue with the others."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.worker import Workers
from tests.cluster.links import Links
from tests.cluster.servers import cluster
from tests.sdk.worker.runs import SECONDS, attempts, start, until
from tests.sdk.worker.session.test_heartbeats import Job

pytestmark = pytest.mark.slow


@pytest.fixture
def links() -> Iterator[Links]:
    """Proxies for the connections between servers."""
    with contextlib.closing(Links(seed=1)) as links:
        yield links


@pytest.mark.parametrize("fault", ["frozen", "cut off"])
def test_work_continues_at_other_servers(
    tmp_path: Path, links: Links, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1330, E-1331, E-1333: the sick server leads, and has delivered a task that has no retry."""
    monkeypatch.setattr("littlehorse.worker.GRPC_UNARY_CALL_TIMEOUT_SECONDS", 10 * SECONDS)
    with cluster(tmp_path, links=links) as servers:
        servers.start_first()
        sick = servers.servers[0]
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)

        async def scenario() -> None:
            job, config = Job(), LHConfig()
            async with Workers({"job": job}, heartbeat_timeout=0) as workers, AsyncClient(config) as client:
                await workers.ready()
                run = await start(client)
                await until(lambda: job.events, "it has begun")
                await asyncio.to_thread(servers.grow)
                if fault == "frozen":
                    sick.process.send_signal(signal.SIGSTOP)
                else:
                    links.cut((1, 2), (2, 1), (1, 3), (3, 1))
                job.may_end.set()
                assert await run.result(timeout=SECONDS) == "done"
                assert config.bootstrap_server != sick.address
                assert (job.events, len(attempts(run))) == (["begun"], 1)
                sick.kill()
            await config.aclose()

        asyncio.run(scenario())
