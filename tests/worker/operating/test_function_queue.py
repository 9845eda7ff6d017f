"""Plain functions share one queue, and none waits for another (09/E-4640)."""

from __future__ import annotations

import asyncio
import random
import threading
from functools import partial

import pytest

from littlehorse.model import ScheduledTask
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling import function_queue
from littlehorse.worker.calling.function_queue import call_in_thread
from littlehorse.worker.calling.threads import Call
from tests.worker.runs import SECONDS

pytestmark = pytest.mark.anyio

ATTEMPT = RunningAttempt(ScheduledTask())


@pytest.mark.parametrize("seed", range(3))
async def test_blocked_functions_delay_no_call_and_no_result(seed: int) -> None:
    rng, may_end = random.Random(seed), threading.Event()
    blocked, quick = [], []
    try:
        for _ in range(300):
            if rng.random() < 0.05:
                blocked.append(call_in_thread(may_end.wait, ATTEMPT))
            else:
                quick.append(call_in_thread(partial(str, len(quick)), ATTEMPT))
            if rng.random() < 0.05:
                await asyncio.wait_for(asyncio.gather(*quick), SECONDS)
        assert await asyncio.wait_for(asyncio.gather(*quick), SECONDS) == list(map(str, range(len(quick))))
    finally:
        may_end.set()
    assert set(await asyncio.gather(*blocked)) == {True}


async def test_short_calls_need_one_thread_and_one_spare(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cancelled call is not made, and an exception reaches only its own caller."""
    threads: list[Call] = []
    monkeypatch.setattr(function_queue, "start_in_thread", threads.append)
    made: list[int] = []
    failing = call_in_thread(lambda: 1 / 0, ATTEMPT)
    cancelled, *others = [call_in_thread(partial(made.append, number), ATTEMPT) for number in range(10)]
    cancelled.cancel()
    for serve in threads:
        serve()()
    await asyncio.gather(*others)
    assert (made, len(threads), type(failing.exception())) == (list(range(1, 10)), 2, ZeroDivisionError)


async def test_a_call_fails_if_it_gets_no_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_call: Call) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(function_queue, "start_in_thread", refuse)
        with pytest.raises(RuntimeError, match="new thread"):
            await call_in_thread(int, ATTEMPT)
    assert await call_in_thread(int, ATTEMPT) == 0
