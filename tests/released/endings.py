"""Completes the open runs of a data directory, and describes their final state."""

from collections.abc import Iterator

from littlehorse.model import (
    CompleteUserTaskRunRequest,
    ExternalEventNodeRun,
    GetLatestUserTaskDefRequest,
    LHStatus,
    NodeRun,
    NodeRunId,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    ReportTaskRun,
    RescueThreadRunRequest,
    ResumeWfRunRequest,
    RunWfRequest,
    TaskRun,
    TaskRunId,
    TaskStatus,
    UserTaskDef,
    UserTaskRun,
    UserTaskRunId,
    VariableType,
    VariableValue,
    WfRun,
    WfRunId,
)
from tests.released.records import line, new_query
from tests.support.driver import Client, eventually

ENDED = (LHStatus.COMPLETED, LHStatus.ERROR, LHStatus.EXCEPTION)
VALUES = {
    VariableType.BOOL: VariableValue(bool=True),
    VariableType.INT: VariableValue(int=7),
    VariableType.STR: VariableValue(str="end"),
}
# Maximum number of rounds until all runs must have ended.
ROUNDS = 20


class RunFinisher:
    """Does what open runs wait for."""

    def __init__(self, client: Client) -> None:
        self.client = client
        # Inputs of tasks, as workers got them: only there are masked values readable.
        self.inputs: dict[str, list[str]] = {}

    def finish(self, ids: list[WfRunId]) -> None:
        """Continues until all of these runs have ended."""
        for id in ids:
            if id.id.startswith("rescue"):
                self.client.stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=id, thread_run_number=0))
        for _ in range(ROUNDS):
            runs = [self.client.stub.GetWfRun(id) for id in ids]
            open_runs = [run for run in runs if run.status not in ENDED]
            if not open_runs:
                return
            for run in open_runs:
                self.advance(run)
        raise AssertionError(f"these runs do not end: {[run.id.id for run in open_runs]}")

    def advance(self, run: WfRun) -> None:
        """Does what the threads of a run wait for at present."""
        for thread in run.thread_runs:
            if any(reason.HasField("manual_halt") for reason in thread.halt_reasons):
                request = ResumeWfRunRequest(wf_run_id=run.id, thread_run_number=thread.number)
                self.client.stub.ResumeWfRun(request)
            elif thread.status in (LHStatus.RUNNING, LHStatus.HALTING):
                node_id = NodeRunId(
                    wf_run_id=run.id, thread_run_number=thread.number, position=thread.current_node_position
                )
                self.pass_node(self.client.stub.GetNodeRun(node_id))

    def pass_node(self, node: NodeRun) -> None:
        """Does what a node waits for, unless it is another thread or run."""
        if node.status in ENDED:
            return
        kind = node.WhichOneof("node_type")
        if kind == "task":
            self.work(node.task.task_run_id)
        elif kind == "external_event":
            self.post(node.id, node.external_event)
        elif kind == "user_task":
            self.fill_in(node.user_task.user_task_run_id)

    def work(self, id: TaskRunId) -> None:
        """Completes a task. If no worker has it yet, takes and completes tasks of its queue until it is done."""

        def task() -> TaskRun:
            return self.client.stub.GetTaskRun(id)

        def taken() -> bool:
            return task().status not in (TaskStatus.TASK_PENDING, TaskStatus.TASK_SCHEDULED)

        if not taken():
            eventually(lambda: task().status != TaskStatus.TASK_PENDING, "the pause before the attempt ends")
        while not taken():
            scheduled = self.client.take(task().task_def_id.name)
            values = [line(variable.value, 0) for variable in scheduled.variables]
            self.inputs[f"{scheduled.task_run_id.wf_run_id.id} {scheduled.task_run_id.task_guid}"] = values
            self.report(scheduled.task_run_id, scheduled.attempt_number)
        if task().status == TaskStatus.TASK_RUNNING:
            self.report(id, len(task().attempts) - 1)

    def report(self, id: TaskRunId, attempt: int) -> None:
        """Reports a successful attempt."""
        output = VALUES[VariableType.STR]
        request = ReportTaskRun(task_run_id=id, attempt_number=attempt, status=TaskStatus.TASK_SUCCESS, output=output)
        request.time.GetCurrentTime()
        self.client.stub.ReportTask(request)

    def post(self, node_id: NodeRunId, node: ExternalEventNodeRun) -> None:
        """Posts the event that a node waits for, by correlation key or by run."""
        name, content = node.external_event_def_id, VALUES[VariableType.STR]
        if node.HasField("correlation_key"):
            request = PutCorrelatedEventRequest(key=node.correlation_key, external_event_def_id=name, content=content)
            self.client.stub.PutCorrelatedEvent(request)
            return
        self.client.stub.PutExternalEvent(
            PutExternalEventRequest(wf_run_id=node_id.wf_run_id, external_event_def_id=name, content=content)
        )

    def fill_in(self, id: UserTaskRunId) -> None:
        """Completes a user task with a value in each field."""
        task: UserTaskRun = self.client.stub.GetUserTaskRun(id)
        latest = GetLatestUserTaskDefRequest(name=task.user_task_def_id.name)
        form: UserTaskDef = self.client.stub.GetLatestUserTaskDef(latest)
        results = {field.name: VALUES[field.type] for field in form.fields}
        request = CompleteUserTaskRunRequest(user_task_run_id=id, user_id="eve", results=results)
        self.client.stub.CompleteUserTaskRun(request)


def start_late_run(client: Client) -> None:
    """Starts the run whose events were posted before."""
    client.stub.RunWf(RunWfRequest(wf_spec_name="ahead", id="event-ahead"))


def end(client: Client, ids: list[WfRunId]) -> list[str]:
    """Ends all runs; returns a line for each status, variable and task input."""
    start_late_run(client)
    finisher = RunFinisher(client)
    finisher.finish([*ids, WfRunId(id="event-ahead")])
    return [*_results(client, ids), *(f"{task} {values}" for task, values in sorted(finisher.inputs.items()))]


def _results(client: Client, ids: list[WfRunId]) -> Iterator[str]:
    for id in ids:
        run: WfRun = client.stub.GetWfRun(id)
        yield f"{id.id} {LHStatus.Name(run.status)}"
        for variable in client.stub.ListVariables(new_query("ListVariables", wf_run_id=id).request).results:
            yield f"{id.id} {variable.id.thread_run_number} {variable.id.name} {line(variable.value, 0)}"
