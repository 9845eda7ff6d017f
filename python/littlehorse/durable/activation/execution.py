"""Executes one activation: gives a run its outcomes, runs it until every branch waits, and returns what has changed."""

from __future__ import annotations

import contextvars
import decimal
import inspect
import json
import time
from types import CellType, NoneType
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import (
    ActivationFailure,
    ActivationRequest,
    ActivationResult,
    BranchStep,
    OperationOutcome,
    UnreadEvent,
)
from littlehorse.definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.borders import Borders, json_data, json_value, read_value, result_argument
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import MissingVariable
from littlehorse.durable.activation.repairs import Repairs
from littlehorse.durable.activation.run_state import RESULT_BYTES_MAX, RunState
from littlehorse.durable.activation.shortcuts import HIDDEN, Shortcuts
from littlehorse.durable.activation.steps import MAIN_BRANCH, Steps, frames_of
from littlehorse.durable.activation.unstorable import require_storable
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import (
    ASK,
    CHILD,
    DEADLINE,
    HANDLE,
    RECEIVE,
    SLEEP,
    START,
    TASK,
    Operation,
    Renewing,
)
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.values.assignments import argument
from littlehorse.durable.values.contents import form_name
from littlehorse.model import VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.worker.calling.activations import CannotExecute


def activate(state: RunState, request: ActivationRequest) -> ActivationResult:
    """Executes an activation in the current thread. Unless the result has a change, the state must be discarded."""
    scope.reset()
    try:
        return contextvars.copy_context().run(_Activation(state, request).run)
    finally:
        scope.reset()


def catch_up(state: RunState, request: ActivationRequest) -> None:
    """Gives a run what the server has written, for a migration. It executes none of the workflow. Raises Fault."""
    scope.reset()
    contextvars.copy_context().run(_Activation(state, request).catch_up)


class _Activation:
    def __init__(self, state: RunState, request: ActivationRequest) -> None:
        self._state, self._request, self._program, self._loop = state, request, state.program, state.loop
        self._masks = Masks(state.program, state.notes)
        self._borders = Borders(state.program, self._masks)
        self._variables = Variables(state, self._masks)
        self._steps = Steps(state.loop, state.program, self._borders, self._masks)
        self._shortcuts = Shortcuts(state, request, self._variables, self._masks)
        self._repairs = Repairs(state, request)
        self._idle = {request.branch} - {0}
        self._timers: list[Operation] | None = None

    def _enter(self) -> None:
        scope.host, scope.loop, self._borders.run_id = self._borders, self._loop, self._request.run_id
        scope.now, scope.began = self._request.now_ms / 1000, time.monotonic()
        decimal.setcontext(self._program.decimal_context.copy())

    def catch_up(self) -> None:
        self._enter()
        self._bind_variables()
        self._shortcuts.catch_up(self._start)
        self._repairs.still_postponed()

    def run(self) -> ActivationResult:
        self._enter()
        try:
            self._bind_variables()
            for outcome in self._shortcuts.outcomes(self._start):
                if self._error() is None or not failures.is_rescuable(failures.failure_data(self._error())[0]):  # type: ignore[arg-type]
                    self._deliver(outcome)
                    self._continue()
            self._continue()
            if self._program.has_changed_constants():
                self._state.is_program_changed = True
                raise Fault(
                    "The workflow has changed a global list, dict or object, which all runs share: change a copy"
                )
            return self._result()
        except MissingVariable as missing:
            raise CannotExecute(str(missing)) from None
        except Fault as fault:
            return self._failed(fault)

    def _cells(self) -> dict[str, CellType]:
        return self._loop.frame.cells() if self._loop.frame is not None else {}

    def _bind_variables(self) -> None:
        loop, cells = self._loop, self._cells()
        for variable in (each for each in self._request.variables if not each.name.startswith(HIDDEN)):
            name = self._program.facts["variables"][variable.name]
            value = self._variables.read(variable, cells.get(name))
            if loop.inputs is not None:
                loop.inputs[name] = value
                scope.changed.add(id(loop.inputs))
            elif name in cells:
                cells[name].cell_contents = value
                scope.changed.add(id(cells[name]))
            if variable.is_corrected and name in self._request.assignments:
                scope.pinned[name, self._request.assignments[name]] = value

    def _start(self) -> None:
        """Calls the workflow function."""
        loop, parameters = touch(self._loop), self._program.signature.parameters
        inputs, loop.inputs = touch(loop.inputs) or {}, None
        by_position = [inputs.get(it[0]) for it in parameters if it[1] <= inspect.Parameter.POSITIONAL_OR_KEYWORD]
        call = self._program.main(*by_position, **{it[0]: inputs.get(it[0]) for it in parameters[len(by_position) :]})
        loop.main = Task(call)
        if self._program.facts["main_step"] is not None:
            loop.frame = call
            for name, cell in call.cells().items():
                if name in inputs:
                    cell.cell_contents = inputs[name]

    def _error(self) -> BaseException | None:
        main = self._loop.main
        if main is None or not main.done() or isinstance(main.error, Renewing):
            return None
        return main.cancelled_error() if main.cancelled() else main.error

    def _continue(self) -> None:
        """Runs until every branch waits. Branches that remain after the workflow function clean up, unless it can be rescued."""
        loop = self._loop
        loop.run()
        if loop.main is not None and loop.main.done():
            error = self._error()
            if error is None or not failures.is_rescuable(failures.failure_data(error)[0]):
                loop.wind_down(spares_work=error is None)

    def _deliver(self, outcome: OperationOutcome) -> None:
        loop = self._loop
        if loop.main is None:
            self._start()
        if outcome.kind == OperationOutcome.RUN_CANCELLED:
            for task in [loop.main] if loop.main and not loop.main.done() else list(loop.tasks.values()):
                task.cancel()
            return
        operation = loop.operations.get(outcome.operation)
        node = self._program.facts["nodes"].get(outcome.node_name, {})
        if node.get("kind") != HANDLE and (operation is not None or not outcome.operation):
            self._idle.add(outcome.branch)
        self._masks.on_outcome(outcome)
        if node.get("kind") in (RECEIVE, HANDLE) and outcome.kind == OperationOutcome.FINISHED:
            self._deliver_event(node, operation, outcome)
        elif operation is not None:
            self._settle(operation, outcome)

    def _deliver_event(self, node: dict[str, Any], operation: Operation | None, outcome: OperationOutcome) -> None:
        """Delivers an event. Its operation may have been cancelled while the server had already claimed it."""
        content = json_data(outcome.value)
        if node["kind"] == HANDLE and self._loop.renewal is not None:
            self._loop.put_back(node["target"], (None,), content)
        elif node["kind"] == HANDLE:
            for each in list(self._loop.operations.values()):
                if each.kind == HANDLE and each.target == node["target"]:
                    touch(each.detail[0])(content)
        elif operation is None:
            self._loop.put_back(node["target"], (outcome.key or None,), content)
        else:
            operation.set_result(content)

    def _settle(self, operation: Operation, outcome: OperationOutcome) -> None:
        if outcome.kind == OperationOutcome.CANCELLED:
            operation.end_cancelled()
        elif outcome.kind == OperationOutcome.FAILED and self._repairs.postpones(operation):
            return
        elif outcome.kind == OperationOutcome.FAILED:
            form = form_name(operation.target) if operation.kind == ASK else None
            operation.set_exception(failures.exception_of(outcome, form, self._program))
        elif outcome.kind != OperationOutcome.FINISHED:
            self._repairs.redirect(operation, outcome)
        elif operation.kind in (TASK, CHILD):
            what = f"the result of {operation.target.__name__}"
            operation.set_result(read_value(outcome.value, operation.target.result, what, outcome.is_masked))
        elif operation.kind == START:
            operation.set_result(outcome.value.wf_run_id.id)
        elif operation.kind in (SLEEP, DEADLINE):
            self._expire_until(operation)
        else:
            operation.set_result(json_data(outcome.value) if operation.kind == ASK else None)

    def _expire_until(self, last: Operation) -> None:
        """Ends a timer after all earlier ones, which the server may report in any order if they expire together."""
        if self._timers is None:
            timers = (each for each in self._loop.operations.values() if each.kind in (SLEEP, DEADLINE))
            self._timers = sorted(timers, key=lambda each: (each.detail, each.number), reverse=True)
        while self._timers and not last.done():
            if not (timer := self._timers.pop()).done():
                self._repairs.on_expired(timer)
                timer.set_result(None)
                self._continue()

    def _result(self) -> ActivationResult:
        loop, error = self._loop, self._error()
        is_over = loop.main is not None and loop.main.done() and not loop.tasks
        if error is not None and failures.is_rescuable(failures.failure_data(error)[0]):
            return self._failed(error)
        steps = self._steps.build(self._idle) if loop.main is not None else []
        if is_over:
            assert loop.main is not None
            steps = [each for each in steps if each.branch != MAIN_BRANCH] + [self._last_step(loop.main, error)]
        postponed, rows = self._repairs.still_postponed(), self._state.write()
        if self._state.heap.lost and not is_over:
            require_storable(self._state)
        kinds = {each.kind for each in loop.operations.values()} if len(loop.operations) < 64 else {TASK}
        shown = None if self._request.is_rescued else rows
        result = ActivationResult(
            steps=steps, postponed=postponed, has_conditions=bool(loop.conditions), needs_cleanup=self._needs_cleanup()
        )
        result.variables.extend(self._variables.changed(self._cells(), shown, not kinds & {TASK, CHILD}, is_over))
        if not is_over:
            self._shortcuts.allow(result)
            result.change.CopyFrom(self._state.change(rows))
        if result.ByteSize() > RESULT_BYTES_MAX:
            raise Fault(
                "The compressed variables of this run and the arguments of the calls that start here take more than "
                f"{RESULT_BYTES_MAX >> 20} MiB: have tasks store the data, or start fewer calls at once"
            )
        return self._repairs.complete(result)

    def _needs_cleanup(self) -> bool:
        tasks = self._loop.tasks
        return (
            len(tasks) > 64
            or any(frame.blocks for task in tasks.values() for frame in frames_of(task))
            or any(task.callbacks for task in tasks.values())
        )

    def _last_step(self, main: Task, error: BaseException | None) -> BranchStep:
        if error is not None:
            return BranchStep(branch=MAIN_BRANCH, node_name=RAISE, arguments=self._raising(error)[0])
        if main.error is not None and self._loop.renewal is not None:
            name, arguments = self._loop.renewal
            unread = [UnreadEvent(name=event, key=key, content=json_value(it)) for event, key, it in self._loop.unread]
            return BranchStep(branch=MAIN_BRANCH, node_name=name, arguments=arguments, unread=unread)
        value = main.result()
        content = result_argument(value, self._program.signature, self._masks.hides_result(value))
        has_result = value is not None or self._program.signature.result not in (None, NoneType)
        node = Node(exit={"return_content": content} if has_result else {})
        return BranchStep(branch=MAIN_BRANCH, node_name=RETURN_NODE, arguments=node.SerializeToString())

    def _raising(self, error: BaseException) -> tuple[bytes, list[int]]:
        """Returns the arguments of the node that fails the run, and the operations that a rescue retries."""
        failure, operations = failures.failure_data(error, self._masks)
        content = argument(VariableValue(json_obj=json.dumps(failure)), self._masks.hides_error(error))
        return Node(exit={"failure_def": {"failure_name": RAISE, "content": content}}).SerializeToString(), operations

    def _failed(self, error: BaseException) -> ActivationResult:
        """Returns a failure that can be rescued. The variables show the moment of the failure."""
        arguments, operations = self._raising(error)
        failure = ActivationFailure(
            arguments=arguments, operations=operations, call_path=self._steps.call_path(scope.task)
        )
        scope.fault = None
        is_complete = not isinstance(error, Fault) and not self._request.is_rescued
        rows = self._state.write()
        variables = self._variables.changed(self._cells(), rows if is_complete else None, True, True)
        return self._repairs.complete(ActivationResult(failure=failure, variables=variables), error)
