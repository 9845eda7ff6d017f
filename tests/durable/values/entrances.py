"""Sends JSON to a workflow through each entrance, as a program without its classes does."""

import contextlib
import itertools
import json
import queue
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from littlehorse import create_struct_def
from littlehorse._connection.admin.admin_pb2 import RerunWfRunRequest, SetVariableRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.model import (
    CompleteUserTaskRunRequest,
    DeleteScheduledWfRunRequest,
    ListNodeRunsRequest,
    ListUserTaskRunRequest,
    NodeRun,
    PollTaskRequest,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    ReportTaskRun,
    RunWfRequest,
    ScheduleWfRequest,
    SearchWfRunRequest,
    TaskStatus,
    UserTaskRunId,
    VariableValue,
    WfRunId,
)
from littlehorse.testing import Server
from littlehorse.workflow import create_task_def
from tests.durable.background_workers import served
from tests.durable.values.modules import SECONDS
from tests.support.driver import eventually

_FIELDS = {bool: "bool", int: "int", float: "double", str: "str"}
_numbers = itertools.count()


def wire_value(text: str) -> VariableValue:
    """Returns JSON as the value of its own type."""
    if text[0] in "[{":
        return VariableValue(json_arr=text) if text[0] == "[" else VariableValue(json_obj=text)
    data = json.loads(text)
    return VariableValue() if data is None else VariableValue(**{_FIELDS[type(data)]: data})


class Sender:
    """The contract's RPCs with values as JSON text. Each raises grpc.RpcError for a refusal."""

    def __init__(self, config: LHConfig, client: Client, server: Server) -> None:
        self._server = server
        self.config, self.stub, self.client = config, config.stub(), client
        self._admin: Callable[[str], Any] = lambda name: rpc_on(config.channel(), name)

    def start(self, workflow: str, id: str | None = None, **inputs: str) -> str:
        """Starts a run, and returns its id."""
        variables = {name: wire_value(text) for name, text in inputs.items()}
        request = RunWfRequest(wf_spec_name=workflow, id=id or self.new_id(), variables=variables)
        return str(self.stub.RunWf(request).id.id)

    def new_id(self) -> str:
        return f"sent-{next(_numbers)}"

    def schedule(self, workflow: str, starts: bool = False, **inputs: str) -> str | None:
        """Creates a schedule, and deletes it. If it `starts` a run before that, returns its id."""

        def runs() -> set[str]:
            return {id.id for id in self.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=workflow)).results}

        earlier, cron = runs(), "* * * * *" if starts else "0 0 1 1 *"
        variables = {name: wire_value(text) for name, text in inputs.items()}
        request = ScheduleWfRequest(wf_spec_name=workflow, variables=variables, cron_expression=cron)
        id = self.stub.ScheduleWf(request).id
        if starts:
            self._server.skip(minutes=1)
        self.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=id))
        return min(runs() - earlier) if starts else None

    def post(self, run: str, name: str, text: str) -> None:
        event = {"wf_run_id": WfRunId(id=run), "external_event_def_id": {"name": name}}
        self.stub.PutExternalEvent(PutExternalEventRequest(**event, content=wire_value(text)))

    def post_to_key(self, key: str, name: str, text: str) -> None:
        request = PutCorrelatedEventRequest(key=key, external_event_def_id={"name": name}, content=wire_value(text))
        self.stub.PutCorrelatedEvent(request)

    def user_task(self, run: str) -> UserTaskRunId:
        """Waits for the user task of a run."""

        def nodes() -> list[NodeRun] | None:
            return [each for each in self._node_runs(run) if each.user_task.HasField("user_task_run_id")] or None

        [node] = eventually(nodes, "the user task")
        return node.user_task.user_task_run_id

    def user_task_notes(self, run: str) -> list[str]:
        """Returns the notes of all user tasks of a run."""
        return [
            each.notes for each in self.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id={"id": run})).results
        ]

    def answer(self, run: str, **texts: str) -> None:
        """Completes the user task of a run, each field with a STR."""
        id, results = self.user_task(run), {name: VariableValue(str=text) for name, text in texts.items()}
        self.stub.CompleteUserTaskRun(CompleteUserTaskRunRequest(user_task_run_id=id, user_id="ann", results=results))

    def _node_runs(self, run: str) -> list[NodeRun]:
        return list(self.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id={"id": run})).results)

    def correct(self, run: str, name: str, text: str) -> None:
        self._admin("SetVariable")(SetVariableRequest(wf_run_id={"id": run}, name=name, value=wire_value(text)))

    def step_of(self, run: str) -> str:
        """Returns the thread and the position of the event of a run."""
        [step] = [each.id for each in self._node_runs(run) if each.HasField("external_event")]
        return f"{step.thread_run_number}:{step.position}"

    def rerun(self, run: str, name: str, text: str) -> str:
        """Starts a run again from its event with another value, and returns the new id."""
        place = dict(zip(("thread_run_number", "position"), map(int, self.step_of(run).split(":")), strict=True))
        request = RerunWfRunRequest(wf_run_id={"id": run}, **place, variables={name: wire_value(text)})
        return str(self._admin("RerunWfRun")(request).id.id)

    def execute(self, task_def: str, text: str) -> None:
        """Takes the next attempt of a task, and reports a result."""
        polls: queue.Queue[PollTaskRequest | None] = queue.Queue()
        polls.put(PollTaskRequest(task_def_id={"name": task_def}, client_id="other", task_worker_version="1"))
        stream = self.stub.PollTask(iter(polls.get, None), timeout=SECONDS)
        task = next(stream).result
        polls.put(None)
        report = ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number)
        report.status = TaskStatus.TASK_SUCCESS
        report.output.CopyFrom(wire_value(text))
        self.stub.ReportTask(report)

    def result(self, run: str) -> Any:
        return self.client.run(run).result(timeout=SECONDS)


@contextlib.contextmanager
def sending(
    server: Server, definitions: list[Any], external: list[Any], structs: Sequence[Any] = ()
) -> Iterator[Sender]:
    """Registers the TaskDefs of external tasks and StructDefs, and serves the definitions."""

    def register() -> None:
        with contextlib.closing(LHConfig()) as config:
            for each in structs:
                create_struct_def(each, config)
            for each in external:
                create_task_def(each.implementation, each.name, config)

    with served(server, *definitions, prepare=register) as client, contextlib.closing(LHConfig()) as config:
        yield Sender(config, client, server)
