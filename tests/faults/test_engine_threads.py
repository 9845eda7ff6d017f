"""Shards and connections on several engine threads: stops and kills under load lose nothing."""

import asyncio

import pytest

from littlehorse.model import LHStatus
from tests.faults.load_client import LoadClient
from tests.faults.test_kill import RECOVERY_SECONDS, STEPS, TIMEOUT_SECONDS, deploy
from tests.support.driver import ServerProcess

RUNS_IN_FLIGHT = 100
REPORTS_BETWEEN = 100
# Longer than a restart takes: only tasks that a worker has lost are late.
PATIENT_SECONDS = 60


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_threads_end_under_load(fresh_server: ServerProcess, end: str) -> None:
    """03/E-001, 08/F-1, 04/TW-22, TW-23: every acknowledged run completes, and no attempt is delivered twice. A stop
    costs no attempt: workers report the tasks that they have, and undelivered tasks are not claimed."""
    # The server keeps its ports over a restart, so it must not use the default ones.
    fresh_server.arguments = ("--shards", "3", "--threads", "2", "--health", "off", "--dashboard", "off")
    deploy(fresh_server.start(), PATIENT_SECONDS if end == "stop" else TIMEOUT_SECONDS)

    async def scenario() -> LoadClient:
        load = LoadClient(fresh_server.address, "count", "add-one", STEPS)
        await load.start(RUNS_IN_FLIGHT, starters=8, pollers=48)
        for _ in range(2):
            reports = load.reports + REPORTS_BETWEEN
            await load.wait_until(lambda reports=reports: load.reports >= reports, RECOVERY_SECONDS)  # type: ignore[misc]
            if end == "stop":
                assert await asyncio.to_thread(fresh_server.terminate) == 0, fresh_server.log()
            else:
                fresh_server.kill()
            await asyncio.to_thread(fresh_server.start)
        await load.stop_starting()
        try:
            runs = await load.wait_finished(load.acknowledged, RECOVERY_SECONDS)
            load.check()
            assert {LHStatus.Name(run.status) for run in runs} == {"COMPLETED"}
        finally:
            await load.stop()
        return load

    load = asyncio.run(scenario())
    assert not {delivery: count for delivery, count in load.deliveries.items() if count != 1}
    if end == "stop":
        assert {attempt for _, _, attempt in load.deliveries} == {0}
    assert fresh_server.terminate() == 0
