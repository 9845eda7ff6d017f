"""The loads of the comparisons with other systems, on this server alone. The others are large downloads."""

import asyncio
from argparse import Namespace
from pathlib import Path

import pytest

from bench.peers.programs.load import measure_jobs, measure_runs
from bench.peers.python import own_application
from bench.setting import QUICK, Setting


@pytest.mark.slow
def test_both_loads_run_on_this_server(tmp_path: Path) -> None:
    """A job is done only after it was submitted."""
    setting = Setting(effort=QUICK, out=tmp_path)
    with own_application(setting) as own:
        steps, jobs = own.measure("steps", setting), own.measure("jobs", setting)
    assert steps["steps_per_s"] > 0
    assert 0 < jobs["done_per_s"] < jobs["submitted_per_s"]


def test_a_wrong_result_ends_a_load() -> None:
    """Also that of a job before the last one."""
    arguments = Namespace(role="steps", processes={}, warmup=0, seconds=0.01)
    with pytest.raises(ValueError, match="a result is 0 instead of 10"):
        asyncio.run(measure_runs(lambda number: asyncio.sleep(0, number), arguments))
    results = iter([1])
    with pytest.raises(ValueError, match="a result is None instead of"):
        measure_jobs(lambda number: number, lambda job: job + 1 if job else next(results, None), arguments)
