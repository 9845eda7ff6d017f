"""A few seeds of `python -m tests.durable.versions`."""

import pytest

from tests.durable.versions.rollout import outcomes_of


@pytest.mark.slow
def test_an_edit_is_refused_or_all_runs_are_right() -> None:
    outcomes = outcomes_of(range(20))
    assert {seed: details for seed, (outcome, details) in outcomes.items() if outcome == "wrong"} == {}
    assert {"right", "refused"} <= {outcome for outcome, _ in outcomes.values()}
