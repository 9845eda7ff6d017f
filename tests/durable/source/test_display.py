"""People see the source of a Python workflow, and no generated name."""

from __future__ import annotations

import asyncio
import json
import pickle
import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse._definitions.spec_extensions import TASK_FRAMES
from littlehorse._runs.fallback.tracebacks import with_frames
from littlehorse._runs.story.program import Frame
from littlehorse._web.in_process import Dashboard, serve
from littlehorse.client import Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.model import GetLatestWfSpecRequest
from littlehorse.testing import Server
from tests.durable.source.conftest import CARD, Lh, Runs, line_of, start
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import Browser, wait_until_loaded

FILE = "tests/durable/source/shop.py"
# Fields of the dashboard's views that identify nodes, threads and queues. No page displays them.
KEYS = {"node", "to", "thread", "queue", "taskDef"}


@pytest.fixture(scope="module")
def dashboard(server: Server) -> Iterator[Dashboard]:
    """The dashboard of the server."""
    served = serve("127.0.0.1:0", server.address)
    assert served is not None
    yield served
    served.close()


def generated_names() -> re.Pattern[str]:
    """Matches each name of the deployed WfSpecs that is no word of the source."""
    names = {"INTERNAL", "@activation"}
    with LHConfig() as config:
        for name in ("checkout", "payment"):
            threads = config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name=name)).thread_specs
            names |= {node for thread in threads.values() for node in thread.nodes}
            variables = (it.var_def.name for thread in threads.values() for it in thread.variable_defs)
            names |= {name for name in (*threads, *variables) if name.startswith("_")}
    assert len(names) > 15
    return re.compile("|".join(rf"(?<!\w){re.escape(name)}" for name in sorted(names)))


def marked(text: str) -> dict[int, str]:
    """Returns the marks of the source that `lh runs describe` prints, by line."""
    return {int(line): mark for line, mark in re.findall(r"^> +(\d+) .* <- (.*)$", text, re.MULTILINE)}


def frames(traceback: str) -> list[tuple[int, str]]:
    """Returns line and function of each frame in the shop."""
    return [(int(line), name) for line, name in re.findall(rf'{FILE}", line (\d+), in (\w+)', traceback)]


def test_describe_shows_where_each_thread_stands(runs: Runs, lh: Lh) -> None:
    """In the workflow and in its helper, with the variables. A masked one stays masked."""
    text = lh(f"runs describe {runs.waiting.id}").out
    assert f"checkout in {FILE}" in text
    assert f"pay in {FILE}" in text
    assert marked(text) == {
        line_of("asyncio.gather"): "running",
        line_of('receive("approved")'): "running",
    }
    for variable in ("card = *****", "share = 1", '"CUP reserved"'):
        assert variable in text
    assert CARD not in text
    assert re.search(rf'reserve\(item="CUP"\) → "CUP reserved" .* line {line_of("item.upper")}', text)
    assert marked(lh(f"runs describe {runs.completed.id}").out) == {}


def test_a_traceback_leads_into_the_task(runs: Runs, lh: Lh, dashboard: Dashboard) -> None:
    """Through `finally`, a branch, a helper and a child workflow; the same in client, command line and dashboard."""
    with pytest.raises(RunFailed) as failure:
        runs.failed.result()
    traceback = failure.value.traceback
    assert frames(traceback) == [
        (line_of("asyncio.gather"), "checkout"),
        (line_of("await payment"), "pay"),
        (line_of("await charge"), "payment"),
        (line_of("raise ConnectionError"), "charge"),
    ]
    assert traceback.endswith("\nConnectionError: the bank does not answer")
    assert pickle.loads(pickle.dumps(failure.value)).__notes__ == [traceback]
    text = lh(f"runs describe {runs.failed.id}").out
    assert traceback in text
    assert set(marked(text)) == {line_of("asyncio.gather"), line_of("await payment")}
    assert Browser(dashboard.url).view("run", id=runs.failed.id)["traceback"] == traceback


def test_an_error_of_the_workflow_has_its_line(runs: Runs) -> None:
    """Also if that line has no step."""
    with pytest.raises(RunFailed, match=f"it failed at checkout, line {line_of('price // parts')}") as failure:
        runs.broken.result()
    assert frames(failure.value.traceback) == [(line_of("price // parts"), "checkout")]
    assert failure.value.traceback.splitlines()[-1].startswith("ZeroDivisionError: ")


def test_a_raise_keeps_its_line_through_finally(client: Client, runs: Runs, lh: Lh) -> None:
    """So does the place of a cancellation."""
    with pytest.raises(RunFailed) as failure:
        start(client, -1).result()
    assert frames(failure.value.traceback) == [(line_of("raise ValueError"), "checkout")]
    assert failure.value.traceback.endswith("\nValueError: -1 is no price")
    assert f"cancelled at approved, line {line_of('await receive')}" in runs.cancelled.explain()
    assert set(marked(lh(f"runs describe {runs.cancelled.id}").out)) == set(map(line_of, ("gather", "await receive")))


def test_a_rerun_is_advised_after_a_cleanup(runs: Runs, lh: Lh) -> None:
    """A rescue cannot undo the task of `finally`, so the operator must force it."""
    *_, reason, advice, forced = lh(f"runs describe {runs.failed.id}").out.strip().splitlines()
    assert "which a rescue cannot undo" in reason
    assert advice.endswith(f"lh runs rerun {runs.failed.id} --from STEP")
    assert forced.endswith(f"lh runs rescue {runs.failed.id} --force")


def test_the_causes_of_an_exception_come_before_the_workflow() -> None:
    """As Python prints them."""
    begin = "Traceback (most recent call last):"
    cause = f'{begin}\n  File "a.py", line 1, in f\nKeyError: 1\n\nDuring handling:\n\n'
    text = with_frames(
        "TASK_FAILURE", f'{cause}{begin}\n  File "a.py", line 3, in f\nOSError', [Frame("w", "w.py", 7, "f()")]
    )
    assert text == f'{cause}{begin}\n  File "w.py", line 7, in w\n    f()\n  File "a.py", line 3, in f\nOSError'


def displayed(view: Any) -> Any:
    """Returns a view without its keys. What has a title is displayed by that."""
    if isinstance(view, dict):
        return {k: displayed(v) for k, v in view.items() if k not in KEYS and not (k == "name" and "title" in view)}
    return [displayed(it) for it in view] if isinstance(view, list) else view


def texts(runs: Runs, client: Client, lh: Lh, browser: Browser) -> Iterator[tuple[str, str]]:
    """Yields each place where people look, and what it shows."""
    commands = ["get wf-spec checkout", "search wf-run checkout", "run checkout --var no=1"]
    commands += ["run checkout --var items=[] --var price=1 --var parts=0 --follow"]
    views: list[tuple[str, dict[str, str]]] = [("now", {}), ("runs", {"workflow": "checkout"})]
    views += [(name, {"name": "checkout"}) for name in ("workflow", "steps")]
    for run in vars(runs).values():
        commands += [f"{it} {run.id}" for it in ("runs describe", "runs describe --all", "get wf-run")]
        commands += [f"list node-runs {run.id}", f"list variables {run.id}", f"runs diff {run.id} {runs.completed.id}"]
        commands += [f"runs rerun {run.id} --from nothing", f"variables set {run.id} nothing 1"]
        views += [(name, {"id": run.id}) for name in ("run", "text", "calls", "inputs")]
        views += [("compare", {"one": run.id, "other": runs.completed.id})]
        for thread in run.story().threads if run in (runs.failed, runs.huge) else ():
            for step in (it for it in thread.steps if not it.passes_on):
                commands += [f"get node-run {run.id}/{thread.number}/{step.position}"]
                place = {"id": run.id, "thread": str(thread.number), "position": str(step.position)}
                views += [("step", place), ("moment", place)]
        yield f"explain {run.id}", run.explain()
        if run is not runs.waiting:
            yield f"follow {run.id}", str(list(run.follow()))
    # Notifications name the causes that the server counts.
    with LHConfig() as config:
        counts = rpc_on(config.channel(), "CountWfRuns")(CountWfRunsRequest(wf_spec="checkout", by_cause=True))
    assert counts.failures
    yield "causes", str(list(counts.failures))
    for command in commands:
        result = lh(command)
        yield f"lh {command}", result.out + result.err
    for name, fields in views:
        yield f"view {name} {fields}", json.dumps(displayed(browser.view(name, **fields)))


def test_no_generated_name_is_shown(runs: Runs, client: Client, lh: Lh, dashboard: Dashboard) -> None:
    """Of a temporary variable, a node or a thread; nor a masked value."""
    names = generated_names()
    found = {
        place: sorted(set(names.findall(text)) | ({CARD} if CARD in text else set()))
        for place, text in texts(runs, client, lh, Browser(dashboard.url))
    }
    assert {place: shown for place, shown in found.items() if shown} == {}


@pytest.mark.slow
def test_the_page_of_a_run_shows_its_source(runs: Runs, dashboard: Dashboard) -> None:
    """As text, with a button for each executed line. No view of the page has a generated name."""
    names = generated_names()
    with chromium() as browser:
        page = browser.new_page()
        page.goto(f"{dashboard.url}#/run?id={runs.waiting.id}&view=source")
        source = page.get_by_role("group", name="Source")
        source.get_by_text("Its source has <b>markup</b>.").wait_for()
        assert source.get_by_role("button", name='receive("approved")').inner_text().endswith(" running")
        source.get_by_role("button", name="item.upper()").click()
        page.locator(".panel").get_by_text("TEA reserved").wait_for()

        views = ("source", "diagram", "calls", "steps", "text")
        addresses = [f"run?id={run.id}&view={view}" for run in (runs.waiting, runs.failed) for view in views]
        for address in (*addresses, "workflow?name=checkout", "workflow?name=checkout&view=source", "now"):
            page.goto("about:blank")
            page.goto(f"{dashboard.url}#/{address}")
            wait_until_loaded(page)
            assert names.findall(page.locator("main").aria_snapshot()) == [], address


def require_stock(item: str) -> None:
    """Raises a business exception."""
    raise LHTaskException("sold-out", f"no {item}")


@task
def pick(item: str) -> None:
    """Runs in a thread."""
    require_stock(item)


@workflow
async def picking(item: str) -> None:
    """Passes the exception through `finally`."""
    try:
        await pick(item)
    finally:
        item = ""


@workflow
async def order(item: str) -> None:
    """Gets the exception from a child in a branch."""
    await asyncio.gather(picking(item), asyncio.sleep(0))


def test_the_traceback_of_a_business_exception_leads_into_the_task(client: Client, lh: Lh, server: Server) -> None:
    """04/TW-57b: it has no frame of the worker, and is no attribute of the exception."""
    loop, workers = EventLoopThread(), server.workers(order)
    loop.run(workers.__aenter__())
    try:
        run = client.start(order, "tea")
        with pytest.raises(RunFailed) as failure:
            run.result(timeout=DEADLINE_SECONDS)
    finally:
        loop.run(workers.__aexit__(None, None, None))
        loop.close()
    traceback = failure.value.traceback
    assert re.findall(r", in (\S+)", traceback) == ["order", "picking", "pick", "require_stock"]
    assert traceback.endswith('f"no {item}")\nsold-out: no tea')
    assert all(name.isidentifier() for name in failure.value.fields)
    text = lh(f"runs describe {run.id}").out
    assert traceback in text
    assert TASK_FRAMES not in text


class RoomTaken(Exception):
    """A technical error for the server."""


@task
def book_room(number: int) -> int:
    """Has only even rooms."""
    if number % 2:
        raise RoomTaken(f"room {number}")
    return number


async def decline() -> int:
    """Raises without a step."""
    raise RoomTaken("no room")


def same_day(moment: datetime) -> datetime:
    """A plain function."""
    return moment


@workflow
async def appointment(starts: datetime, data: dict[str, Any]) -> str:
    """Has values that are stored with their types, and branches whose exceptions are collected."""
    local = starts.astimezone(ZoneInfo("Europe/Berlin"))
    due = (local + timedelta(days=14)).astimezone(UTC)
    mixed = [same_day(due), Decimal("1.50"), (1, "a"), {2: iter([3])}]
    outcomes = await asyncio.gather(book_room(2), decline(), return_exceptions=True)
    try:
        async with asyncio.TaskGroup() as group:
            room = group.create_task(book_room(1))
        room.result()
    except ExceptionGroup as errors:
        kept = errors
    return f"{len(mixed)} {len(outcomes)} {kept}"


def test_values_and_branches_are_shown_as_python_has_them(
    client: Client, lh: Lh, server: Server, dashboard: Dashboard
) -> None:
    """Data of the user that resembles a stored form stays as it is. A job names its task, not its node."""
    loop, workers = EventLoopThread(), server.workers(appointment)
    loop.run(workers.__aenter__())
    try:
        run = client.start(appointment, datetime(2027, 3, 20, 8, tzinfo=UTC), {"$task": "mine", "classes": [1]})
        run.result(timeout=DEADLINE_SECONDS)
        with pytest.raises(RunFailed, match="it failed at book-room: "):
            client.run_task(book_room, 1).result(timeout=DEADLINE_SECONDS)
    finally:
        loop.run(workers.__aexit__(None, None, None))
        loop.close()
    text = lh(f"runs describe {run.id}").out
    for shown in (
        "local = 2027-03-20T09:00:00+01:00",
        "due = 2027-04-03T07:00:00+00:00",
        'mixed = ["2027-04-03T07:00:00+00:00","1.50",[1,"a"],{"2":"<list_iterator>"}]',
        'data = {"$task":"mine","classes":[1]}',
        'outcomes = [2,"RoomTaken: no room"]',
        "kept = ExceptionGroup: unhandled errors in a TaskGroup",
        "decline  failed",
        "book-room(number=1)  failed",
        "RoomTaken: room 1",
    ):
        assert shown in text, text
    view = Browser(dashboard.url).view("run", id=run.id)
    assert [thread["status"] for thread in view["threads"]] == ["COMPLETED", "EXCEPTION", "COMPLETED", "ERROR"]
    raw = [lh(it).out for it in (f"list variables {run.id}", f"get variable {run.id}/0/local")]
    assert all("2027-03-20T09:00:00+01:00" in it for it in raw)
    everything = "\n".join([text, json.dumps(view), *raw, lh(f"list task-runs {run.id}").out])
    assert not re.search(r"\$python|\$exception|waits for thread [23].*COMPLETED", everything)
