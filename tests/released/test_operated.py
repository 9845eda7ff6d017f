"""Runs that a released build has limited, stopped, rerun and moved continue, also from its backup and its archive."""

import asyncio
import json
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.released import copies
from tests.released.operated import LARGE_TEXT, SECONDS, lh, measure, packed, pay, settings
from tests.released.test_data import doctor
from tests.support.driver import ServerProcess
from tests.support.variants import variants


async def continue_runs() -> None:
    """Ends all runs, and checks their limits and results."""
    async with AsyncClient() as client, Workers({"measure": measure, "pay": pay}):
        first, second, stopped, large = map(client.run, ("first", "second", "stopped", "large"))
        found = json.loads(lh("search", "wf-run", "refund", "--output", "json"))["results"]
        (rerun,) = (client.run(it["id"]) for it in found if it["id"] not in ("first", "second", "stopped", "large"))
        third = await client.start("refund", inputs={"customer": "a", "amount": 6})
        # The stop had left this task in its queue, with the only permit of the bank.
        await async_until(lambda: _has_status(stopped, "HALTED"), seconds=SECONDS)
        assert [await run.status() for run in (first, second, third, rerun)] == ["RUNNING", *["STARTING"] * 3]
        await stopped.set_variable("amount", 50)
        await stopped.resume()
        runs = [first, second, third, large, rerun]
        for run in runs:
            await run.send_event("approved")
        results = [await run.result(timeout=SECONDS) for run in (stopped, *runs)]
    assert results == [50, 1, 2, 6, len(LARGE_TEXT) + 3, len(LARGE_TEXT) + 4]


async def _has_status(run: AsyncRun, status: str) -> bool:
    return await run.status() == status


@pytest.mark.parametrize("source", variants(["server", "backup", "archive"], quick=["server"]))
@pytest.mark.parametrize("commit", ["e77f76b9", "de473a9c"])
def test_operated_runs_continue(commit: str, source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/L-7, L-10, TW-15a, 03/E-752, E-755."""
    data_dir = copies.unpack(packed(commit), tmp_path) / source
    if source != "server":
        until = ("--until", (data_dir.parent / "moment").read_text()) if source == "archive" else ()
        lh("backups", "restore", data_dir, data_dir := tmp_path / "restored", *until)
    server = ServerProcess(data_dir)
    try:
        for name, value in settings(server.start()).items():
            monkeypatch.setenv(name, value)
        asyncio.run(continue_runs())
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
    assert "shard 1 " in doctor(data_dir)
