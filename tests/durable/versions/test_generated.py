"""A few seeds of `python -m tests.durable.versions`."""

import pytest

from tests.durable.versions.rollout import outcomes_of


@pytest.mark.slow
def test_an_edit_is_refused_or_all_runs_are_right() -> None:
    outcomes = list(outcomes_of(range(30), patience=120))
    assert [each for each in outcomes if each[1] in ("wrong", "refused, although harmless")] == []
    assert {"right", "refused"} <= {outcome for _, outcome, _ in outcomes}
