"""A short soak of limits; `make limit-soak` is the long one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.server.limits.soak.counts import most_at_once, most_in_a_period
from tests.server.limits.soak.run import LimitSoak, Plan, excess


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_killed_servers_and_workers_exceed_no_limit(tmp_path: Path) -> None:
    """04/L-5, L-6, L-7: the limits are reached, but never exceeded, and everything ends."""
    outcome = LimitSoak(Plan(seed=3, kills=8), tmp_path).run()
    assert outcome.server_kills > 1
    assert outcome.worker_kills > 1
    assert not excess(outcome), outcome
    assert (outcome.most["bank"], outcome.most["customer"]) == (6, 2)


def test_an_excess_is_counted() -> None:
    """A span that begins when another one ends does not overlap it."""
    assert most_at_once([(0, 10), (5, 15), (10, 20), (14, 16)]) == 3
    assert most_at_once([(0, 10), (10, 20)]) == 1
    assert most_in_a_period([0, 500, 999, 1000, 1400], 1000) == 4
