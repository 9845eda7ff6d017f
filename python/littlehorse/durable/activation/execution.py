"""Executes one activation: binds variables, has the outcomes delivered, and returns what has changed."""

from __future__ import annotations

import contextvars
import decimal
import json
import logging
import time
from collections.abc import Sequence
from inspect import Parameter
from types import CellType, NoneType

from littlehorse.connection.admin.workflow_activation_pb2 import (
    ActivationFailure,
    ActivationRequest,
    ActivationResult,
    BranchStep,
    UnreadEvent,
)
from littlehorse.definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.borders import Borders, json_value, result_argument, validate_inputs
from littlehorse.durable.activation.live import MissingVariable
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.outcomes import Delivery
from littlehorse.durable.activation.repairs import Repairs
from littlehorse.durable.activation.run_state import RESULT_BYTES_MAX, RunState
from littlehorse.durable.activation.shortcuts import HIDDEN, Shortcuts
from littlehorse.durable.activation.steps import MAIN_BRANCH, Steps, frames_of
from littlehorse.durable.activation.unstorable import require_no_shared_effect, require_present, require_storable
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import (
    TASK,
)
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.statements import leave_contexts
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.assignments import argument
from littlehorse.logs import fields_of, log_failure
from littlehorse.model import VariableValue
from littlehorse.model.wf_spec_pb2 import ExitNode, Node
from littlehorse.worker.calling.activations import CannotExecute

_INSPECTED_MAX = 64
"""Number of branches or operations up to which an activation looks at each one. Beyond it, it assumes the worst."""

_log = logging.getLogger("littlehorse.workflow")


def activate(state: RunState, request: ActivationRequest, validated: Sequence[Parameter] = ()) -> ActivationResult:
    """Executes an activation in the current thread. Unless the result has a change, the state must be discarded.

    `validated` has the parameters whose validators the inputs must pass first.
    """
    scope.reset()
    activation = _Activation(state, request)
    try:
        result = contextvars.copy_context().run(activation.run, validated)
    finally:
        scope.reset()
    if activation.own_error is not None:
        log_failure(activation.own_error, fields_of(None) | {"wf_run_id": request.run_id.rpartition("_")[2]}, {})
    return result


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
        self._delivery = Delivery(state, self._masks, self._repairs)
        self.own_error: BaseException | None = None
        """The exception of the workflow's own code that ends the run in ERROR."""

    def _enter(self) -> None:
        scope.host, scope.loop, self._borders.run_id = self._borders, self._loop, self._request.run_id
        self._borders.key = self._request.key
        self._borders.scheduled = self._request.scheduled if self._request.HasField("scheduled") else None
        scope.now, scope.began = self._state.time_of(self._request.now_ms) / 1000, time.monotonic()
        decimal.setcontext(self._program.decimal_context.copy())

    def catch_up(self) -> None:
        self._enter()
        self._bind_variables()
        self._shortcuts.catch_up(self._delivery.start)
        self._repairs.still_postponed()

    def run(self, validated: Sequence[Parameter]) -> ActivationResult:
        self._enter()
        try:
            result = self._attempt(validated)
            if result.HasField("change"):
                scope.entered.clear()
            return result
        finally:
            leave_contexts()

    def _attempt(self, validated: Sequence[Parameter]) -> ActivationResult:
        try:
            require_present(self._state)
            if validated:
                validate_inputs(self._request.variables, validated)
            self._bind_variables()
            self._repairs.restart_timeouts()
            self._delivery.deliver_all(self._shortcuts.outcomes(self._delivery.start))
            if name := self._program.changed_constant():
                self._state.is_program_changed = True
                raise Fault(f"The workflow has changed an object of {name}, which all runs share: change a copy")
            return self._result()
        except MissingVariable as missing:
            raise CannotExecute(str(missing)) from None
        except Fault as fault:
            return self._failed(fault)

    def _cells(self) -> dict[str, CellType]:
        return self._loop.frame.cells() if self._loop.frame is not None else {}

    def _bind_variables(self) -> None:
        if not (variables := self._request.variables):
            return
        loop, cells = self._loop, self._cells()
        for variable in (each for each in variables if not each.name.startswith(HIDDEN)):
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

    def _result(self) -> ActivationResult:
        loop, main, error = self._loop, self._loop.main, self._delivery.error
        if error is not None and self._delivery.is_halted:
            return self._failed(error)
        is_over, result = main is not None and main.done() and not loop.tasks, ActivationResult()
        self._delivery.report_events(result)
        steps = self._steps.build(self._delivery.idle | {self._request.branch} - {0}) if main else []
        if main is not None and is_over:
            steps = [each for each in steps if each.branch != MAIN_BRANCH] + [self._last_step(main, error)]
        elif main is not None and not (loop.operations or loop.conditions):
            self._report_deadlock(main)
        postponed, rows = self._repairs.still_postponed(), self._state.write()
        if not is_over:
            require_no_shared_effect(self._state)
        if self._state.heap.lost and not is_over:
            require_storable(self._state)
        is_resting = len(loop.operations) < _INSPECTED_MAX and all(
            each.kind != TASK for each in loop.operations.values()
        )
        shown = None if self._request.is_rescued else rows
        if steps:
            result.steps.extend(steps)
        if postponed:
            result.postponed.extend(postponed)
        result.has_conditions, result.needs_cleanup = bool(loop.conditions), self._needs_cleanup()
        if variables := self._variables.changed(self._cells(), shown, is_resting, is_over):
            result.variables.extend(variables)
        if not is_over:
            self._shortcuts.allow(result, steps)
            result.change.CopyFrom(self._state.change(rows))
        if result.ByteSize() > RESULT_BYTES_MAX:
            raise Fault(
                "The compressed variables of this run and the arguments of the calls that start here take more than "
                f"{RESULT_BYTES_MAX >> 20} MiB: have tasks store the data, or start fewer calls at once"
            )
        return self._repairs.complete(result)

    def _report_deadlock(self, main: Task) -> None:
        """Explains that only a cancellation can wake the run. That may be meant, unless its function has ended."""
        frames = [it for task in self._loop.tasks.values() for it in frames_of(task) if self._program.site(it)]
        shown = (scope.host.traceback(it.step.__code__, it.pc or 0, None) for it in frames[:_INSPECTED_MAX])
        lines = dict.fromkeys(f"{file}:{line}" for each in shown for file, line, *_ in tracebacks.entries_of(each))
        text = f"waits at {', '.join(lines)} for something that no branch can do any more"
        if main.done():
            raise Fault(f"The workflow function has ended, but a branch {text}")
        _log.warning("The run %s %s. Only a cancellation ends it", self._request.run_id, text)

    def _needs_cleanup(self) -> bool:
        tasks = self._loop.tasks
        return (
            len(tasks) > _INSPECTED_MAX
            or bool(self._loop.neglected)
            or any(frame.blocks for task in tasks.values() for frame in frames_of(task))
            or any(task.callbacks for task in tasks.values())
        )

    def _last_step(self, main: Task, error: BaseException | None) -> BranchStep:
        if error is not None:
            return BranchStep(branch=MAIN_BRANCH, node_name=RAISE, arguments=self._raising(error)[0])
        if main.error is not None and self._loop.renewal is not None:
            name, arguments = self._loop.renewal
            unread = [
                UnreadEvent(name=event, key=key, content=json_value(content), event="".join(id))
                for event, key, content, *id in self._loop.unread
            ]
            return BranchStep(branch=MAIN_BRANCH, node_name=name, arguments=arguments, unread=unread)
        value = main.result()
        content = result_argument(value, self._program.signature, self._masks.hides_result(value))
        has_result = value is not None or self._program.signature.result not in (None, NoneType)
        node = Node(exit=ExitNode(return_content=content if has_result else None))
        unread = [UnreadEvent(name=event, key=key) for event, key, *_ in self._loop.unread]
        return BranchStep(branch=MAIN_BRANCH, node_name=RETURN_NODE, arguments=node.SerializeToString(), unread=unread)

    def _raising(self, error: BaseException) -> tuple[bytes, list[int]]:
        """Returns the arguments of the node that fails the run, and the operations that a rescue retries."""
        failure, operations = failures.failure_data(error, self._masks)
        self.own_error = error if failures.is_rescuable(failure) and failures.is_own(error) else None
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
