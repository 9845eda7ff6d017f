"""Repairs stay exact where the failed step, its arguments or its child are not where they usually are."""

import asyncio
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest

from littlehorse.client import Conflict, RunFailed
from littlehorse.durable import receive, workflow
from littlehorse.model import TASK_FAILED
from littlehorse.testing import clock
from littlehorse.testing import until as eventually
from tests.durable.repaired_programs import BEGUN, DONE, DOWN, HELD, do, share
from tests.durable.test_repairs import SECONDS, failed, tasks_with
from tests.durable.waiting_server import Site, site_with

pytestmark = pytest.mark.slow


@workflow
async def enclosing(name: str, way: str) -> Any:
    async def direct() -> str:
        return await do(name)

    async def computed(ending: str) -> str:
        return await do(name + ending)

    async def shadowed(name: str) -> str:
        return await do(name)

    options = {"what": name}
    if way == "starred":
        return await do(**options)
    calls = {"direct": direct, "computed": lambda: computed(""), "shadowed": lambda: shadowed("x")}
    return (await asyncio.gather(calls[way]()))[0]


@workflow
async def siblings() -> None:
    async with asyncio.TaskGroup() as group:
        for name, after in (("x", "a"), ("a", "")):
            group.create_task(do(name, after))


@workflow
async def reserving_first() -> None:
    await share(1, 1)
    try:
        await do("x")
    except Exception:
        await share(2, 1)
        raise


@workflow(retention=timedelta(seconds=1))
async def fleeting() -> str:
    return await do("x")


@workflow
async def raising_later() -> None:
    [result, _] = await asyncio.gather(fleeting(), receive("go"), return_exceptions=True)
    if isinstance(result, BaseException):
        raise result


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [enclosing, siblings, reserving_first, fleeting, raising_later]
    with site_with(workflows, tmp_path_factory.mktemp("surprises"), "--movable-clock") as found:
        yield found


@pytest.fixture(autouse=True)
def _forget() -> None:
    for kept in (BEGUN, DONE, DOWN, HELD):
        kept.clear()


@pytest.mark.parametrize("way", ["direct", "computed", "shadowed", "starred"])
def test_a_correction_reaches_closures_and_starred_arguments(site: Site, way: str) -> None:
    """03/E-1744"""
    run = failed(site, enclosing, "x", way)
    run.set_variable(*(("options", {"what": "y"}) if way == "starred" else ("name", "y")))
    run.rescue()
    assert run.result(timeout=SECONDS) == ("x" if way == "shadowed" else "y")


def test_a_rerun_by_name_begins_at_the_failed_call_of_a_task_group(site: Site) -> None:
    HELD.add("a")
    DOWN.add("x")
    run = site.client.start(siblings)
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 1)
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    (again := run.rerun("do")).result(timeout=SECONDS)
    assert sorted(DONE) == ["a", "x"]
    with pytest.raises(RunFailed, match=f"the run {again.id} has taken over"):
        run.result()


def test_a_rerun_after_a_compensation_begins_before_it_or_is_forced(site: Site) -> None:
    """03/E-1743"""
    run = failed(site, reserving_first)
    with pytest.raises(Conflict, match="completed share, which may have undone"):
        run.rerun("do")
    run.rerun("0:1").result(timeout=SECONDS)
    run.rerun("do", force=True).result(timeout=SECONDS)


def test_retention_spares_a_child_whose_error_the_parent_has_kept(site: Site) -> None:
    """03/E-1742"""
    DOWN.add("x")
    run = site.client.start(raising_later)
    eventually(lambda: BEGUN and [it.subject for it in run.waits_for()] == ["go"])
    clock.skip(site.server.address, timedelta(hours=1), SECONDS)
    run.send_event("go")
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    run.result(timeout=SECONDS)
