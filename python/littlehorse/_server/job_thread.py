"""Runs durable jobs step by step on a thread, with pauses in between."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from littlehorse._process.loggers import logger_of
from littlehorse._server.errors import EngineStopped, RpcError

logger = logger_of(__name__)

# Delay after a failed step (full disk, engine stopping), and interval of the search for jobs without a wake-up.
RETRY_SECONDS = 5.0
IDLE_SECONDS = 10.0
# The idle interval of an urgent job, and how often a follower checks whether it must take over such a job.
URGENT_IDLE_SECONDS = 2.0
TAKEOVER_SECONDS = 0.25
# Maximum delay of a job that keeps failing; the delay doubles with each failure.
RETRY_SECONDS_MAX = 300.0


class JobThread:
    """Calls `step` repeatedly: it advances the jobs a little and returns the seconds to pause.

    It returns None if there is no job. The thread then waits for `wake_event`, which is set when a job is created. In a
    cluster, `step` is called only on the server for which `is_leader` returns True.
    """

    def __init__(
        self, name: str, step: Callable[[], float | None], is_leader: Callable[[], bool], *, is_urgent: bool = False
    ) -> None:
        """`is_urgent`: calls of clients wait for the job, so a new leader continues it at once."""
        self._is_urgent = is_urgent
        self.wake_event = threading.Event()
        self._name = name
        self._step = step
        self._is_leader = is_leader
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Starts the thread, which continues the stored jobs."""
        self._thread.start()

    def request_stop(self) -> None:
        """Prevents further steps, without waiting for the present one."""
        self._stopping.set()
        self.wake_event.set()

    def stop(self) -> None:
        """Stops after the present step; the next start continues."""
        self.request_stop()
        if self._thread.ident is not None:
            self._thread.join()

    def _run(self) -> None:
        while not self._stopping.is_set():
            self.wake_event.clear()
            try:
                if self._is_leader():
                    delay = self._step()
                else:
                    delay = TAKEOVER_SECONDS if self._is_urgent else None
            except Exception as error:  # one failure must not stop the jobs of other tenants
                if not self._stopping.is_set():
                    _log_failure(self._name, error, RETRY_SECONDS)
                delay = RETRY_SECONDS
            if delay is None:
                self.wake_event.wait(URGENT_IDLE_SECONDS if self._is_urgent else IDLE_SECONDS)
            else:
                self._stopping.wait(delay)


class JobRetries:
    """Runs several jobs in turn and delays those that fail, without delaying the others."""

    def __init__(self) -> None:
        # By job: the time of the next attempt, and the present delay in seconds.
        self._delays: dict[str, tuple[float, float]] = {}

    def run(self, job: str, step: Callable[[], None]) -> bool:
        """Runs a step of the job with this name; returns False if it fails or is delayed. Raises EngineStopped."""
        until, delay = self._delays.get(job, (0.0, RETRY_SECONDS / 2))  # the first failure doubles this delay
        if time.monotonic() < until:
            return False
        try:
            step()
        except EngineStopped:
            raise
        except Exception as error:
            delay = min(2 * delay, RETRY_SECONDS_MAX)
            self._delays[job] = time.monotonic() + delay, delay
            _log_failure(job, error, delay)
            return False
        self._delays.pop(job, None)
        return True


def _log_failure(job: str, error: Exception, delay: float) -> None:
    """Logs a failure, with a stack trace if the error indicates a bug."""
    is_bug = not isinstance(error, RpcError | OSError | EngineStopped)
    logger.warning("%s: next try in %.0f s: %s", job, delay, error, exc_info=error if is_bug else None)
