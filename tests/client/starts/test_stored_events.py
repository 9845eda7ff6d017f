"""An event that a workflow has not read stays lost after restarts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient, Conflict
from littlehorse.config import LHConfig
from littlehorse.durable import receive, workflow
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.support.driver import ServerProcess

# With one more, a flush moves the claimed events of a run to a record of their own.
READ_EVENTS = 64


@workflow
async def collector(count: int) -> None:
    for _ in range(count):
        await receive("number", int)
    late = asyncio.create_task(receive("item", int))
    await receive("stop", int)
    late.cancel()


@pytest.mark.slow
def test_an_archived_event_stays_lost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1668."""
    server = ServerProcess(tmp_path / "data", "--shards", "1")

    async def restart() -> None:
        await asyncio.to_thread(lambda: (server.terminate(), server.start()))

    async def test(config: LHConfig) -> None:
        (deployment := Deployment([collector])).register(config)
        async with AsyncClient(config) as client:
            start = client.workflow(collector, key="k").prepare(READ_EVENTS)
            run = await client.start(collector, READ_EVENTS, key="k")
            for number in range(READ_EVENTS):
                await run.send_event("number", number)
            async with Workers(deployment.task_functions(), config):
                await async_until(lambda: run.waits_for("item"))
            await run.send_event("stop", 0)
            await start.start_with_event("item", 1, event_id="late")
            await restart()
            async with Workers(deployment.task_functions(), config):
                await run.result(timeout=30)
            for _ in range(2):
                with pytest.raises(Conflict, match="will never take the event item"):
                    await start.start_with_event("item", 1, event_id="late")
                await restart()

    try:
        host, _, port = server.start().rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        with LHConfig() as config:
            asyncio.run(test(config))
    finally:
        server.kill()
