"""The limits of a worker hold for its process, however many servers it polls."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path

import grpc
import pytest

from littlehorse.client import AsyncClient
from littlehorse.worker import Workers
from tests.server.cluster.live.servers import Cluster, cluster
from tests.support.driver import eventually
from tests.worker.runs import SECONDS

JOBS = 60


def leads_own_shard(servers: Cluster, position: int) -> bool:
    """Returns whether a server leads the shard with the number of its position. Otherwise it asks for that."""
    shard = str(position)
    leader = servers.leader(shard)
    if leader != position:
        with contextlib.suppress(grpc.RpcError):  # the server is behind, or the cluster has moved the leader itself
            servers.call_admin(servers.servers[leader], "TransferShard", shard=shard, to=servers.number(position))
    return leader == position


@pytest.mark.slow
@pytest.mark.parametrize("concurrency", [1, 4])
def test_a_concurrency_applies_to_all_servers_together(
    concurrency: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-2000: each server leads a shard with jobs. The worker uses all its slots, and no more."""
    running: set[int] = set()
    peaks: list[int] = []
    all_slots_used = asyncio.Event()

    async def render(number: int) -> int:
        running.add(number)
        peaks.append(len(running))
        if len(running) == concurrency:
            all_slots_used.set()
        await all_slots_used.wait()  # a busy server may deliver long after the others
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
            eventually(partial(leads_own_shard, servers, position), f"shard {position} has its leader", SECONDS, 0.25)
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)
        asyncio.run(scenario())
    assert (len(peaks), max(peaks)) == (JOBS, concurrency)
