"""Runs with branches, timeouts and children have the result, the exception and the effects that CPython has."""

import asyncio
import gc
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._text.class_names import class_name
from littlehorse.client import RunFailed
from littlehorse.durable import WorkflowDefinition
from tests.durable import atomic_programs, except_star_programs, waiting_programs
from tests.durable.waiting_programs import NOTES
from tests.durable.waiting_server import Site, site_with

PROGRAMS = [
    *waiting_programs.PROGRAMS,
    *(
        found
        for module in (atomic_programs, except_star_programs)
        for found in vars(module).values()
        if isinstance(found, WorkflowDefinition)
    ),
]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(PROGRAMS, tmp_path_factory.mktemp("concurrency")) as found:
        yield found
    # Exceptions keep coroutines that CPython never started. Their warning would fail whichever test collects them.
    gc.collect()


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.name)
def test_a_run_does_what_cpython_does(site: Site, program: WorkflowDefinition[[], Any]) -> None:
    """03/E-1005, 03/E-1007, 03/E-1009."""
    NOTES.clear()
    try:
        expected = asyncio.run(program())
    except Exception as error:
        expected = class_name(type(error)), str(error)
    expected_notes = NOTES.copy()
    NOTES.clear()
    run = site.client.start(program)
    try:
        found = run.result(timeout=60)
    except RunFailed as failure:
        found = (failure.classes[0], failure.text) if failure.classes else str(failure)
    assert (found, NOTES) == (expected, expected_notes)
