"""Workflows read the exception behind a failure, and raise it again."""

import asyncio
import importlib.util
import json
import sys
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._cli.main import main as lh
from littlehorse._connection.admin.client import rpc_on
from littlehorse._definitions.spec_extensions import RAISE, new_failure
from littlehorse._text.class_names import class_name, class_names
from littlehorse.client import Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.exceptions import LHTaskException
from littlehorse.model import (
    TASK_FAILED,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    PutUserTaskDefRequest,
    RescueThreadRunRequest,
    SearchWfRunRequest,
    UserTaskField,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext, Workers
from littlehorse.worker.calling.exception_details import describe
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.durable.extensions.building import SECONDS, PythonWorkflow, catch, clean_up, deployed, record_of, until

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]


class Broken(KeyError):
    def __init__(self, page: Any) -> None:
        super().__init__(f"page {page}")
        self.page, self.socket, self._secret = page, object(), "no"


class Declined(LHTaskException):
    def __init__(self) -> None:
        super().__init__("declined", "no money", to_variable_value({"missing": 5}))


async def index(kind: str, context: WorkerContext) -> None:
    raise Declined if kind == "business" else Broken(context.attempt_number)


def step(thread: WorkflowThread, kind: Any) -> None:
    thread.execute(index, kind, retries=2)


def in_thread(thread: WorkflowThread, kind: Any) -> None:
    thread.wait_for_threads(SpawnedThreads.from_list(thread.spawn_thread(lambda child: step(child, kind), "branch")))


def in_child_run(thread: WorkflowThread, kind: Any) -> None:
    thread.wait_for_child_wf(thread.run_wf("child", {"kind": kind}))


@pytest.mark.parametrize("place", [step, in_thread, in_child_run])
async def test_a_handler_gets_the_exception_of_the_last_attempt(place: Any) -> None:
    """03/E-1001, E-1006, 04/TW-57b."""

    def parent(thread: WorkflowThread) -> None:
        error = thread.declare_json_obj("error")
        place(thread, thread.declare_str("kind"))
        catch(thread, error)
        thread.complete(error)

    child = Workflow("child", lambda thread: in_thread(thread, thread.declare_str("kind")))
    async with deployed([index], child, PythonWorkflow("parent", parent)) as client:
        technical = await (await client.start("parent", inputs={"kind": "technical"})).result(timeout=SECONDS)
        business = await (await client.start("parent", inputs={"kind": "business"})).result(timeout=SECONDS)
    assert technical["name"] == ("TASK_FAILURE" if place is step else "CHILD_FAILURE")
    assert technical["classes"] == [class_name(Broken), "KeyError", "LookupError", "Exception", "BaseException"]
    data = {"attributes": {"args": ["tuple", "page 2"], "socket": ["object", "object", {}], "_secret": ["missing"]}}
    assert (technical["text"], technical["fields"]) == (str(Broken(2)), {"page": 2, "_@data": data})
    assert (business["name"], business["text"], business["content"]) == ("declined", "no money", {"missing": 5})
    assert business["classes"] == class_names(Declined)


async def test_failures_without_an_exception_have_the_classes_of_their_kind(lh_server: Any) -> None:
    """03/E-1001."""

    def flow(thread: WorkflowThread) -> None:
        late, wrong, zero = (
            thread.declare_json_obj("late"),
            thread.declare_json_obj("wrong"),
            thread.declare_int("zero", 0),
        )
        thread.wait_for_event("paid", timeout=60, auto_register=True)
        catch(thread, late)
        thread.wait_for_condition(zero.divide(zero).is_equal_to(1))
        catch(thread, wrong)

    async with deployed([], PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow")
        await lh_server.async_skip(minutes=2)
        assert await run.wait(SECONDS) == "COMPLETED"
        assert (await run.variable("late"))["classes"] == class_names(TimeoutError)
        assert (await run.variable("wrong"))["classes"] == []


@pytest.mark.parametrize("place", ["step", "thread", "child run"])
async def test_a_rescue_retries_the_step_whose_error_was_raised_again(place: str) -> None:
    """03/E-1002, E-1003, E-1200: the contract allows it after a cleanup, but our clients do not."""
    calls: list[str] = []

    async def charge() -> None:
        calls.append("charge")
        if calls.count("charge") == 1:
            raise ConnectionError("the bank is down")

    async def note(text: str) -> None:
        calls.append(text)

    def flow(thread: WorkflowThread) -> None:
        thread.execute(note, "reserve")
        if place == "step":
            thread.execute(charge)
        elif place == "thread":
            thread.wait_for_threads(SpawnedThreads.from_list(thread.spawn_thread(lambda it: it.execute(charge), "pay")))
        else:
            thread.wait_for_child_wf(thread.run_wf("pay", child_id="pay"))
        clean_up(thread, "step", lambda then: then.execute(note, "release"))
        thread.execute(note, "ship")

    async with deployed(
        [charge, note], Workflow("pay", lambda it: it.execute(charge)), PythonWorkflow("flow", flow)
    ) as client:
        run = await client.start("flow")
        assert await run.wait(SECONDS) == "ERROR"
        stub = LHConfig().stub()
        nodes = (stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id, thread_run_number=0))).results
        first, raised = ((it.failure_name, it.message) for node in nodes for it in node.failures)
        assert first == raised
        history = rpc_on(LHConfig().channel(), "GetWfRunHistory")(run.wf_run_id)
        assert (history.exception.classes[0], history.exception.text) == ("ConnectionError", "the bank is down")
        with pytest.raises(Conflict, match=r"has begun or cancelled note, .* rerun from"):
            await run.rescue()
        id = WfRunId(id="pay", parent_wf_run_id=run.wf_run_id) if place == "child run" else run.wf_run_id
        stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=id, thread_run_number=int(place == "thread")))
        assert await run.wait(SECONDS) == "COMPLETED"
    assert calls == ["reserve", "charge", "release", "charge", "ship"]


async def test_rescues_without_activations_are_refused_unless_they_are_exact() -> None:
    """03/E-1200"""
    outage = [True]

    async def charge() -> None:
        assert not outage

    async def release() -> None: ...

    def handled(thread: WorkflowThread) -> None:
        def handler(inner: WorkflowThread) -> None:
            inner.execute(release)
            inner.raise_again()

        thread.handle_any_failure(thread.execute(charge), handler)

    def assigning(thread: WorkflowThread) -> None:
        status = thread.declare_str("status", "open")
        thread.execute(charge)
        clean_up(thread, "step", lambda _: status.assign("failed"))

    def raising(thread: WorkflowThread) -> None:
        thread.fail(RAISE, "", new_failure(ValueError, "too old"))

    flows = Workflow("handled", handled), PythonWorkflow("assigning", assigning), PythonWorkflow("raising", raising)
    async with deployed([charge, release], *flows) as client:
        runs = [await client.start(flow.name) for flow in flows]
        for run, reason in zip(runs, ("cancelled release", "changed status", "same exception again"), strict=True):
            assert await run.wait(SECONDS) == "ERROR"
            with pytest.raises(Conflict, match=reason):
                await run.rescue()
        outage.clear()
        await runs[0].rescue(force=True)
        await runs[1].set_variable("status", "open")
        await runs[1].rescue()
        assert [await run.wait(SECONDS) for run in runs[:2]] == ["COMPLETED", "COMPLETED"]


@pytest.mark.parametrize("form", ["threads", "in-turn", "one-unawaited"])
async def test_a_rescue_without_activations_continues_all_failed_children(form: str) -> None:
    """03/E-1410"""
    outage, paid = [True], []

    async def pay(name: str) -> None:
        assert not outage
        paid.append(name)

    def parent(thread: WorkflowThread) -> None:
        def start(inner: WorkflowThread, name: str) -> Any:
            return inner.run_wf("payout", {"name": name})

        if form == "threads":
            branches = (
                thread.spawn_thread(lambda it, name=name: it.wait_for_child_wf(start(it, name)) and None, name)
                for name in "abc"
            )  # type: ignore[misc]
            thread.wait_for_threads(SpawnedThreads.from_list(*branches))
        else:
            for child in [start(thread, name) for name in "abc"][: 3 if form == "in-turn" else 1]:
                thread.wait_for_child_wf(child)

    payout = Workflow("payout", lambda thread: thread.execute(pay, thread.declare_str("name").required()) and None)
    async with deployed([pay], payout, Workflow("parent", parent)) as client:
        run = await client.start("parent")
        search = SearchWfRunRequest(wf_spec_name="payout", parent_wf_run_id=run.wf_run_id, status="ERROR")
        await until(lambda: len(LHConfig().stub().SearchWfRun(search).results) == 3)
        assert await run.wait(SECONDS) == "ERROR"
        outage.clear()
        await run.rescue()
        assert await run.wait(SECONDS) == "COMPLETED"
        left = LHConfig().stub().SearchWfRun(search).results
    assert (sorted(paid), len(left)) == ((["a"], 2) if form == "one-unawaited" else (["a", "b", "c"], 0))


async def test_a_rescue_continues_all_failed_threads_and_the_user_task_beside_them() -> None:
    """03/E-1410, 03/E-1576"""
    released, outage, begun, paid = list[bool](), [True], [], []

    async def pay(name: str) -> None:
        begun.append(name)
        await until(lambda: bool(released))
        assert not outage
        paid.append(name)

    def billing(thread: WorkflowThread) -> None:
        branches = [thread.spawn_thread(lambda it, name=name: it.execute(pay, name) and None, name) for name in "abc"]  # type: ignore[misc]
        asking = thread.spawn_thread(lambda it: it.assign_user_task("note", user_group="office") and None, "asking")
        thread.wait_for_threads(SpawnedThreads.from_list(*branches, asking))

    stub, field = LHConfig().stub(), UserTaskField(name="text", display_name="Text", type="STR")
    stub.PutUserTaskDef(PutUserTaskDefRequest(name="note", fields=[field]))
    async with deployed([pay], Workflow("billing", billing)) as client:
        run = await client.start("billing")
        await until(lambda: len(begun) == 3)
        [user_task] = [it async for it in run.user_tasks()]
        await user_task.claim("ann")
        await user_task.save("ann", {"text": "draft"})
        released.append(True)
        tasks = ListTaskRunsRequest(wf_run_id=run.wf_run_id)
        await until(lambda: all(it.status == TASK_FAILED for it in stub.ListTaskRuns(tasks).results))
        outage.clear()
        await run.rescue()
        assert [(it.user, it.answers) async for it in run.user_tasks() if it.is_open] == [("ann", {"text": "draft"})]
        await user_task.complete("ann", {"text": "done"})
        assert (await run.wait(SECONDS), sorted(paid)) == ("COMPLETED", ["a", "b", "c"])


async def test_naming_a_thread_does_not_avoid_a_refusal(capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-1200"""

    async def release() -> None: ...

    def flow(thread: WorkflowThread) -> None:
        def handler(inner: WorkflowThread) -> None:
            inner.execute(release)
            inner.raise_again()

        branch = thread.spawn_thread(lambda child: step(child, "technical"), "branch")
        thread.handle_error(thread.wait_for_threads(SpawnedThreads.from_list(branch)), handler)

    async with deployed([index, release], Workflow("flow", flow)) as client:
        assert await (run := await client.start("flow")).wait(SECONDS) == "ERROR"
        assert await asyncio.to_thread(lh, ["runs", "rescue", run.id, "--thread", "1"]) == 1
    assert "cancelled release" in capsys.readouterr().err


async def test_a_rescue_can_skip_the_step_whose_error_was_raised_again() -> None:
    """03/E-1003."""

    def flow(thread: WorkflowThread) -> None:
        step(thread, "technical")
        clean_up(thread, "step", lambda _: None)
        thread.complete("behind")

    async with deployed([index], PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow")
        assert await run.wait(SECONDS) == "ERROR"
        request = RescueThreadRunRequest(wf_run_id=run.wf_run_id, skip_current_node=True)
        LHConfig().stub().RescueThreadRun(request)
        assert await run.result(timeout=SECONDS) == "behind"


@pytest.mark.parametrize(
    ("content", "status", "message"),
    [
        (new_failure(ValueError, "too old"), "ERROR", "ValueError: too old"),
        (new_failure(Declined, name="declined") | {"message": "no"}, "EXCEPTION", "no"),
        ({"text": "nameless"}, "ERROR", "The failure to raise is no object with a name."),
        (5, "ERROR", "The failure to raise is no object with a name."),
    ],
)
async def test_a_new_failure_is_built_from_a_value(content: Any, status: str, message: str) -> None:
    """03/E-1002."""
    async with deployed([], Workflow("flow", lambda thread: thread.fail(RAISE, "", content))) as client:
        run = await client.start("flow")
        assert await run.wait(SECONDS) == status
        assert (record_of(run.wf_run_id)).thread_runs[0].error_message == message


async def test_masked_values_stay_masked() -> None:
    """03/E-1001, E-1002, 01/MSK-5: in the exception of a task, and in one that the workflow raises."""
    card = "4111111111111111"

    async def charge(card: str) -> None:
        raise Broken({card: [card, int(card)]})

    def flow(thread: WorkflowThread) -> None:
        secret, error = thread.declare_str("card").masked(), thread.declare_json_obj("error")
        new = thread.declare_json_obj("new", new_failure(ValueError, name="refused"))
        thread.execute(charge, secret)
        catch(thread, error)
        new["text"].assign(secret)
        new["content"].assign(secret)
        thread.fail(RAISE, "", new)

    def parent(thread: WorkflowThread) -> None:
        error = thread.declare_json_obj("error")
        thread.wait_for_child_wf(thread.run_wf("flow", {"card": thread.declare_str("card").masked()}, child_id="a"))
        catch(thread, error)
        thread.fail(RAISE, "", error)

    async with deployed([charge], PythonWorkflow("flow", flow), PythonWorkflow("parent", parent)) as client:
        run = await client.start("parent", inputs={"card": card})
        with pytest.raises(RunFailed, match=r"ValueError: \*+"):
            await run.result(timeout=SECONDS)
    stub, shown = LHConfig().stub(), ""
    for id in (run.wf_run_id, WfRunId(id="a", parent_wf_run_id=run.wf_run_id)):
        shown += str(record_of(id))
        shown += str(stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id)))
        shown += str(stub.ListVariables(ListVariablesRequest(wf_run_id=id)))
        shown += str(rpc_on(LHConfig().channel(), "GetWfRunHistory")(id))
    assert "KeyError" in shown
    assert card not in shown


@pytest.mark.parametrize(
    ("kind", "variable", "message"),
    [(Workflow, "error", "missing ThreadSpec @store:error"), (PythonWorkflow, "other", "missing var error")],
)
async def test_a_handler_that_cannot_store_is_refused(kind: type[Workflow], variable: str, message: str) -> None:
    """03/E-1006."""

    def flow(thread: WorkflowThread) -> None:
        declared = thread.declare_json_obj(variable)["part"]
        declared.name = "error"
        thread.sleep(1)
        catch(thread, declared)

    with pytest.raises(grpc.RpcError, match=message):
        async with deployed([], kind("flow", flow)):
            pass


def test_a_class_has_the_same_name_however_its_file_is_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/TW-57b."""
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/pay.py").write_text("class Late(Exception): ...")
    for name in ("__mp_main__", "pay", "shop.pay"):
        spec = importlib.util.spec_from_file_location(name, tmp_path / "shop/pay.py")
        assert spec is not None
        assert spec.loader is not None
        monkeypatch.setitem(sys.modules, name, importlib.util.module_from_spec(spec))
        spec.loader.exec_module(sys.modules[name])
        assert class_name(sys.modules[name].Late) == "shop.pay.Late"


def test_the_description_of_any_exception_is_small() -> None:
    """04/TW-57b."""
    error = Broken("\udc80" + "é" * 100_000)
    error.small, error.nan = 1, float("nan")  # type: ignore[attr-defined]
    described = describe(error)
    assert len(described) < 20_000
    assert json.dumps({"small": 1, "_@data": {}}).encode()[:-2] in described


def in_process() -> None:
    raise Declined


async def test_the_class_of_an_exception_in_another_process_is_reported() -> None:
    """04/TW-57b: the worker gets only a plain LHTaskException from there."""

    def flow(thread: WorkflowThread) -> None:
        error = thread.declare_json_obj("error")
        thread.execute("in-process")
        catch(thread, error)
        thread.complete(error["classes"])

    async with Workers({"in-process": in_process}, in_processes=["in-process"]) as workers:
        await workers.ready()
        async with deployed([], PythonWorkflow("flow", flow)) as client:
            assert await (await client.start("flow")).result(timeout=SECONDS) == class_names(Declined)
