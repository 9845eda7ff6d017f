"""Each job of the table of features handles all its items through each interface."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from bench.features.jobs import JOBS
from bench.features.run import main, measure, rows_of
from bench.server import BenchError


def test_a_row_compares_with_the_fastest_interface_and_with_the_small_job() -> None:
    seconds = {"client": {10: 0.01, 1000: 1.0}, "HTTP": {10: 0.02, 1000: 4.0}}
    assert rows_of("start", seconds, 10, 1000) == [
        ["start", "client", "10", "1,000", "1.0", "1.00"],
        ["start", "HTTP", "20", "4,000", "4.0", "2.00"],
    ]


def test_a_job_with_costly_items_has_fewer_of_them() -> None:
    assert [JOBS[name].count_for(size) for name in ("ids", "reload") for size in (2, 3000)] == [2, 3000, 1, 100]


@pytest.mark.slow
def test_an_interface_that_misses_an_item_has_no_figure(tmp_path: Path) -> None:
    job = replace(JOBS["ids"], prepare=lambda site, count: JOBS["ids"].prepare(site, count - 1))
    with pytest.raises(BenchError, match="client has handled 2 of 3 items"):
        measure(job, 3, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_each_job_runs(tmp_path: Path, name: str) -> None:
    assert main(["--only", name, "--sizes", "2", "3", "--out", str(tmp_path)]) == 0
    assert json.loads((tmp_path / "features.json").read_text())[name].keys() == JOBS[name].ways.keys()
