"""A `gather` opens all its child runs, also if the server would otherwise execute it without a worker."""

import asyncio

import pytest

from littlehorse.config import LHConfig
from littlehorse.durable import receive, workflow
from littlehorse.durable.compiler.shortcuts import fan_outs
from littlehorse.model import ListNodeRunsRequest
from littlehorse.testing import Server, until
from tests.durable.background_workers import served

AT_ONCE = 3
"""Stands for the server's limit on the threads of one node."""


@workflow
async def guest(number: int) -> int:
    return number + await receive("served", int)


@workflow
async def banquet(numbers: list[int]) -> list[int]:
    return await asyncio.gather(*[guest(number) for number in numbers])


def test_children_do_not_wait_for_a_thread(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1133"""
    monkeypatch.setattr(fan_outs, "_AT_ONCE_MAX", AT_ONCE)
    with served(lh_server, banquet, guest) as client:
        few, many = (client.start(banquet, list(range(count))) for count in (AT_ONCE, AT_ONCE + 1))
        until(lambda: client.count_runs(guest) == 2 * AT_ONCE + 1, "all children", seconds=20)
        for child in client.runs(guest):
            child.send_event("served", 10)
        assert (few.result(timeout=60), many.result(timeout=60)) == ([10, 11, 12], [10, 11, 12, 13])
        nodes = LHConfig().stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=few.wf_run_id)).results
        assert "@activation" not in {it.node_name for it in nodes}
