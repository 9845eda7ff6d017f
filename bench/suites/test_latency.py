"""Measures round trips of single calls on idle servers, from one Python client, with fsync, one after the other."""

from collections.abc import Iterator

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from bench.contract import Contract
from bench.suites.conftest import SPEC, TASK_SPEC
from littlehorse.model import LHStatus, RunWfRequest, SearchWfRunRequest

pytestmark = pytest.mark.usefixtures("_described_servers")


@pytest.mark.parametrize("wf_spec", [SPEC, TASK_SPEC])
def test_run_wf(benchmark: BenchmarkFixture, contracts: Iterator[Contract], wf_spec: str) -> None:
    """Measures RunWf of a run that ends at once, and of one that schedules a task."""
    run = benchmark(lambda: next(contracts).stub.RunWf(RunWfRequest(wf_spec_name=wf_spec)))
    assert run.status == (LHStatus.COMPLETED if wf_spec == SPEC else LHStatus.RUNNING)


def test_get_wf_run(benchmark: BenchmarkFixture, contracts: Iterator[Contract]) -> None:
    """Measures repeated GetWfRun of one run."""
    started = next(contracts).stub.RunWf(RunWfRequest(wf_spec_name=TASK_SPEC))
    assert benchmark(lambda: next(contracts).stub.GetWfRun(started.id)).id == started.id


def test_search_wf_run(benchmark: BenchmarkFixture, contracts: Iterator[Contract]) -> None:
    """Measures SearchWfRun by name and status with ten results."""
    for _ in range(10):
        next(contracts).stub.RunWf(RunWfRequest(wf_spec_name=SPEC))
    request = SearchWfRunRequest(wf_spec_name=SPEC, status=LHStatus.COMPLETED, limit=10)
    assert len(benchmark(lambda: next(contracts).stub.SearchWfRun(request)).results) == 10
