"""Workflows know their run, start and address others, answer requests and continue as new, directly and on a server."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from littlehorse.client import Conflict, InvalidRequest, MaskedValue, NotFound, RequestFailed, Run, RunFailed, TimedOut
from littlehorse.durable import CompileError, DirectRun, current_run, workflow
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.model import CompleteUserTaskRunRequest, ListNodeRunsRequest, ListTaskRunsRequest, NodeRun
from littlehorse.testing import until as eventually
from tests.durable import related_programs as programs
from tests.durable.activation.test_failed_handlers import failed
from tests.durable.related_programs import Item, SoldOutError, Stock
from tests.durable.waiting_server import Site, site_with

SECONDS = 60


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [each for each in vars(programs).values() if type(each) is type(programs.names)]
    with site_with([*workflows, Stock(10)], tmp_path_factory.mktemp("related")) as found:
        yield found


def node_runs(site: Site, run: Run) -> list[NodeRun]:
    return list(site.config.stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id)).results)


def test_a_run_knows_its_id_and_gives_a_child_its_key(site: Site) -> None:
    """03/E-1160."""

    async def direct() -> list[str | None]:
        return await DirectRun(programs.family(), key="family").result()

    expected = ["family_first", "first", "family", None]
    assert site.client.start(programs.family.with_options(key="family")).result(timeout=SECONDS) == expected
    assert asyncio.run(direct()) == expected
    with pytest.raises(RuntimeError, match="only in a workflow"):
        current_run()


def test_options_apply_to_one_call(site: Site) -> None:
    """03/E-1161."""
    run = site.client.start(programs.optional)
    assert run.result(timeout=SECONDS) == [2, 1, 3]
    tasks = site.config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    assert sorted(each.timeout_seconds for each in tasks if each.task_def_id.name == "flaky") == [7, 60, 60, 60]
    assert site.client.run_task(programs.flaky.with_options(retries=2), 2).result(timeout=SECONDS) == 2
    assert site.client.start(programs.straight).result(timeout=SECONDS) == 1
    with pytest.raises(ValueError, match="retries is -1"):
        programs.flaky.with_options(retries=-1)


@pytest.mark.parametrize("end", ["completion", "cancellation", "deletion"])
def test_a_started_run_outlives_the_one_that_started_it(site: Site, end: str) -> None:
    """03/E-1162."""
    parent, started = site.client.start(programs.launcher, end, 1), site.client.run(end)
    eventually(lambda: parent.waits_for("end"))
    if end == "completion":
        parent.send_event("end")
        *keyed, other = parent.result(timeout=SECONDS)
        assert keyed == [end, end]
        assert site.client.run_by_id(other).result(timeout=SECONDS) == [other, other, None]
        assert parent.story().threads
    elif end == "cancellation":
        parent.cancel()
        assert parent.wait(SECONDS) == "EXCEPTION"
    else:
        parent.delete()
    started.send_event("number", 4)
    assert started.result(timeout=SECONDS) == [4]


def test_a_started_run_outlives_the_retention_of_the_one_that_started_it(site: Site) -> None:
    site.client.start(programs.fleeting)
    eventually(lambda: not list(site.client.runs(programs.fleeting)))
    site.client.run("survivor").send_event("number", 4)
    assert site.client.run("survivor").result(timeout=SECONDS) == [4]


def test_a_rescue_sends_a_refused_event_again(site: Site) -> None:
    run = site.client.start(programs.announcer)
    assert run.wait(SECONDS) == "ERROR"
    listener = site.client.start(programs.listener, 1, key="latecomer")
    run.rescue()
    assert (run.wait(SECONDS), listener.result(timeout=SECONDS)) == ("COMPLETED", [7])


def test_a_masked_input_stays_masked_in_a_started_run(site: Site) -> None:
    assert site.client.start(programs.discreet, 1234).wait(SECONDS) == "COMPLETED"
    with pytest.raises(MaskedValue):
        site.client.run("discreet").variable("count")


def test_events_reach_another_run_once_and_in_order(site: Site) -> None:
    """03/E-1163."""
    client = site.client
    listener = client.start(programs.listener, 3, key="a/1")
    errors = client.start(programs.careless, listener.id).result(timeout=SECONDS)
    assert [each.partition(":")[0] for each in errors] == ["ValueError", "ValueError"]
    assert "belongs to a run of listener" in errors[1]
    sender = client.start(programs.sender, "a/1", [1, 2, 3])
    assert (sender.result(timeout=SECONDS), listener.result(timeout=SECONDS)) == ("sent", [1, 2, 3])
    assert sender.story().threads
    assert client.start(programs.sender, "a/1", [4]).result(timeout=SECONDS).endswith(f"{listener.id} has ended.")
    assert client.start(programs.sender, "none", [4]).result(timeout=SECONDS).endswith("none does not exist.")
    client.start(programs.publisher, "weather")
    assert client.start(programs.subscriber, "weather").result(timeout=SECONDS) == [1, 2]


def test_direct_runs_start_and_address_each_other() -> None:
    async def scenario() -> None:
        parent = DirectRun(programs.launcher("a", 2))
        parent.send_event("end")
        assert (await parent.result())[:2] == ["a", "a"]
        assert await programs.sender("a", [1, 2]) == "sent"
        assert await parent.started[0].result() == [1, 2]
        assert (await programs.sender("a", [3])).endswith("a has ended.")
        assert (await programs.sender("none", [3])).endswith("none does not exist.")
        subscriber = DirectRun(programs.subscriber("weather"))
        await programs.publisher("weather")
        assert await subscriber.result() == [1, 2]

    asyncio.run(asyncio.wait_for(scenario(), SECONDS))


def test_each_request_gets_its_own_reply(site: Site) -> None:
    """03/E-1164."""
    run = site.client.start(programs.cart)
    with ThreadPoolExecutor(4) as pool:
        replies = pool.map(lambda n: run.request("add", Item("pen", n), reply=Item, timeout=SECONDS), range(1, 5))
        assert list(replies) == [Item("pen", 2 * n) for n in range(1, 5)]
    assert [run.request("add", Item("ink", n), key="once")["count"] for n in (5, 5)] == [10, 10]
    with pytest.raises(InvalidRequest, match="other content"):
        run.request("add", Item("ink", 6), key="once")
    with pytest.raises(RequestFailed, match="no unicorn") as refused:
        run.request("add", Item("unicorn", 1), timeout=SECONDS)
    assert (refused.value.is_instance(SoldOutError), refused.value.fields) == (True, {"name": "unicorn"})
    with pytest.raises(InvalidRequest, match="count: it must be given"):
        run.request("add", {"name": "pen"}, timeout=SECONDS)
    with pytest.raises(InvalidRequest, match="must be an object"):
        run.send_event("request-add", "no id")
    run.send_event("request-add", {"content": Item("without an id", 1)})
    with pytest.raises(TimedOut, match="has not replied to hang"):
        run.request("hang", key="hanging", timeout=0)
    assert (run.request("close", timeout=SECONDS), run.result(timeout=SECONDS)) == (15, 15)
    for key in ("hanging", "late"):
        with pytest.raises(Conflict, match="without replying"):
            run.request("hang", key=key, timeout=SECONDS)
    assert run.story().threads


def test_a_direct_run_replies() -> None:
    async def scenario() -> None:
        run = DirectRun(programs.cart())
        hanging = asyncio.ensure_future(run.request("hang"))
        replies = await asyncio.gather(*(run.request("add", Item("pen", n), reply=Item) for n in (1, 2)))
        assert replies == [Item("pen", 2), Item("pen", 4)]
        with pytest.raises(SoldOutError):
            await run.request("add", Item("unicorn", 1))
        assert (await run.request("close"), await run.result()) == (3, 3)
        for call in (hanging, run.request("close")):
            with pytest.raises(LookupError, match="without replying"):
                await call

    asyncio.run(asyncio.wait_for(scenario(), SECONDS))


def test_handlers_await_and_end_with_their_run(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-8021"""

    async def direct(*numbers: int) -> None:
        run = DirectRun(programs.ledger())
        for number in numbers:
            run.send_event("book", number)
        try:
            await run.result()
        finally:
            assert asyncio.all_tasks() == {asyncio.current_task()}

    with pytest.raises(ZeroDivisionError):
        asyncio.run(direct(0, 5))
    assert "The handler of the event book failed" in caplog.text
    with pytest.raises(RuntimeError, match="handler of the event book was cancelled before its end"):
        asyncio.run(direct(5))
    run = site.client.start(programs.ledger)
    run.send_event("book", 0)
    failed(site, run, 1)
    run.rescue(dismiss=True)  # on a server, the failed handler waits until it is dismissed
    run.send_event("book", 5)
    with pytest.raises(RunFailed, match="its handler of the event book still waits"):
        run.result(timeout=SECONDS)


def test_a_run_that_continues_as_new_loses_no_event(site: Site) -> None:
    """03/E-1165."""
    run = site.client.start(programs.collector, [], [], 43)
    assert [run.request("add", number, timeout=SECONDS) for number in range(3)] == [1, 2, 3]
    for number in range(3, 43):
        assert run.send_event("item", number, event_id=number)
        assert not run.send_event("item", 3, event_id=3)
    seen, keys = run.result(timeout=SECONDS)
    assert seen == list(range(43))
    assert len(set(keys)) == len(keys) > 1
    assert sum(each.node_name.endswith("idempotency-key-TASK") for each in node_runs(site, run)) == 1


def test_a_child_that_continues_as_new_keeps_its_parent_and_its_place_in_a_series(site: Site) -> None:
    run = site.client.start(programs.reading_parent, "sports")
    for number in range(3):
        site.client.send_event("news", "sports", number)
    assert run.result(timeout=SECONDS) == [0, 1, 2]


def test_a_rerun_does_not_get_the_events_of_an_earlier_generation(site: Site) -> None:
    run = site.client.start(programs.collector, [], [], 3)
    for number in range(3):
        # A request that arrives during the step of a generation would not be part of the rerun from that step.
        eventually(lambda: "the condition of until" in run.explain())
        assert run.request("add", number, timeout=SECONDS) == number + 1
    assert run.result(timeout=SECONDS)[0] == [0, 1, 2]
    again = run.rerun("idempotency-key")
    assert again.result(timeout=SECONDS)[0] == [0, 1, 2]


def test_a_form_of_an_earlier_generation_answers_nothing(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    run = site.client.start(programs.approvals, 2)
    (first,) = eventually(lambda: list(site.client.user_tasks(user="ada")))
    fetch_with = first._connection.fetch_with
    delayed = []

    def slow_call(call: Any, rpc: str, request: Any) -> Any:
        """Lets the run delete the form before the client reads it again."""
        response = call(rpc, request)
        if isinstance(request, CompleteUserTaskRunRequest):
            eventually(lambda: run.variable("left") == 1 and run.waits_for("approval"))
            delayed.append(request)
        return response

    def fetch_slowly(fetch: Any) -> Any:
        return fetch_with(lambda call: fetch(lambda rpc, request: slow_call(call, rpc, request)))

    monkeypatch.setattr(first._connection, "fetch_with", fetch_slowly)
    first.complete("ada", {"is_granted": True})
    assert (first.status, len(delayed)) == ("DONE", 1)
    with pytest.raises(NotFound):
        first.complete("ada", {"is_granted": True})
    run.cancel()
    assert run.wait(SECONDS) == "EXCEPTION"


@pytest.mark.slow
def test_a_long_history_is_dropped_in_parts(site: Site) -> None:
    run = site.client.start(programs.lengthy, 520)
    # A search has the NodeRuns stored, in records of their own.
    eventually(lambda: list(site.client.runs(programs.lengthy, status="COMPLETED")), seconds=5 * SECONDS)
    assert run.result(timeout=SECONDS) == 1
    assert len(node_runs(site, run)) < 10


def test_a_direct_run_continues_as_new() -> None:
    async def scenario() -> None:
        run = DirectRun(programs.collector([], [], 4))
        assert await run.request("add", 0) == 1
        for number in range(1, 4):
            run.send_event("item", number)
            await asyncio.sleep(0)
        assert (await run.result())[0] == [0, 1, 2, 3]

    asyncio.run(asyncio.wait_for(scenario(), SECONDS))


def test_handlers_finish_before_a_run_continues_as_new(site: Site) -> None:
    async def direct(is_patient: bool) -> int:
        run = DirectRun(programs.till(0, is_patient))
        replies = asyncio.gather(*(run.request("add", number) for number in (1, 2, 3)), return_exceptions=True)
        for _ in range(3):
            await asyncio.sleep(0)
        for _ in range(3 * is_patient):
            run.send_event("go")
        await replies
        return await run.result()

    assert asyncio.run(asyncio.wait_for(direct(True), SECONDS)) == 6
    with pytest.raises(RuntimeError, match="finish_handlers"):
        asyncio.run(asyncio.wait_for(direct(False), SECONDS))
    patient, hasty = (site.client.start(programs.till, 0, each) for each in (True, False))
    for run in (patient, hasty):
        for number in (1, 2, 3):
            run.send_event("request-add", {"id": str(number), "content": number})
    for _ in range(3):
        patient.send_event("go")
    assert (patient.result(timeout=SECONDS), hasty.wait(SECONDS)) == (6, "ERROR")
    with pytest.raises(RunFailed, match="finish_handlers"):
        hasty.result()


@pytest.mark.parametrize("is_early", [True, False])
def test_a_cancelled_run_does_not_continue_as_new(site: Site, is_early: bool) -> None:
    """03/E-1167."""

    async def direct() -> list[str]:
        run = DirectRun(programs.stubborn(is_early))
        await asyncio.sleep(0)
        run.cancel()
        with pytest.raises(asyncio.CancelledError):
            await run.result()
        return [name for name, _ in run.events]

    run = site.client.start(programs.stubborn, is_early)
    eventually(lambda: run.waits_for("go"))
    run.cancel()
    assert run.wait(SECONDS) == "EXCEPTION"
    emitted = asyncio.run(asyncio.wait_for(direct(), SECONDS))
    assert [each.name for each in run.events()] == emitted == ["cleaned"] * is_early


@workflow(name="outdated")
async def demanding(month: int, currency: str) -> str:
    return f"{month} {currency}"


@workflow(name="outdated")
async def fitting(month: int, currency: str = "EUR") -> str:
    return f"{month} {currency}"


def test_a_rescue_repeats_only_a_refused_renewal(site: Site) -> None:
    """03/E-1167."""
    run = site.client.start(programs.outdated, 1)
    Deployment([demanding]).register(site.config)
    run.send_event("go")
    for skips in (False, True):
        with pytest.raises(RunFailed, match=r"cannot continue as new.*currency"):
            run.result(timeout=SECONDS)
        assert sum(each.node_name.endswith("echo-TASK") for each in node_runs(site, run)) == 1
        if skips:
            Deployment([fitting]).register(site.config)
        run.rescue(skip=skips)
    assert run.result(timeout=SECONDS) == "2 EUR"


def test_a_follower_gets_the_events_of_every_generation(site: Site) -> None:
    run = site.client.start(programs.ticker, 0)
    events = run.events(follow=True)
    assert next(events).content == 0
    run.send_event("go")
    assert [each.content for each in events] == [1]


@workflow
async def impostor() -> None:
    programs.nested.continue_as_new(1)


def test_a_run_continues_only_as_its_own_workflow() -> None:
    with pytest.raises(CompileError, match="only as its own workflow"):
        impostor.compile()
    with pytest.raises(RuntimeError, match="Only nested itself"):
        asyncio.run(impostor())


def test_an_id_has_at_most_80_parts(site: Site) -> None:
    """03/E-1166."""
    assert site.client.run_by_id("_".join(["deep"] * 80)).send_event("number", 1, if_missing="keep")
    with pytest.raises(InvalidRequest, match="80 WfRuns above each other"):
        site.client.run_by_id("_".join(["deep"] * 81)).send_event("number", 1)


@pytest.mark.slow
def test_runs_nest_80_deep(site: Site) -> None:
    with pytest.raises(RunFailed, match="can be nested 80 deep"):
        site.client.start(programs.nested, 80).result(timeout=SECONDS)
    deepest = site.client.start(programs.nested, 79)
    assert deepest.result(timeout=SECONDS) == 79
    while children := [each.run_child_wf for each in node_runs(site, deepest) if each.HasField("run_child_wf")]:
        deepest = site.client.run_by_id(f"{deepest.id}_{children[0].child_wf_run_id.id}")
    assert deepest.id.count("_") == 79
    assert deepest.story().threads
    assert deepest.send_event("number", 1, if_missing="keep")
    deepest.delete()


def test_only_workers_have_the_object_of_a_method(site: Site) -> None:
    async def direct() -> int:
        return await DirectRun(programs.with_methods(), objects=[Stock(10)]).result()

    assert site.client.start(programs.with_methods).result(timeout=SECONDS) == asyncio.run(direct()) == 24
    assert site.client.run_task(Stock.take, 4).result(timeout=SECONDS) == 6
    assert "take" not in programs.with_methods.task_functions()
    with pytest.raises(TypeError, match=r"Stock\.take needs an instance"):
        asyncio.run(programs.with_methods())
