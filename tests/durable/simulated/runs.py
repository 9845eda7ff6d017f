"""Gives a run in memory its outcomes in the order of a Schedule, on the workers of a Fleet.

    assert simulate(checkout, "ann", mode=Mode.RELOADED) == {"total": 3}

`reference.py` gives CPython the same order, so tasks have no retries here. After each activation, it checks that the
worker agrees with the run about what that waits for.
"""

from __future__ import annotations

import atexit
import json
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask
from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    OperationOutcome,
)
from littlehorse._definitions.spec_extensions import RAISE
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.notes.messages import data_of_message
from littlehorse.client.starts.workflow_call import inputs_of_call
from littlehorse.durable.activation.boundaries import read_value
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.format import nodes as kinds
from littlehorse.durable.memory.calls import OpenCall, inputs_of, value_of
from littlehorse.durable.memory.run import MemoryRun
from littlehorse.model import Node, ReportTaskRun, VariableValue
from littlehorse.testing.in_memory.execution import Execution, Executor
from littlehorse.testing.in_memory.failures import Failure
from tests.durable.simulated.schedule import Open, Schedule
from tests.durable.simulated.workers import Fleet, Mode

_executor = Executor()
atexit.register(_executor.close)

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
    result = SimulatedRun(definition, **options).run(inputs_of_call(definition, args, {}))
    return read_value(result, definition.signature.return_annotation, "the result")


def _failure(arguments: bytes) -> Failed:
    return Failed(json.loads(value_of(Node.FromString(arguments).exit.failure_def.content).json_obj))


def _execute_task(task: TaskDefinition[..., Any], call: OpenCall) -> VariableValue:
    outcome = _executor.execute(task, call, DeliveredTask(), Execution(task.function))
    if isinstance(outcome, ReportTaskRun):
        raise Failed(vars(Failure.from_report(outcome)))
    return outcome


class SimulatedRun(MemoryRun):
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
        self._targets: dict[str, Any] = {it.name: it for it in (*self._compiled.tasks, *self._compiled.children)}
        self._events = {name: list(contents) for name, contents in (events or {}).items()}
        super().__init__(self.fleet.programs[0], "")

    def run(self, inputs: Mapping[str, VariableValue]) -> VariableValue:
        """Returns the result. Raises Failed, Stuck and MissedChange."""
        self.start(ActivationVariable(name=name, value=value) for name, value in inputs.items())
        with self.fleet.running():
            while True:
                result = self.activate(self.schedule.now_ms)
                self.variables.update((each.name, each.value) for each in result.variables)
                if self.failure is not None:
                    raise _failure(self.failure.arguments)
                if self.last_step is not None:
                    break
                assert sorted(result.postponed) == sorted(it.operation for it in self.postponed)
                self._require_agreement([it.operation for it in (*self.inbox, *self.postponed)])
                if not self.inbox:
                    self.fill_inbox()
        if self.last_step.node_name == RAISE:
            raise _failure(self.last_step.arguments)
        return value_of(Node.FromString(self.last_step.arguments).exit.return_content)

    def execute(self, request: ActivationRequest) -> ActivationResult:
        return self.fleet.activate(request)

    def next_outcomes(self) -> list[OperationOutcome]:
        return self.inbox[:]

    def _require_agreement(self, kept: list[int]) -> None:
        """Checks that each operation is in one place, and that no thread is idle unless its failure is `kept`."""
        loop = self.fleet.latest.loop
        if len(loop.operations) <= _CHECKED_MAX:
            begun = sorted([*self.open, *(number for number in kept if number in loop.operations)])
            assert sorted(loop.operations) == sorted(begun + [it.number for it in loop.queued if not it.done()])
            assert sorted(self._operation_of_branch.values()) == begun

    def fill_inbox(self) -> None:
        batch = self.schedule.next_batch()
        if self._cancelled_at is not None and self._cancelled_at <= self.schedule.count:
            self._cancelled_at = None
            self.cancel()
        for operation in batch:
            self._finish(self.open[operation.number], operation)

    def _finish(self, call: OpenCall, operation: Open) -> None:
        if operation.is_stopping and operation.is_interruptible:
            self.end(call, OperationOutcome.CANCELLED)
            return
        try:
            self.end(call, OperationOutcome.FINISHED, operation.execute and operation.execute())
        except Failed as failed:
            self.end(call, OperationOutcome.FAILED, VariableValue(json_obj=json.dumps(failed.failure)))
        if call.kind == kinds.HANDLE:  # 03/E-1104
            self.on_begun(call)

    def on_begun(self, call: OpenCall) -> None:
        self.schedule.open[call.step.operation] = operation = Open(call.step.operation)
        match call.kind:
            case kinds.TASK:
                operation.execute = partial(_execute_task, self._targets[call.target], call)
            case kinds.CHILD | kinds.START:
                inputs = {variable.name: variable.value for variable in inputs_of(call.node)}
                operation.execute = lambda: SimulatedRun(self._targets[call.target], self._mode, self._seed).run(inputs)
            case kinds.SLEEP | kinds.DEADLINE:
                operation.due_ms = call.due_ms
            case kinds.RECEIVE | kinds.HANDLE if self._events.get(call.target):
                operation.execute = lambda: json_value(self._events[call.target].pop(0))
            case kinds.EMIT | kinds.SEND | kinds.REPLY:
                operation.execute = VariableValue

    def on_stopping(self, call: OpenCall) -> None:
        self.schedule.open[call.step.operation].is_stopping = True

    def on_left(self, call: OpenCall) -> None:
        del self.schedule.open[call.step.operation]

    def variable(self, name: str) -> Any:
        """Returns what people see of a variable, as JSON data."""
        return data_of_message(self.variables[name])
