"""Reports a problem while the server needs more memory than its limit (08/E-4003)."""

from __future__ import annotations

from collections.abc import Callable

from littlehorse._process.loggers import logger_of
from littlehorse._server.monitoring.memory import RESERVE_BYTES

logger = logger_of(__name__)

# How long the limit may be exceeded. The server shrinks its cache of runs within a few seconds.
EXCESS_SECONDS = 10.0


class MemoryWatch:
    """Compares the memory of the process with its limit."""

    def __init__(self, limit_bytes: int, used_bytes: Callable[[], int]) -> None:
        self._limit_bytes = limit_bytes
        self._used_bytes = used_bytes
        self._excess_since: float | None = None
        self.problems: list[str] = []

    def check(self, now: float) -> None:
        """Updates `problems`, and logs their beginning and their end. `now` is in seconds of a monotonic clock."""
        try:
            used = self._used_bytes()
        except OSError:
            return  # the engine measures in the same way, and logs why it cannot
        if used <= max(self._limit_bytes, RESERVE_BYTES):
            if self.problems:
                logger.info("the server is within its memory limit again")
            self._excess_since = None
            self.problems = []
        elif self._excess_since is None:
            self._excess_since = now
        elif now - self._excess_since >= EXCESS_SECONDS and not self.problems:
            problem = (
                f"the server needs more memory than its limit of {self._limit_bytes >> 20:,} MiB: raise "
                "--memory-limit, or reduce the work that waits for workers and limits"
            )
            logger.warning("%s", problem)
            self.problems = [problem]
