"""Executes one activation: binds variables, has the outcomes delivered, and returns what has changed.

    request ──► variables ──► outcomes ──► the workflow runs until every branch waits
                                                          │
    result ◄── rows ◄── shortcuts ◄── Variables ◄── steps ┘

The usual activation delivers the result of one task, and starts the next task. Whatever else can happen (a failure, a
mask, a repair, an event) branches off that path behind a cheap test.
"""

from __future__ import annotations

import contextvars
import decimal
import json
import logging
import time
from collections.abc import Sequence
from inspect import Parameter

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult
from littlehorse.definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.borders import raise_conversion_fault, validate_inputs
from littlehorse.durable.activation.call_trace import call_trace
from littlehorse.durable.activation.failed_handlers import NO_HOLDS, Holds
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.live import MissingVariable
from littlehorse.durable.activation.log import WorkflowLogger
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.outcomes import Delivery
from littlehorse.durable.activation.run_state import RESULT_BYTES_MAX, RunState
from littlehorse.durable.activation.shortcuts import HIDDEN, Shortcuts
from littlehorse.durable.activation.steps import MAIN_BRANCH, Steps, call_path, frames_of
from littlehorse.durable.activation.unstorable import require_no_shared_effect, require_present, require_storable
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.futures import PENDING, Task
from littlehorse.durable.machine.operations import Operation
from littlehorse.durable.machine.recorder import mark_changed, set_recording
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.statements import leave_contexts
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.assignments import argument
from littlehorse.logs import fields_of, log_failure
from littlehorse.model import VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.values.passing.contents import message_of
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.calling.task_log import thread_log

COMPARED_ROWS_MAX = 200
"""Number of rows up to which the heap compares all of them after an activation, so that nothing is tracked."""

_INSPECTED_MAX = 64
"""Number of branches up to which an activation looks at each one. Beyond it, it assumes the worst."""

_log = logging.getLogger("littlehorse.workflow")


def activate(
    state: RunState,
    request: ActivationRequest,
    validated: Sequence[Parameter] = (),
    logger: WorkflowLogger | None = None,
    holds: Holds = NO_HOLDS,
) -> ActivationResult:
    """Executes an activation in the current thread. Unless the result has a change, the state must be discarded.

    `validated` has the parameters whose validators the inputs must pass first. Without a `logger`, the result has
    no log. Raises MustHold.
    """
    scope.reset()
    set_recording(len(state.heap) > COMPARED_ROWS_MAX)
    activation = _Activation(state, request, holds)
    thread_log.taker = logger
    try:
        result = contextvars.copy_context().run(activation.run, validated)
    finally:
        thread_log.taker = None
        set_recording(False)
        scope.reset()
    if (log := activation.host.log) is not None:
        result.log = log.text(settings.LOG_MAX_BYTES)
    if activation.own_error is not None:
        log_failure(activation.own_error, fields_of(None) | {"wf_run_id": request.run_id.rpartition("_")[2]}, {})
    return result


def catch_up(state: RunState, request: ActivationRequest) -> None:
    """Gives a run what the server has written, for a migration. It executes none of the workflow. Raises Fault."""
    scope.reset()
    contextvars.copy_context().run(_Activation(state, request).catch_up)


class _Activation:
    def __init__(self, state: RunState, request: ActivationRequest, holds: Holds = NO_HOLDS) -> None:
        self._state = state
        self._request = request
        self._program = state.program
        self._loop = state.loop
        self._masks = Masks(state.program, state.notes)
        self.host = RunHost(state.program, request, self._masks)
        self._variables = Variables(state, self._masks)
        self._shortcuts = Shortcuts(state, request, self._variables, self._masks)
        self._delivery = Delivery(state, request, self._masks, holds)
        self.own_error: BaseException | None = None
        """The exception of the workflow's own code that ends the run in ERROR."""

    def _enter(self) -> None:
        scope.host = self.host
        scope.loop = self._loop
        now_ms = self._request.now_ms
        scope.now = (now_ms if now_ms >= self._state.notes.get("clock", 0) else self._state.time_of(now_ms)) / 1000
        scope.began = time.monotonic()
        decimal.setcontext(self._program.decimal_context.copy())

    def catch_up(self) -> None:
        self._enter()
        self._bind_variables()
        self._shortcuts.catch_up(self._delivery.start)
        if self._delivery.repairs is not None:
            self._delivery.repairs.still_postponed()

    def run(self, validated: Sequence[Parameter]) -> ActivationResult:
        self._enter()
        try:
            return self._attempt(validated)
        except MissingVariable as missing:
            raise CannotExecute(str(missing)) from None
        except Fault as fault:
            return self._failed(fault)
        finally:
            if scope.entered:
                leave_contexts()

    def _attempt(self, validated: Sequence[Parameter]) -> ActivationResult:
        """Raises Fault."""
        delivery = self._delivery
        if self._state.heap.has_absent:
            require_present(self._state)
        if validated:
            validate_inputs(self._request.variables, validated)
        if self._request.variables:
            self._bind_variables()
        if delivery.repairs is not None:
            delivery.repairs.restart_timeouts()
        delivery.deliver_all(self._shortcuts.outcomes(delivery.outcomes, delivery.start))
        if self._program.has_constants and (name := self._program.changed_constant()):
            self._state.is_program_changed = True
            raise Fault(f"The workflow has changed an object of {name}, which all runs share: change a copy")
        if delivery.halting_error is not None:
            return self._failed(delivery.halting_error)
        main = self._loop.main
        if main is not None and main.state != PENDING and not self._loop.tasks:
            result = self._ended(main)
        else:
            result = self._suspended(main)
        result.call_trace = call_trace(self._program) if scope.starts or scope.begun else b""
        if result.ByteSize() > RESULT_BYTES_MAX:
            raise Fault(
                "The compressed variables of this run and the arguments of the calls that start here take more than "
                f"{RESULT_BYTES_MAX >> 20} MiB: have tasks store the data, or start fewer calls at once"
            )
        if scope.entered and result.HasField("change"):  # the run is still inside these `with` statements
            scope.entered.clear()
        # A rerun from a step of another branch repeats this activation.
        if scope.assignments and not (main is not None and isinstance(main.waiter, Operation)):
            for name, count in scope.assignments.items():
                result.assignments[name] = count
        # A rescue needs a savepoint after a timeout, and after an event that the workflow could not read.
        if self.host.has_unreadable_event or (delivery.repairs is not None and delivery.repairs.has_timed_out):
            result.has_timed_out = True
        return result

    def _bind_variables(self) -> None:
        """Gives the workflow its inputs, and the values that shortcuts and corrections have written."""
        inputs = self._loop.inputs
        cells = self._state.cells()
        assignments = self._request.assignments
        for written in self._request.variables[:]:
            if written.name.startswith(HIDDEN):
                continue
            variable = self._program.plan.variables[written.name]
            cell = cells.get(variable.name)
            value = self._variables.read(variable, written, cell)
            if inputs is not None:
                mark_changed(inputs)[variable.name] = value
            elif cell is not None:
                mark_changed(cell).cell_contents = value
            if written.is_corrected and variable.name in assignments:
                scope.pinned[variable.name, assignments[variable.name]] = value

    def _suspended(self, main: Task | None) -> ActivationResult:
        """Returns the result of a run that continues."""
        loop = self._loop
        state = self._state
        result = ActivationResult()
        steps = Steps(result, self._program, self._masks)
        if self._program.plan.has_events or loop.unread:
            self._delivery.report_events(result)
        if main is not None:
            steps.add(self._delivery.idle)
            if not (loop.operations or loop.conditions):
                self._report_deadlock(main)
        if self._delivery.repairs is not None:
            result.postponed.extend(self._delivery.repairs.still_postponed())
        state.write()
        if scope.entered:
            require_no_shared_effect(state)
        if state.heap.lost:
            require_storable(state)
        if loop.conditions:
            result.has_conditions = True
        if self._needs_cleanup():
            result.needs_cleanup = True
        if self._request.is_rescued:
            self._variables.add_all(result)
        else:
            self._variables.add_changed(result, is_last=False)
        self._shortcuts.allow(result, steps.entered)
        state.add_change(result)
        return result

    def _ended(self, main: Task) -> ActivationResult:
        """Returns the result of a run whose branches have all ended."""
        result = ActivationResult()
        self._delivery.report_events(result)
        Steps(result, self._program, self._masks, is_over=True).add(self._delivery.idle)
        self._add_last_step(result, main)
        self._state.write()
        if self._request.is_rescued:
            self._variables.add_all(result)
        else:
            self._variables.add_changed(result, is_last=True)
        return result

    def _report_deadlock(self, main: Task) -> None:
        """Explains that only a cancellation can wake the run. That may be meant, unless its function has ended."""
        frames = [frame for task in self._loop.tasks.values() for frame in frames_of(task) if self._program.site(frame)]
        lines: dict[str, None] = {}
        for frame in frames[:_INSPECTED_MAX]:
            traceback = self.host.traceback(frame.step.__code__, frame.pc or 0, None)
            lines.update((f"{file}:{line}", None) for file, line, _ in tracebacks.entries_of(traceback))
        text = f"waits at {', '.join(lines)} for something that no branch can do any more"
        if main.done():
            raise Fault(f"The workflow function has ended, but a branch {text}")
        _log.warning("The run %s %s. Only a cancellation ends it", self._request.run_id, text)

    def _needs_cleanup(self) -> bool:
        """Returns whether a cancellation of the run may execute code of the workflow."""
        tasks = self._loop.tasks
        if len(tasks) > _INSPECTED_MAX or self._loop.neglected:
            return True
        for task in tasks.values():
            if task.callbacks:
                return True
            for frame in frames_of(task):
                if frame.blocks:
                    return True
        return False

    def _add_last_step(self, result: ActivationResult, main: Task) -> None:
        """Adds the step with which the run fails, continues as new, or returns."""
        step = result.steps.add(branch=MAIN_BRANCH)
        if (error := self._delivery.error) is not None:
            step.node_name = RAISE
            step.arguments, _ = self._raising(error)
        elif main.error is not None and self._loop.renewal is not None:
            step.node_name, step.arguments = self._loop.renewal
            for name, key, content, *event in self._loop.unread:
                step.unread.add(name=name, key=key, content=message_of(content), event="".join(event))
        else:
            step.node_name = RETURN_NODE
            step.arguments = self._returning(main.result())
            for name, key, *_ in self._loop.unread:
                step.unread.add(name=name, key=key)

    def _returning(self, value: object) -> bytes:
        """Returns the arguments of the node that completes the run. Raises Fault."""
        plan = self._program.plan
        node = Node()
        if not plan.has_result and value is None:
            node.exit.SetInParent()
            return node.SerializeToString()
        what = f"the result of {self._program.signature.__name__}"
        if not plan.has_result:
            raise Fault(f"{what} is declared as None, but is a {type(value).__qualname__}: change the annotation")
        is_masked = self._masks.is_active and self._masks.hides_result(value)
        try:
            written = b"" if value is None else plan.write_result(value)
        except Exception as error:
            raise_conversion_fault(error, f"{what} cannot be stored", is_masked)
        if is_masked:
            node.exit.return_content.CopyFrom(argument(VariableValue.FromString(written), is_masked))
        else:
            node.exit.return_content.literal_value.MergeFromString(written)
        return node.SerializeToString()

    def _raising(self, error: BaseException) -> tuple[bytes, list[int]]:
        """Returns the arguments of the node that fails the run, and the operations that a rescue retries."""
        failure, operations = failures.failure_data(error, self._masks)
        self.own_error = error if is_rescuable(failure) and failures.is_own(error) else None
        content = argument(VariableValue(json_obj=json.dumps(failure)), self._masks.hides_error(error))
        return Node(exit={"failure_def": {"failure_name": RAISE, "content": content}}).SerializeToString(), operations

    def _failed(self, error: BaseException) -> ActivationResult:
        """Returns a failure that can be rescued. The variables show the moment of the failure."""
        result = ActivationResult()
        result.failure.arguments, operations = self._raising(error)
        result.failure.operations.extend(operations)
        result.failure.call_path.extend(call_path(scope.task, self._program))
        scope.fault = None
        self._state.write()
        if isinstance(error, Fault) or self._request.is_rescued:  # a Fault may come after an earlier write
            self._variables.add_all(result)
        else:
            self._variables.add_changed(result, is_last=True)
        result.assignments.update(scope.assignments)
        self._delivery.needed_repairs().describe_failure(result.failure, error)
        return result
