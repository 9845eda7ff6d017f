"""Tests that problems are counted in the log, not repeated."""

from __future__ import annotations

import pytest

from littlehorse._server.monitoring.metric_samples import MetricSamples, Sample
from littlehorse._server.monitoring.problem_log import EVERY_SECONDS, ProblemLog
from littlehorse._server.monitoring.server_status import ServerLifecycle

CALLS = "grpc_server_processing_duration_seconds_count"


def calls(method: str, status: str, count: float) -> Sample:
    """Returns the number of calls of an RPC that ended with this status."""
    return CALLS, [("method", method), ("statusCode", status)], count


def logged(caplog: pytest.LogCaptureFixture, *moments: list[Sample]) -> list[str]:
    """Returns the messages for a sequence of metrics, which are checked much more often than they change."""
    now: list[Sample] = []
    report = ProblemLog(lambda: MetricSamples(now), 0)
    for number, moment in enumerate(moments, 1):
        now[:] = moment
        for part in range(10):
            report.check((number + part / 10) * EVERY_SECONDS)
    return [record.getMessage() for record in caplog.records]


def test_rejected_calls_are_counted(caplog: pytest.LogCaptureFixture) -> None:
    """There is one line for ten seconds, and none if no more calls are rejected."""
    first = [calls("RunWf", "RESOURCE_EXHAUSTED", 1200), calls("RunWf", "OK", 5), calls("PutWfSpec", "UNAVAILABLE", 3)]
    second = [calls("RunWf", "RESOURCE_EXHAUSTED", 1201), calls("PutWfSpec", "UNAVAILABLE", 3)]
    assert logged(caplog, first, second, second) == [
        "refused 1,203 calls in 10 s: RunWf 1,200, PutWfSpec 3",
        "refused 1 call in 10 s: RunWf 1",
    ]


def test_a_slow_disk_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    """There is a line during a slow write, and one afterwards."""
    quick: list[Sample] = [("lh_log_write_seconds_bucket", [("le", "1")], 9), ("lh_log_write_seconds_count", [], 9)]
    slow: list[Sample] = [("lh_log_write_seconds_bucket", [("le", "1")], 9), ("lh_log_write_seconds_count", [], 11)]
    waits: Sample = ("lh_log_write_pending_seconds", [], 12)
    later: list[Sample] = [slow[0], ("lh_log_write_seconds_count", [], 12)]
    assert logged(caplog, quick, [*quick, waits], [*quick, waits], slow, slow, later) == [
        "the disk is slow: one write of the log has taken 12 s so far",
        "the disk is slow: 2 writes of the log took more than 1 s each",
        "the disk is slow: 1 write of the log took more than 1 s",
    ]


def test_a_slow_disk_is_a_problem_while_it_lasts() -> None:
    """03/E-1516: however many quick writes there were before. One slow write is none."""
    totals = {"count": 0.0, "sum": 0.0}
    log = ProblemLog(lambda: MetricSamples((f"lh_log_write_seconds_{it}", [], totals[it]) for it in totals), 0)
    found = []
    for now, writes, seconds in [(1, 90_000, 50), (2, 1, 0.8), (4, 2, 1.6), (5, 1, 0.8), (9, 0, 0), (30, 500, 4)]:
        totals["count"] += writes
        totals["sum"] += seconds
        log.check(now)
        found.append(log.problems)
    slow = ["the disk is slow: a write of the log takes 0.8 s"]
    assert found == [[], [], [], slow, slow, []]


def test_a_full_disk_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    """There is one line at the beginning, when the state gets worse, and at the end."""
    ample, tight, low, full = ([("lh_disk_space", [], value)] for value in (0, 1, 2, 3))
    assert logged(caplog, ample, tight, low, low, full, ample, ample) == [
        "the disk is nearly full: the server refuses new runs and definitions until you free space",
        "the disk is full: the server accepts only reads and deletions until you free space",
        "the disk has enough space again: the server accepts everything",
    ]


def test_a_full_disk_is_logged_before_rejected_calls(caplog: pytest.LogCaptureFixture) -> None:
    """The reason comes before the number of rejected calls."""
    full = [("lh_disk_space", [], 2), calls("RunWf", "RESOURCE_EXHAUSTED", 1)]
    assert [line.partition(" ")[0] for line in logged(caplog, full)] == ["the", "refused"]


def test_a_full_disk_is_a_problem() -> None:
    """`/status` and `lh_problems` include it."""
    samples = MetricSamples([("lh_disk_space", [], 2)])
    assert ServerLifecycle(lambda: samples).status().problems == [
        "the disk is nearly full: the server refuses new runs and definitions until you free space"
    ]
