"""`lh runs describe` marks the line at which a run has failed."""

import asyncio

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client
from littlehorse.durable import task, workflow
from littlehorse.testing import Server


@task
async def invert(number: int) -> float:
    return 1 / number


@workflow
async def inversions() -> None:
    await asyncio.gather(invert(1), invert(0))


def test_one_failure_in_a_gather_counts_once(lh_server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    with lh_server.workers(inversions), Client() as client:
        run = client.start(inversions)
        run.wait(timeout=30)
    main(["runs", "describe", run.id])
    assert "invert(0))  <- failed\n" in capsys.readouterr().out
