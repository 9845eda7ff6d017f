"""The sweep notices a cliff, and draws its result."""

import json
import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from bench.sweep.costs import Costs
from bench.sweep.rows import ROWS
from bench.sweep.run import jumps, main

STEP = Costs(bytes=10_000, syncs=1, cpu_us=1_000, instructions=1_000_000)


def test_quadratic_costs_are_a_jump_and_noise_is_not() -> None:
    assert jumps(STEP, STEP, 500) == []
    assert jumps(STEP, STEP._replace(bytes=20_000), 500) == ["bytes"]
    assert jumps(STEP, STEP._replace(syncs=8), 48) == ["syncs"]
    assert jumps(STEP, STEP._replace(cpu_us=2_000), 500) == ["cpu_us"]
    assert jumps(STEP, STEP._replace(cpu_us=2_000), 50) == []
    assert jumps(STEP, STEP._replace(instructions=2_000_000), 500) == ["instructions"]


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ROWS)
def test_each_row_runs(tmp_path: Path, name: str) -> None:
    assert main(["--only", name, "--steps", "1", "--without-instructions", "--out", str(tmp_path)]) == 0
    (costs,) = json.loads((tmp_path / name / "costs.json").read_text()).values()
    assert costs["cpu_us"] > 0
    assert len(ElementTree.parse(tmp_path / "sweep.svg").findall(".//{*}polyline")) == len(costs)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.skipif(not shutil.which("valgrind"), reason="needs valgrind")
def test_instructions_are_counted(tmp_path: Path) -> None:
    assert main(["--only", "steps", "--steps", "1", "--out", str(tmp_path)]) == 0
    (costs,) = json.loads((tmp_path / "steps" / "costs.json").read_text()).values()
    assert costs["instructions"] > 100_000
    assert costs["bytes"] > 0
