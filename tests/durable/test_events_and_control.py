"""Python workflows get events and answers, and can be stopped, cancelled, rescued, limited and masked."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from littlehorse.client import InvalidRequest, MaskedValue, Run, RunFailed, UserTask
from littlehorse.durable import (
    DirectRun,
    Limit,
    UserTaskCancelled,
    WorkflowDefinition,
    ask,
    each,
    emit,
    on,
    receive,
    task,
    until,
    workflow,
)
from littlehorse.exceptions import SerdeException
from littlehorse.model import ListNodeRunsRequest, SearchWfRunRequest
from littlehorse.testing import until as eventually
from tests.durable.paused_handlers import dismiss_when_failed
from tests.durable.waiting_programs import NOTES, RUNNING, Page, count_running, note
from tests.durable.waiting_server import Site, site_with

BROKEN: set[int] = set()


@dataclass
class Approval:
    approved: bool
    amount: float = field(default=0.0, metadata={"label": "Amount in euros"})
    comment: str | None = None


@task
async def fragile(number: int) -> int:
    if number in BROKEN:
        raise ConnectionError(f"{number} is broken")
    NOTES.append(f"did {number}")
    return number


@task(limits=Limit("one-count", running=1))
async def limited(number: int) -> int:
    return await count_running(number)


@task(masked="secret", reveals=True)
async def length_of(secret: str) -> int:
    return len(secret)


@workflow
async def account() -> str:
    log, is_closed = ["open"], False

    @on("deposit")
    def deposit(cents: int) -> None:
        log.append(f"{100 / cents:.1f}")

    @on("tags")
    def add_tags(tags: list[str]) -> None:
        log.extend(tags)

    @on("close")
    def close() -> None:
        nonlocal is_closed
        is_closed = True

    await until(lambda: is_closed and len(log) > 1)
    await emit("closed", log)
    return " ".join(log)


@workflow
async def payment(reference: str) -> str:
    while True:
        try:
            page = await receive("page", Page)
            break
        except SerdeException as error:
            await note(str(error))
    cents, _ = await asyncio.gather(receive("paid", int, key=reference), receive("shipped"))
    return f"{page.text} {cents}"


@workflow
async def approval(seconds: float) -> str:
    try:
        answer = await asyncio.wait_for(ask(Approval, group="finance", notes=f"within {seconds}"), seconds)
    except UserTaskCancelled:
        return "cancelled"
    except TimeoutError:
        return "late"
    return f"{answer.approved} {answer.amount} {answer.comment}"


@workflow
async def races_a_deadline() -> str:
    await receive("begin")
    try:
        async with asyncio.timeout(3):
            await asyncio.create_task(receive("answer"))  # without a branch, the event's node would have the deadline
    except TimeoutError:
        return "late"
    return "in time"


async def hold(name: str) -> None:
    try:
        await asyncio.sleep(3600)
    finally:
        await note(f"{name} cleans up")


@workflow
async def holding_child() -> None:
    await hold("child")


@workflow
async def holding() -> None:
    @on("ignored")
    def ignore() -> None: ...

    try:
        async with asyncio.timeout(3600), asyncio.TaskGroup() as group:
            group.create_task(hold("member"))
            await asyncio.gather(hold("branch"), holding_child())
    except TimeoutError:
        await note("unreachable")
    finally:
        await note("parent cleans up")


@workflow
async def batch(count: int, at_once: int) -> list[int]:
    if at_once:
        return await each((fragile(n) for n in range(count)), at_once=at_once)
    return await asyncio.gather(*[fragile(n) for n in range(count)])


@workflow
async def locked_batch() -> list[int]:
    lock = asyncio.Lock()

    async def locked(number: int) -> int:
        async with lock:
            await fragile(number)
            return await count_running(number)

    return await asyncio.gather(*[locked(n) for n in range(5)])


@workflow
async def limited_batch() -> int:
    return max(await asyncio.gather(*[limited(n) for n in range(5)]))


async def echo(text: str) -> str:
    await length_of(text)
    return text


@workflow(masked="secrets")
async def secretive(secrets: list[str]) -> list[str]:
    return await asyncio.gather(*[echo(secret) for secret in secrets])


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows: list[WorkflowDefinition[..., Any]] = [
        account,
        payment,
        approval,
        holding,
        batch,
        limited_batch,
        locked_batch,
        secretive,
        races_a_deadline,
    ]
    with site_with(workflows, tmp_path_factory.mktemp("events")) as found:
        yield found


@pytest.fixture(autouse=True)
def _forget() -> None:
    for kept in (NOTES, RUNNING, BROKEN):
        kept.clear()


EVENTS = [("deposit", 8), ("tags", ["a", "b"]), ("deposit", 0), ("deposit", 40), ("tags", ["c"]), ("close", None)]


def open_task(run: Run) -> UserTask:
    return eventually(lambda: list(run.user_tasks()))[0]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_handlers_run_in_the_order_of_their_events(site: Site, is_stopped: bool) -> None:
    """Also those that arrive while the run is stopped. An exception stops only its handler (03/E-1009)."""

    async def directly() -> str:
        direct = DirectRun(account())
        await asyncio.sleep(0)
        for name, content in EVENTS:
            direct.send_event(name, content)
        with pytest.raises(ZeroDivisionError):  # nobody can dismiss the handler of a direct call
            await direct.result()
        return " ".join(dict(direct.events)["closed"])

    run = site.client.start(account)
    if is_stopped:
        run.stop()
    for name, content in EVENTS:
        run.send_event(name, content)
    run.resume()
    dismiss_when_failed(run)
    assert run.result(timeout=60) == asyncio.run(directly()) == "open 12.5 a b 2.5 c"
    assert run.event("closed") == ["open", "12.5", "a", "b", "2.5", "c"]
    threads = site.config.stub().GetWfRun(run.wf_run_id).thread_runs
    assert sum("ZeroDivisionError" in each.output.json_obj for each in threads) == 1


@pytest.mark.slow
def test_a_stop_does_not_change_the_winner_of_a_race(site: Site) -> None:
    """03/E-1175."""

    def timers(run: Run) -> list[bool]:
        nodes = site.config.stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id)).results
        return [it.sleep.matured for it in nodes if it.HasField("sleep")]

    def stopped() -> Run:
        run = site.client.start(races_a_deadline)
        run.send_event("begin")
        eventually(lambda: timers(run))
        run.stop()
        return run

    (early := stopped()).send_event("answer")
    late = stopped()
    eventually(lambda: all(timers(early) + timers(late)))
    late.send_event("answer")
    for run in (early, late):
        run.resume()
    assert [run.result(timeout=60) for run in (early, late)] == ["in time", "late"]


def test_events_are_checked_and_correlated(site: Site) -> None:
    run = site.client.start(payment, "invoice/7")
    for content, refusal in (
        ("text", "content: it must be an object"),
        (None, "content: it must be an object"),
        ({"number": 1}, "content.text: it must be given"),
        ({"number": "1", "text": "x"}, "content.number: it must be a whole number"),
    ):
        with pytest.raises(InvalidRequest, match=refusal):
            run.send_event("page", content)
    run.send_event("page", Page(1, "x"))
    site.client.send_event("paid", "invoice/8", 1)
    site.client.send_event("paid", "invoice/7", 250)
    run.send_event("shipped")
    assert run.result(timeout=60) == "x 250"
    assert not NOTES, "the run has seen none of the wrong events"


def test_a_form_comes_from_its_dataclass(site: Site) -> None:
    run = site.client.start(approval, 3600)
    user_task = open_task(run)
    assert (user_task.group, user_task.notes) == ("finance", "within 3600.0")
    assert [(each.label, each.type, each.required) for each in user_task.fields] == [
        ("Approved", bool, True),
        ("Amount in euros", float, False),
        ("Comment", str, False),
    ]
    user_task.complete("agent-7", {"approved": True})
    assert run.result(timeout=60) == "True 0.0 None"


def test_a_user_task_ends_by_a_cancellation_or_a_timeout(site: Site) -> None:
    cancelled, late = site.client.start(approval, 3600), site.client.start(approval, 0.05)
    open_task(cancelled).cancel()
    assert (cancelled.result(timeout=60), late.result(timeout=30)) == ("cancelled", "late")
    assert open_task(late).status == "CANCELLED"


@pytest.mark.slow
def test_a_cancellation_runs_every_finally_also_after_a_restart(site: Site) -> None:
    """03/E-1008."""
    run = site.client.start(holding)
    stub, search = site.config.stub(), SearchWfRunRequest(wf_spec_name=holding_child.name)
    [child] = eventually(lambda: stub.SearchWfRun(search).results)
    eventually(
        lambda: any(it.HasField("sleep") for it in stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=child)).results)
    )
    site.server.kill()
    site.server.start()
    with pytest.raises(TimeoutError):
        run.wait(timeout=0)
    run.cancel()
    with pytest.raises(RunFailed) as raised:
        run.result(timeout=60)
    assert raised.value.name == "cancelled"
    order = [each.split()[0] for each in NOTES]
    assert sorted(order) == ["branch", "child", "member", "parent"]
    # As in asyncio, a cancelled gather raises after its first branch, and a TaskGroup after all.
    assert order.index("parent") > max(order.index("member"), min(order.index("branch"), order.index("child")))


@pytest.mark.parametrize("at_once", [0, 2])
def test_a_rescue_continues_a_fan_out_without_repeating_calls(site: Site, at_once: int) -> None:
    BROKEN.add(3)
    run = site.client.start(batch, 8, at_once)
    with pytest.raises(RunFailed, match="3 is broken") as raised:
        run.result(timeout=60)
    assert raised.value.is_instance(OSError)
    assert not raised.value.is_instance(ValueError)
    BROKEN.clear()
    run.rescue()
    assert run.result(timeout=60) == list(range(8))
    assert sorted(NOTES) == [f"did {number}" for number in range(8)]


def test_a_rescued_branch_still_holds_its_lock(site: Site) -> None:
    BROKEN.add(1)
    run = site.client.start(locked_batch)
    assert run.wait(timeout=60) == "ERROR"
    BROKEN.clear()
    run.rescue()
    assert run.result(timeout=60) == [1] * 5
    assert [f"did {number}" for number in range(5)] == NOTES


def test_the_limit_of_a_task_applies_to_branches(site: Site) -> None:
    assert site.client.start(limited_batch).result(timeout=60) == 1


def test_branches_keep_a_value_masked(site: Site) -> None:
    run = site.client.start(secretive, ["open sesame"])
    with pytest.raises(MaskedValue):
        run.result(timeout=60)
    assert "sesame" not in repr(run.story())
