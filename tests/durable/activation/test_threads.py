"""Activations share a thread, unless one of them blocks."""

import asyncio
import threading

import pytest

from littlehorse.worker.calling.activation_threads import ActivationThreads

pytestmark = pytest.mark.anyio

SECONDS = 30


async def test_the_calls_of_one_turn_take_one_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.worker.calling.activation_threads._WAIT_SECONDS", SECONDS)
    threads = ActivationThreads()
    failing, cancelled = threads.start(lambda: 1 / 0), threads.start(int)
    calls = [threads.start(threading.get_ident) for _ in range(20)]
    cancelled.cancel()
    await asyncio.sleep(0)
    assert len({it.result() for it in calls} - {threading.get_ident()}) == 1
    assert isinstance(failing.exception(), ZeroDivisionError)
    unstarted = threads.start(int)
    threads.close()
    assert unstarted.cancelled()


async def test_a_call_that_blocks_holds_up_no_other() -> None:
    threads, may_end = ActivationThreads(), threading.Event()
    calls = [threads.start(it) for it in (int, lambda: may_end.wait(SECONDS), str) * 2]
    assert await asyncio.gather(calls[0], calls[2], calls[3], calls[5]) == [0, "", 0, ""]
    assert [calls[1].done(), calls[4].done()] == [False, False]
    may_end.set()
    assert await asyncio.gather(calls[1], calls[4]) == [True, True]
    threads.close()
