"""The comparisons with other systems, on this server alone. The others are large downloads."""

import asyncio
import os
import sys
import venv
from argparse import Namespace
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from bench.peers.programs import variant
from bench.peers.programs.load import measure_jobs, measure_runs
from bench.peers.python import TASK_SERVICES, WORKFLOW_WORKER, compare, own_application
from bench.peers.tuning import best_value
from bench.registry import CASES
from bench.setting import FULL, QUICK, Setting


@pytest.mark.slow
def test_both_loads_run_on_this_server(tmp_path: Path) -> None:
    """A job is done only after it was submitted."""
    setting = Setting(effort=QUICK, out=tmp_path)
    with own_application(setting) as own:
        steps, jobs = own.measure("steps", setting), own.measure("jobs", setting)
    assert steps["steps_per_s"] > 0
    assert 0 < jobs["done_per_s"] < jobs["submitted_per_s"]


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("load", ["agent", "batch", "fan_out"])
def test_a_realistic_workflow_runs_on_this_server(load: str, tmp_path: Path) -> None:
    """Under load and one run at a time, with the results that the load expects of every system."""
    setting = Setting(effort=QUICK, out=tmp_path)
    with own_application(setting) as own:
        figures = own.measure(load, setting, with_single_runs=True)
    assert figures["runs_per_s"] > 0
    assert figures["syncs_per_run"] > 0
    assert 0 < figures["p50_ms"] <= figures["p99_ms"]


@pytest.mark.slow
def test_the_order_runs_where_the_command_lh_is_not_installed(tmp_path: Path) -> None:
    """In a new clone, `make wheel` profiles the order with a package that is only on the PYTHONPATH."""
    venv.create(tmp_path / "bare", symlinks=True)
    setting = Setting(effort=QUICK, out=tmp_path)
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    with own_application(setting) as own:
        uninstalled = replace(own, python=tmp_path / "bare" / "bin" / "python", environment=environment)
        assert uninstalled.measure("order", setting)["runs_per_s"] > 0


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("name", "servers"), [("order_secured", 1), ("order_encrypted", 1), ("order_cluster", 3)])
def test_the_real_order_runs_with_the_settings_of_production(name: str, servers: int, tmp_path: Path) -> None:
    """The case has the figures that comparisons need."""
    case = CASES[name].run(Setting(effort=QUICK, out=tmp_path))
    assert case["replication_factor"] == servers
    assert {figure.key for figure in CASES[name].figures} <= case.keys()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["plain", "unretried"])
def test_a_variant_of_the_order_runs_on_separate_services(name: str, tmp_path: Path) -> None:
    """Together, the services have all its tasks. The load checks each result."""
    setting = Setting(effort=QUICK, out=tmp_path)
    with own_application(setting) as own:
        separate = replace(own, environment={variant.VARIABLE: name}, workers=[WORKFLOW_WORKER, *TASK_SERVICES])
        assert separate.measure("order", setting)["runs_per_s"] > 0


def test_sides_alternate_and_are_compared_within_each_round(tmp_path: Path) -> None:
    """The ratio of the medians would be 3. A side without a worker has no figure for one."""
    order = []

    def side(name: str, rates: list[float], **others: float) -> Any:
        def measure(*_: object, **__: object) -> dict[str, float]:
            order.append(name)
            return {"runs_per_s": rates.pop(0), **others}

        return SimpleNamespace(measure=measure)

    sides = {"dbos": side("dbos", [10, 5, 20], p99_ms=8), "own": side("own", [20, 30, 40], p99_ms=2, worker_cpu_ms=1)}
    case = compare("order", sides, Setting(effort=FULL, out=tmp_path))
    assert order == ["dbos", "own", "own", "dbos", "dbos", "own"]
    assert (case["runs_per_s"], case["dbos_runs_per_s"], case["runs_ratio_to_dbos"]) == (30, 10, 2)
    assert case["p99_ratio_to_dbos"] == 0.25
    assert "dbos_worker_cpu_ms" not in case


def test_another_system_gets_the_setting_of_its_best_trial() -> None:
    """One slow trial does not rule a value out."""
    rates = {1: [300.0, 310.0], 2: [400.0, 100.0], 24: [200.0, 210.0]}
    assert best_value("partitions", rates, nullcontext, lambda value: rates[value].pop(0), FULL) == 2
    assert not any(rates.values())


def test_a_wrong_result_ends_a_load() -> None:
    """Also that of a job before the last one."""
    arguments = Namespace(role="steps", processes={}, metrics=[], warmup=0, seconds=0.01)
    with pytest.raises(ValueError, match="a result is 0 instead of 10"):
        asyncio.run(measure_runs(lambda number: asyncio.sleep(0, number), arguments))
    results = iter([1])
    with pytest.raises(ValueError, match="a result is None instead of"):
        measure_jobs(lambda number: number, lambda job: job + 1 if job else next(results, None), arguments)
