"""Generated plans have the results and the effects of asyncio, also if workers are away.

They prove 03/E-4400, E-4401, E-4402, E-4404 and E-4406.
"""

import contextlib
from pathlib import Path

import pytest

from littlehorse.testing.in_memory.catalog import Catalog
from tests.durable.deadlines.in_world import outcome_in_world
from tests.durable.deadlines.on_asyncio import Case
from tests.durable.deadlines.on_server import Performance
from tests.durable.deadlines.plans import Mode, Outcome, failing_group_plans
from tests.support.driver import ServerProcess

pytestmark = [pytest.mark.parametrize("mode", Mode, ids=lambda mode: mode.value), pytest.mark.timeout(900)]


def require_agreement(cases: list[Case], outcomes: list[Outcome], mode: Mode) -> None:
    differences = list(filter(None, map(Case.difference, cases, outcomes)))
    assert not differences, "\n".join([f"{len(differences)} of {len(cases)} differ", *sorted(differences, key=len)[:5]])
    assert mode is Mode.PRESENT or any(case.executions[0].prevented for case in cases)


@pytest.mark.parametrize("seeds", [30, pytest.param(700, marks=pytest.mark.slow)])
def test_in_a_world(mode: Mode, seeds: int) -> None:
    cases = [Case.of_seed(seed, mode) for seed in range(seeds)]
    catalog = Catalog()
    with contextlib.closing(catalog.executor):
        require_agreement(cases, [outcome_in_world(case, mode, catalog) for case in cases], mode)


def test_a_cancellation_outlasts_the_error_of_a_task_group(mode: Mode, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-2901. CPython differs here, so each plan must need the rule that `deferring_groups` adds to it."""
    cases = [Case(seed, plan, mode) for seed, plan in enumerate(failing_group_plans())]
    catalog = Catalog()
    with contextlib.closing(catalog.executor):
        outcomes = [outcome_in_world(case, mode, catalog) for case in cases]
    monkeypatch.setattr("tests.durable.deadlines.on_asyncio.deferring_groups", contextlib.nullcontext)
    for case, outcome in zip(cases, outcomes, strict=True):
        assert not case.exclusion
        assert not case.difference(outcome)
        assert Case(case.seed, case.plan, mode).difference(outcome), f"{case.plan} does not need the rule"


@pytest.mark.parametrize("seeds", [10, pytest.param(100, marks=pytest.mark.slow)])
def test_on_a_server(mode: Mode, seeds: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cases = [Case.of_seed(seed, mode) for seed in range(seeds)]
    server = ServerProcess(tmp_path / "data", "--shards", "1", "--movable-clock")
    host, _, port = server.start().rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    try:
        with Performance(server, cases, mode) as performance:
            require_agreement(cases, performance.outcomes(), mode)
    finally:
        server.kill()
