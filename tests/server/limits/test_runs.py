"""Limits on the number of runs of a workflow: the others wait, are refused, or replace older ones."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import ListSchedulesRequest, ReadChangesRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.client import Client, Conflict, InvalidRequest, Limit, RunFailed
from littlehorse.durable.limit import WhenFull
from littlehorse.model import (
    HALTED,
    RUNNING,
    STARTING,
    DeleteWfRunRequest,
    OutputTopicConfig,
    PutTenantRequest,
    ReportTaskRun,
    ScheduledTask,
    StopWfRunRequest,
    TaskStatus,
    VariableValue,
    WfRunId,
)
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.limits.conftest import charge, order
from tests.support.driver import Client as WireClient
from tests.support.driver import eventually

ANN = {"customer": "ann", "urgency": 0}
BOB = {"customer": "bob", "urgency": 0}


def report(wire: WireClient, task: ScheduledTask, status: TaskStatus = TaskStatus.TASK_SUCCESS) -> None:
    """Ends an attempt."""
    result = ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=status)
    if status == TaskStatus.TASK_SUCCESS:
        result.output.CopyFrom(VariableValue(str="charged"))
    result.time.GetCurrentTime()
    wire.stub.ReportTask(result)


def test_a_run_waits_until_the_one_before_has_ended(wire: WireClient) -> None:
    """04/L-7: a waiting run is STARTING and executes no task; other customers are not concerned."""
    with Client() as client:
        client.put_limit(Limit("one-order", workflow=Workflow("order", order), by="customer", running=1))
        first, second = (client.start("order", key=key, inputs=ANN) for key in ("first", "second"))
        other = client.start("order", inputs=BOB)
        assert second.status() == "STARTING"
        assert {wire.take("charge").task_run_id.wf_run_id.id for _ in range(2)} == {"first", other.id}
        first.stop()
        assert second.status() == "STARTING"
        wire.stub.DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id="first")))
        assert wire.take("charge").task_run_id.wf_run_id.id == "second"


def test_a_refused_run_does_not_exist(wire: WireClient) -> None:
    """04/L-7: the caller gets FAILED_PRECONDITION with the name of the limit, and can use the id later."""
    with Client() as client:
        client.put_limit(Limit("one-order", workflow="order", running=1, when_full="refuse"))
        first = client.start("order", key="first", inputs=ANN)
        assert first.status() == "RUNNING"
        with pytest.raises(Conflict, match="one-order"):
            client.start("order", key="second", inputs=BOB)
        assert [run.id for run in client.runs("order")] == ["first"]
        wire.serve("charge", charge)
        first.result(timeout=30)
        assert client.start("order", key="second", inputs=BOB).wait(timeout=30) == "COMPLETED"


def test_a_new_run_replaces_the_older_one(wire: WireClient) -> None:
    """04/L-7: the older one ends with the exception `replaced`."""
    with Client() as client:
        client.put_limit(Limit("one-order", workflow="order", by="customer", running=1, when_full="replace"))
        runs = [client.start("order", inputs=ANN) for _ in range(3)]
        wire.serve("charge", charge)
        runs[2].result(timeout=30)
        for run in runs[:2]:
            with pytest.raises(RunFailed, match="newer run"):
                run.result(timeout=30)
            assert run.status() == "EXCEPTION"


@pytest.mark.parametrize("when_full", ["wait", "refuse", "replace"])
def test_a_rerun_waits_for_its_turn(wire: WireClient, when_full: WhenFull) -> None:
    """04/L-7, 03/E-755: it executes nothing until then, also if it is stopped and resumed meanwhile."""
    with Client() as client:
        old = client.start("order", key="old", inputs=ANN)
        report(wire, wire.take("charge"))
        old.result(timeout=30)
        client.put_limit(Limit("one-order", workflow="order", running=1, when_full=when_full))
        client.start("order", key="active", inputs=BOB)
        active = wire.take("charge")
        again = old.rerun("charge")
        eventually(lambda: "waits for its turn: 1 run is active" in again.explain(), "the rerun waits")
        assert again.status() == "STARTING"
        again.stop()
        report(wire, active)
        client.put_limit(Limit("one-order", workflow="order", running=2))
        client.start("order", key="later", inputs=BOB)
        assert wire.take("charge").task_run_id.wf_run_id.id == "later"
        assert again.status() == "HALTED"
        again.resume()
        task = wire.take("charge")
        assert task.task_run_id.wf_run_id.id == again.id
        report(wire, task)
        assert again.wait(timeout=30) == "COMPLETED"


@pytest.mark.parametrize("when_full", ["refuse", "replace"])
def test_a_rescue_waits_for_each_of_several_limits(wire: WireClient, when_full: WhenFull) -> None:
    """04/L-7: the rescued run is not refused, and does not replace the active one."""
    with Client() as client:
        client.put_limit(Limit("a-customer", workflow="order", by="customer", running=5))
        client.put_limit(Limit("b-urgency", workflow="order", by="urgency", running=1, when_full=when_full))
        failed = client.start("order", key="failed", inputs=ANN)
        report(wire, wire.take("charge"), TaskStatus.TASK_FAILED)
        assert failed.wait(timeout=30) == "ERROR"
        client.start("order", key="active", inputs=BOB)
        active = wire.take("charge")
        failed.rescue()
        eventually(lambda: "1 run of urgency 0 is active" in failed.explain(), "the rescue waits")
        report(wire, active)
        assert wire.take("charge").task_run_id.wf_run_id.id == "failed"
        assert client.run("active").status() == "COMPLETED"


def test_a_later_limit_refuses_no_acknowledged_run(wire: WireClient) -> None:
    """04/L-4, L-7: a run that has waited for one limit then waits for the new one."""
    with Client() as client:
        client.put_limit(Limit("customer", workflow="order", by="customer", running=1))
        client.start("order", key="first", inputs=ANN)
        first = wire.take("charge")
        waiting = client.start("order", key="waiting", inputs=ANN)
        client.put_limit(Limit("total", workflow="order", running=1, when_full="refuse"))
        eventually(lambda: "1 run is active" in waiting.explain(), "it waits for the new limit")
        report(wire, first)
        assert wire.take("charge").task_run_id.wf_run_id.id == "waiting"


def test_a_run_is_refused_before_it_waits(wire: WireClient) -> None:
    """04/L-11: the call returns once the limits that refuse have decided, also if the run then waits."""
    with Client() as client:
        client.put_limit(Limit("customer", workflow="order", by="customer", running=1))
        client.put_limit(Limit("total", workflow="order", starts="2/1h", when_full="refuse"))
        # The permit of the limit that waits may arrive after the response.
        wire.wait(wire.start("order", "first", **ANN), RUNNING)
        assert wire.start("order", "second", **ANN).status == STARTING

        def start(_number: int) -> grpc.StatusCode:
            with pytest.raises(grpc.RpcError, match="total") as refused:
                wire.start("order", "third", **ANN)
            return refused.value.code()

        with ThreadPoolExecutor(4) as callers:
            assert set(callers.map(start, range(20))) == {grpc.StatusCode.FAILED_PRECONDITION}
        assert {run.id for run in client.runs("order")} == {"first", "second"}


def test_the_change_feed_has_admitted_runs_only(wire: WireClient) -> None:
    """04/L-11, 07/T-3: a run that then waits for another limit appears as STARTING."""
    wire.stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
    with Client() as client, grpc.insecure_channel(wire.address) as channel:
        read = partial(AdminClient(channel).call, "ReadChanges")
        client.put_limit(Limit("customer", workflow="order", by="customer", running=1))
        client.put_limit(Limit("total", workflow="order", running=2, when_full="refuse"))
        position = read(ReadChangesRequest(position="now"), 30).position
        for id in ("first", "second"):
            wire.start("order", id, **ANN)
        with pytest.raises(grpc.RpcError, match="total"):
            wire.start("order", "third", **ANN)
        wire.stub.StopWfRun(StopWfRunRequest(wf_run_id=WfRunId(id="second")))

        def statuses() -> list[tuple[str, int]]:
            changes = read(ReadChangesRequest(position=position), 30).changes
            return [(it.key, it.execution.wf_run.status) for it in changes if it.execution.HasField("wf_run")]

        eventually(lambda: ("second", HALTED) in statuses(), "the feed has the last change")
        assert [it for it in statuses() if it[0] != "first"] == [("second", STARTING), ("second", HALTED)]
    wire.stub.PutTenant(PutTenantRequest(id="default"))


def test_a_refused_child_fails_the_node_that_waits_for_it(wire: WireClient) -> None:
    """04/L-7: the parent gets the exception `refused`."""

    def parent(thread: WorkflowThread) -> None:
        child = thread.run_wf("order", {"customer": "ann", "urgency": 0})
        thread.wait_for_child_wf(child)

    create_workflow_spec(Workflow("parent", parent), wire.config)
    with Client() as client:
        client.put_limit(Limit("one-order", workflow="order", running=1, when_full="refuse"))
        client.start("order", inputs=ANN)
        with pytest.raises(RunFailed, match="one-order"):
            client.start("parent").result(timeout=30)


def test_a_refused_start_is_shown_with_its_schedule(lh_server: Server, wire: WireClient) -> None:
    """04/L-7, 07/SC-8: the schedule continues."""
    with Client() as client:
        client.put_limit(Limit("one-order", workflow="order", running=1, when_full="refuse"))
        client.start("order", inputs=ANN)
        client.schedule("order", "* * * * *", inputs=ANN)
        lh_server.skip(minutes=2, patience=0.1)
        with grpc.insecure_channel(wire.address) as channel:
            [shown] = AdminClient(channel).call("ListSchedules", ListSchedulesRequest(exact=True), 30).schedules
        assert "one-order" in shown.reason
        assert len(list(client.runs("order"))) == 1


@pytest.mark.parametrize(
    ("limit", "reason"),
    [
        (Limit("x", workflow="order", when_full="refuse", priority=1), "refused or replaced"),
        (Limit("x", task="charge", running=1, when_full="refuse"), "Tasks wait"),
        (Limit("x", workflow="order", starts="1/1m", when_full="replace"), "how many may run"),
    ],
)
def test_a_limit_of_runs_must_make_sense(wire: WireClient, limit: Limit, reason: str) -> None:
    """04/L-1: the error names the reason."""
    with Client() as client, pytest.raises(InvalidRequest, match=reason):
        client.put_limit(limit)
