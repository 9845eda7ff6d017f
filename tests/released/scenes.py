"""Creates the runs of a released data directory, each in a certain state, which its id describes.

`due-...`: a timer fires when the directory is opened. `rescue-...`: failed, and completes after a rescue.
"""

from datetime import UTC, datetime
from typing import Any

from littlehorse import create_workflow_spec
from littlehorse.model import (
    AssignUserTaskRunRequest,
    CancelUserTaskRunRequest,
    CompleteUserTaskRunRequest,
    CorrelatedEvent,
    DeleteExternalEventDefRequest,
    DeleteScheduledWfRunRequest,
    DeleteTaskDefRequest,
    DeleteUserTaskDefRequest,
    DeleteWfRunRequest,
    DeleteWfSpecRequest,
    DeleteWorkflowEventDefRequest,
    ExternalEventDefId,
    LHErrorType,
    LHTaskError,
    LHTaskException,
    PutCheckpointRequest,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    PutUserTaskRunCommentRequest,
    RegisterTaskWorkerRequest,
    ReportTaskRun,
    RunWfRequest,
    SaveUserTaskRunProgressRequest,
    ScheduledTask,
    ScheduledWfRunId,
    ScheduleWfRequest,
    StopWfRunRequest,
    TaskDefId,
    TaskStatus,
    UserTaskDefId,
    UserTaskRunId,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpecId,
    WorkflowEventDefId,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import Workflow
from tests.released import specs
from tests.support.driver import Client

# Larger than a log entry may be while other commands are waiting.
LARGE_TEXT = "large " * 20_000
VALUES: dict[str, Any] = {
    "text": "täglich \N{SNOWMAN}\n",
    "int": -(2**62),
    "double": 0.1,
    "bool": True,
    "bytes": b"\x00\xff",
    "json-obj": {"name": "obi", "list": [1, 2.5, None]},
    "json-arr": [1, "two", {}],
    "timestamp": datetime(2024, 2, 29, 12, 34, 56, 789012, tzinfo=UTC),
    "wf-run-id": WfRunId(id="some", parent_wf_run_id=WfRunId(id="other")),
    "struct": specs.Address(street="Elm Street", number=7),
}


def report(client: Client, task: ScheduledTask, **result: Any) -> None:
    """Reports a task; a success unless a result is given."""
    status = TaskStatus.TASK_SUCCESS
    if "error" in result:
        status = TaskStatus.TASK_FAILED
    elif "exception" in result:
        status = TaskStatus.TASK_EXCEPTION
    else:
        result.setdefault("output", VariableValue(str="output"))
    request = ReportTaskRun(
        task_run_id=task.task_run_id,
        attempt_number=task.attempt_number,
        status=status,
        log_output=VariableValue(str="logged"),
        total_checkpoints=task.total_observed_checkpoints,
        **result,
    )
    request.time.GetCurrentTime()
    client.stub.ReportTask(request)


def failure() -> LHTaskError:
    """Returns the error of a failed task."""
    return LHTaskError(type=LHErrorType.TASK_FAILURE, message="the bank is down")


def post(client: Client, run: str, event: str, content: Any = "content", guid: str = "first") -> None:
    """Posts an external event. Its guid is fixed, as it is in the recorded responses."""
    client.stub.PutExternalEvent(
        PutExternalEventRequest(
            wf_run_id=WfRunId(id=run),
            external_event_def_id=ExternalEventDefId(name=event),
            guid=guid,
            content=to_variable_value(content),
        )
    )


def correlate(client: Client, key: str) -> CorrelatedEvent:
    """Posts a correlated event."""
    event = ExternalEventDefId(name="correlated")
    request = PutCorrelatedEventRequest(key=key, external_event_def_id=event, content=VariableValue(str="content"))
    return client.stub.PutCorrelatedEvent(request)


def tasks(client: Client) -> None:
    """Completed, retried, failed, queued and running tasks; names from variables, masked values and checkpoints."""
    client.start("one-task", "task-done", text=LARGE_TEXT)
    report(client, client.take("done"))
    client.start("one-task", "task-retried")
    report(client, client.take("done"), error=failure())
    report(client, client.take("done"))
    for name in ("task-failed", "rescue-task"):
        client.start("one-task", name)
        for _ in range(2):
            report(client, client.take("done"), error=failure())
    client.start("one-task", "task-exception")
    exception = LHTaskException(name="out-of-stock", message="none left", content=VariableValue(int=7))
    report(client, client.take("done"), exception=exception)
    client.start("dynamic", "task-unknown", task="nobody")
    client.start("dynamic", "task-dynamic", task="queued")
    client.start("masked", "task-masked", card="4111")
    report(client, client.take("secret"), output=VariableValue(str="receipt"))
    client.stub.RegisterTaskWorker(
        RegisterTaskWorkerRequest(task_def_id=TaskDefId(name="queued"), task_worker_id="by-hand")
    )
    client.start("task-running", "task-running")
    running = client.take("running")
    for number in range(3):
        value = VariableValue(str=f"checkpoint {number}")
        client.stub.PutCheckpoint(PutCheckpointRequest(task_run_id=running.task_run_id, task_attempt=0, value=value))
    for number in range(3):
        client.start("task-queued", f"task-queued-{number}", text=f"text {number}")


def events(client: Client) -> None:
    """Awaited, received, late, early, correlated and thrown events."""
    client.start("event", "event-awaited")
    client.start("event", "event-arrived")
    post(client, "event-arrived", "go")
    client.start("ahead", "event-used")
    for guid in ("first", "second", "third"):
        post(client, "event-used", "ahead", guid, guid)
        post(client, "event-ahead", "ahead", guid, guid)
    client.start("correlated", "key-awaited", key="awaited")
    client.start("correlated", "key-arrived", key="arrived")
    correlate(client, "arrived")
    correlate(client, "unused")
    client.start("thrower", "event-thrower")
    client.start("condition", "condition")


def user_tasks(client: Client) -> None:
    """Unassigned, assigned, claimed, saved, commented, completed and cancelled user tasks."""

    def form(run: str) -> UserTaskRunId:
        return UserTaskRunId(wf_run_id=WfRunId(id=run), user_task_guid="0-1")

    client.start("form", "form-unassigned", group="sales")
    client.start("form", "form-assigned", user="ada")
    client.start("form", "form-claimed", group="sales")
    claim = AssignUserTaskRunRequest(user_task_run_id=form("form-claimed"), user_id="bob", user_group="sales")
    client.stub.AssignUserTaskRun(claim)
    client.start("form", "form-saved", user="ada", group="sales")
    results = {"amount": VariableValue(int=4)}
    client.stub.SaveUserTaskRunProgress(
        SaveUserTaskRunProgressRequest(user_task_run_id=form("form-saved"), user_id="ada", results=results)
    )
    for text in ("first", "second"):
        comment = PutUserTaskRunCommentRequest(user_task_run_id=form("form-saved"), user_id="bob", comment=text)
        client.stub.PutUserTaskRunComment(comment)
    client.start("form", "form-done", user="ada")
    results["approved"] = VariableValue(bool=True)
    client.stub.CompleteUserTaskRun(
        CompleteUserTaskRunRequest(user_task_run_id=form("form-done"), user_id="ada", results=results)
    )
    client.start("form", "form-cancelled", user="ada")
    client.stub.CancelUserTaskRun(CancelUserTaskRunRequest(user_task_run_id=form("form-cancelled")))


def threads(client: Client) -> None:
    """Child threads, archived and queued threads, interrupts, handlers, child runs, stopped runs."""
    client.start("children", "children")
    client.start("crowd", "crowd")
    client.start("child-wf", "child-wf")
    client.start("parent", "parent")
    below = RunWfRequest(wf_spec_name="heir", id="heir", parent_wf_run_id=WfRunId(id="parent"))
    client.stub.RunWf(below)
    client.start("interrupted", "interrupted")
    post(client, "interrupted", "interrupt", "why")
    client.start("handled", "handled")
    report(client, client.take("done"), error=failure())
    client.start("loop", "loop")
    for spec, run in (("event", "stopped-event"), ("task-queued", "stopped-task"), ("children", "stopped-children")):
        client.start(spec, run)
        client.stub.StopWfRun(StopWfRunRequest(wf_run_id=WfRunId(id=run), thread_run_number=0))
    client.start("sleeping-for-long", "sleeping-for-long")


def schedules_and_versions(client: Client) -> None:
    """One run of each version of a WfSpec, and a schedule that starts a run each new year."""
    for number in range(4):
        create_workflow_spec(Workflow("versions", specs.version(number)), client.config)
        given = {"needed": f"text {number}"} if number >= 2 else {}
        client.start("versions", f"version-{number}", **given)
    for name in ("yearly", "deleted"):
        client.stub.ScheduleWf(ScheduleWfRequest(id=name, wf_spec_name="yearly", cron_expression="0 0 1 JAN *"))
    client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=ScheduledWfRunId(id="deleted")))
    client.start("values", "values", **VALUES)
    client.start("values", "values-null")


def deletions(client: Client) -> None:
    """Runs whose definitions are deleted, and a deleted run."""
    client.start("deleted", "without-wf-spec")
    client.start("task-deleted", "without-task-def")
    client.take("deleted")
    client.start("event-deleted", "due-without-event-def")
    client.start("event", "deleted")
    stub = client.stub
    stub.DeleteWfRun(DeleteWfRunRequest(id=WfRunId(id="deleted")))
    stub.DeleteWfSpec(DeleteWfSpecRequest(id=WfSpecId(name="deleted")))
    stub.DeleteTaskDef(DeleteTaskDefRequest(id=TaskDefId(name="deleted")))
    stub.DeleteExternalEventDef(DeleteExternalEventDefRequest(id=ExternalEventDefId(name="deleted")))
    stub.DeleteWorkflowEventDef(DeleteWorkflowEventDefRequest(id=WorkflowEventDefId(name="deleted")))
    stub.DeleteUserTaskDef(DeleteUserTaskDefRequest(id=UserTaskDefId(name="deleted")))


def due_soon(client: Client) -> list[WfRun]:
    """Runs with timers that must fire when the directory is opened."""
    post(client, "due-event", "short-lived")
    runs = [
        client.start("retried", "due-retry"),
        client.start("timed-out", "due-time-out"),
        client.start("sleeping", "due-sleep"),
        client.start("event-in-time", "due-event"),
        client.start("form-in-time", "due-form"),
    ]
    report(client, client.take("waiting"), error=failure())
    client.take("running")
    client.start("retained", "due-retained")
    return runs


def play(client: Client) -> list[WfRun]:
    """Creates all runs; returns those that must still be running when the server ends."""
    specs.put_definitions(client.config)
    specs.put_wf_specs(client.config)
    for scene in (tasks, events, user_tasks, threads, schedules_and_versions, deletions):
        scene(client)
    return due_soon(client)
