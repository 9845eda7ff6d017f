"""Serves the order of the benchmark, and counts its Python calls. Each input line prints and resets the counts."""

import asyncio
import gc
import json
import logging
import os
import selectors
import sys
import threading
from collections import Counter, defaultdict
from types import CodeType, FrameType

from bench.peers.programs.own_workflows import checkout
from littlehorse.worker import Workers

_EVENT_LOOP = os.path.dirname(asyncio.__file__), selectors.__file__
"""The files whose calls depend on timing."""

_RUN_CALLBACK = asyncio.Handle._run.__code__


class CallCounter:
    """Counts each entry into a Python frame, which includes resuming a coroutine.

    Timers do not count, because they fire by the clock and not for an order.
    """

    def __init__(self) -> None:
        self.calls: defaultdict[CodeType, int] = defaultdict(int)
        self._threads_in_timers: set[int] = set()

    def on_event(self, frame: FrameType, event: str, _: object) -> None:
        if frame.f_code is _RUN_CALLBACK:
            if event == "call" and isinstance(frame.f_locals["self"], asyncio.TimerHandle):
                self._threads_in_timers.add(threading.get_ident())
            elif event == "return":
                self._threads_in_timers.discard(threading.get_ident())
        is_counted = event == "call" and threading.get_ident() not in self._threads_in_timers
        if is_counted and not frame.f_code.co_filename.startswith(_EVENT_LOOP):
            self.calls[frame.f_code] += 1

    def answer(self) -> None:
        """Returns at the end of the input."""
        sys.setprofile(None)
        for _ in sys.stdin:
            calls, self.calls = self.calls, defaultdict(int)
            by_name: Counter[str] = Counter()
            for code, count in list(calls.items()):
                by_name[f"{code.co_filename.rpartition('littlehorse/')[2]}: {code.co_qualname}"] += count
            print(json.dumps(by_name), flush=True)


async def work() -> None:
    gc.disable()  # CPython 3.11.2 can crash if it collects garbage while a generator runs under a profile function
    counter = CallCounter()
    threading.setprofile(counter.on_event)
    async with Workers([checkout]) as workers:
        await workers.ready()
        sys.setprofile(counter.on_event)
        await asyncio.to_thread(counter.answer)


if __name__ == "__main__":
    problems = logging.StreamHandler()
    problems.setLevel(logging.WARNING)
    logging.basicConfig(handlers=[logging.FileHandler(os.devnull), problems])
    logging.getLogger("shop").setLevel(logging.INFO)
    asyncio.run(work())
