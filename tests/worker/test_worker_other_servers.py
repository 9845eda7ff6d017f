"""A worker of several servers: its reports and heartbeats reach another server when the first one is down."""

import asyncio

import pytest

import littlehorse.worker
from littlehorse.model import LHHostInfo
from littlehorse.testing import until
from littlehorse.worker import LHTaskWorker
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, config_for, scheduled, serving
from tests.worker.working import task_def

pytestmark = pytest.mark.usefixtures("transport")


def test_reports_and_heartbeats_reach_another_server() -> None:
    """04/TW-36: a report is not bound to the server that delivered the task, nor a heartbeat to the configured one."""

    async def scenario() -> None:
        stopped, available = FakeServer(task_def()), FakeServer(task_def())
        has_started, may_end = asyncio.Event(), asyncio.Event()

        async def work() -> None:
            has_started.set()
            await may_end.wait()

        async with serving(available):
            async with serving(stopped):
                stopped.hosts = [LHHostInfo(host="127.0.0.1", port=server.port) for server in (stopped, available)]
                config = config_for(stopped)
                worker = LHTaskWorker(work, "greet", config)
                worker_task = asyncio.create_task(worker.start())
                await stopped.until(lambda: bool(stopped.waiting))
                await available.until(lambda: bool(available.waiting))
                assert available.registrations == []
                stopped.deliver(scheduled(7))
                await has_started.wait()
            may_end.set()
            await available.until(lambda: bool(available.reports and available.registrations))
            assert available.reports[0].task_run_id.task_guid == "guid-7"
            # The health changes after the response, which is no event of the server.
            await asyncio.to_thread(until, lambda: worker.health().healthy, seconds=TIMEOUT_SECONDS)
            worker.stop()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await worker_task
            await config.aclose()

    asyncio.run(scenario())


def test_a_report_does_not_wait_for_a_silent_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1333: the deadline of the first call is far away."""
    monkeypatch.setattr(littlehorse.worker, "FAILOVER_SECONDS", 0.05)
    monkeypatch.setattr(littlehorse.worker, "GRPC_UNARY_CALL_TIMEOUT_SECONDS", 10 * TIMEOUT_SECONDS)

    async def work() -> None:
        pass

    async def scenario() -> None:
        silent, available = FakeServer(task_def()), FakeServer(task_def())
        silent.unanswered_reports = 1
        async with serving(available), serving(silent):
            silent.hosts = [LHHostInfo(host="127.0.0.1", port=server.port) for server in (silent, available)]
            config = config_for(silent)
            worker = LHTaskWorker(work, "greet", config)
            worker_task = asyncio.create_task(worker.start())
            await silent.until(lambda: bool(silent.waiting))
            silent.deliver(scheduled(7))
            await available.until(lambda: bool(available.reports))
            worker.stop()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await worker_task
            await config.aclose()

    asyncio.run(scenario())
