"""A single server that stops takes the results of its running attempts, and its workers log the outage once."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

import pytest

from littlehorse.worker import Workers
from tests.worker.outages import programs
from tests.worker.outages.sites import Site, outlast
from tests.worker.runs import SECONDS, process_ids, release, until

pytestmark = pytest.mark.anyio


async def test_a_stopping_server_waits_for_its_attempts_and_begins_no_other(site: Site, tmp_path: Path) -> None:
    """04/E-4600: it does not wait for the rest of its drain time, or for queued tasks."""
    site.crash()
    site.start("--drain-seconds", "3600")
    early, late = tmp_path / "early", tmp_path / "late"
    async with Workers([programs.in_loop], drain_seconds=0) as workers:
        await workers.ready()
        run = site.client.run_task(programs.in_loop, str(early))
        await until(lambda: process_ids(early), "the task has begun")
        site.server.process.terminate()
        await until(lambda: not workers._workers["in-loop"].slots.open_polls(), "the polls have ended")
        queued = site.client.run_task(programs.in_loop, str(late))
        await asyncio.to_thread(outlast, 1)
        assert site.server.process.poll() is None
        release(early)
        assert await asyncio.to_thread(site.server.process.wait, SECONDS) == 0
        site.crash()
    site.start()
    assert site.client.run_by_id(run.id).status() == "COMPLETED"
    assert (site.client.run_by_id(queued.id).status(), process_ids(late)) == ("RUNNING", [])


async def test_a_restart_is_logged_once(site: Site, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """09/E-4630, 04/E-4600: each restart is a new problem. The task outlasts the drain time, and ends in the outage."""
    site.crash()
    site.start("--drain-seconds", "0.5")
    caplog.set_level(logging.INFO, "littlehorse.worker")

    def levels() -> list[str]:
        return [record.levelname for record in caplog.records if record.name.startswith("littlehorse.worker")]

    async with Workers([programs.in_loop, programs.in_thread, programs.process_id]) as workers:
        await workers.ready()
        run = site.client.run_task(programs.in_loop, str(path := tmp_path / "calls"))
        await until(lambda: process_ids(path), "the task has begun")
        for restarts in (1, 2):
            assert await asyncio.to_thread(site.server.terminate) == 0
            site.crash()
            release(path)
            await until(lambda: len(workers.problems()) == 3, "all functions have noticed it")
            await asyncio.to_thread(site.start)
            await until(lambda: "available again" in caplog.text and levels()[-1] == "INFO", "all have recovered")
            assert await asyncio.to_thread(site.client.run_by_id(run.id).result, timeout=SECONDS) == "done"
            assert levels() == ["WARNING", "INFO"] * restarts
