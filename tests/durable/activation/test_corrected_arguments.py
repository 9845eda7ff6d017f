"""A value that a workflow has passed to a function, or computed with, is not ignored silently when it is replaced."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._connection.reads import Call
from littlehorse._operations import rerun
from littlehorse._runs.story.run_data import list_node_runs
from littlehorse.client import Conflict
from littlehorse.durable import workflow
from littlehorse.model import NodeRunId, VariableValue
from tests.durable.repaired_programs import DONE, do
from tests.durable.test_repairs import SECONDS, failed
from tests.durable.waiting_server import Site, site_with

pytestmark = pytest.mark.slow


async def pay(text: str, note: str = "") -> str:
    return await do(text)


async def settle(*, owed: str) -> str:
    return await pay(note="", text=owed)


async def pay_folded(text: str) -> str:
    text = text.casefold()
    return await do(text)


@workflow
async def paid_child(what: str) -> str:
    return await do(what)


async def pay_by_child(text: str) -> str:
    return await paid_child(text)


@workflow
async def passing(what: str, other: str = "") -> str:
    return await pay(what)


@workflow
async def nesting(what: str) -> str:
    return await settle(owed=what)


@workflow
async def gathering(what: str) -> str:
    paid, _ = await asyncio.gather(pay(what), asyncio.sleep(0.01))
    return paid


@workflow
async def inlining(what: str) -> str:
    return await pay_by_child(what)


@workflow
async def delegating(what: str) -> str:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    return await pay_by_child(what)


@workflow
async def folding(what: str) -> str:
    return await pay_folded(what)


@workflow
async def deriving(what: str) -> str:
    folded = what.casefold()
    return await do(folded)


@workflow
async def noting(what: str, other: str = "") -> str:
    return await pay(what, other)


@workflow
async def twice(what: str, other: str = "") -> str:
    await pay(other)
    return await pay(what)


@workflow
async def direct(what: str) -> str:
    if not what:
        return what
    return await do(what)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [passing, nesting, gathering, inlining, delegating, folding, deriving, noting, twice, direct]
    with site_with([paid_child, *workflows], tmp_path_factory.mktemp("arguments")) as found:
        yield found


@pytest.mark.parametrize("migrate", [False, True])
@pytest.mark.parametrize("flow", [passing, nesting, gathering, delegating, twice], ids=lambda it: it.name)
def test_a_rerun_whose_step_has_the_old_value_as_a_parameter_is_refused(site: Site, flow: Any, migrate: bool) -> None:
    """03/E-1826"""
    run, step = failed(site, flow, "x"), paid_child.name if flow is delegating else "do"
    DONE.clear()
    with pytest.raises(Conflict, match="keeps the arguments that it had, without the new what"):
        run.rerun(step, variables={"what": "y"}, migrate=migrate)
    assert not DONE
    assert run.rerun(step, variables={"what": "y"}, migrate=migrate, force=True).result(timeout=SECONDS) == "x"


@pytest.mark.parametrize(
    ("flow", "variables", "result", "is_reported"),
    [
        (folding, {"what": "y"}, "x", True),
        (deriving, {"what": "y"}, "x", True),
        (noting, {"other": "y"}, "x", True),
        (twice, {"other": "y"}, "x", True),
        (passing, {"what": "x"}, "x", True),
        (passing, {"other": "y"}, "x", False),
        (direct, {"what": "y"}, "y", False),
    ],
)
def test_a_rerun_that_may_be_right_is_started(
    site: Site, caplog: pytest.LogCaptureFixture, flow: Any, variables: dict[str, str], result: str, is_reported: bool
) -> None:
    """03/E-1824"""
    assert failed(site, flow, "x").rerun("do", variables=variables).result(timeout=SECONDS) == result
    assert ("keeps the old value" in caplog.text) == is_reported


@pytest.mark.parametrize("flow", [passing, gathering, folding, deriving], ids=lambda it: it.name)
def test_a_correction_names_the_line_that_has_taken_the_old_value(
    site: Site, caplog: pytest.LogCaptureFixture, flow: Any
) -> None:
    """03/E-1824"""
    run = failed(site, flow, "x")
    run.set_variable("what", "y")
    run.rescue()
    assert run.result(timeout=SECONDS) == "x"
    assert "What has already been taken from what in line " in caplog.text


def test_a_rerun_in_an_inlined_helper_is_reported(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-1824"""
    again = failed(site, inlining, "x").rerun(paid_child.name, variables={"what": "y"})
    assert again.result(timeout=SECONDS) == "x"
    assert "keeps the old value" in caplog.text


def test_the_check_of_a_rerun_names_the_line_that_has_taken_the_old_value(site: Site) -> None:
    """03/E-1824"""
    id = failed(site, folding, "x").wf_run_id

    def check(call: Call) -> str:
        step: NodeRunId = next(it.id for it in list_node_runs(call, id) if it.HasField("task") and it.failures)
        return rerun.check(call, rerun.plan(id, step, rerun.Options(variables={"what": VariableValue(str="y")})))

    assert "What has already been taken from what in line " in site.client._connection.fetch_with(check)
