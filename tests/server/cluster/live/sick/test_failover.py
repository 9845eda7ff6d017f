"""One server of three is half alive, and the shipped client and worker continue with the others."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import grpc.aio
import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import ShardStatus
from littlehorse._connection.server_choice import Health, probe_channel
from littlehorse.client import AsyncClient, Client, TimedOut, Unreachable
from littlehorse.config import LHConfig
from littlehorse.model import (
    LittleHorseStub,
    PollTaskRequest,
    PutTaskDefRequest,
    RunWfRequest,
    StopWfRunRequest,
    TaskDefId,
)
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.load import start_request
from tests.server.cluster.live.growth.servers import status_at
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.nemesis.customers import connect
from tests.server.cluster.live.nemesis.overload import BALANCED, count_up
from tests.server.cluster.live.probe import ALONE
from tests.server.cluster.live.servers import cluster
from tests.support.driver import ServerProcess, eventually
from tests.worker.runs import SECONDS, attempts, start, until
from tests.worker.session.test_heartbeats import Job

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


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
        monkeypatch.setattr("littlehorse.config.order_of_process", list)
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


def test_work_continues_while_each_new_leader_is_cut_off(tmp_path: Path, links: Links) -> None:
    """Each leader acknowledges a run before it is isolated, and the last one has them all."""
    with cluster(tmp_path, links=links) as servers:
        servers.start_first()
        servers.grow()
        with connect(servers.addresses) as config, Client(config) as client:
            create_workflow_spec(Workflow("nothing", lambda _thread: None), config)

            def start_run(key: str) -> bool:
                with contextlib.suppress(TimedOut, Unreachable):
                    return bool(client.start("nothing", key=key))
                return False

            leader, keys = servers.leader() + 1, [f"run-{number}" for number in range(5)]
            for key in keys:
                links.heal()
                others = {1, 2, 3} - {leader}
                links.cut(*((leader, other) for other in others), *((other, leader) for other in others))
                eventually(partial(start_run, key), f"the others work without server {leader}")
                leader = max((it.term, it.leader) for at in others for it in _shard_0(servers.servers[at - 1]))[1]
                assert leader in others
            assert sorted(run.id for run in client.runs("nothing")) == keys


def _shard_0(server: ServerProcess) -> list[ShardStatus]:
    return [shard for shard in status_at(server.address).shards if shard.shard == "0"]


def test_a_thousand_workers_reconnect_after_a_failover(tmp_path: Path) -> None:
    """Each has a connection of its own, loses it at the same moment, and gets a task from another server."""
    polling, runs = list[str](), [f"run-{number}" for number in range(1000)]

    async def take_task(address: str) -> str:
        async with grpc.aio.insecure_channel(address, options=ALONE) as channel:
            stream = LittleHorseStub(channel).PollTask(wait_for_ready=True)
            await stream.write(PollTaskRequest(task_def_id=TaskDefId(name="job"), client_id="crowd"))
            polling.append(address)
            return str((await stream.read()).result.task_run_id.wf_run_id.id)

    async def work(first: str, second: str) -> str:
        with pytest.raises(grpc.aio.AioRpcError):
            await take_task(first)
        return await take_task(second)

    async def scenario(leader: ServerProcess, others: list[str]) -> None:
        workers = asyncio.gather(*(work(leader.address, others[number % 2]) for number in range(len(runs))))
        await until(lambda: len(polling) == len(runs), "all workers poll the leader")
        leader.kill()
        with contextlib.closing(Caller(lambda: others)) as caller, ThreadPoolExecutor(100) as clients:
            starts = [clients.submit(caller.call, "RunWf", start_request("job", id)) for id in runs]
            await asyncio.gather(*map(asyncio.wrap_future, starts))
        assert sorted(await asyncio.wait_for(workers, SECONDS)) == sorted(runs)

    with cluster(tmp_path) as servers:
        servers.start_first()
        servers.grow()
        leader = servers.servers[servers.leader()]
        with connect(leader.address) as config:
            config.stub().PutTaskDef(PutTaskDefRequest(name="job"))
            create_workflow_spec(Workflow("job", lambda thread: thread.execute("job")), config)
        asyncio.run(scenario(leader, [server.address for server in servers.servers if server is not leader]))


def test_costly_commands_change_no_leader(tmp_path: Path) -> None:
    """03/E-1840, E-1841: applying this burst takes a development build several election timeouts."""
    with cluster(tmp_path) as servers, grpc.insecure_channel(servers.servers[0].address, options=ALONE) as channel:
        servers.start_first()
        servers.grow()
        stub = LittleHorseStub(channel)
        stub.PutWfSpec(Workflow("count-up", count_up).compile(), wait_for_ready=True)

        def unplanned_terms() -> int:
            servers.wait_for_voters()
            terms = sum(int(shard["term"]) for shard in servers.shards().values())
            return terms - sum(server.log().count(BALANCED) for server in servers.servers)

        before = unplanned_terms()
        calls = [stub.RunWf.future(RunWfRequest(wf_spec_name="count-up")) for _ in range(400)]
        codes = {call.code() for call in calls}
        assert unplanned_terms() <= before
        assert codes - {grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.DEADLINE_EXCEEDED} == {grpc.StatusCode.OK}


def test_a_server_that_hears_its_leaders_but_cannot_reach_them(tmp_path: Path, links: Links) -> None:
    """03/E-1330, E-1855: it says so, and refuses a write instead of trying to pass it on for ever."""
    with cluster(tmp_path, links=links) as servers:
        servers.start_first()
        servers.grow()
        with grpc.insecure_channel(servers.servers[2].address) as channel:
            for other in (1, 2):
                links.refuse(3, other)
            eventually(lambda: all(it.leader in (1, 2) for it in status_at(servers.servers[2].address).shards), "leads")
            with pytest.raises(grpc.RpcError, match="no leader at the moment; nothing was done"):
                LittleHorseStub(channel).StopWfRun(StopWfRunRequest(wf_run_id={"id": "any"}), timeout=SECONDS)
            assert probe_channel(channel, SECONDS) is Health.NOT_SERVING
            links.heal()
            eventually(lambda: probe_channel(channel, SECONDS) is Health.SERVING, "it serves again")


def test_a_client_leaves_a_server_that_lacks_only_the_metadata(tmp_path: Path, links: Links) -> None:
    """03/E-1330: server 1 leads the run shard and starts runs, but a search also reads the definitions."""
    with cluster(tmp_path, links=links) as servers:
        servers.start_first()
        servers.grow()
        with connect(servers.addresses) as config, Client(config) as client:
            create_workflow_spec(Workflow("nothing", lambda _thread: None), config)
            client.start("nothing", key="only")
            for shard, at in (("0", 0), ("metadata", 1)):
                if (leader := servers.leader(shard)) != at:
                    servers.command(servers.servers[leader], "transfer", shard, "--to", at + 1)
            eventually(lambda: (servers.leader(), servers.leader("metadata")) == (0, 1), "the leaders differ")
            links.cut((1, 2), (2, 1))
            assert [run.id for run in client.runs("nothing")] == ["only"]
            assert config.bootstrap_server == servers.servers[2].address
