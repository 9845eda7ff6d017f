"""A slice of a tuple is a tuple, although the server, which executes shortcuts, has only lists (03/E-1131)."""

from itertools import product
from pathlib import Path

import pytest

from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.values.modules import module_of
from tests.support.driver import DEADLINE_SECONDS

HEAD = """
TIERS = (1, 2, 3)
@task
async def ping() -> None: ...
"""
SLICES = ("TIERS[:n]", "(n, 2, 3)[:n]", "TIERS[1:][:n]", "[n, 2, 3][:n]")
USES = (
    "part = SLICE; await WAIT; return repr(part)",
    "part = SLICE; await WAIT; return str(part == [1, 2])",
    "await WAIT; return str(SLICE == [2, 2])",
    "await WAIT; return str(len(SLICE) + SLICE[0])",
    "await WAIT; return str(3 in SLICE)",
)
WAITS = {"ping()": "with a task", "asyncio.sleep(0.001)": "standalone"}


def source_of(name: str, use: str, sliced: str, wait: str) -> str:
    body = use.replace("SLICE", sliced).replace("WAIT", wait)
    return f"@workflow\nasync def {name}(n: int) -> str:\n    {body}\n"


def result_in_python(use: str, sliced: str) -> object:
    body = use.replace("SLICE", sliced).replace("await WAIT", "pass")
    namespace: dict[str, object] = {"TIERS": (1, 2, 3)}
    exec(f"def main(n): {body}\nresult = main(2)", namespace)
    return namespace["result"]


@pytest.mark.parametrize("wait", WAITS, ids=list(WAITS.values()))
def test_a_slice_gives_the_result_of_python(lh_server: Server, tmp_path: Path, wait: str) -> None:
    cases = {f"case_{number}": case for number, case in enumerate(product(USES, SLICES))}
    program = module_of(HEAD + "".join(source_of(name, *case, wait) for name, case in cases.items()), tmp_path)
    with served(lh_server, *(getattr(program, name) for name in cases)) as client:
        runs = {case: client.start(getattr(program, name), n=2) for name, case in cases.items()}
        results = {case: run.result(timeout=DEADLINE_SECONDS) for case, run in runs.items()}
    assert results == {case: result_in_python(*case) for case in cases.values()}


def test_only_a_slice_that_is_used_as_a_value_needs_a_worker(tmp_path: Path) -> None:
    wait = "asyncio.sleep(0.001)"
    source = source_of("keeps", USES[0], SLICES[0], wait) + source_of("counts", USES[3], SLICES[0], wait)
    program = module_of(HEAD + source, tmp_path)
    assert [flow.compile().is_standalone for flow in (program.keeps, program.counts)] == [False, True]
