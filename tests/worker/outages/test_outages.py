"""Outages of the server, of the network and of a worker lose no work, without any retries."""

from __future__ import annotations

import asyncio
import gc
import logging
import signal
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import ReportTaskRun, TaskStatus
from littlehorse.worker import Workers
from tests.worker.outages import programs
from tests.worker.outages.sites import Site, outlast
from tests.worker.runs import SECONDS, attempts, process_ids, release, until
from tests.worker.session.by_hand import session, success

pytestmark = pytest.mark.anyio

KINDS = [programs.in_loop, programs.in_thread, programs.in_process]
HEARTBEAT_SECONDS = 3


@pytest.fixture(autouse=True)
def short_heartbeat_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(littlehorse.worker, "SESSION_TIMEOUT_SECONDS", HEARTBEAT_SECONDS)


async def begin_each_kind(site: Site, folder: Path, **options: Any) -> dict[Path, str]:
    """Returns the ids of jobs that have begun, by their paths."""
    jobs = {folder / kind.name: site.client.task(kind, **options)(str(folder / kind.name)).id for kind in KINDS}
    await until(lambda: all(map(process_ids, jobs)), "all have begun")
    return jobs


async def expect_completed_once(site: Site, jobs: dict[Path, str]) -> None:
    runs = [site.client.run_by_id(id) for id in jobs.values()]
    await until(lambda: {run.status() for run in runs} == {"COMPLETED"}, "all jobs complete")
    assert [len(process_ids(path)) for path in jobs] == [1] * len(jobs)


@pytest.mark.parametrize("how", ["crash", "pause"])
def test_downtime_does_not_count_against_any_worker(site: Site, how: str) -> None:
    """04/E-2800: this worker has no late report, like a published one. The attempt without a report still times out."""
    deploy(programs.in_thread)
    runs = [site.client.task(programs.in_thread, timeout=5)("") for _ in range(2)]
    with session(site.relay.address) as hand:
        hand.poll("in-thread", credits=2)
        hand.read_until(lambda: len(hand.tasks) == 2)
    if how == "crash":
        site.crash()
        outlast(5)
        site.start()
    else:
        site.server.process.send_signal(signal.SIGSTOP)
        outlast(5)
        site.server.process.send_signal(signal.SIGCONT)
    outlast(0)  # overdue timers fire at once
    report = ReportTaskRun.FromString(success(hand.tasks[0]))
    report.output.str = "done"
    site.config.stub().ReportTask(report)
    assert [site.client.run_by_id(run.id).wait(SECONDS) for run in runs] == ["COMPLETED", "ERROR"]


async def test_functions_continue_while_the_server_is_down(site: Site, tmp_path: Path) -> None:
    """04/E-2820, 03/E-1334: the outage outlasts the heartbeat timeout, and the worker is ready again afterwards."""
    async with Workers(KINDS, in_processes=["in-process"]) as workers:
        await workers.ready()
        jobs = await begin_each_kind(site, tmp_path)
        site.crash()
        await asyncio.to_thread(outlast, HEARTBEAT_SECONDS)
        for path in jobs:
            release(path)
        await asyncio.to_thread(site.start)
        await expect_completed_once(site, jobs)
        await until(lambda: workers.health().healthy, "the worker is ready")


@pytest.mark.parametrize(
    ("function", "checkpoints"),
    [(programs.checkpoint_in_thread, 1), (programs.checkpoints_in_loop, 2)],
    ids=["thread", "loop"],
)
async def test_a_finished_checkpoint_outlasts_an_outage(
    site: Site, tmp_path: Path, function: Any, checkpoints: int
) -> None:
    """04/E-2802: the thread continues afterwards. The async function is cancelled, and its retry repeats nothing."""
    timeout = 8
    async with Workers([function]) as workers:
        await workers.ready()
        run = site.client.task(function, timeout=timeout)(str(path := tmp_path / "calls"))
        await until(lambda: len(process_ids(path)) == checkpoints, "the checkpoints have begun")
        site.crash()
        release(path)
        await asyncio.to_thread(outlast, timeout)
        await asyncio.to_thread(site.start)
        result = await asyncio.to_thread(site.client.run_by_id(run.id).result, timeout=SECONDS)
    assert result.split() == ["done"] * checkpoints
    assert len(process_ids(path)) == checkpoints


async def test_a_worker_that_was_taken_for_dead_reconciles_all_claims(site: Site, tmp_path: Path) -> None:
    """04/E-2821, E-2810: three functions finish while it is cut off, and a fourth task has never reached it."""
    async with Workers(KINDS, in_processes=["in-process"]) as workers:
        await workers.ready()
        jobs = await begin_each_kind(site, tmp_path, timeout=3600)
        site.relay.loses = b"undelivered"
        jobs[tmp_path / "undelivered"] = site.client.run_task(programs.in_loop, str(tmp_path / "undelivered")).id
        await until(site.relay.has_lost.is_set, "the delivery is lost")
        site.relay.refuses = True
        site.relay.reset()
        await until(lambda: {site.client.run_by_id(id).status() for id in jobs.values()} == {"ERROR"}, "all fail")
        for path in jobs:
            release(path)
        await until(lambda: not any(load.running for load in workers.load().values()), "the functions have ended")
        site.relay.loses = None
        site.relay.refuses = False
        await expect_completed_once(site, jobs)


@pytest.mark.slow
async def test_workers_that_were_cut_off_together_repeat_nothing(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-2832: the idle worker reconnects long before the other one repeats its report."""
    monkeypatch.setattr(littlehorse.worker, "RECONNECT_MAX_SECONDS", 0.1)
    monkeypatch.setattr(littlehorse.worker, "REPORT_TASK_RETRIES_INTERVAL_SECONDS", 5)
    async with Workers([programs.in_thread], concurrency=1) as busy:
        await busy.ready()
        run: Any = site.client.task(programs.in_thread, retries=1, timeout=3600)(str(path := tmp_path / "calls"))
        await until(lambda: process_ids(path), "the task has begun")
        async with Workers([programs.in_thread]) as idle:
            await idle.ready()
            release(other := tmp_path / "other")
            await expect_completed_once(site, {other: site.client.run_task(programs.in_thread, str(other)).id})
            await until(lambda: not idle.load()["in-thread"].running, "the second worker is idle")
            site.relay.refuses = True
            site.relay.reset()
            release(path)
            await asyncio.to_thread(outlast, 11)
            site.relay.refuses = False
            await expect_completed_once(site, {path: run.id})
    assert attempts(run)[-1].task_worker_id == "late report"


@pytest.mark.slow
async def test_a_new_connection_lets_old_results_precede_it(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-2832: a worker that returns may find a new leader. Here, a second worker with its configuration connects."""
    monkeypatch.setattr(littlehorse.worker, "REPORT_TASK_RETRIES_INTERVAL_SECONDS", 9)
    with LHConfig() as config:
        async with Workers([programs.in_thread], config=config) as workers:
            await workers.ready()
            run = site.client.task(programs.in_thread, retries=1, timeout=3600)(str(path := tmp_path / "calls"))
            await until(lambda: process_ids(path), "the task has begun")
            site.relay.refuses = True
            site.relay.reset()
            release(path)
            await asyncio.to_thread(outlast, 11)
            site.relay.refuses = False
            async with Workers([programs.in_thread], config=config):
                await expect_completed_once(site, {path: run.id})


@pytest.mark.usefixtures("transport")
async def test_an_idle_worker_replaces_dropped_connections(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-2831: nothing else would notice it, neither keepalive nor a timeout."""
    monkeypatch.setenv("LHC_GRPC_KEEPALIVE_TIME_MS", "3600000")
    release(path := tmp_path / "calls")
    async with Workers([programs.in_loop, programs.process_id]) as workers:
        await workers.ready()
        await asyncio.to_thread(site.client.run_task(programs.process_id).wait, SECONDS)
        site.relay.forget()
        await expect_completed_once(site, {path: site.client.task(programs.in_loop, timeout=3600)(str(path)).id})


def test_the_polls_of_a_blocked_worker_lapse(site: Site) -> None:
    """04/E-2830"""
    deploy(programs.in_loop)
    with session(site.relay.address) as hand:
        stream = hand.poll("in-loop")
        hand.send(ping=True)
        assert hand.end_of(stream) == "OK"


async def test_a_task_that_times_out_in_a_blocked_worker_begins_later(site: Site, tmp_path: Path) -> None:
    """04/E-2810: it was claimed before the polls lapsed."""
    release(path := tmp_path / "calls")
    async with Workers([programs.in_loop]) as workers:
        await workers.ready()
        release(tmp_path / "first")
        await asyncio.to_thread(site.client.task(programs.in_loop, timeout=4)(str(tmp_path / "first")).wait, SECONDS)
        run = site.client.task(programs.in_loop, timeout=4)(str(path))
        outlast(5)  # blocks the event loop
        assert run.status() == "RUNNING", "the timeout waits for the worker (04/E-7030)"
        await expect_completed_once(site, {path: run.id})


async def test_a_function_that_takes_too_long_stays_failed(site: Site, tmp_path: Path) -> None:
    """04/E-2813: its worker was in contact all the time. A rescue still uses its result."""
    async with Workers([programs.in_thread]) as workers:
        await workers.ready()
        run: Any = site.client.task(programs.in_thread, timeout=3)(str(path := tmp_path / "calls"))
        await until(lambda: process_ids(path), "it has begun")
        await asyncio.to_thread(outlast, 3 + 8)  # the start of the server may postpone the timeout (04/E-2800)
        release(path)
        assert await asyncio.to_thread(run.wait, SECONDS) == "ERROR"
        await until(lambda: attempts(run)[0].output.str, "the result is stored")
        assert (run.status(), attempts(run)[0].status) == ("ERROR", TaskStatus.TASK_TIMEOUT)
        run.rescue()
        await expect_completed_once(site, {path: run.id})


@pytest.fixture
def without_garbage_collector() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("lh_server", "without_garbage_collector")
@pytest.mark.parametrize("kind", ["thread", "loop", "to-thread"])
async def test_a_failed_task_frees_its_locals(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-2841"""
    held: weakref.WeakSet[asyncio.Lock] = weakref.WeakSet()

    def fail() -> None:
        held.add(lock := asyncio.Lock())
        raise ConnectionError(lock.locked())

    async def fail_in_loop() -> None:
        fail()

    async def fail_in_executor() -> None:
        await asyncio.to_thread(fail)

    functions = {"thread": fail, "loop": fail_in_loop, "to-thread": fail_in_executor}
    monkeypatch.setattr(logging.getLogger("littlehorse.failures"), "disabled", True)  # pytest keeps its records
    async with Workers({"fail": functions[kind]}) as workers, AsyncClient() as client:
        await workers.ready()
        assert await (await client.run_task("fail")).wait(SECONDS) == "ERROR"
        assert not held
