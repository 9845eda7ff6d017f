"""A short soak of Python workflows with a ledger; `make ledger-soak` is the long one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.server.cluster.live.workers.soak.ledger import STEPS, violations
from tests.server.cluster.live.workers.soak.run import Plan, run_soak


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "plan",
    [
        Plan(seed=1, faults=8),
        Plan(seed=2, faults=9, kills_workers=True),
        Plan(seed=3, faults=2, reboots=True),
    ],
    ids=str,
)
def test_no_run_fails_and_each_effect_happens_once(plan: Plan, tmp_path: Path) -> None:
    """04/E-2300, E-2302, E-2305, E-4600: each kind of fault once."""
    outcome = run_soak(plan, tmp_path)
    assert outcome.violations == []
    assert len(outcome.faults) == plan.faults
    assert outcome.effects == outcome.orders * len(STEPS) > 0


@pytest.mark.parametrize(
    ("further", "ignores_repeated_keys", "found"),
    [
        (["a book 1"], False, []),
        ([], True, ["a book has had its effect 0 times"]),
        (["a book 1", "a book 1"], False, ["a book has had its effect 2 times"]),
        (["a book 1", "a book 1"], True, []),
        (["a book 1", "a book 2"], True, ["a book has had its effect 2 times"]),
        (["a book 1", "b book 1"], True, ["b book belongs to no order"]),
    ],
)
def test_violations_are_found(further: list[str], ignores_repeated_keys: bool, found: list[str]) -> None:
    lines = [f"a {step} 1" for step in STEPS if step != "book"] + further
    assert list(violations(lines, ["a"], ignores_repeated_keys=ignores_repeated_keys)) == found
