"""The metrics of workflows and tasks (08/E-2340)."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from unittest import mock

import pytest
from prometheus_client.parser import text_string_to_metric_families

from littlehorse._server.engine_values import EndedRuns, ShardLoad
from littlehorse._server.monitoring.work_metrics import NAMES_MAX, WorkMetrics
from littlehorse.client import AsyncClient
from littlehorse.durable import deploy, task, workflow
from littlehorse.worker import Workers
from tests.server.cluster.live.servers import fetch_probe
from tests.support.driver import ServerProcess
from tests.support.ports import free_port
from tests.worker.runs import SECONDS, until

may_end = asyncio.Event()


@task
async def transcode() -> None:
    await may_end.wait()


@workflow
async def video(count: int) -> float:
    if count > 1:
        await transcode()
    return 100 / count


def test_runs_and_tasks_are_counted_from_zero(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-2340."""
    health = f"127.0.0.1:{free_port()}"
    server = ServerProcess(tmp_path / "data", "--shards", "2", "--health", health)

    def figures() -> dict[str, float]:
        found = {}
        for family in text_string_to_metric_families(fetch_probe(health, "metrics")[1]):
            for name, labels, value, *_ in family.samples:
                if labels.get("workflow") == "video" or labels.get("task_name") == "transcode":
                    found[labels.get("status") or re.sub("^lh_|in_memory_", "", name)] = value
        return found

    async def scenario() -> None:
        async with Workers([video], concurrency={"transcode": 2}) as workers, AsyncClient() as client:
            await workers.ready()
            for count in (0, 0, 0, 1):
                await (await client.start(video, count)).wait(SECONDS)
            runs = [await client.start(video, 2) for _ in range(5)]
            busy = {"COMPLETED": 1, "ERROR": 3, "EXCEPTION": 0, "task_queue_size": 3, "tasks_running": 2}
            busy |= {"task_workers": 1, "task_failing_calls": 0}
            await until(lambda: busy.items() <= figures().items(), f"the figures are {busy}")
            assert figures()["task_queue_age_seconds"] > 0
            may_end.set()
            for run in runs:
                await run.wait(SECONDS)
            idle = busy | {"COMPLETED": 6, "task_queue_size": 0, "tasks_running": 0, "task_queue_age_seconds": 0}
            await until(lambda: figures() == idle, f"the figures are {idle}")

    try:
        host, _, port = server.start().rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        deploy(video)
        assert list(figures().values()) == [0] * 8
        asyncio.run(scenario())
    finally:
        server.kill()


def test_the_number_of_series_is_bounded() -> None:
    """08/E-2340: nothing is lost from the sums, and a TaskDef with tasks has its own series."""
    names = [("default", f"name-{number:05}") for number in range(10 * NAMES_MAX)]
    engine = mock.Mock()
    engine.known_metadata_keys.return_value = []
    engine.ended_runs.return_value = [EndedRuns(*name, "ERROR", 2) for name in names]
    engine.task_loads.return_value = [ShardLoad(*name, int(name == names[-1]), 0, 0, 1) for name in names]
    samples = list(WorkMetrics(engine, mock.Mock(), lambda _: {}).samples())
    assert len(samples) == 8 * (NAMES_MAX + 1)
    assert sum(value for name, _, value in samples if name == "lh_runs_ended_total") == 2 * len(names)
    assert sum(value for name, _, value in samples if name == "lh_task_workers") == len(names)
    assert ("lh_in_memory_task_queue_size", [("tenant_id", "default"), ("task_name", names[-1][1])], 1) in samples
