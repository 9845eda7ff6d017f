"""Repairs stay exact where the failed step, its arguments or its child are not where they usually are."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from littlehorse._text.run_ids import run_name
from littlehorse.client import Conflict, Run, RunFailed
from littlehorse.durable import Limit, ask, each, receive, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.model import EXCEPTION, RUNNING, TASK_FAILED, RescueThreadRunRequest, SearchWfRunRequest
from littlehorse.testing import clock
from littlehorse.testing import until as eventually
from tests.durable.repaired_programs import BEGUN, DONE, DOWN, HELD, do, share
from tests.durable.test_repairs import SECONDS, failed, tasks_with
from tests.durable.waiting_server import Site, site_with

pytestmark = pytest.mark.slow


@task(timeout=timedelta(days=1), heartbeat_timeout=0)
async def lasting() -> str:
    return await do("x")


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
async def reassigning(way: str) -> Any:
    settled = changing = shared = default = ""
    settled = "x"

    async def by_settled() -> str:
        return await do(settled)

    async def by_changing() -> str:
        return await do(changing)

    async def by_shared() -> str:
        nonlocal shared
        shared = "x"
        return await do(shared)

    changing = default = copied = nested = branch = "x"

    async def by_default(what: str = default) -> str:
        return await do(what)

    async def by_copied() -> str:
        what = copied
        return await do(what)

    if way == "branch":
        work, branch = asyncio.create_task(do(branch)), ""
        return await work
    calls = {"settled": by_settled, "changing": by_changing, "shared": by_shared, "default": by_default}
    return await (calls | {"copied": by_copied, "nested": lambda: do(nested)})[way]()


@workflow
async def racing(has_sleep: bool) -> bool:
    work = asyncio.create_task(lasting())
    others = [asyncio.create_task(asyncio.sleep(3600))] * has_sleep
    await asyncio.wait([work, *others], timeout=None if has_sleep else 3600, return_when=asyncio.FIRST_COMPLETED)
    if not (is_done := work.done()):
        await do("too late")
    return is_done and work.result() == "x"


@dataclass
class Approval:
    is_given: bool


@workflow
async def approving() -> str:
    return str((await ask(Approval, group="clerks")).is_given)


@workflow
async def member(way: str) -> str:
    """Waits for something, of which `way` is the kind."""
    await do(f"{way} began")
    if way == "task":
        await do("held")
    elif way == "child":
        await member("task")
    elif way == "group":
        await asyncio.gather(do("held"), member("event"), asyncio.sleep(60))
    elif way == "tidy":
        with contextlib.suppress(ZeroDivisionError):
            await share(1, 0)
        await do("caught")
        try:
            await receive("go")
        finally:
            await share(1, 1)
    elif way == "sleep":
        await asyncio.sleep(60)
    else:
        await receive("go")
    return await do(f"{way} ended")


@workflow
async def above_tidy() -> str:
    await do("above")
    return await member("tidy")


@workflow(limits=Limit("single", running=1))
async def single() -> str:
    return await do("held")


@workflow
async def team(way: str) -> str:
    async with asyncio.TaskGroup() as group:
        group.create_task(do("x"))
        if way == "form":
            child = group.create_task(approving())
        elif way == "limit":
            child = group.create_task(single())
        else:
            child = group.create_task(above_tidy() if way == "above" else member(way))
    return child.result()


@workflow
async def throttled(slots: int) -> None:
    semaphore = asyncio.Semaphore(slots)

    async def item(name: str) -> None:
        async with semaphore:
            await do(name)
            await do(f"{name}+")

    await each(map(item, "xa"), at_once=2)


@workflow
async def paired() -> None:
    async def item(name: str) -> None:
        await do(name)
        await do(f"{name}+")

    await each(map(item, "xy"), at_once=2)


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


@task
async def undo(fails: bool = False) -> None:
    if fails:
        raise ConnectionError("cannot undo")


@workflow
async def failing_twice(way: str) -> None:
    if way == "handler":
        try:
            await do("x")
        finally:
            await undo()
            with contextlib.suppress(ConnectionError):
                await do("x")
            await share(1, 1)
    if way == "rescued":
        try:
            await do("x")
        finally:
            await do("y")
    if way == "branch":
        beside = asyncio.create_task(do("x", "late"))
        try:
            await do("x")
        finally:
            await do("late")
            await asyncio.wait([beside])
            await undo()
    with contextlib.suppress(ZeroDivisionError):
        await share(1, 0)
    await share(await share(await share(await share(1, 1), 1), 1), 1)
    for what in "abx" if way == "loop" else "x":
        try:
            await do(what)
        finally:
            with contextlib.suppress(ConnectionError):
                await undo(way == "failed undo")


@workflow
async def relapsing() -> None:
    await do("y")
    raise LHTaskException("sold-out", "nothing is left")


@workflow
async def above_relapse() -> None:
    async def guarded() -> None:
        try:
            await relapsing()
        except ConnectionError:
            return

    child = asyncio.create_task(guarded())
    await do("x")
    await child


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [enclosing, siblings, reserving_first, fleeting, raising_later, reassigning, racing]
    workflows += [approving, member, above_tidy, single, team, throttled, paired, failing_twice]
    workflows += [relapsing, above_relapse]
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


@pytest.mark.parametrize("name", ["settled", "changing", "shared", "default", "copied", "nested", "branch"])
def test_a_correction_reaches_a_call_or_says_that_it_does_not(
    site: Site, caplog: pytest.LogCaptureFixture, name: str
) -> None:
    """03/E-1823, 03/E-1824"""
    run, other = (failed(site, reassigning, name) for _ in range(2))
    run.set_variable(name, "y")
    run.rescue()
    again = other.rerun("do", variables={name: "y"})
    for it in (run, again):
        is_reported = f"Run {it.id}: What has already been taken from {name} in line " in caplog.text
        assert (it.result(timeout=SECONDS), is_reported) == (
            ("y", False) if name in ("settled", "nested") else ("x", True)
        )


def _failed_team(site: Site, way: str, is_waiting: Callable[[Run[str]], object]) -> Run[str]:
    """Returns a run whose task has failed while its child was waiting. The outage is over."""
    HELD.update(("x", "held"))
    DOWN.add("x")
    run = site.client.start(team, way)
    eventually(lambda: is_waiting(run))
    HELD.remove("x")
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    DOWN.clear()
    return run


def _open_runs(site: Site, flow: Any) -> list[Run[Any]]:
    found = site.config.stub().SearchWfRun(SearchWfRunRequest(wf_spec_name=flow.name, status=RUNNING)).results
    return [site.client.run_by_id(run_name(it)) for it in found]


def _waiting_members(site: Site) -> list[Run[Any]]:
    return [run for run in _open_runs(site, member) if any(it.subject == "go" for it in run.waits_for())]


@pytest.mark.parametrize(
    ("way", "members"),
    [("task", ""), ("event", ""), ("sleep", ""), ("child", "task"), ("group", "event"), ("limit", "")],
)
def test_a_rescue_continues_the_children_that_a_task_group_has_cancelled(site: Site, way: str, members: str) -> None:
    """03/E-1820"""
    has_event, has_task = "event" in (way, members), way not in ("event", "sleep")
    run = _failed_team(
        site,
        way,
        lambda _: (
            ("held" in BEGUN if has_task else f"{way} began" in DONE) and (not has_event or _waiting_members(site))
        ),
    )
    assert not _open_runs(site, member)
    run.rescue()
    if has_event:
        eventually(lambda: _waiting_members(site))[0].send_event("go")
    clock.skip(site.server.address, timedelta(minutes=2), SECONDS)
    assert run.result(timeout=SECONDS) == ("held" if way == "limit" else f"{way} ended")
    steps = [f"{it} {step}" for it in (way, members) if it not in ("", "limit") for step in ("began", "ended")]
    assert sorted(DONE) == sorted(["x", *steps, *["held"] * has_task])


def test_the_user_task_of_a_continued_child_has_its_owner(site: Site) -> None:
    """03/E-1820"""

    def open_tasks() -> list[Any]:
        return [it for child in _open_runs(site, approving) for it in child.user_tasks() if it.is_open]

    run = _failed_team(site, "form", lambda _: [it.claim("ann") for it in open_tasks()])
    assert not open_tasks()
    run.rescue()
    [user_task] = eventually(open_tasks)
    assert user_task.user == "ann"
    user_task.complete("ann", {"is_given": True})
    assert run.result(timeout=SECONDS) == "True"


@pytest.mark.parametrize(("way", "steps"), [("tidy", "member, share"), ("above", "above.tidy, member, share")])
def test_a_refusal_names_the_cleanup_of_a_cancelled_child(site: Site, way: str, steps: str) -> None:
    """03/E-1821"""
    with pytest.raises(Conflict, match=f"has begun or cancelled {steps}, which"):
        _failed_team(site, way, lambda _: _waiting_members(site)).rescue()


@pytest.mark.parametrize("way", ["later", "loop", "failed undo", "handler", "branch"])
def test_a_refusal_names_the_steps_since_the_failure_that_has_ended_the_run(site: Site, way: str) -> None:
    """03/E-1963"""
    steps = {"handler": "undo, do, share", "branch": "do, undo"}.get(way, "undo")
    with pytest.raises(Conflict, match=f"has begun or cancelled {steps}, which"):
        failed(site, failing_twice, way).rescue()


def test_a_refusal_names_a_cleanup_that_was_rescued(site: Site) -> None:
    """03/E-1963"""
    run = failed(site, failing_twice, "rescued", down="xy")
    run.rescue()
    assert (run.wait(SECONDS), DONE) == ("ERROR", ["y"])
    with pytest.raises(Conflict, match="has begun or cancelled do, which"):
        run.rescue()


def test_a_parent_gets_the_latest_failure_of_a_rescued_child(site: Site) -> None:
    """03/E-1964"""
    HELD.add("x")
    DOWN.update("xy")
    run, stub = site.client.start(above_relapse), site.config.stub()
    search = SearchWfRunRequest(wf_spec_name=relapsing.name, parent_wf_run_id=run.wf_run_id, status="ERROR")
    [child] = eventually(lambda: stub.SearchWfRun(search).results)
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=child))
    eventually(lambda: stub.GetWfRun(child).status == EXCEPTION)
    run.rescue()
    with pytest.raises(RunFailed, match="nothing is left"):
        run.result(timeout=SECONDS)


@pytest.mark.parametrize("has_sleep", [False, True])
def test_an_expired_timeout_limits_the_retry_of_a_task_with_rivals(site: Site, has_sleep: bool) -> None:
    """03/E-1822: it begins again with the rescue."""
    run = failed(site, racing, has_sleep)
    clock.skip(site.server.address, timedelta(hours=2), None)
    HELD.add("x")
    run.rescue()
    eventually(lambda: BEGUN.count("x") == 2)
    clock.skip(site.server.address, timedelta(minutes=59), None)
    assert run.status() == "RUNNING"
    clock.skip(site.server.address, timedelta(minutes=2), None)
    eventually(lambda: "too late" in DONE)
    HELD.clear()
    assert run.result(timeout=SECONDS) is False


def test_a_semaphore_in_each_is_no_handler(site: Site) -> None:
    """03/E-1825: unless its release lets another call begin."""
    HELD.add("a")
    DOWN.add("x")
    run = site.client.start(throttled, 2)
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 1)
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    run.result(timeout=SECONDS)
    assert sorted(DONE) == ["a", "a+", "x", "x+"]
    with pytest.raises(Conflict, match=r"has begun or cancelled do \(2 calls\), which"):
        failed(site, throttled, 1).rescue()


@pytest.mark.parametrize("repair", ["rescue", "rerun"])
@pytest.mark.parametrize(("down", "slow"), ["xy", "yx"])
def test_a_call_of_each_that_fails_again_waits_for_the_other_retry(
    site: Site, repair: str, down: str, slow: str
) -> None:
    """03/E-1912"""
    HELD.add("y")
    DOWN.update("xy")
    run = site.client.start(paired)
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 1)
    HELD.clear()
    with pytest.raises(RunFailed, match="cannot x"):
        run.result(timeout=SECONDS)
    HELD.add(slow)
    DOWN.remove(slow)
    if repair == "rescue":
        run.rescue()
    else:
        run = run.rerun("do")
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 3)
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    run.result(timeout=SECONDS)
    assert sorted(DONE) == ["x", "x+", "y", "y+"]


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
