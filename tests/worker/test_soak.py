"""A short soak of workers; `make worker-soak` is the long one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.worker.soak.records import read_calls, violations
from tests.worker.soak.run import Plan, WorkerSoak
from tests.worker.soak.tasks import TASKS


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_disturbed_workers_run_nothing_twice(tmp_path: Path) -> None:
    """04/TW-54a, TW-54b, TW-54d, TW-55a: each kind of fault once."""
    outcome = WorkerSoak(Plan(seed=1, faults=8, kill_margin=1), tmp_path).run()
    assert outcome.violations == []
    assert (len(outcome.faults), outcome.calls.keys()) == (8, TASKS.keys())
    assert outcome.unfinished > 0


@pytest.mark.parametrize(
    ("records", "found"),
    [
        ("step a x 1 10, step a x 1 20, step a y 2 20, end a y 2 30", ""),
        ("step a x 1 10, step a y 2 20, step a x 1 21, end a y 2 30", "after the next had begun"),
        ("end a x 1 10, end a y 2 20", "ran to its end 2 times"),
        ("end a x 1 10, end retried y 2 20, end retried z 2 30", ""),
        (", ".join(f"begin a x{n} 1 {n}" for n in range(10)) + ", end a x9 1 20", "began 10 times"),
        ("step a x 1 10", "no call has reached its end"),
    ],
)
def test_violations_are_found(records: str, found: str) -> None:
    """An attempt may begin at the moment of the previous one's last step."""
    sentences = list(violations(read_calls(records.split(", ")), with_retries={"retried"}, completed=["a"]))
    assert [found in sentence for sentence in sentences] == ([True] if found else [])
