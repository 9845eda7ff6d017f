"""Plays the server's side of activations in this thread, so that a workflow runs without a server or an event loop.

    assert simulate(checkout, "ann", mode=Mode.RELOADED) == {"total": 3}

It executes tasks, child runs, timers and events. It takes no shortcuts, and has no retries. After each activation, it
checks that the worker agrees with it about what the run waits for.
"""

from __future__ import annotations

import asyncio
import inspect
import json
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from littlehorse.connection.admin.admin_pb2 import ReportExtension
from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, BranchStep, OperationOutcome
from littlehorse.definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse.durable.activation.borders import read_value
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import HANDLE
from littlehorse.model import TypeDefinition, VariableAssignment, VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.values.compiled import converter_for
from littlehorse.values.converter.type_hints import json_value
from littlehorse.values.notes.messages import data_of_message
from littlehorse.values.passing.saved_rows import ReceivedRows
from littlehorse.worker.calling.exception_details import describe
from littlehorse.worker.task_definition import input_name
from tests.durable.simulated.schedule import Open, Schedule
from tests.durable.simulated.workers import Fleet, Mode

_CHECKED_MAX = 256
"""Number of operations up to which they are compared after each activation."""


class Failed(Exception):
    """A run or an operation has failed. `failure` is the object of 03/E-1001."""

    def __init__(self, failure: dict[str, Any]) -> None:
        super().__init__(f"{(failure['classes'] or [failure['name']])[0]}: {failure['text']}")
        self.failure = failure


def compiled(definition: WorkflowDefinition[..., Any]) -> CompiledWorkflow:
    """Compiles a workflow once. Raises CompileError."""
    if "_simulated" not in vars(definition):
        vars(definition)["_simulated"] = definition.compile()
    found: CompiledWorkflow = vars(definition)["_simulated"]
    return found


def simulate(definition: WorkflowDefinition[..., Any], *args: Any, **options: Any) -> Any:
    """Returns the result of a run as its annotated type. Raises Failed. The options are those of SimulatedRun."""
    parameters = definition.signature.parameters
    bound = definition.signature.bind(*args)
    bound.apply_defaults()
    inputs = {
        input_name(parameters[name]): _written(value, parameters[name].annotation)
        for name, value in bound.arguments.items()
    }
    result = SimulatedRun(definition, **options).run(inputs)
    return read_value(result, definition.signature.return_annotation, "the result")


def _written(value: Any, annotation: Any) -> VariableValue:
    return VariableValue.FromString(converter_for(annotation).write(value))


def _given(assignment: VariableAssignment) -> VariableValue:
    """Returns the value of an argument, which may be masked."""
    return (assignment.format_string.args[0] if assignment.HasField("format_string") else assignment).literal_value


def _failure(arguments: bytes) -> Failed:
    return Failed(json.loads(_given(Node.FromString(arguments).exit.failure_def.content).json_obj))


def completed(call: Any) -> Any:
    """Returns the result of a task function, whose sleeps take no time."""
    while inspect.iscoroutine(call):
        try:
            call.send(None)
        except StopIteration as stop:
            return stop.value
    return call


def _execute_task(task: TaskDefinition[..., Any], given: Sequence[VariableAssignment]) -> VariableValue:
    parameters, result = task.signature.parameters.values(), task.signature.return_annotation
    rows = ReceivedRows()
    values = {
        it.name: rows.read(read_value, _given(each), it.annotation, it.name)
        for it, each in zip(parameters, given, strict=True)
    }
    call = inspect.BoundArguments(task.signature, values)  # type: ignore[arg-type]
    try:
        value = completed(task.function(*call.args, **call.kwargs))
    except (Exception, asyncio.CancelledError) as error:
        details = ReportExtension.FromString(describe(error)).exception
        described = {"classes": list(details.classes), "text": details.text, "fields": json.loads(details.fields)}
        raise Failed(
            {"name": getattr(error, "exception_name", "TASK_FAILURE"), "message": details.text} | described
        ) from None
    written = b"" if value is None else converter_for(result).write(value)
    return VariableValue.FromString(rows.add_receipt(written, TypeDefinition()))


class SimulatedRun:
    """One run. `seed` is that of its Schedule, and `events` has the contents that `receive` gets, by name.

    A client cancels the run before the batch of outcomes whose number is `cancelled_at`.
    """

    def __init__(
        self,
        definition: WorkflowDefinition[..., Any],
        mode: Mode = Mode.CACHED,
        seed: int | None = None,
        events: Mapping[str, Sequence[Any]] | None = None,
        cancelled_at: int | None = None,
    ) -> None:
        self._cancelled_at = cancelled_at
        self._compiled, self._mode, self._seed = compiled(definition), mode, seed
        assert self._compiled.code is not None
        self.fleet, self.schedule = Fleet(self._compiled.code, mode), Schedule(seed)
        self.variables: dict[str, VariableValue] = {}
        self._nodes = self._compiled.code.bundle.code["nodes"]
        self._targets: dict[str, Any] = {it.name: it for it in (*self._compiled.tasks, *self._compiled.children)}
        self._events = {name: list(contents) for name, contents in (events or {}).items()}
        self._entered: dict[int, BranchStep] = {}
        self._operation_of: dict[int, int] = {}

    def run(self, inputs: Mapping[str, VariableValue]) -> VariableValue:
        """Returns the result. Raises Failed, Stuck and MissedChange."""
        variables = [{"name": name, "value": value} for name, value in inputs.items()]
        request = ActivationRequest(variables=variables, outcomes=[OperationOutcome(branch=1)])
        postponed: list[OperationOutcome] = []
        with self.fleet.running():
            while True:
                request.now_ms = self.schedule.now_ms
                result = self.fleet.activate(request)
                self.variables.update((each.name, each.value) for each in result.variables)
                if result.HasField("failure"):
                    raise _failure(result.failure.arguments)
                for step in result.steps:
                    if step.node_name == RAISE:
                        raise _failure(step.arguments)
                    if step.node_name == RETURN_NODE:
                        return _given(Node.FromString(step.arguments).exit.return_content)
                    self._take(step)
                released = [it for it in postponed if it.operation not in result.postponed]
                postponed = [it for it in (*postponed, *request.outcomes) if it.operation in result.postponed]
                assert sorted(result.postponed) == sorted(it.operation for it in postponed)
                self._require_agreement([it.operation for it in (*released, *postponed)])
                request = ActivationRequest(outcomes=released or self._next_outcomes())

    def _require_agreement(self, kept: list[int]) -> None:
        """Checks that each operation is in one place, and that no thread is idle unless its failure is `kept`."""
        loop = self.fleet.latest.loop
        if len(loop.operations) <= _CHECKED_MAX:
            begun = sorted([*self.schedule.open, *(number for number in kept if number in loop.operations)])
            assert sorted(loop.operations) == sorted(begun + [it.number for it in loop.queued if not it.done()])
            assert sorted(self._operation_of.values()) == begun

    def _next_outcomes(self) -> list[OperationOutcome]:
        outcomes = list(map(self._outcome, self.schedule.next_batch()))
        if self._cancelled_at is not None and self._cancelled_at <= self.schedule.count:
            self._cancelled_at = None
            outcomes.insert(0, OperationOutcome(kind=OperationOutcome.RUN_CANCELLED, branch=1))
        return outcomes

    def _take(self, step: BranchStep) -> None:
        if step.action == BranchStep.CANCEL:
            if step.operation in self.schedule.open:
                self.schedule.open[step.operation].is_stopping = True
            return
        self.schedule.open.pop(self._operation_of.pop(step.branch, 0), None)
        if not step.operation:
            return
        self._entered[step.operation], self._operation_of[step.branch] = step, step.operation
        node, target = Node.FromString(step.arguments), self._nodes[step.node_name]["target"]
        self.schedule.open[step.operation] = operation = Open(step.operation)
        match node.WhichOneof("node"):
            case "task":
                operation.execute = partial(_execute_task, self._targets[target], node.task.variables)
            case "run_child_wf":
                inputs = {name: _given(each) for name, each in node.run_child_wf.inputs.items()}
                operation.execute = lambda: SimulatedRun(self._targets[target], self._mode, self._seed).run(inputs)
            case "sleep":
                operation.due_ms = _given(node.sleep.timestamp).int
            case "external_event" if self._events.get(target):
                operation.execute = lambda: json_value(self._events[target].pop(0))
            case "throw_event":
                operation.execute = VariableValue

    def _outcome(self, operation: Open) -> OperationOutcome:
        step = self._entered.pop(operation.number)
        outcome = OperationOutcome(branch=step.branch, operation=step.operation, node_name=step.node_name)
        if operation.is_stopping and operation.is_interruptible:
            outcome.kind = OperationOutcome.CANCELLED
        elif operation.execute is not None:
            try:
                outcome.value.CopyFrom(operation.execute())
            except Failed as failed:
                outcome.kind, outcome.value.json_obj = OperationOutcome.FAILED, json.dumps(failed.failure)
        if self._nodes[step.node_name]["kind"] == HANDLE:  # 03/E-1104
            self._take(step)
        return outcome

    def variable(self, name: str) -> Any:
        """Returns what people see of a variable, as JSON data."""
        return data_of_message(self.variables[name])
