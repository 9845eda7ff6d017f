"""Waits for the end of a run in the server, with AwaitWfRun (09/PY-14b)."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import AwaitWfRunRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import AsyncClient, Client, Run
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.waiting import ServerWaits
from littlehorse.config import LHConfig
from littlehorse.model import COMPLETED, EXCEPTION, RUNNING, WfRun
from tests.client.starts.test_many_calls import FakeServer
from tests.support.patches import patch_in_this_thread

LONGEST_WAIT_MS = 50_000
DEADLINE_SECONDS = 40
"""Less than the longest wait, so that a call fails unless the end of its run answers it."""


@pytest.mark.usefixtures("workflows")
@pytest.mark.parametrize(
    ("end", "expected"),
    [(lambda run: run.send_event("paid", 1.5), COMPLETED), (Run.cancel, EXCEPTION), (Run.delete, None)],
    ids=["completed", "cancelled", "deleted"],
)
def test_the_end_answers_a_wait(end: Callable[[Run], object], expected: int | None) -> None:
    """Other changes of the run do not, and a run that has ended is returned at once."""
    with Client() as client, grpc.insecure_channel(LHConfig().bootstrap_server) as channel:
        run, rpc = client.start("payment", inputs={"reference": "r"}), rpc_on(channel, "AwaitWfRun")
        request = AwaitWfRunRequest(wf_run_id=run.wf_run_id, wait_ms=LONGEST_WAIT_MS)
        waiting = rpc.future(request, DEADLINE_SECONDS)
        run.stop()
        run.resume()
        assert rpc(AwaitWfRunRequest(wf_run_id=run.wf_run_id, wait_ms=100)).status == RUNNING
        assert not waiting.done()
        end(run)
        if expected is None:
            assert waiting.code() is grpc.StatusCode.NOT_FOUND
        else:
            assert waiting.result().status == rpc(request, DEADLINE_SECONDS).status == expected


@pytest.mark.usefixtures("workflows")
def test_waits_beyond_the_limit_check_their_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """So they cannot use up the calls of the connection. Cancelled and finished waits return their permits."""
    permits, requests, call = deque([True] * 2), [], AsyncConnection.call
    monkeypatch.setattr("littlehorse.client.waiting._free_waits", permits)

    def counted(connection: AsyncConnection, rpc: Any, request: Any, *seconds: float) -> Any:
        requests.append(type(request).__name__)
        return call(connection, rpc, request, *seconds)

    async def wait() -> list[float]:
        async with AsyncClient() as client:
            runs = [await client.start("payment", inputs={"reference": f"r{number}"}) for number in range(4)]
            patch_in_this_thread(monkeypatch, AsyncConnection, "call", counted)
            abandoned, *waits = [asyncio.create_task(run.result(variable="amount")) for run in runs]
            await asyncio.sleep(0)
            assert requests == ["AwaitWfRunRequest"] * 2 + ["WfRunId"] * 2
            abandoned.cancel()
            for number, run in enumerate(runs):
                await run.send_event("paid", number + 0.5)
            return await asyncio.gather(*waits)

    assert asyncio.run(wait()) == [1.5, 2.5, 3.5]
    assert len(permits) == 2


def test_a_server_without_the_rpc_is_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such as an earlier release."""
    statuses = iter([RUNNING, RUNNING, COMPLETED])
    monkeypatch.setattr(FakeServer, "GetWfRun", lambda *_: WfRun(status=next(statuses)), raising=False)
    older = FakeServer()
    monkeypatch.setenv("LHC_API_HOST", f"{older.address}, {older.address}")
    try:
        with Client() as client:
            assert client.run("any").wait() == "COMPLETED"
    finally:
        older.server.stop(None).wait()


def test_greenlets_do_not_wait_in_the_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """gevent replaces `time.sleep`. A long call would block every other greenlet."""
    with ServerWaits().permit() as is_permitted:
        assert is_permitted
    sleep = time.sleep
    monkeypatch.setattr(time, "sleep", lambda seconds: sleep(seconds))
    with ServerWaits().permit() as is_permitted:
        assert not is_permitted
