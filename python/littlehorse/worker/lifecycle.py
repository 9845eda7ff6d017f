"""Runs workers until the process receives a signal (PY-40, PY-41)."""

from __future__ import annotations

import asyncio
import signal
from types import FrameType

from littlehorse.worker.calling.forks import STOP_SIGNALS, isolate_forks
from littlehorse.worker.task_worker import LHTaskWorker


def shutdown_hook(*workers: LHTaskWorker) -> None:
    """Stops the workers on SIGTERM and SIGINT. A second signal has its default effect.

    Requires a running event loop. Does nothing where signals cannot be handled, i.e. outside the main thread.
    """
    loop = asyncio.get_running_loop()
    for number in STOP_SIGNALS:

        def stop_in_loop(number: signal.Signals = number) -> None:
            loop.remove_signal_handler(number)
            for worker in workers:
                worker.stop()

        def stop_in_handler(number: int, frame: FrameType | None) -> None:
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
            for worker in workers:
                worker.stop()

        try:
            loop.add_signal_handler(number, stop_in_loop)
        except NotImplementedError:  # an event loop without signal support, as on Windows
            try:
                signal.signal(number, stop_in_handler)
            except ValueError, OSError:
                return
        except ValueError, RuntimeError:  # not in the main thread
            return
    isolate_forks(always=True)


async def start(*workers: LHTaskWorker) -> None:
    """Runs workers until they are stopped by a signal. The first exception of a worker stops all, and is raised."""
    shutdown_hook(*workers)
    try:
        await asyncio.gather(*(worker.start() for worker in workers))
    except BaseException:
        for worker in workers:
            worker.stop()
        raise
