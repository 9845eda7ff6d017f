"""A scenario has the same attempts and the same end in a world as on a real server."""

import contextlib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import pytest

from littlehorse.testing import Server
from littlehorse.testing.exploring.scenario import Fate
from tests.testing.oracle.on_server import Stage
from tests.testing.oracle.programs import Program

FURTHER = [pytest.param(range(first, first + 20), marks=pytest.mark.slow) for first in range(0, 300, 20)]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seeds", [[0, 1, 2, 14, 81, 85, 239], *FURTHER], ids=str)
def test_random_scenarios_of_generated_workflows(lh_server: Server, tmp_path: Path, seeds: Sequence[int]) -> None:
    """09/E-2910"""
    fates = Counter[Fate]()
    with contextlib.ExitStack() as stack:
        stage = Stage(lh_server, stack)
        for seed in seeds:
            with Program(seed, tmp_path) as program:
                fates += stage.compare(program, scenarios=2)
    assert {Fate.CANCELLED, Fate.RESCUED, Fate.TIMES_OUT} <= fates.keys()
