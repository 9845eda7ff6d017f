"""With Python rules, waiting nodes can be cancelled, and their threads clean up."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import NOW
from littlehorse._text.class_names import class_names
from littlehorse.client import RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable.limit import Limit
from littlehorse.model import (
    ListTaskRunsRequest,
    ListUserTaskRunRequest,
    PutUserTaskDefRequest,
    TaskStatus,
    UserTaskRunStatus,
)
from littlehorse.testing import Server
from littlehorse.worker.task_registration import register_task_def
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.durable.extensions.building import SECONDS, PythonWorkflow, catch, clean_up, deployed, record_of, until

pytestmark = pytest.mark.anyio

notes: list[str] = []


async def note(text: str) -> None:
    notes.append(text)


async def hang() -> None:
    notes.append("began")
    try:
        await asyncio.Event().wait()
    finally:
        notes.append("stopped")


async def unserved() -> None: ...


@pytest.fixture(autouse=True)
def definitions(lh_server: Server) -> None:
    """Registers what has no worker."""
    notes.clear()
    register_task_def(LHConfig().stub(), unserved, "unserved", None)
    LHConfig().stub().PutUserTaskDef(PutUserTaskDefRequest(name="form"))


def guarded(name: str, wait: Callable[[WorkflowThread], Any]) -> Callable[[WorkflowThread], None]:
    """Returns a thread that waits, and notes its name if that fails."""

    def build(thread: WorkflowThread) -> None:
        wait(thread)
        clean_up(thread, name, lambda then: then.execute(note, name))

    return build


CHILD = PythonWorkflow("child", guarded("child", lambda thread: thread.sleep(86_400)))
WAITS: dict[str, Callable[[WorkflowThread], Any]] = {
    "queued task": lambda thread: thread.execute(unserved),
    "sleep": lambda thread: thread.sleep(86_400),
    "event": lambda thread: thread.wait_for_event("paid", correlation_id="key", auto_register=True, timeout=7200),
    "condition": lambda thread: thread.wait_for_condition(thread.declare_bool("never", False)),
    "user task": lambda thread: thread.assign_user_task("form", user_id="ann"),
    "child run": lambda thread: thread.wait_for_child_wf(thread.run_wf("child")),
}


@pytest.mark.parametrize("delay_ms", [0, 60_000])
@pytest.mark.parametrize("wait", WAITS)
async def test_a_variable_cancels_a_node(lh_server: Server, wait: str, delay_ms: int) -> None:
    """03/E-1004, E-1007: on arrival, and at a time."""

    def flow(thread: WorkflowThread) -> None:
        due, error = thread.declare_int("due"), thread.declare_json_obj("error")
        due.assign(thread.declare_int(NOW) + delay_ms)
        WAITS[wait](thread)
        catch(thread, error, cancelled_by=due)
        thread.execute(note, "behind")
        thread.complete(error["classes"])

    async with deployed([note], CHILD, PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow")
        if delay_ms:
            await lh_server.async_skip(seconds=20)
            assert not notes
            await lh_server.async_skip(seconds=40)
        assert await run.result(timeout=SECONDS) == class_names(asyncio.CancelledError)
    assert notes == ["child", "behind"][wait != "child run" :]
    stub = LHConfig().stub()
    forms = (stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.wf_run_id))).results
    assert [it.status for it in forms] == [UserTaskRunStatus.CANCELLED] * (wait == "user task" and delay_ms > 0)
    tasks = (stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id))).results
    cancelled = [it.status for it in tasks if it.task_def_id.name == "unserved"]
    assert cancelled == [TaskStatus.TASK_FAILED] * (wait == "queued task" and delay_ms > 0)


async def test_a_running_task_stops_before_the_cleanup() -> None:
    """03/E-1008."""
    async with deployed([note, hang], PythonWorkflow("flow", guarded("root", lambda it: it.execute(hang)))) as client:
        run = await client.start("flow")
        await until(lambda: notes)
        await run.cancel()
        assert await run.wait(SECONDS) == "EXCEPTION"
    assert notes == ["began", "stopped", "root"]


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_cancelled_run_cleans_up_from_the_inside(is_stopped: bool) -> None:
    """03/E-1008."""

    def branches(thread: WorkflowThread) -> None:
        guarded_branch = thread.spawn_thread(guarded("branch", WAITS["child run"]), "branch")
        thread.wait_for_threads(
            SpawnedThreads.from_list(thread.spawn_thread(WAITS["queued task"], "bare"), guarded_branch)
        )

    async with deployed([note], CHILD, PythonWorkflow("flow", guarded("root", branches))) as client:
        run = await client.start("flow")
        if is_stopped:
            await run.stop()
        await run.cancel("no longer wanted")
        await run.cancel("again")
        await until(lambda: len(notes) == 3)
        assert await run.wait(SECONDS) == "EXCEPTION"
    assert notes == ["child", "branch", "root"]
    assert (record_of(run.wf_run_id)).thread_runs[0].error_message.endswith("no longer wanted")


@pytest.mark.parametrize("ending", ["returns", "fails", "waits"])
async def test_a_cancelled_run_ends_as_cancelled_whatever_its_cleanup_does(ending: str) -> None:
    """03/E-1008."""

    def flow(thread: WorkflowThread) -> None:
        error = thread.declare_json_obj("error")
        thread.sleep(86_400)
        catch(thread, error)
        if ending == "fails":
            thread.fail("stuck", "the lock is gone")
        elif ending == "waits":
            thread.sleep(86_400)

    async with deployed([], PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow")
        await run.cancel("first")
        if ending == "waits":
            assert await run.status() == "RUNNING"
            await run.cancel("second", force=True)
        assert await run.status() == "EXCEPTION"
    message = (record_of(run.wf_run_id)).thread_runs[0].error_message
    assert message.startswith("The WfRun was cancelled")
    assert message.endswith("first (its cleanup failed with stuck: the lock is gone)" if ending == "fails" else "first")


async def test_each_thread_is_cancelled_once_by_a_shared_variable() -> None:
    """03/E-1005, E-1007: the handler whose variable holds gets the failure, and the nodes of the cleanup run."""

    def flow(thread: WorkflowThread) -> None:
        stop, never = thread.declare_bool("stop", False), thread.declare_bool("never", False)

        def branch(child: WorkflowThread) -> None:
            error, other = child.declare_json_obj("error"), child.declare_json_obj("other")
            child.sleep(86_400)
            catch(child, other, cancelled_by=never)
            catch(child, error, cancelled_by=stop)
            child.execute(note, error["name"])
            catch(child, error, cancelled_by=stop)
            child.fail("unnoticed", "no node waits for this thread")

        thread.spawn_thread_for_each(thread.declare_json_arr("items", [1, 2, 3]), branch, "branch")
        thread.execute(note, "started")
        stop.assign(True)

    async with deployed([note], PythonWorkflow("flow", flow)) as client:
        assert await (await client.start("flow")).wait(SECONDS) == "COMPLETED"
    assert notes == ["started", "cancelled", "cancelled", "cancelled"]


async def test_a_replaced_run_cleans_up_before_the_next_one_begins() -> None:
    """03/E-1008, 04/L-7."""

    def flow(thread: WorkflowThread) -> None:
        thread.execute(note, "began")
        guarded("cleaned", WAITS["sleep"])(thread)

    async with deployed([note], PythonWorkflow("flow", flow)) as client:
        await client.put_limit(Limit("one", workflow="flow", running=1, when_full="replace"))
        old = await client.start("flow")
        await until(lambda: record_of(old.wf_run_id).thread_runs[0].current_node_position == 2)
        await client.start("flow")
        with pytest.raises(RunFailed, match="replaced"):
            await old.result(timeout=SECONDS)
        await until(lambda: len(notes) == 3)
    assert notes == ["began", "cleaned", "began"]
