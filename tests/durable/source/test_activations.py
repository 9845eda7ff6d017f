"""People see the steps of a workflow, and its activations only where they explain something."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from queue import SimpleQueue

import pytest

from littlehorse._runs.story.program import program_of
from littlehorse._web.in_process import serve
from littlehorse.client import Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, on, receive, until, workflow
from littlehorse.durable.compiler import compile_workflow
from littlehorse.model import PollTaskRequest, ReportTaskRun, TaskStatus
from littlehorse.testing import Server
from tests.durable.paused_handlers import dismiss_when_failed
from tests.durable.source import shop
from tests.durable.source.conftest import Lh
from tests.durable.source.shop import payment, reserve
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.diagram.geometry import boxes


async def book(item: str) -> str:
    """A helper."""
    return await reserve(item)


@workflow
async def twice() -> None:
    """Calls a helper from two places, under a timeout that does not expire, and then has a long loop."""
    async with asyncio.timeout(3600):
        await book("first")
    await book("second")
    for number in range(20):
        await reserve(str(number))


@workflow
async def sharing() -> int:
    """Has a handler that may fail."""
    share = 0

    @on("parts")
    def divide(parts: int) -> None:
        nonlocal share
        share = 100 // parts

    await until(lambda: share > 0)
    return share


@workflow
async def grouped() -> str:
    """Fails because the child run of a branch has."""

    async def settle() -> str:
        return await payment(500)

    async with asyncio.TaskGroup() as group:
        paid = group.create_task(settle())
    return paid.result()


@workflow(masked=["pin"])
async def guarded(pin: str) -> None:
    """Raises an exception with a masked value."""
    raise ValueError(f"{pin} is wrong")


@workflow
async def unserved(word: str) -> None:
    """Needs a worker at once."""
    await receive("answered", key="-".join(sorted(word)))


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client of the server, while the workers run."""
    loop, workers = EventLoopThread(), server.workers(twice, sharing, grouped, guarded)
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def test_a_source_has_the_role_of_each_step() -> None:
    """03/E-1144: nothing has to read it from a name."""
    roles = set()
    for definition in (twice, sharing, grouped):
        program = program_of(compile_workflow(definition).source)
        assert program is not None
        placed = (it for it in program.steps if program.frames_of("entrypoint", it))
        roles |= {(name.split("-")[1], program.steps[name].role) for name in placed}
    assert {("reserve", ""), ("timeout", "deadline"), ("parts", "handler"), ("until", "condition")} <= roles
    assert ("TaskGroup", "join") in roles


def test_an_indented_workflow_has_its_parameters() -> None:
    """Also if one of its lines has less indentation than its first."""

    @workflow
    async def letter(name: str) -> str:
        return f"""Dear {name},
thank you."""

    program = program_of(compile_workflow(letter).source)
    assert program is not None
    assert program.parameters() == {"name"}


def test_steps_have_their_call_paths_and_loops_are_folded(client: Client, lh: Lh, server: Server) -> None:
    """03/E-1140: the two calls of the helper have one node, and each its own lines and its own box."""
    run = client.start(twice)
    run.result(timeout=DEADLINE_SECONDS)
    [thread] = run.story().threads
    calls = [[it.text for it in step.frames] for step in thread.steps if not step.passes_on][:2]
    assert calls == [[f'await book("{it}")', "return await reserve(item)"] for it in ("first", "second")]
    text, whole = (lh(f"runs describe {run.id} {option}").out for option in ("", "--all"))
    assert re.search(r"─ for .*  20 × reserve  .*  line \d+$", text, re.MULTILINE), text
    assert re.search(r"^Code +\d+ activations took .*, of which .* in workers$", text, re.MULTILINE)
    assert [(it.count("─ reserve("), it.count("─ book ")) for it in (text, whole)] == [(22, 2), (22, 2)]
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    try:
        diagram = Browser(dashboard.url).view("diagram", id=run.id)
    finally:
        dashboard.close()
    cards = boxes(diagram, "reserve")
    assert [(it["visits"], it["hasTimeout"]) for it in cards] == [(1, True), (1, False), (20, False)]


def test_the_exception_of_a_handler_is_shown(client: Client, lh: Lh) -> None:
    """03/E-1142: it does not fail the run."""
    run = client.start(sharing)
    for parts in (0, 4):
        run.send_event("parts", parts)
    dismiss_when_failed(run)
    assert run.result(timeout=DEADLINE_SECONDS) == 25
    text = lh(f"runs describe {run.id}").out
    assert re.search(r"─ divide  failed.*\n.*ZeroDivisionError\(", text), text
    assert (text.count("─ on parts"), text.count("─ until"), text.count("cancelled")) == (2, 1, 0), text


def test_a_rescue_finds_the_child_behind_a_group(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1140: the exception of the run is another one than that of its origin."""
    run = client.start(grouped)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    assert [(it.title, it.shown_status) for it in run.story().threads] == [("grouped", "ERROR"), ("settle", "ERROR")]
    monkeypatch.setitem(shop.BANK, "is_down", False)
    run.rescue()
    assert run.result(timeout=DEADLINE_SECONDS) == "receipt 500"


def test_a_masked_exception_keeps_its_line(client: Client) -> None:
    """03/E-1141: a line has no value."""
    with pytest.raises(RunFailed, match=r"it failed at guarded, line \d+: ValueError: \*{5}") as failure:
        client.start(guarded, "4711").result(timeout=DEADLINE_SECONDS)
    assert 'raise ValueError(f"{pin} is wrong")' in failure.value.traceback
    assert failure.value.fields == {}


def test_a_run_says_why_its_code_is_not_executed(client: Client, lh: Lh) -> None:
    """At first it has no worker, and then one that hands it back."""
    deploy(unserved)
    run = client.start(unserved, "tea")
    eventually(lambda: "no worker polls the workflow unserved: run `lh work`" in run.explain(), "it has no worker")
    assert [(it.subject, it.task_def) for it in run.waits_for()] == [("unserved", "unserved-python-step")]
    assert "python-step" not in lh(f"runs describe {run.id}").out + lh(f"task-runs list {run.id}").out
    with LHConfig() as config:
        polls = SimpleQueue[PollTaskRequest]()
        polls.put(PollTaskRequest(task_def_id={"name": "unserved-python-step"}, client_id="stranger"))
        stream = config.stub().PollTask(iter(polls.get, None))
        task = next(stream).result
        report = ReportTaskRun(task_run_id=task.task_run_id, status=TaskStatus.TASK_FAILED)
        report.time.GetCurrentTime()
        report.error.message = "set LHC_CODE_KEY"
        config.stub().ReportTask(report)
        stream.cancel()
    eventually(lambda: "no worker could continue unserved: set LHC_CODE_KEY" in run.explain(), "it has the reason")
