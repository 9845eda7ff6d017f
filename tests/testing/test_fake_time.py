"""Clients and workers in a test that fakes the time (09/E-3262)."""

import subprocess
import sys
from pathlib import Path

import pytest

# It needs a process of its own, because the libraries would also fake the time of the threads of earlier tests.
PROGRAM = """
import asyncio
import time
from dataclasses import dataclass
from datetime import UTC, date, datetime

import freezegun
import time_machine

from littlehorse.client import AsyncClient, Client, TimedOut
from littlehorse.durable import task, workflow
from littlehorse.testing import Server


@dataclass
class Invoice:
    due: date


@task
def years(moment: datetime, invoice: Invoice) -> list[int]:
    return [moment.year, invoice.due.year, date.today().year, time.gmtime(time.time()).tm_year]


@task
async def today() -> date:
    await asyncio.sleep(0.01)
    return date.today()


@workflow
async def remind(moment: datetime) -> int:
    first = await today()
    await asyncio.sleep(86_400)
    return max(await years(moment.replace(day=2), Invoice(first)))


async def in_loop():
    async with AsyncClient() as client:
        return await (await client.run_task(today)).result(timeout=60)


def check(server, year):
    with Client() as client:
        assert client.run_task(years, datetime.now(UTC), Invoice(date.today())).result(timeout=60) == [year] * 4
        run = client.start(remind, datetime.now(UTC))
        try:
            run.result(timeout=0.1)
        except TimedOut:
            server.skip(days=2)
        assert run.result(timeout=60) == year
    assert asyncio.run(in_loop()).year == year
    print(year)


with Server() as server, server.redirect_clients():
    with FAKE(datetime(2020, 6, 1, tzinfo=UTC), tick=False), server.workers(years, remind):
        check(server, 2020)
    server.forget_everything()
    with server.workers(years, remind), FAKE(datetime(2090, 6, 1, tzinfo=UTC), tick=False):
        check(server, 2090)
"""


@pytest.mark.parametrize("fake", ["freezegun.freeze_time", "time_machine.travel"])
def test_tasks_see_the_fake_time_and_deadlines_do_not(fake: str, tmp_path: Path) -> None:
    program = tmp_path / "reminders.py"
    program.write_text(PROGRAM.replace("FAKE", fake))
    ended = subprocess.run([sys.executable, program], capture_output=True, text=True, timeout=100, check=False)
    assert ended.stdout.split() == ["2020", "2090"], ended.stderr
