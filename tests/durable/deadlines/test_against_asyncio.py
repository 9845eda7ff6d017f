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
from tests.durable.deadlines.plans import Mode, Outcome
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
