"""Functions in the pool of processes, with a real server."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.worker import functions
from tests.worker.runs import SECONDS, attempts, has_ended, process_ids, release, start, until

pytestmark = pytest.mark.usefixtures("lh_server")


def test_a_crash_fails_only_its_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-38a: the error names the signal. A process that is killed while idle fails nothing."""
    monkeypatch.setattr("littlehorse.worker.calling.processes.available_processors", lambda: 2)
    small, huge = tmp_path / "small", tmp_path / "huge"

    async def scenario() -> None:
        async with Workers({"job": functions.hold}, in_processes=["job"]) as workers, AsyncClient() as client:
            await workers.ready()
            neighbour, crashing = await start(client, small), await start(client, huge)
            await until(lambda: process_ids(small) and process_ids(huge), "both have begun")
            release(huge, "die")
            assert await crashing.wait(SECONDS) == "ERROR"
            assert "the process of this task ended by signal 9" in attempts(crashing)[0].error.message
            [survivor] = process_ids(small)
            os.kill(survivor, signal.SIGTERM)  # as a service manager does; the worker decides
            release(small)
            assert await neighbour.result(str, timeout=SECONDS) == "done"
            os.kill(survivor, signal.SIGKILL)
            await until(lambda: len(os.listdir(f"/proc/{survivor}/task")) == 1 and has_ended(survivor), "it has ended")
            assert await (await start(client, small)).result(str, timeout=SECONDS) == "done"

    asyncio.run(scenario())


def test_a_forgotten_call_fails_its_task() -> None:
    """03/E-8020"""

    async def scenario() -> None:
        async with Workers({"job": functions.forget_mails}, in_processes=["job"]) as workers, AsyncClient() as client:
            await workers.ready()
            run = await client.run_task("job")
            assert await run.wait(SECONDS) == "ERROR"
            assert "has called mail, but has never awaited that call" in attempts(run)[0].error.message

    asyncio.run(scenario())


def test_a_waiting_task_does_not_begin_after_a_stop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-54b: even if the process is free before the worker watches the attempt. A running function ends."""
    monkeypatch.setattr("littlehorse.worker.calling.processes.available_processors", lambda: 1)
    monkeypatch.setattr("littlehorse.worker.WATCH_INTERVAL_SECONDS", 3600)
    monkeypatch.setattr("littlehorse.worker.LATE_START_SECONDS", 3600)
    first, second = tmp_path / "first", tmp_path / "second"
    release(second)

    async def scenario() -> None:
        workers = Workers({"job": functions.hold}, in_processes=["job"], concurrency=2)
        async with workers, AsyncClient() as client:
            await workers.ready()
            running = await start(client, first)
            await until(lambda: process_ids(first), "the process is busy")
            waiting = await start(client, second)
            await until(lambda: attempts(waiting)[0].HasField("start_time"), "the worker has the task")
            await waiting.stop()
            await running.stop()
            release(first)
            await until(lambda: attempts(waiting)[0].HasField("end_time"), "the attempt has ended")
            assert (process_ids(second), attempts(running)[0].output.str) == ([], "done")
            await waiting.resume()
            assert await waiting.result(str, timeout=SECONDS) == "done"
            assert process_ids(second) == process_ids(first)

    asyncio.run(scenario())


def test_a_timeout_kills_the_process_and_its_programs(lh_server: Server, tmp_path: Path) -> None:
    """04/TW-54a: otherwise they would work at the same time as the next attempt."""
    path = tmp_path / "program"

    async def scenario() -> None:
        async with Workers({"job": functions.hold_program}, in_processes=["job"]) as workers, AsyncClient() as client:
            await workers.ready()
            await start(client, path)
            [program] = await until(lambda: process_ids(path), "the program runs")
            await lh_server.async_skip(hours=1, patience=0.1)
            await until(lambda: has_ended(program), "the program was killed")

    asyncio.run(scenario())


def test_a_worker_takes_no_more_tasks_than_it_has_processes(
    lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/PY-38a: the others wait in the server, where their timeouts do not run."""
    monkeypatch.setattr("littlehorse.worker.calling.processes.available_processors", lambda: 1)
    first, second = tmp_path / "first", tmp_path / "second"
    release(second)

    async def scenario() -> None:
        async with Workers({"job": functions.hold}, in_processes=["job"]) as workers, AsyncClient() as client:
            await workers.ready()
            await start(client, first)
            await until(lambda: process_ids(first), "the process is busy")
            waiting = await start(client, second, timeout=60)
            await lh_server.async_skip(minutes=2, patience=0.1)
            release(first)
            assert await waiting.result(str, timeout=SECONDS) == "done"

    asyncio.run(scenario())


def test_a_subclass_of_the_business_exception_stays_one() -> None:
    """09/PY-34: as a technical error, it would be retried and miss its handler."""

    async def scenario() -> None:
        async with Workers({"job": functions.reserve}, in_processes=["job"]) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client, 3)
            assert await run.wait(SECONDS) == "EXCEPTION"
            thrown = attempts(run)[0].exception
            assert (thrown.name, thrown.message, thrown.content.int) == ("out-of-stock", "only 3 left", 3)

    asyncio.run(scenario())
