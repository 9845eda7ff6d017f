"""Ends the process if its orderly stop cannot finish (03/E-1857). The log has everything that was acknowledged."""

from __future__ import annotations

import contextlib
import faulthandler
import os
import queue
import threading
import time
from collections.abc import Callable, Iterator

from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.server_status import hanging_disk

STOP_SECONDS = 50.0
"""Longest stop after the drain. With the default drain, it ends before the shipped supervisors kill the server."""
CHECK_SECONDS = 1.0
LAST_LINE_SECONDS = 2.0
"""Time for the last line of the log, whose disk may hang as well."""


@contextlib.contextmanager
def watching_stop(
    drain_seconds: float, samples: Callable[[], MetricSamples], write_reason: Callable[[str], None]
) -> Iterator[Callable[[], None]]:
    """Yields a function that reports the request to stop, and is safe inside a signal handler. The stop is complete
    when the block ends."""
    requests: queue.SimpleQueue[None] = queue.SimpleQueue()
    is_over = threading.Event()

    def watch() -> None:
        requests.get()
        deadline, pause = time.monotonic() + drain_seconds + STOP_SECONDS, drain_seconds + CHECK_SECONDS
        while not is_over.wait(pause):
            pause = CHECK_SECONDS
            is_late = time.monotonic() >= deadline
            if cause := "it takes too long: check the disk" if is_late else hanging_disk(samples()):
                _exit(write_reason, f"The stop was cut short, because {cause}. Nothing acknowledged is lost.")

    threading.Thread(target=watch, name="stop-watchdog", daemon=True).start()
    try:
        yield lambda: requests.put(None)
    finally:
        is_over.set()
        requests.put(None)


def _exit(write_reason: Callable[[str], None], sentence: str) -> None:
    # This timer ends the process even if `write_reason` hangs. Its traceback is not wanted.
    faulthandler.dump_traceback_later(LAST_LINE_SECONDS, exit=True, file=os.open(os.devnull, os.O_WRONLY))
    write_reason(sentence)
    os._exit(1)
