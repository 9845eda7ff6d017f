"""Starts say what happens if their key is in use, may be delayed, and may carry an event."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest

from littlehorse import create_external_event_def, create_workflow_spec
from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, Client, Conflict, InvalidRequest, Limit, NotFound, Run, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import on, receive, send_event, task, workflow
from littlehorse.model import WorkflowRetentionPolicy
from littlehorse.testing import Server, async_until, until
from littlehorse.workflow import Workflow, WorkflowThread
from tests.web.api.conftest import ok, serving


def inbox(thread: WorkflowThread) -> None:
    """Returns the content of one event. It fails without one within an hour, or for the content 0."""
    thread.declare_str("note", "")
    thread.declare_str("secret", "").masked()
    number = thread.declare_int("number")
    number.assign(thread.wait_for_event("number", timeout=3600))
    thread.do_if(number.is_equal_to(0), lambda body: body.fail("zero", "it is zero"))
    thread.complete(number)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    """A client of a server with `inbox`, and with `brief`, whose runs are kept for a minute."""
    with LHConfig() as config, Client(config) as client:
        create_external_event_def("number", config)
        create_workflow_spec(Workflow("inbox", inbox), config)
        retention = WorkflowRetentionPolicy(seconds_after_wf_termination=60)
        create_workflow_spec(Workflow("brief", inbox).with_retention_policy(retention), config)
        yield client


def run_in(state: str, client: Client, server: Server, key: str) -> Run:
    """Returns a run that was started without options, and is in this state."""
    run = client.start("inbox", key=key)
    if state == "HALTED":
        run.stop()
    elif state == "ERROR":
        server.skip(timedelta(seconds=3601))
    elif state != "RUNNING":
        run.send_event("number", int(state == "COMPLETED"))
    assert run.status() == state
    return run


def test_each_option_in_each_state(client: Client, lh_server: Server) -> None:
    """03/E-1660, E-1661, E-1662: the earlier run stays visible, and the key leads to the latest one."""
    cases: list[tuple[str, dict[str, Any], str]] = [
        ("RUNNING", {"if_ended": "start"}, "other inputs"),
        ("RUNNING", {"if_open": "join", "if_ended": "start"}, "old"),
        ("RUNNING", {"if_open": "refuse"}, "refused"),
        ("RUNNING", {"if_open": "replace"}, "new"),
        ("HALTED", {"if_open": "join", "if_ended": "start"}, "old"),
        ("HALTED", {"if_open": "replace"}, "new"),
        ("COMPLETED", {"if_open": "replace", "if_ended": "join"}, "old"),
        ("COMPLETED", {"if_open": "join"}, "other inputs"),
        ("COMPLETED", {"if_open": "refuse", "if_ended": "start-if-failed"}, "other inputs"),
        ("COMPLETED", {"if_ended": "start"}, "new"),
        ("EXCEPTION", {"if_ended": "start-if-failed"}, "new"),
        ("ERROR", {"if_open": "refuse", "if_ended": "join"}, "old"),
        ("ERROR", {"if_ended": "start-if-failed"}, "new"),
    ]
    for number, (state, options, expected) in enumerate(cases):
        old = run_in(state, client, lh_server, key := f"order {number}")
        start = client.workflow("inbox", key=key, **options)
        if expected == "refused":
            with pytest.raises(Conflict, match=r"is in use: .* has not ended"):
                start()
            continue
        if expected == "other inputs":
            with pytest.raises(InvalidRequest, match="other inputs"):
                start(note="second")
            assert start().id == old.id
            continue
        run = start(note="second", secret="swordfish")
        assert (run.is_new, run.id != old.id) == (expected == "new",) * 2, (state, options)
        joining = client.workflow("inbox", key=key, if_open="join", if_ended="join")
        assert joining().id == client.start_many([joining.prepare()])[0].id == run.id
        assert client.run(key).variable("note") == ("second" if run.is_new else "")
        assert old.status() == ("EXCEPTION" if run.is_new and "if_open" in options else state)
        assert not run.is_new or run.variable("secret") == "*****"
    assert len(list(client.runs("inbox"))) == len(cases) + 5


def test_a_repeated_or_invalid_start_changes_nothing(client: Client) -> None:
    """03/E-1662, E-1663."""
    first, second, third = (client.workflow("inbox", key="k", if_open="replace", request_id=it) for it in range(3))
    ids = [start().id for start in (first, second, third)]
    assert [(run.id, run.is_new) for run in (second(), first(), third())] == [(ids[at], True) for at in (1, 0, 2)]
    with pytest.raises(RunFailed, match=f"replaced at number by a newer run: {ids[1]}") as failure:
        client.run_by_id("k").result()
    assert failure.value.name == "replaced"
    replace = client.workflow("inbox", key="k", if_open="replace")
    with pytest.raises(InvalidRequest, match="unknown"):
        replace(unknown=1)
    with pytest.raises(InvalidRequest, match="nothing does not exist"):
        replace.prepare().start_with_event("nothing")
    with pytest.raises(Conflict, match="belongs to a run of inbox"):
        client.workflow("brief", key="k", if_open="replace")()
    assert [run.id for run in client.runs("inbox", status="RUNNING")] == ids[2:]
    mistakes: list[tuple[dict[str, Any], str]] = [
        ({"if_open": "replace"}, "needs a key"),
        ({"key": "k", "if_ended": "again"}, "give one of return, join, start, start-if-failed"),
        ({"delay": float("nan")}, "0 or more"),
        ({"if_opened": "refuse"}, "not an option"),
    ]
    for options, reason in mistakes:
        with pytest.raises((TypeError, ValueError), match=reason):
            client.workflow("inbox", **options)


def test_a_rescue_or_a_rerun_never_works_beside_a_later_run(client: Client, lh_server: Server) -> None:
    """03/E-1664."""
    followed, rescued, rerun = (run_in("ERROR", client, lh_server, key) for key in ("followed", "rescued", "rerun"))

    def again(key: str) -> Run:
        return client.workflow("inbox", key=key, if_ended="start-if-failed")()

    assert again("followed").is_new
    for repair in (followed.rescue, lambda: followed.rerun("0:1")):
        with pytest.raises(Conflict, match=r"The run \S+ has taken over"):
            repair()
    with pytest.raises(Conflict, match="has ended"):
        followed.send_event("number", 1)
    assert rescued.send_event("number", 1).is_lost is False
    rescued.rescue()
    assert (again("rescued").id, rescued.result()) == ("rescued", 1)
    successor = rerun.rerun("0:1")
    assert again("rerun").id == successor.id
    successor.send_event("number", 0)
    assert again("rerun").is_new


def test_a_key_outlives_its_first_run_and_is_freed_with_its_latest(client: Client, lh_server: Server) -> None:
    """03/E-1661. 09/E-1881: the events of a deleted run do not reach the next one with its id."""
    first, second = (client.workflow("brief", key="k", if_open="replace")() for _ in range(2))
    lh_server.skip(timedelta(seconds=61))
    with pytest.raises(NotFound):
        first.status()
    assert client.start("brief", key="k").id == second.id
    assert client.run("k").send_event("number", 7).runs == (second.id,)
    assert [run.result() for run in client.as_completed([client.run("k")])] == [7]
    lh_server.skip(timedelta(seconds=61))
    with pytest.raises(NotFound, match="was deleted"):
        first.send_event("number", 8)
    third = client.start("brief", key="k")
    assert (third.id, third.is_new) == ("k", True)
    assert first.send_event("number", 8, if_missing="keep").is_lost
    assert third.send_event("number", 9).is_taken
    assert third.result() == 9


def test_a_rerun_has_the_key_at_every_entrance_and_after_retention(client: Client, lh_server: Server) -> None:
    """03/E-1669."""
    origins = [client.start("brief", key=key) for key in ("k", "done")]
    for origin in origins:
        origin.cancel()
    rerun, done = (origin.rerun("0:1") for origin in origins)
    assert (client.run("k").status(), client.start("brief", key="k").id) == ("RUNNING", rerun.id)
    assert client.run("done").send_event("number", 1).runs == (done.id,)
    origins[1].delete()
    assert client.start("brief", key="done").is_new
    lh_server.skip(timedelta(seconds=61))
    with pytest.raises(NotFound):
        origins[0].status()
    with pytest.raises(Conflict, match=rerun.id):
        client.workflow("brief", key="k", if_open="refuse", if_ended="start")()


def test_a_start_with_an_event_inherits_queued_events(client: Client, lh_server: Server) -> None:
    """03/E-1670: their senders learn that they were taken, also by a rerun."""
    failed, rerun = (run_in("ERROR", client, lh_server, key) for key in ("failed", "rerun"))
    queue = {key: client.workflow("inbox", key=key, if_ended="return").prepare() for key in ("failed", "rerun")}
    for start in queue.values():
        assert start.start_with_event("number", 1, event_id="a")[1].is_lost is False
    with pytest.raises(Conflict, match="will never take"):  # the inherited event ends the new run
        client.workflow("inbox", key="failed").prepare().start_with_event("number", 2)
    heirs = client.start("inbox", key="failed"), rerun.rerun("0:1")
    for old, heir in zip((failed, rerun), heirs, strict=True):
        assert heir.result() == 1
        for sent in (
            queue[old.id].start_with_event("number", 1, event_id="a")[1],
            old.send_event("number", 1, event_id="a"),
        ):
            assert (sent.is_taken, sent.is_lost, sent.runs) == (True, False, (heir.id,))


def test_a_later_run_takes_over_from_the_children_too(client: Client, lh_server: Server) -> None:
    """03/E-1664."""

    def parent(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf("inbox", {}))

    with LHConfig() as config:
        create_workflow_spec(Workflow("parent", parent), config)
    client.start("parent", key="k")
    lh_server.skip(timedelta(seconds=3601))
    (child,) = until(lambda: list(client.runs("inbox", status="ERROR")))
    assert client.workflow("parent", key="k", if_ended="start")().is_new
    with pytest.raises(Conflict, match="has ended"):
        child.send_event("number", 1)


def test_an_event_starts_a_run_if_necessary(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-1665, E-1666, E-1885."""
    start = client.workflow("inbox", key="k").prepare()
    first, sent = start.start_with_event("number", 1, event_id="a")
    assert (first.is_new, bool(sent), sent.is_taken, sent.is_lost, first.result()) == (True, True, True, False, 1)
    waiting = client.workflow("inbox", key="k", if_ended="start")()
    second, sent = start.start_with_event("number", 2, event_id="b")
    assert (second.id, second.is_new, sent.runs, second.result()) == (waiting.id, False, (second.id,), 2)
    for event_id, run in (("a", first), ("b", second)):
        with pytest.raises(InvalidRequest, match="other content"):
            start.start_with_event("number", 3, event_id=event_id)
        found, sent = start.start_with_event("number", run.result(), event_id=event_id)
        assert (found.id, bool(sent), sent.is_taken) == (run.id, False, True)
    assert not caplog.records
    with pytest.raises(Conflict, match="will never take the event number"):
        client.workflow("inbox", key="k", if_ended="return").prepare().start_with_event("number", 4)
    assert client.run("k").send_event("number", 5, if_missing="keep").is_lost
    assert client.run("missing").send_event("number", 6, if_missing="keep").is_lost is None


def test_a_delayed_run_waits_without_a_permit(client: Client, lh_server: Server) -> None:
    """03/E-1667: it can get events, and be stopped, replaced or cancelled meanwhile."""
    client.put_limit(Limit("one", workflow="inbox", running=1, when_full="refuse"))
    later = client.workflow("inbox", key="k", if_open="replace", delay=timedelta(minutes=10))
    replaced, (run, sent) = later(), later.prepare().start_with_event("number", 1)
    stopped = client.workflow("brief", delay=60)()
    stopped.stop()
    assert (replaced.status(), run.status(), sent.is_taken, sent.is_lost) == ("EXCEPTION", "STARTING", False, False)
    assert "its start is delayed until" in run.explain()
    other = client.workflow("inbox", key="other", if_open="refuse")()
    with pytest.raises(Conflict, match="limit one"):
        client.workflow("inbox", key="refused", if_open="refuse")()
    lh_server.skip(timedelta(seconds=601))
    assert ([it.kind for it in run.waits_for()], stopped.status()) == (["turn"], "HALTED")
    stopped.resume()
    other.cancel()
    assert (run.result(timeout=30), stopped.send_event("number", 1).is_taken) == (1, True)


def test_lh_has_the_options(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-1660."""

    def lh(command: str, exit_code: int = 0) -> str:
        assert main(command.split()) == exit_code
        return "".join(capsys.readouterr())

    lh("runs start inbox --id k --delay 1h")
    assert re.search(r"delayed until \d", lh("runs list --status starting"))
    assert "is in use" in lh("runs start inbox --id k --if-open refuse", 1)
    assert "already been started" in lh("runs start inbox --id k --if-ended start")
    for _ in range(2):
        lh("runs start inbox --id k --if-open replace --request-id 7")
    _, second = client.runs("inbox")
    assert f"Later runs with this key, the latest first: {second.id}" in lh("runs describe k")
    lh("runs start inbox --id k --event number")
    until(lambda: second.status() != "RUNNING")
    assert "will never take the event" in lh("runs start inbox --id k --event number --if-ended return", 1)
    lh("runs start inbox --id user_42")
    assert client.run("user_42").status() == "RUNNING"
    assert "need --id" in lh("runs start inbox --if-open replace", 2)


def test_a_key_leads_to_its_latest_run_at_every_entrance(client: Client, lh_server: Server) -> None:
    """08/E-1804: an id stays that of one run."""
    with serving(lh_server.address) as api:
        for key, typed in (("k", "key:k"), ("ada@site.org", "ada@site.org")):
            first, latest = (client.workflow("inbox", key=key, if_open="replace")() for _ in range(2))
            assert [ok(api.get(f"/runs/{it}"))["run"] for it in (f"key:{key}", first.id)] == [latest.id, first.id]
            assert main(["runs", "cancel", first.id]) == 0
            assert client.run(key).status() == "RUNNING"
            assert main(["runs", "cancel", typed]) == 0
            assert client.run(key).status() == "EXCEPTION"
    latest = client.workflow("inbox", key="k", if_ended="start")()
    assert client.run("k").send_event("number", 1, wait=30).runs == (latest.id,)
    inherited = {name for name in vars(Run) if not name.startswith("_")} - set(vars(type(client.run("k"))))
    assert inherited == {"id", "follower", "send_event"}, "each method with a request must look for the latest run"


@task
async def double(number: int) -> int:
    return 2 * number


@workflow
async def basket(size: int) -> int:
    total = 0
    for _ in range(size):
        total += await receive("item", int)
    return await double(total)


@workflow
async def shopper(number: int) -> None:
    await send_event("item", number, run_key="basket")


def test_concurrent_senders_share_the_runs_of_a_python_workflow(lh_server: Server) -> None:
    """03/E-1661, E-1665, E-1666: other workflows and jobs use the same keys."""

    async def test() -> None:
        async with lh_server.workers(basket, shopper), AsyncClient() as client:
            start = client.workflow(basket, key="basket").prepare(4)
            sends = [start.start_with_event("item", 1, wait=30) for _ in range(6)]
            answers = await asyncio.gather(*sends, return_exceptions=True)
            assert all("will never take" in str(it) for it in answers if isinstance(it, BaseException))
            outcomes = [it for it in answers if not isinstance(it, BaseException)]
            assert [run.id for run, _ in outcomes if run.is_new].count("basket") == 1
            assert all(sent.is_taken for _, sent in outcomes)
            assert sum("basket" in sent.runs for _, sent in outcomes) == 4
            assert await client.run_by_id("basket").result(timeout=30) == 8
            latest = await client.workflow(basket, key="basket", if_open="replace", if_ended="start")(1)
            await client.start(shopper, 21)
            assert await client.run("basket").result(timeout=30) == await latest.result() == 42
            for number in (1, 2):
                job = await client.task(double, key="job", if_ended="start")(number)
                assert await job.result(timeout=30) == 2 * number

    asyncio.run(test())


@workflow
async def impatient() -> int:
    try:
        async with asyncio.timeout(60):
            return await receive("item", int)
    except TimeoutError:
        return await double(0)


def test_an_event_that_loses_the_race_with_a_timeout_is_lost(lh_server: Server) -> None:
    """03/E-1668, E-1671: the server still waits for it, because no worker has seen the timeout yet."""

    async def test() -> None:
        async with AsyncClient() as client:
            async with lh_server.workers(impatient):
                start = client.workflow(impatient, key="k").prepare()
                run = await client.start(impatient, key="k")
                await async_until(lambda: run.waits_for("item"))
            await lh_server.async_skip(timedelta(seconds=61))
            _, sent = await start.start_with_event("item", 1, event_id="late", wait=0.05)
            assert (sent.is_taken, sent.is_lost) == (False, False)
            async with lh_server.workers(impatient):
                result = await run.result(timeout=30)
            assert result == 0
            with pytest.raises(Conflict, match="will never take the event item"):
                await start.start_with_event("item", 1, event_id="late")

    asyncio.run(test())


@workflow
async def hasty() -> list[int]:
    done: list[int] = []

    @on("item")
    async def add(seconds: int) -> None:
        await asyncio.sleep(seconds)
        done.append(seconds)

    await receive("stop", int)
    return done


def test_an_event_is_taken_when_its_handler_has_finished(lh_server: Server) -> None:
    """03/E-1671: the handler of the earliest event never finishes."""

    async def test() -> None:
        async with lh_server.workers(hasty), AsyncClient() as client:
            run, _ = await client.workflow(hasty, key="k").prepare().start_with_event("item", 900, event_id=900)
            await run.send_event("item", 60, event_id=60)
            assert (await run.send_event("item", 0, wait=30)).is_taken
            assert not (await run.send_event("item", 60, event_id=60, wait=0.05)).is_taken
            await lh_server.async_skip(timedelta(seconds=61))
            assert (await run.send_event("item", 60, event_id=60, wait=30)).is_taken
            await run.send_event("stop", 0)
            assert await run.wait(timeout=30) == "ERROR"
            await run.cancel()
            assert (await run.send_event("item", 900, event_id=900, wait=30, if_missing="keep")).is_lost

    asyncio.run(test())
