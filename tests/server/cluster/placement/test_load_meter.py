"""Tests how the load of a replica is derived from its busy time."""

import pytest

from littlehorse._server.cluster.placement.load_meter import WINDOW_SECONDS, LoadMeter


def test_the_load_is_the_mean_of_the_last_minutes() -> None:
    """A shard is busy for ten minutes, and idle afterwards."""
    meter = LoadMeter()
    loads = {second: meter.loads({0: 0.8 * min(second, 600)}, second)[0] for second in range(0, 1000, 3)}
    assert loads[6] < 0.1, "a few seconds prove nothing"
    assert loads[120] == loads[600] == pytest.approx(0.8)
    assert loads[600 + int(WINDOW_SECONDS) // 2] == pytest.approx(0.4, abs=0.03)
    assert loads[999] == 0


def test_a_new_replica_begins_without_load() -> None:
    """Its counter begins at 0 again."""
    meter = LoadMeter()
    meter.loads({0: 500.0, 1: 0.0}, 0.0)
    assert meter.loads({0: 1.0}, 100.0) == {0: 0.0}
    assert meter.loads({0: 51.0}, 200.0) == {0: 0.5}
