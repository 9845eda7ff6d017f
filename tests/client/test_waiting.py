"""When and how often a waiting client checks runs, by a simulated clock."""

import pytest

from littlehorse.client.waiting import POLL_SECONDS_MAX
from tests.client.simulated import SimulatedConnection


@pytest.fixture
def connection(monkeypatch: pytest.MonkeyPatch) -> SimulatedConnection:
    """A connection whose clock is at 0."""
    return SimulatedConnection(monkeypatch)


@pytest.mark.parametrize("seconds", [0.0005, 0.002, 0.03, 1, 600])
def test_an_end_is_noticed_in_proportion(connection: SimulatedConnection, seconds: float) -> None:
    """A short job is not kept waiting by a fixed delay, and a long run causes few reads."""
    assert connection.run(end=seconds).wait() == "COMPLETED"
    assert connection.now <= seconds + min(seconds / 2, POLL_SECONDS_MAX) + 0.001
    assert connection.reads <= 25 + seconds / POLL_SECONDS_MAX
