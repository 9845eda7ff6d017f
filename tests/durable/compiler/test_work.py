"""The compiler's work is in proportion to the source. Unlike a time, a count is stable on a busy machine."""

import cProfile
from pathlib import Path
from unittest import mock

import pytest

from littlehorse.durable.compiler import pipeline, releases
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
def test_earlier_variants_are_compiled_only_for_an_earlier_version(result: str, count: int, tmp_path: Path) -> None:
    """03/E-2481."""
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
        code = flows.main.compile().code
        code.variant_of(code.bundle.with_provenance(code.provenance), "another digest")
        assert freeze.call_count == count
        oldest = code.variants[-1]
        assert code.variant_of(oldest.bundle, oldest.bundle.code_digest) is oldest is not code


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
def test_a_workflow_without_tasks_needs_no_earlier_variant(
    result: str, has_task: bool, is_standalone: bool, stored: list[str], tmp_path: Path
) -> None:
    """03/E-2481. It stores a setting only if no worker can be expected, and gets the WfSpec of 0.2.0."""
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
        with mock.patch.object(releases, "apply_passes", wraps=pipeline.apply_passes) as earlier_passes:
            compiled = flows.main.compile()
        assert earlier_passes.call_count == 0
        assert compiled.is_standalone == is_standalone
        assert [setting.name for setting in compiled.stored_settings] == stored
        assert compiled.request == releases.released_variants(flows.main)[0].request
