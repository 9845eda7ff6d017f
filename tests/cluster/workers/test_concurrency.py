"""The limits of a worker hold for its process, however many servers it polls."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.worker import Workers
from tests.cluster.servers import cluster
from tests.sdk.worker.runs import SECONDS

JOBS = 60


@pytest.mark.slow
@pytest.mark.parametrize("concurrency", [1, 4])
def test_a_concurrency_applies_to_all_servers_together(
    concurrency: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-2000: each server leads a shard with jobs. The worker uses all its slots, and no more."""
    running: set[int] = set()
    peaks: list[int] = []

    async def render(number: int) -> int:
        running.add(number)
        peaks.append(len(running))
        await asyncio.sleep(0.05)
        running.remove(number)
        return number

    async def scenario() -> None:
        async with Workers({"render": render}, concurrency=concurrency) as workers, AsyncClient() as client:
            await workers.ready()
            jobs = await client.start_many(client.task("render").prepare(number) for number in range(JOBS))
            assert [await job.result(timeout=SECONDS) for job in jobs] == list(range(JOBS))

    with cluster(tmp_path, shards=3) as servers:
        servers.start_first()
        servers.grow()
        for position in range(3):
            leader = servers.servers[servers.leader(str(position))]
            servers.command(leader, "transfer", position, "--to", servers.number(position))
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        asyncio.run(scenario())
    assert (len(peaks), max(peaks)) == (JOBS, concurrency)
