"""Logs problems of a running server: as numbers, with at most one line of a kind in `EVERY_SECONDS`.

A full disk is logged at once, before the calls that are rejected because of it are counted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from littlehorse._process.loggers import logger_of
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.server_status import SLOW_WRITE_SECONDS, clock_problem, disk_space_problem

logger = logger_of(__name__)

EVERY_SECONDS = 10.0
CHECK_SECONDS = 1.0
# Status codes by which a server rejects valid requests (08 section 13).
REFUSALS = ("RESOURCE_EXHAUSTED", "UNAVAILABLE")
# Number of RPCs that a line names, those with the most rejections first.
_RPCS_MAX = 5
_CALLS = "grpc_server_processing_duration_seconds_count"
# A disk is slow if writes of at least `SLOW_MEAN_SECONDS` each have taken `SLOW_TOTAL_SECONDS` within the last
# `SLOW_WINDOW_SECONDS`. A leader hands over at about the same point (03/E-1335).
SLOW_MEAN_SECONDS = 0.5
SLOW_TOTAL_SECONDS = 3.0
SLOW_WINDOW_SECONDS = 15.0


class _SlowWrites(NamedTuple):
    """The slow writes between two checks."""

    checked_at: float
    writes: float
    seconds: float


class ProblemLog:
    """Compares the metrics of a server with those of some seconds before."""

    def __init__(self, samples: Callable[[], MetricSamples], now: float) -> None:
        """`now` is in seconds of a monotonic clock."""
        self._samples = samples
        self.problems: list[str] = []
        """Problems that only such a comparison reveals, for `littlehorse._server.monitoring.server_status`."""
        self._writes = self._write_seconds = 0.0
        self._slow_writes: deque[_SlowWrites] = deque()
        self._next_lines = now + EVERY_SECONDS
        self._next_check = self._next_space_line = now
        self._rejected: dict[str, float] = {}
        self._slow = 0.0
        self._is_write_stuck = False
        self._space: str | None = None
        self._has_wrong_clock = False

    def check(self, now: float) -> None:
        """Writes the lines that are due."""
        if now < self._next_check:
            return
        self._next_check = now + CHECK_SECONDS
        samples = self._samples()
        self._measure_writes(samples, now)
        if now >= self._next_space_line and self._log_disk_space(samples):
            self._next_space_line = now + EVERY_SECONDS
        if now < self._next_lines:
            return
        self._next_lines = now + EVERY_SECONDS
        self._log_refusals(samples)
        self._log_slow_disk(samples)
        self._log_clock(samples)

    def _measure_writes(self, samples: MetricSamples, now: float) -> None:
        writes = samples.total("lh_log_write_seconds_count") - self._writes
        seconds = samples.total("lh_log_write_seconds_sum") - self._write_seconds
        self._writes += writes
        self._write_seconds += seconds
        if writes and seconds / writes >= SLOW_MEAN_SECONDS:
            self._slow_writes.append(_SlowWrites(now, writes, seconds))
        while self._slow_writes and now - self._slow_writes[0].checked_at > SLOW_WINDOW_SECONDS:
            self._slow_writes.popleft()
        writes = sum(slow.writes for slow in self._slow_writes)
        seconds = sum(slow.seconds for slow in self._slow_writes)
        is_slow = seconds >= SLOW_TOTAL_SECONDS
        self.problems = [f"the disk is slow: a write of the log takes {seconds / writes:.1f} s"] if is_slow else []

    def _log_refusals(self, samples: MetricSamples) -> None:
        rejected: dict[str, float] = {}
        for labels, count in samples.by_name(_CALLS):
            if labels["statusCode"] in REFUSALS:
                rejected[labels["method"]] = rejected.get(labels["method"], 0) + count
        new = {rpc: count - self._rejected.get(rpc, 0) for rpc, count in rejected.items()}
        self._rejected = rejected
        if total := sum(new.values()):
            most = sorted(filter(new.get, new), key=lambda rpc: -new[rpc])[:_RPCS_MAX]
            rpcs = ", ".join(f"{rpc} {new[rpc]:,.0f}" for rpc in most)
            calls = "1 call" if total == 1 else f"{total:,.0f} calls"
            logger.warning("refused %s in %.0f s: %s", calls, EVERY_SECONDS, rpcs)

    def _log_slow_disk(self, samples: MetricSamples) -> None:
        slow = samples.total("lh_log_write_seconds_count") - samples.total(
            "lh_log_write_seconds_bucket", le=f"{SLOW_WRITE_SECONDS:g}"
        )
        if slow > self._slow:
            count = round(slow - self._slow)
            writes, each = ("write", "") if count == 1 else ("writes", " each")
            logger.warning(
                "the disk is slow: %d %s of the log took more than %g s%s", count, writes, SLOW_WRITE_SECONDS, each
            )
        self._slow = slow
        pending_seconds = samples.total("lh_log_write_pending_seconds")
        if pending_seconds >= SLOW_WRITE_SECONDS and not self._is_write_stuck:
            logger.warning("the disk is slow: one write of the log has taken %.0f s so far", pending_seconds)
        self._is_write_stuck = pending_seconds >= SLOW_WRITE_SECONDS

    def _log_disk_space(self, samples: MetricSamples) -> bool:
        space = disk_space_problem(samples)
        if space == self._space:
            return False
        logger.warning("%s", space or "the disk has enough space again: the server accepts everything")
        self._space = space
        return True

    def _log_clock(self, samples: MetricSamples) -> None:
        problem = clock_problem(samples)
        if (problem is not None) != self._has_wrong_clock:
            logger.warning("%s", problem or "the clocks of the servers agree again")
        self._has_wrong_clock = problem is not None
