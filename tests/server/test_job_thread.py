"""Tests that the failure of a durable job does not delay others."""

from __future__ import annotations

import itertools

import pytest

from littlehorse._server import job_thread
from littlehorse._server.errors import Code, EngineStopped, RpcError
from littlehorse._server.job_thread import JobRetries, JobThread
from tests.support.driver import eventually
from tests.support.patches import patch_in_this_thread


def test_the_thread_survives_errors(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Even a bug must not end the thread, because then no job would run any more."""
    monkeypatch.setattr(job_thread, "RETRY_SECONDS", 0.001)
    errors = [RpcError(Code.UNAVAILABLE, "nobody leads"), KeyError("a fault of ours"), EngineStopped("it stops")]
    steps = 0

    def step() -> float:
        nonlocal steps
        steps += 1
        if errors:
            raise errors.pop(0)
        return 0.001

    thread = JobThread("jobs", step, lambda: True)
    thread.start()
    eventually(lambda: steps > 5, "it goes on behind the errors")
    thread.stop()
    messages = [record.getMessage() for record in caplog.records]
    assert [text.partition(": ")[2].partition(": ")[2] for text in messages] == [
        "UNAVAILABLE: nobody leads",
        "'a fault of ours'",
        "it stops",
    ]
    assert [record.exc_info is not None for record in caplog.records] == [False, True, False]


def test_a_failing_job_is_delayed_longer_each_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Other jobs are not delayed."""
    now = 100.0
    patch_in_this_thread(monkeypatch, job_thread.time, "monotonic", lambda: now)
    turns, tried = JobRetries(), list[float]()

    def fail() -> None:
        tried.append(now)
        raise ValueError("damaged")

    while now < 200:
        turns.run("bad", fail)
        assert turns.run("good", lambda: None)
        now += 1
    assert [later - earlier for earlier, later in itertools.pairwise(tried)] == [5, 10, 20, 40]
    with pytest.raises(EngineStopped):
        turns.run("good", _stop)


def _stop() -> None:
    raise EngineStopped("the engine is not running")
