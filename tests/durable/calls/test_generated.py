"""Generated calls give what plain Python gives in the environment of the workers. `make call-seeds` tries more."""

from pathlib import Path

import pytest

from tests.durable.calls.comparison import compare
from tests.durable.calls.retained_settings import LOOPS, RetainedSettings
from tests.durable.calls.second_release import compare_releases


@pytest.mark.parametrize(
    ("seeds", "is_installed"),
    [
        (range(25), True),
        pytest.param(range(815, 816), False, id="a setting in a closure equals a literal of the same name"),
        pytest.param(range(25, 125), False, marks=pytest.mark.slow),
    ],
)
def test_calls_and_settings_are_those_of_python(seeds: range, is_installed: bool, tmp_path: Path) -> None:
    """04/E-3300, E-3301, E-3302, 03/E-3310, E-3311, E-3312, E-3320."""
    verdicts = compare(seeds, tmp_path, is_installed)
    assert verdicts.wrong == {}
    assert len(verdicts.refused) <= 0.02 * len(seeds), verdicts.refused


@pytest.mark.slow
def test_open_runs_survive_a_release_and_a_rotated_key(tmp_path: Path) -> None:
    """03/E-4501, E-4502, E-4503, E-4505."""
    verdicts = compare_releases(range(16, 36), tmp_path)
    assert verdicts.wrong == verdicts.refused == {}


@pytest.mark.slow
def test_the_next_worker_finds_the_objects_from_lists_and_caches(tmp_path: Path) -> None:
    """03/E-4502."""
    seeds = {RetainedSettings(seed).kind: seed for seed in range(5_000)}
    kinds = [*LOOPS, "service in cache, variable", "object in cache, helper"]
    verdicts = compare_releases([seeds[kind] for kind in kinds], tmp_path)
    assert verdicts.wrong == verdicts.refused == {}
