"""Tests the server's rules for activations (03 section 14), with a WfSpec and a worker that are made by hand."""

import json
import threading
import uuid
from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    BranchStep,
    OperationOutcome,
)
from littlehorse._definitions import spec_extensions as names
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable.values.assignments import UNSET, call, literal
from littlehorse.model import (
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    PollTaskRequest,
    PutExternalEventDefRequest,
    PutTaskDefRequest,
    PutWfSpecRequest,
    ReportTaskRun,
    RescueThreadRunRequest,
    ScheduledTask,
    TaskStatus,
    VariableAssignment,
    VariableValue,
    WfRunId,
)
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.testing import Server

Kind = OperationOutcome.Kind
INT = {"primitive_type": "INT"}
NUMBER = VariableAssignment(variable_name="number")


def number(value: int) -> VariableAssignment:
    return literal(VariableValue(int=value))


class Play:
    """One run, whose activations and tasks the test executes.

    A negative `number` leads to `bare` by a shortcut, and from there to `work` with 100 divided by its result.
    """

    def __init__(self, client: Client, start: int = 0) -> None:
        self.name, self.stub = f"w{uuid.uuid4().hex[:8]}", LHConfig().stub()
        self.step = f"{self.name}-python-step"
        inputs = [{"name": "number", "type_def": INT}]
        self.stub.PutTaskDef(PutTaskDefRequest(name=self.name, input_vars=inputs, return_type={"return_type": INT}))
        self.stub.PutTaskDef(PutTaskDefRequest(name=self.step))
        self.stub.PutExternalEventDef(PutExternalEventDefRequest(name=self.name))
        self.stub.PutWfSpec(self._spec())
        self.run = client.start(self.name, inputs={"number": start})
        self.id = WfRunId(id=self.run.id)

    def _spec(self) -> PutWfSpecRequest:
        request = PutWfSpecRequest(name=self.name, entrypoint_thread_name="main")
        names.use_python_rules(request)
        thread = request.thread_specs["main"]
        thread.variable_defs.add(var_def={"name": "number", "type_def": INT}, required=True)
        thread.variable_defs.add(var_def={"name": "local", "type_def": INT})
        task = {"task_def_id": {"name": self.name}, "variables": [NUMBER]}
        event = Node(external_event={"external_event_def_id": {"name": self.name}})
        nodes = {
            "start": (Node(entrypoint={}), names.AWAITED),
            "bare": (Node(task=task), names.AWAITED),
            "work": (Node(task=task), names.AWAITED, names.GUARDED),
            "listen": (event, names.AWAITED, names.REPEATED),
            "park": (Node(wait_for_condition={"condition": literal(VariableValue(bool=True))}), names.AWAITED),
            names.ACTIVATION_NODE: (
                Node(task={"task_def_id": {"name": self.step}, "timeout_seconds": 600, "retries": 2}),
            ),
        }
        for name, (node, *marks) in nodes.items():
            for mark in marks:
                node.failure_handlers.add(specific_failure=mark)
            thread.nodes[name].CopyFrom(node)
        thread.nodes[names.END_NODE].exit.SetInParent()
        thread.nodes[names.RAISE].CopyFrom(Node(exit={"failure_def": {"failure_name": names.RAISE, "content": UNSET}}))
        thread.nodes["start"].outgoing_edges.add(sink_node_name="bare", condition=call("lt", NUMBER, number(0)))
        quotient = call("floordiv", number(100), VariableAssignment(node_output={"node_name": "bare"}))
        mutations = [
            {"lhs_name": "local", "rhs_assignment": number(7)},
            {"lhs_name": "number", "rhs_assignment": quotient},
        ]
        thread.nodes["bare"].outgoing_edges.add(sink_node_name="work", variable_mutations=mutations)
        for name in nodes:
            for sink in sorted(thread.nodes.keys() - {"start"} - ({name} & {names.ACTIVATION_NODE})):
                thread.nodes[name].outgoing_edges.add(sink_node_name=sink, condition=literal(VariableValue(bool=False)))
        return request

    def take(self, task_def: str | None = None) -> ScheduledTask:
        taken = threading.Event()

        def polls() -> Iterator[PollTaskRequest]:
            yield PollTaskRequest(task_def_id={"name": task_def or self.name}, client_id="test")
            taken.wait()

        try:
            task: ScheduledTask = next(self.stub.PollTask(polls(), timeout=60)).result
            return task
        finally:
            taken.set()

    def report(self, task: ScheduledTask, **result: Any) -> None:
        status = TaskStatus.TASK_FAILED if "error" in result else TaskStatus.TASK_SUCCESS
        self.stub.ReportTask(
            ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=status, **result)
        )

    def activation(self) -> ActivationRequest:
        self.task = self.take(self.step)
        self.request = ActivationRequest.FromString(self.task.variables[-1].value.bytes)
        return self.request

    def answer(self, state: bytes, *steps: BranchStep, **fields: Any) -> None:
        change = {"id": state, "base": self.request.state, "rows": b"secret rows " + state}
        self.report(
            self.task, output={"bytes": ActivationResult(change=change, steps=steps, **fields).SerializeToString()}
        )

    def fail(self, *operations: int) -> None:
        content = literal(VariableValue(json_obj=json.dumps({"name": "TASK_FAILURE", "message": "it broke"})))
        arguments = Node(exit={"failure_def": {"failure_name": names.RAISE, "content": content}}).SerializeToString()
        local = {"name": "local", "value": {"int": 9}}
        self.answer(
            b"discarded", work(1, 99, 99), failure={"arguments": arguments, "operations": operations}, variables=[local]
        )

    def path(self, thread: int = 0) -> list[str]:
        found = self.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=self.id, limit=100)).results
        return [
            it.node_name for it in sorted(found, key=lambda it: it.id.position) if it.id.thread_run_number == thread
        ]

    def rescue(self) -> None:
        self.stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=self.id))


def work(branch: int, operation: int, given: int, **task: Any) -> BranchStep:
    arguments = Node(task={"variables": [number(given)], **task}).SerializeToString()
    return BranchStep(branch=branch, operation=operation, node_name="work", arguments=arguments)


def go(branch: int, node: str, operation: int = 0) -> BranchStep:
    return BranchStep(branch=branch, operation=operation, node_name=node)


def outcomes(request: ActivationRequest) -> list[tuple[int, str]]:
    return [(each.operation, Kind.Name(each.kind)) for each in request.outcomes]


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


def test_branches_get_threads_and_their_outcomes_go_to_one_activation_at_a_time(client: Client) -> None:
    """03/E-1101, 03/E-1102, 03/E-1103"""
    play = Play(client, 5)
    assert [(it.name, it.value.int) for it in play.activation().variables] == [("number", 5)]
    steps = [work(branch, 10 + branch, branch, task_def_id={"name": "another"}) for branch in (2, 3, 4, 5)]
    play.answer(b"1", *steps, go(1, "park"), variables=[{"name": "local", "value": {"str": "any type"}}])
    tasks = {task.variables[0].value.int: task for task in (play.take() for _ in steps)}
    play.report(tasks[3], output={"int": 30})
    assert outcomes(play.activation()) == [(13, "FINISHED")]
    play.report(tasks[5], output={"int": 50})
    play.report(tasks[2], output={"int": 20})
    play.report(tasks[4], error={"message": "no"})
    assert sum(play.path(thread).count(names.ACTIVATION_NODE) for thread in range(5)) == 2
    play.answer(b"2", go(3, names.END_NODE))
    request = play.activation()
    assert [(it.operation, it.value.int) for it in request.outcomes] == [(15, 50), (12, 20)]
    assert [(it.id, it.rows) for it in request.changes] == [(b"2", b"secret rows 2"), (b"1", b"secret rows 1")]
    play.answer(b"3", go(5, names.END_NODE), go(2, names.END_NODE))
    assert outcomes(play.activation()) == [(14, "FAILED")]
    play.answer(b"4", go(4, names.END_NODE), go(1, names.END_NODE))
    assert (play.run.wait(60), play.run.variable("local")) == ("COMPLETED", "any type")
    assert play.path() == ["start", names.ACTIVATION_NODE, "park", names.END_NODE]
    assert b"secret" not in play.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=play.id)).SerializeToString()


def test_a_repeated_node_takes_events_while_an_activation_runs(client: Client) -> None:
    """03/E-1104"""
    play = Play(client)
    play.activation()
    for content in (1, 2, 3):
        play.run.send_event(play.name, content)
    play.answer(b"1", go(2, "listen", 12), go(1, "park"))
    assert [(it.operation, it.value.int) for it in play.activation().outcomes] == [(12, 1), (12, 2), (12, 3)]
    assert play.path(1) == ["start", *["listen"] * 4]


@pytest.mark.parametrize(("result", "path", "local"), [(20, ["work"], 7), (0, [names.ACTIVATION_NODE], None)])
def test_a_shortcut_is_taken_whole_or_not_at_all(
    client: Client, result: int, path: list[str], local: int | None
) -> None:
    """03/E-1105"""
    play = Play(client, -1)
    play.report(play.take(), output={"int": result})
    assert (play.path(), play.run.variable("local")) == (["start", "bare", *path], local)


def test_an_unguarded_node_fails_or_is_cancelled_without_an_activation(client: Client) -> None:
    """03/E-1106"""
    play = Play(client, -1)
    play.report(play.take(), error={"message": "no"})
    assert play.run.wait(60) == "ERROR"
    play.rescue()
    assert play.take().variables[0].value.int == -1
    play.run.cancel()
    assert (play.run.wait(60), play.path()) == ("EXCEPTION", ["start", "bare", "bare"])


def test_a_step_leaves_a_running_task_and_a_cancel_waits_for_it(client: Client) -> None:
    """03/E-1107"""
    play = Play(client)
    play.activation()
    play.answer(b"1", work(1, 11, 1, retries=5), work(2, 12, 2), go(3, "listen", 13))
    tasks = {task.variables[0].value.int: task for task in (play.take(), play.take())}
    play.run.send_event(play.name)
    play.activation()
    play.answer(b"2", work(1, 14, 4), BranchStep(action=BranchStep.CANCEL, branch=2, operation=12))
    assert play.take().variables[0].value.int == 4
    play.report(tasks[1], error={"message": "no"})
    play.report(tasks[2], error={"message": "stopped"})
    assert outcomes(play.activation()) == [(12, "CANCELLED")]
    assert [it.status for it in play.stub.GetTaskRun(tasks[1].task_run_id).attempts] == [TaskStatus.TASK_FAILED]


def test_an_activation_is_offered_again_until_it_times_out_three_times(client: Client, lh_server: Server) -> None:
    """03/E-1108"""
    play = Play(client)
    unknown = ActivationResult(steps=[go(1, "nowhere")]).SerializeToString()
    for report in ({"error": {"message": "no"}}, {"output": {"json_obj": "{}"}}, {"output": {"bytes": unknown}}):
        play.activation()
        play.report(play.task, **report)
    for _ in range(3):
        assert (outcomes(play.activation()), play.run.status()) == ([(0, "FINISHED")], "RUNNING")
        lh_server.skip(seconds=601, patience=0)
    assert play.run.wait(60) == "ERROR"


def test_a_rescue_returns_to_the_state_before_the_failure(client: Client) -> None:
    """03/E-1109, 03/E-1112"""
    play = Play(client)
    play.activation()
    play.answer(b"1", work(1, 11, 1), work(2, 12, 2), go(3, "listen", 13))
    tasks = {task.variables[0].value.int: task for task in (play.take(), play.take())}
    play.report(tasks[2], error={"message": "no"})
    play.activation()
    play.answer(b"2", go(2, names.END_NODE), go(3, names.END_NODE))
    play.run.set_variable("local", 1)
    play.report(tasks[1], output={"int": 10})
    play.activation()
    play.fail(12)
    assert (play.run.wait(60), play.run.variable("local"), play.path()[-1]) == ("ERROR", 9, names.RAISE)
    play.rescue()
    assert (play.activation().state, outcomes(play.request)) == (b"1", [(11, "FINISHED")])
    assert (play.take().variables[0].value.int, play.run.variable("local")) == (2, 1)
    threads = range(play.stub.GetWfRun(play.id).greatest_threadrun_number + 1)
    assert [play.path(thread)[-1] for thread in threads].count("listen") == 1


def test_a_rescue_is_refused_after_an_operation_has_begun(client: Client) -> None:
    """03/E-1112"""
    play = Play(client)
    play.activation()
    play.answer(b"1", work(1, 11, 1))
    play.report(play.take(), error={"message": "no"})
    play.activation()
    play.answer(b"2", work(1, 12, 2))
    play.report(play.take(), output={"int": 0})
    play.activation()
    play.fail(11)
    with pytest.raises(grpc.RpcError) as refusal:
        play.rescue()
    assert refusal.value.code() is grpc.StatusCode.FAILED_PRECONDITION
    assert "work" in str(refusal.value.details())


def test_a_correction_and_a_cancellation_discard_a_running_activation(client: Client) -> None:
    """03/E-1110, 03/E-1111"""
    play = Play(client)
    play.activation()
    play.run.set_variable("number", 8)
    play.answer(b"1", work(1, 11, 0))
    assert [(it.value.int, it.is_corrected) for it in play.activation().variables] == [(8, True)]
    play.run.cancel()
    play.answer(b"2", work(1, 11, 8))
    assert (play.activation().state, outcomes(play.request)) == (b"", [(0, "FINISHED"), (0, "RUN_CANCELLED")])
    play.answer(b"3", go(1, names.END_NODE))
    assert play.run.wait(60) == "EXCEPTION"
    assert "work" not in play.path()
