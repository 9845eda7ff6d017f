"""The code of a workflow that never reaches an `await` is interrupted, or makes its worker unhealthy (03/E-2330)."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import littlehorse.worker
from littlehorse.client import AsyncClient, RunFailed
from littlehorse.testing import Server
from tests.durable.activation import handler_programs as programs
from tests.worker.runs import SECONDS, until

pytestmark = pytest.mark.anyio


@pytest.fixture(autouse=True)
def short_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(littlehorse.worker, "ACTIVATION_SECONDS", 1)
    monkeypatch.setattr(littlehorse.worker, "STUCK_FUNCTION_SECONDS", 0.5)


async def test_an_endless_loop_fails_its_run_with_its_line(lh_server: Server) -> None:
    """03/E-2330: although it catches every Exception. Other runs complete before and afterwards."""
    async with lh_server.workers(programs.loan) as workers, AsyncClient() as client:
        assert await (await client.start(programs.loan, 100)).result(timeout=SECONDS) == 10
        with pytest.raises(RunFailed, match="without waiting") as failure:
            await (await client.start(programs.loan, 0)).result(timeout=SECONDS)
        place = re.search(r"interrupted at \S*handler_programs.py:(\d+), in instalments", str(failure.value))
        assert place is not None, failure.value
        lines = Path(programs.__file__).read_text().splitlines()  # noqa: ASYNC240
        assert abs(int(place[1]) - 1 - next(at for at, line in enumerate(lines) if "# endless" in line)) <= 2
        assert await (await client.start(programs.loan, 500)).result(timeout=SECONDS) == 2
        assert not workers.is_stuck()


async def test_code_that_cannot_be_interrupted_makes_its_worker_unhealthy(lh_server: Server) -> None:
    """03/E-2330: until its call into C returns."""
    async with lh_server.workers(programs.stalled) as workers, AsyncClient() as client:
        with programs.gate:
            run = await client.start(programs.stalled)
            await until(workers.is_stuck, "the worker is stuck")
            assert not workers.health().healthy
        with pytest.raises(RunFailed, match="without waiting"):
            await run.result(timeout=SECONDS)
        await until(lambda: workers.health().healthy, "the worker has recovered")
