"""The compiler's work is in proportion to the source. Unlike a time, a count is stable on a busy machine."""

import cProfile
from pathlib import Path
from unittest import mock

import pytest

from littlehorse.durable.compiler import pipeline
from tests.durable.compiler.long_sources import STAGES, long_program
from tests.durable.compiler.projects import imported, write


def calls_to_compile(source: str, folder: Path) -> int:
    write(source, folder)
    with imported(folder) as flows, cProfile.Profile() as profile:
        flows.main.compile()
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize("is_masked", [False, True])
@pytest.mark.parametrize("kind", STAGES)
def test_ten_times_the_source_costs_at_most_twenty_times_as_much(kind: str, is_masked: bool, tmp_path: Path) -> None:
    """03/E-4500. The first compilation also fills the caches of `library/`."""
    _, short, long = (calls_to_compile(long_program(kind, n, is_masked), tmp_path / str(n)) for n in (1, 2, 20))
    assert short < long <= 20 * short


@pytest.mark.parametrize(("result", "count"), [("1", 1), ("A + B", 2)])
def test_a_workflow_is_compiled_again_only_if_it_has_settings(result: str, count: int, tmp_path: Path) -> None:
    """03/E-2480."""
    source = f"""
        import tenacity
        A, B = os.getenv("A"), os.getenv("B")
        @task
        async def send(key: str = os.environ["KEY"]) -> None: ...
        @tenacity.retry
        async def helper(): await send()
        @workflow
        async def main() -> Any:
            await helper()
            return {result}
    """
    write(source, tmp_path)
    with imported(tmp_path) as flows, mock.patch.object(pipeline, "freeze", wraps=vars(pipeline)["freeze"]) as freeze:
        flows.main.compile()
        assert freeze.call_count == count


@pytest.mark.parametrize(
    ("result", "has_task", "is_standalone", "stored"),
    [
        ("'north'", False, True, []),
        ("'north'", True, True, []),
        ("await ship(REGION)", True, True, ["REGION"]),
        ("REGION", False, True, ["REGION"]),
        ("REGION", True, False, []),
        ("REGION.swapcase()", False, False, []),
    ],
)
def test_a_setting_is_stored_only_if_no_worker_can_be_expected(
    result: str, has_task: bool, is_standalone: bool, stored: list[str], tmp_path: Path
) -> None:
    """03/E-2480."""
    source = f"""
        from littlehorse.durable import external_task
        REGION = os.getenv("REGION", "north")
        @external_task
        async def ship(region: str) -> str: ...
        @workflow
        async def main() -> str:
            return {result}
    """
    write(source, tmp_path)
    with imported(tmp_path) as flows:
        if not has_task:
            del flows.echo
        compiled = flows.main.compile()
        assert compiled.is_standalone == is_standalone
        assert [setting.name for setting in compiled.stored_settings] == stored
