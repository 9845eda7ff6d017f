"""The probes, the metrics and the processes of `lh work`, and what a worker says about its concurrency."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

import littlehorse.worker
from littlehorse._cli.commands.work.probes import FUNCTION_METRICS, PROCESS_METRICS
from littlehorse.client import AsyncClient, Client
from littlehorse.testing import Server
from littlehorse.worker import Workers
from littlehorse.worker.serving import load
from tests.server.cluster.live.servers import fetch_probe
from tests.support.driver import LH, ROOT, eventually
from tests.worker.operating import programs
from tests.worker.operating.test_work_command import Work, lh_work
from tests.worker.runs import SECONDS, has_ended, until

HEALTH = "--health=127.0.0.1:0"


def probe_address(work: Work) -> str:
    found = re.search(r"Probes and metrics are at http://([\d.:]+)", work.log.read_text())
    assert found is not None
    return found[1]


def wait_for_probe(address: str, name: str, code: int) -> str:
    """Returns the text of a probe once it has this status."""
    return eventually(lambda: (found := fetch_probe(address, name))[0] == code and found[1], name, SECONDS, pause=0.1)


def samples(address: str, metric: str, **labels: str) -> list[float]:
    families = text_string_to_metric_families(fetch_probe(address, "metrics")[1])
    found = [sample for family in families for sample in family.samples if sample.name == metric]
    return [sample.value for sample in found if labels.items() <= sample.labels.items()]


@pytest.mark.slow
def test_only_a_blocked_worker_needs_a_restart(tmp_path: Path) -> None:
    """09/E-2351: a worker without a server is alive, but not ready."""
    with Server() as server, server.redirect_clients(), lh_work(tmp_path, programs.__name__, HEALTH) as work:
        address = probe_address(work)
        wait_for_probe(address, "readiness", 200)
        (blocker := tmp_path / "blocker").touch()
        with Client() as client:
            run = client.run_task(programs.block_loop, str(blocker))
            assert "its event loop has not answered" in wait_for_probe(address, "liveness", 500)
            blocker.unlink()
            run.wait(SECONDS)
        assert samples(address, "lh_worker_stuck") == [0]
        server.__exit__(None, None, None)
        assert "process-id" in wait_for_probe(address, "readiness", 500)
        assert fetch_probe(address, "liveness") == (200, "OK!")


@pytest.mark.usefixtures("lh_server")
def test_processes_share_the_tasks_and_are_replaced(tmp_path: Path) -> None:
    """09/E-2351, E-2352."""
    options = ("--only=process-id", "--processes=2", "--concurrency=1", HEALTH)
    with lh_work(tmp_path, programs.__name__, *options) as work, Client() as client:
        address = probe_address(work)

        def process_ids() -> set[int]:
            wait_for_probe(address, "readiness", 200)
            jobs = client.start_many(client.task(programs.process_id).prepare() for _ in range(10))
            return {job.result(timeout=SECONDS) for job in jobs}

        killed, survivor = process_ids()
        assert sum(samples(address, "lh_worker_attempts_total", task_name="process-id")) == 10
        assert samples(address, "lh_worker_concurrency") == [1, 1]
        os.kill(killed, signal.SIGKILL)
        work.wait_for("Working on", times=3)
        [replacement] = process_ids() - {survivor}
        work.process.terminate()
        assert work.process.wait(SECONDS) == 0
        assert has_ended(survivor)
        assert has_ended(replacement)


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
def test_no_process_outlives_the_command(tmp_path: Path) -> None:
    """09/E-2352."""
    with lh_work(tmp_path, programs.__name__, "--processes=1") as work, Client() as client:
        child = client.run_task(programs.process_id).result(timeout=SECONDS)
        work.process.kill()
        eventually(lambda: has_ended(child), "the worker has ended", SECONDS)


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--processes=2"], "ZeroDivisionError"),
        (["--processes=0"], "is not a number from 1 to 512"),
        (["--processes=2", "--reload"], "use one of them"),
        (["--health=1823"], "is not HOST:PORT"),
    ],
)
def test_a_command_that_cannot_work_ends(words: list[str], message: str, tmp_path: Path) -> None:
    """09/E-2352: a broken program is not started again and again."""
    (tmp_path / "broken.py").write_text("1 / 0")
    done = subprocess.run(
        [LH, "work", "broken.py", *words], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS
    )
    assert done.returncode > 0
    assert message in done.stderr


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_worker_says_when_only_its_concurrency_holds_tasks_back(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-2353: `full` has as many tasks as slots, and no queue."""
    monkeypatch.setattr(littlehorse.worker, "LOAD_CHECK_SECONDS", 0.1)
    monkeypatch.setattr(load, "_PROCESSOR_SHARE_MAX", 10)  # the process is also that of the test
    may_end = asyncio.Event()

    async def wait() -> None:
        await may_end.wait()

    async with Workers({"behind": wait, "full": wait}) as workers, AsyncClient() as client:
        await workers.ready()
        await client.start_many(client.task(name).prepare() for name in ["full"] * 8 + ["behind"] * 20)
        await until(lambda: workers.load()["behind"].is_limited, "the worker has noticed the queue")
        assert not workers.load()["full"].is_limited
        may_end.set()
        await until(lambda: not workers.load()["behind"].is_limited, "the queue is gone")
    [advice] = [record.getMessage() for record in caplog.records if "--concurrency" in record.getMessage()]
    assert "tasks wait only because this worker runs 8 at a time" in advice
    assert "lh work --concurrency behind=N" in advice


def test_the_guide_lists_all_metrics() -> None:
    guide = (ROOT / "docs/operating/workers.md").read_text()
    for name, (kind, meaning, _) in (PROCESS_METRICS | FUNCTION_METRICS).items():
        assert f"| `{name}` | {kind} | {meaning} |" in guide
