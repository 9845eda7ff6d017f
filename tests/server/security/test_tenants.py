"""Two tenants with the same names and ids: each sees what it would see alone (08/T-7, T-8)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from queue import SimpleQueue
from typing import Any

import grpc
import pytest

from littlehorse import create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.model import (
    RUNNING,
    TASK_RUNNING,
    TASK_SCHEDULED,
    AwaitWorkflowEventRequest,
    CorrelatedEventConfig,
    CorrelatedEventId,
    CountTaskRunRequest,
    DeleteTaskDefRequest,
    DeleteWfRunRequest,
    ExternalEventDefId,
    GetLatestUserTaskDefRequest,
    GetLatestWfSpecRequest,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListUserTaskRunRequest,
    ListVariablesRequest,
    ListWorkflowEventsRequest,
    PollTaskRequest,
    PutCorrelatedEventRequest,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    PutUserTaskDefRequest,
    RegisterTaskWorkerRequest,
    ReportTaskRun,
    RunWfRequest,
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchCorrelatedEventRequest,
    SearchExternalEventDefRequest,
    SearchExternalEventRequest,
    SearchNodeRunRequest,
    SearchScheduledWfRunRequest,
    SearchTaskDefRequest,
    SearchTaskRunRequest,
    SearchUserTaskDefRequest,
    SearchUserTaskRunRequest,
    SearchVariableRequest,
    SearchWfRunRequest,
    SearchWfSpecRequest,
    SearchWorkflowEventDefRequest,
    SearchWorkflowEventRequest,
    StopWfRunRequest,
    TaskDefId,
    UserTaskField,
    VariableId,
    VariableValue,
    WfRunId,
    WorkflowEventDefId,
    WorkflowEventId,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

TENANTS = ("acme", "other")
RUN = WfRunId(id="order-1")
# Status of calls for data that does not exist, or that wait for it.
ABSENT = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.DEADLINE_EXCEEDED)


class Tenant:
    """A client of one tenant. Both tenants do the same."""

    def __init__(self, address: str, name: str) -> None:
        host, _, port = address.rpartition(":")
        self.name = name
        self.config = LHConfig()
        self.config.load({"LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_TENANT_ID": name})
        self.stub = self.config.stub()

    def work(self, amount: int) -> None:
        """Registers an order workflow, starts a run, creates a schedule and posts the event."""
        self.stub.PutTaskDef(PutTaskDefRequest(name="charge"))
        correlated = CorrelatedEventConfig()
        self.stub.PutExternalEventDef(PutExternalEventDefRequest(name="paid", correlated_event_config=correlated))

        self.stub.PutUserTaskDef(PutUserTaskDefRequest(name="approve", fields=[UserTaskField(name="ok", type="BOOL")]))

        def approval(thread: WorkflowThread) -> None:
            thread.assign_user_task("approve", user_id="ann")

        def order(thread: WorkflowThread) -> None:
            thread.declare_int("amount").searchable()
            thread.throw_event("received", "yes", return_type=str)
            thread.spawn_thread(approval, "approval")
            thread.execute("charge")
            thread.wait_for_event("paid")

        create_workflow_spec(Workflow("order", order), self.config)
        variables = {"amount": VariableValue(int=amount)}
        self.stub.RunWf(RunWfRequest(wf_spec_name="order", id=RUN.id, variables=variables))
        self.stub.ScheduleWf(ScheduleWfRequest(wf_spec_name="order", id="nightly", cron_expression="0 0 1 1 *"))
        self.stub.PutCorrelatedEvent(
            PutCorrelatedEventRequest(key="k", external_event_def_id=ExternalEventDefId(name="paid"))
        )

    def reads(self) -> dict[str, Callable[[], Any]]:
        """Returns a function for every way to read data."""
        stub, event, amount = self.stub, ExternalEventDefId(name="paid"), VariableValue(int=1)
        thrown = WorkflowEventDefId(name="received")
        correlated = CorrelatedEventId(key="k", external_event_def_id=event)
        return {
            "GetWfRun": lambda: stub.GetWfRun(RUN),
            "GetTaskDef": lambda: stub.GetTaskDef(TaskDefId(name="charge")),
            "GetVariable": lambda: stub.GetVariable(VariableId(wf_run_id=RUN, name="amount")),
            "GetCorrelatedEvent": lambda: stub.GetCorrelatedEvent(correlated),
            "GetLatestWfSpec": lambda: stub.GetLatestWfSpec(GetLatestWfSpecRequest(name="order")),
            "GetUserTaskDef": lambda: stub.GetLatestUserTaskDef(GetLatestUserTaskDefRequest(name="approve")),
            "GetWorkflowEvent": lambda: stub.GetWorkflowEvent(
                WorkflowEventId(wf_run_id=RUN, workflow_event_def_id=thrown)
            ),
            "GetScheduledWfRun": lambda: stub.GetScheduledWfRun(ScheduledWfRunId(id="nightly")),
            "AwaitWorkflowEvent": lambda: stub.AwaitWorkflowEvent(
                AwaitWorkflowEventRequest(wf_run_id=RUN, event_def_ids=[thrown]), timeout=1
            ),
            "ListTaskRuns": lambda: stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=RUN)).results,
            "ListUserTaskRuns": lambda: stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=RUN)).results,
            "ListWorkflowEvents": lambda: stub.ListWorkflowEvents(ListWorkflowEventsRequest(wf_run_id=RUN)).results,
            "SearchNodeRun": lambda: stub.SearchNodeRun(SearchNodeRunRequest(status=RUNNING)).results,
            "SearchUserTaskDef": lambda: stub.SearchUserTaskDef(SearchUserTaskDefRequest()).results,
            "SearchUserTaskRun": lambda: stub.SearchUserTaskRun(SearchUserTaskRunRequest(user_id="ann")).results,
            "SearchWorkflowEvent": lambda: (
                stub.SearchWorkflowEvent(SearchWorkflowEventRequest(workflow_event_def_id=thrown)).results
            ),
            "SearchWorkflowEventDef": lambda: stub.SearchWorkflowEventDef(SearchWorkflowEventDefRequest()).results,
            "SearchExternalEventDef": lambda: stub.SearchExternalEventDef(SearchExternalEventDefRequest()).results,
            "ListNodeRuns": lambda: stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=RUN)).results,
            "ListVariables": lambda: stub.ListVariables(ListVariablesRequest(wf_run_id=RUN)).results,
            "SearchTaskDef": lambda: stub.SearchTaskDef(SearchTaskDefRequest()).results,
            "SearchWfSpec": lambda: stub.SearchWfSpec(SearchWfSpecRequest()).results,
            "SearchWfRun": lambda: stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="order")).results,
            "SearchTaskRun": lambda: stub.SearchTaskRun(SearchTaskRunRequest(task_def_name="charge")).results,
            "SearchVariable": lambda: (
                stub.SearchVariable(
                    SearchVariableRequest(wf_spec_name="order", var_name="amount", value=amount)
                ).results
            ),
            "SearchExternalEvent": lambda: (
                stub.SearchExternalEvent(SearchExternalEventRequest(external_event_def_id=event)).results
            ),
            "SearchCorrelatedEvent": lambda: (
                stub.SearchCorrelatedEvent(SearchCorrelatedEventRequest(external_event_def_id=event)).results
            ),
            "SearchScheduledWfRun": lambda: (
                stub.SearchScheduledWfRun(SearchScheduledWfRunRequest(wf_spec_name="order")).results
            ),
            "CountTaskRun": lambda: (
                stub.CountTaskRun(CountTaskRunRequest(task_def_name="charge", status=TASK_SCHEDULED)).value
            ),
        }

    def read_all(self) -> dict[str, Any]:
        """Returns the result of each read; None without data."""

        def result_of(read: Callable[[], Any]) -> Any:
            try:
                found = read()
            except grpc.RpcError as error:
                if error.code() not in ABSENT:
                    raise
                return None
            return found if isinstance(found, int) else str(found) if found else None

        return {name: result_of(read) or None for name, read in self.reads().items()}

    def close(self) -> None:
        """Closes the connection."""
        self.config.close()


@pytest.fixture
def tenants(open_server: ServerProcess) -> Iterator[list[Tenant]]:
    """Two tenants."""
    default = Tenant(open_server.address, "default")
    for name in TENANTS:
        default.stub.PutTenant(PutTenantRequest(id=name))
    found = [Tenant(open_server.address, name) for name in TENANTS]
    yield found
    for tenant in [default, *found]:
        tenant.close()


def test_a_tenant_sees_nothing_of_another(tenants: list[Tenant]) -> None:
    """08/T-7, T-8: by no read, even if both have the same names, ids and keys, and one deletes its own data."""
    acme, other = tenants
    acme.work(amount=1)
    before = acme.read_all()
    assert [name for name, result in before.items() if result is None] == ["SearchExternalEvent"]
    assert set(other.read_all().values()) == {None}
    other.work(amount=2)
    assert acme.read_all() == before
    assert other.read_all()["SearchVariable"] is None, "its amount is another"
    acme.stub.StopWfRun(StopWfRunRequest(wf_run_id=RUN))
    acme.stub.DeleteWfRun(DeleteWfRunRequest(id=RUN))
    acme.stub.DeleteTaskDef(DeleteTaskDefRequest(id=TaskDefId(name="charge")))
    assert other.stub.GetWfRun(RUN).status == RUNNING
    assert other.read_all()["GetTaskDef"]


def test_tasks_and_events_stay_in_their_tenant(tenants: list[Tenant]) -> None:
    """08/T-8, T-9: a worker gets tasks of its tenant only; reports and events do not reach runs of the other."""
    acme, other = tenants
    for tenant in tenants:
        tenant.work(amount=1)
    register = RegisterTaskWorkerRequest(task_worker_id="w", task_def_id=TaskDefId(name="charge"))
    acme.stub.RegisterTaskWorker(register)
    with pytest.raises(grpc.RpcError) as absent:
        other.stub.GetTaskWorkerGroup(TaskDefId(name="charge"))
    assert absent.value.code() is grpc.StatusCode.NOT_FOUND
    poll = PollTaskRequest(task_def_id=TaskDefId(name="charge"), client_id="w")
    # The stream stays open: after a worker has closed its side, a poll may get no task.
    polls: SimpleQueue[PollTaskRequest | None] = SimpleQueue()
    polls.put(poll)
    task = next(iter(acme.stub.PollTask(iter(polls.get, None), timeout=DEADLINE_SECONDS))).result
    polls.put(None)
    assert other.stub.CountTaskRun(CountTaskRunRequest(task_def_name="charge", status=TASK_SCHEDULED)).value == 1
    assert acme.stub.GetTaskRun(task.task_run_id).status == TASK_RUNNING
    with pytest.raises(grpc.RpcError, match="NOT_FOUND"):
        other.stub.GetTaskRun(task.task_run_id)
    tasks = other.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=RUN)).results
    (own,) = (each.id for each in tasks if each.status == TASK_SCHEDULED)
    report = ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number, status="TASK_SUCCESS")
    report.time.GetCurrentTime()
    acme.stub.ReportTask(report)
    paid = ExternalEventDefId(name="paid")
    acme.stub.PutExternalEvent(PutExternalEventRequest(wf_run_id=RUN, external_event_def_id=paid))
    claimed = SearchExternalEventRequest(external_event_def_id=paid, is_claimed=True)
    eventually(lambda: acme.stub.SearchExternalEvent(claimed).results, "the order of acme has taken its event")
    assert other.read_all()["SearchExternalEvent"] is None
    assert other.stub.GetTaskRun(own).status == TASK_SCHEDULED
