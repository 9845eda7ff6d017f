"""Wait reasons of runs on a real server."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.client import is_admin_rpc, rpc_on
from littlehorse._runs.story import WaitReason, describe_run, fetch_current_steps, fetch_run_data, wait_reasons
from littlehorse.client.failures import failure_of
from littlehorse.exceptions import LHTaskException
from littlehorse.model import (
    ExponentialBackoffRetryPolicy,
    ExternalEventDefId,
    LHStatus,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutUserTaskDefRequest,
    RegisterTaskWorkerRequest,
    StopWfRunRequest,
    TaskDefId,
    UserTaskField,
    VariableType,
    VariableValue,
    WfRun,
)
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.support.driver import Client, eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")


def waits(client: Client, run: WfRun) -> list[WaitReason]:
    """Returns the wait reasons of a run, from its full story."""
    return list(wait_reasons(describe_run(fetch_run_data(_call(client), run.id))))


def sentences_of(client: Client, run: WfRun) -> list[str]:
    """Returns the sentences, without the suffix that the client adds to names."""
    return [wait.sentence(lambda _moment: "TIME").replace(client.name(""), "") for wait in waits(client, run)]


def current_sentences(client: Client, run: WfRun) -> list[str]:
    """Returns the same for a run that does not move; checks that the cheaper query gives the same result."""
    now: WfRun = client.stub.GetWfRun(run.id)
    assert list(wait_reasons(describe_run(fetch_current_steps(_call(client), now)))) == waits(client, run)
    return sentences_of(client, run)


def _call(client: Client) -> Callable[[str, Any], Any]:
    def call(rpc: str, request: Any) -> Any:
        return (rpc_on(client.config.channel(), rpc) if is_admin_rpc(rpc) else getattr(client.stub, rpc))(request)

    return call


async def weigh(item: str) -> int:
    """A task."""
    return len(item)


def test_a_worker_that_has_stopped_is_not_promised(client: Client) -> None:
    """04/TW-28: the server lists it for 90 seconds after its last heartbeat."""
    task = client.register("weigh", weigh)
    client.stub.RegisterTaskWorker(RegisterTaskWorkerRequest(task_worker_id="gone", task_def_id=TaskDefId(name=task)))
    run = client.start(client.deploy("weighs", lambda thread: thread.execute(task, "tea") and None))
    words = "weigh waits for a worker; its workers are busy or have stopped, last heartbeat at TIME"
    eventually(lambda: sentences_of(client, run) == [words], words)


def test_no_worker_polls_a_task(client: Client) -> None:
    """04 section 4.1: until a worker registers; then the run continues."""
    task = client.register("weigh", weigh)
    run = client.start(client.deploy("weighs", lambda thread: thread.execute(task, "tea") and None))
    assert current_sentences(client, run) == ["no worker polls weigh"]
    assert waits(client, run)[0].kind == "no worker"
    client.serve(task, weigh)
    client.wait(run)
    assert waits(client, run) == []


def test_a_caller_with_few_permissions(client: Client) -> None:
    """08/A-7: workers, tasks and user tasks need separate permissions; the remaining information is shown."""

    class Refusal(grpc.RpcError):
        def code(self) -> grpc.StatusCode:
            return grpc.StatusCode.PERMISSION_DENIED

    def sentences(*refused: str) -> list[str]:
        def call(rpc: str, request: Any) -> Any:
            if rpc in refused:
                raise Refusal
            return _call(client)(rpc, request)

        found = wait_reasons(describe_run(fetch_current_steps(call, run)))
        return [wait.sentence(str).replace(client.name(""), "") for wait in found]

    task = client.register("weigh", weigh)
    run = client.start(client.deploy("weighs", lambda thread: thread.execute(task, "tea") and None))
    assert sentences() == ["no worker polls weigh"]
    assert sentences("GetTaskWorkerGroup") == ["weigh waits for a worker"]
    assert sentences("GetTaskRun") == []


def test_a_task_that_a_worker_runs(client: Client) -> None:
    """The current worker, the next attempt, and that a stopped run halts after the task."""
    has_started, may_end = threading.Event(), threading.Event()

    async def slow() -> None:
        has_started.set()

        work = asyncio.ensure_future(asyncio.to_thread(may_end.wait))
        with contextlib.suppress(asyncio.CancelledError):  # it finishes in spite of the stop
            await asyncio.shield(work)
        await work

    task = client.work("slow", slow)
    wf_spec = client.deploy("slows", lambda thread: thread.execute(task) and None)
    run = client.start(wf_spec)
    try:
        eventually(has_started.is_set, "the worker runs the task")
        assert current_sentences(client, run) == ["slow has been running since TIME"]
        client.stub.StopWfRun(StopWfRunRequest(wf_run_id=run.id))
        assert current_sentences(client, run) == ["thread 0 stops when its task slow has ended"]
    finally:
        may_end.set()
    client.wait(run, LHStatus.HALTED)
    assert current_sentences(client, run) == ["thread 0 is stopped until it is resumed"]


def test_a_retry_and_the_failure_that_ends_the_run(client: Client) -> None:
    """04 section 2, 04/E-1634: an attempt that is pending; the reason is the last line of the task's error."""

    async def pay() -> None:
        raise ConnectionError("the bank does not answer")

    async def smell() -> None:
        raise LHTaskException("spoilt", "it smells")

    pause = ExponentialBackoffRetryPolicy(base_interval_ms=3_600_000, multiplier=1.0, max_delay_ms=3_600_000)
    task, smells = client.work("pay", pay), client.work("smell", smell)
    tries = client.deploy("tries", lambda thread: thread.execute(task, retries=3, exponential_backoff=pause) and None)
    run = client.start(tries)
    expected = ["pay failed once; the next attempt follows at TIME"]
    eventually(lambda: sentences_of(client, run) == expected, "the retry is pending")
    assert current_sentences(client, run) == expected
    assert waits(client, run)[0].since == client.task_runs(run)[0].attempts[0].end_time, "the pause began then"
    (pending,) = waits(client, run)
    assert pending.since
    assert pending.moment
    assert 3600 <= pending.moment.seconds - pending.since.seconds < 7200

    failed = client.run(client.deploy("pays", lambda thread: thread.execute(task) and None), LHStatus.ERROR)
    assert current_sentences(client, failed) == ["it failed at pay: ConnectionError: the bank does not answer"]
    spoilt = client.run(client.deploy("smells", lambda thread: thread.execute(smells) and None), LHStatus.EXCEPTION)
    assert current_sentences(client, spoilt) == ["it failed at smell: it smells"]


def sleeps(thread: WorkflowThread, _client: Client) -> None:
    thread.sleep(3600)


def listens(thread: WorkflowThread, client: Client) -> None:
    thread.wait_for_event(client.name("paid"))


def asks_a_group(thread: WorkflowThread, client: Client) -> None:
    thread.assign_user_task(client.name("form"), user_group="sales")


def asks_a_user(thread: WorkflowThread, client: Client) -> None:
    thread.assign_user_task(client.name("form"), user_id="bob", user_group="sales")


def waits_for_a_value(thread: WorkflowThread, _client: Client) -> None:
    number = thread.declare_int("number", 1)
    thread.wait_for_condition(number.is_equal_to(2))


def waits_for_a_thread(thread: WorkflowThread, client: Client) -> None:
    spawned = thread.spawn_thread(lambda body: listens(body, client), "listens")
    thread.wait_for_threads(SpawnedThreads.from_list(spawned))


@pytest.mark.parametrize(
    ("entrypoint", "sentence"),
    [
        (sleeps, "it sleeps until TIME"),
        (listens, "it waits for event paid"),
        (asks_a_group, "user task form waits for someone in group sales"),
        (asks_a_user, "user task form waits for bob"),
        (waits_for_a_value, "it waits until the condition of wait-for-condition holds"),
        (waits_for_a_thread, "it waits for event paid"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_other_waits(client: Client, entrypoint: Callable[[WorkflowThread, Client], None], sentence: str) -> None:
    """One sentence each; a thread that waits for another one has the other one's reason."""
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=client.name("paid")))
    fields = [UserTaskField(name="approved", type=VariableType.BOOL)]
    client.stub.PutUserTaskDef(PutUserTaskDefRequest(name=client.name("form"), fields=fields))
    run = client.start(client.deploy("waits", lambda thread: entrypoint(thread, client)))
    eventually(lambda: sentences_of(client, run) == [sentence], sentence)
    assert current_sentences(client, run) == [sentence]


def test_a_child_run(client: Client) -> None:
    """By the id that people type (08/K-3)."""
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=client.name("paid")))
    child = client.deploy("child", lambda thread: listens(thread, client))

    def entrypoint(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf(child, {}, "c1"))

    run = client.start(client.deploy("parent", entrypoint))
    expected = [f"it waits for child run {run.id.id}_c1"]
    eventually(lambda: sentences_of(client, run) == expected, "it waits for the child")
    assert current_sentences(client, run) == expected


def test_the_failure_of_a_handler_ends_the_run(client: Client) -> None:
    """03/E-532: a handler may fail with a name of its own, and so may the handler of one of its steps."""
    event = client.name("money")
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=event))

    def handle(handler: WorkflowThread) -> None:
        reminder = handler.wait_for_event(event, timeout=1)
        handler.handle_any_failure(reminder, lambda last: last.fail("not-paid", "no money within two seconds"))

    def body(thread: WorkflowThread) -> None:
        thread.handle_any_failure(thread.wait_for_event(event, timeout=1), handle)

    run = client.run(client.deploy("order", body), LHStatus.EXCEPTION)
    assert current_sentences(client, run) == ["it failed at not-paid: no money within two seconds"]
    failure = failure_of(describe_run(fetch_run_data(_call(client), run.id)))
    assert (failure.name, failure.status) == ("not-paid", "EXCEPTION")


def test_the_failure_of_an_interrupt_ends_the_run(client: Client) -> None:
    """03/E-533: the message is that of the handler, not that a thread has failed."""
    event = client.name("cancel")

    def body(thread: WorkflowThread) -> None:
        thread.add_interrupt_handler(event, lambda handler: handler.fail("cancelled", "by Ada")).with_event_type(str)
        thread.sleep(60)

    run = client.start(client.deploy("order", body))
    content = VariableValue(str="now")
    definition = ExternalEventDefId(name=event)
    client.stub.PutExternalEvent(
        PutExternalEventRequest(wf_run_id=run.id, external_event_def_id=definition, content=content)
    )
    run = client.wait(run, LHStatus.EXCEPTION)
    assert current_sentences(client, run) == ["it failed at cancelled: by Ada"]
