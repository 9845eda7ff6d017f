"""Heartbeat timeouts in a cluster: the server of a session need not lead the shard, and either may fail (04/TW-54c)."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.model import TaskStatus
from littlehorse.worker import Workers
from tests.server.cluster.live.servers import cluster
from tests.support.driver import Client, EventLoopThread, eventually
from tests.worker.runs import SECONDS, attempts, start, until
from tests.worker.session.by_hand import session
from tests.worker.session.test_heartbeats import Job
from tests.worker.session.test_protocol import Jobs


@pytest.mark.slow
def test_a_new_leader_times_out_only_the_attempts_of_dead_workers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The dead worker has polled at a follower, and ends with the leader, so no heartbeat names its attempt.

    The new leader finds that attempt after the other one, whose worker has lost its session, would have timed out.
    """
    loop = EventLoopThread()
    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.servers[servers.leader()]
        follower = next(server for server in servers.servers if server is not leader)
        host, _, port = follower.address.rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)

        def lose_worker_and_leader() -> None:
            with Client(follower.address, loop, "cluster") as client, session(follower.address) as dead:
                jobs = Jobs(client)
                run = jobs.start()
                dead.poll(jobs.name, heartbeat_timeout_ms=4000)
                dead.read_until(lambda: dead.tasks)
                leader.kill()
                dead.call.cancel()
                servers.leader()
                eventually(lambda: jobs.statuses(run)[0] == "TASK_TIMEOUT", "it times out", 2 * SECONDS)
            client.config.close()

        async def scenario() -> None:
            job = Job()
            async with Workers({"job": job}, heartbeat_timeout=4) as workers, AsyncClient() as client:
                await workers.ready()
                run = await start(client)
                await until(lambda: job.events, "it has begun")
                await asyncio.to_thread(lose_worker_and_leader)
                job.may_end.set()
                assert await run.result(timeout=SECONDS) == "done", "it has no retry"
                assert TaskStatus.TASK_TIMEOUT not in [attempt.status for attempt in attempts(run)]

        asyncio.run(scenario())
    loop.close()
