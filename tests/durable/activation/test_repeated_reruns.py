"""A rerun can itself be rerun, from any of the steps that one activation has chosen together."""

import asyncio
from collections.abc import Awaitable, Iterator

import pytest

from littlehorse.durable import workflow
from littlehorse.model import ListTaskRunsRequest
from tests.durable.repaired_programs import BEGUN, DOWN, HELD, do
from tests.durable.waiting_server import Site, site_with

SECONDS = 30
TIMER = "-"


def begin(name: str) -> Awaitable[str]:
    return asyncio.sleep(0.01, name) if name == TIMER else do(name)


@workflow
async def together(names: str) -> str:
    results = await asyncio.gather(*[begin(name) for name in names])
    return "".join(results) + await do("z")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    DOWN.clear()
    HELD.clear()
    with site_with([together], tmp_path_factory.mktemp("reruns")) as found:
        yield found


@pytest.mark.parametrize("steps", ["ba", "cba", "bbca", "abcb", "czac"])
@pytest.mark.parametrize("names", ["abc", "abc-", "-a-b-c"])
def test_each_rerun_repeats_the_calls_from_its_step_on(site: Site, names: str, steps: str) -> None:
    """03/E-1153"""
    run = site.client.start(together, names)
    run.result(timeout=SECONDS)
    for first in steps:
        tasks = site.config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
        [task] = [it for it in tasks if it.task_def_id.name == "do" and it.input_variables[0].value.str == first]
        step = task.source.task_node.node_run_id
        BEGUN.clear()
        run = run.rerun(f"{step.thread_run_number}:{step.position}")
        assert run.result(timeout=SECONDS) == f"{names}z"
        assert sorted(BEGUN) == [name for name in "abcz" if name >= first]
