"""Executes one activation: binds variables, has the outcomes delivered, and returns what has changed.

    request ──► variables ──► outcomes ──► the workflow runs until every branch waits
                                                          │
    result ◄── rows ◄── shortcuts ◄── Variables ◄── steps ┘

The usual activation delivers the result of one task, and starts the next task. Whatever else can happen (a failure, a
mask, a repair, an event) branches off that path behind a cheap test.

The path is divided into *stages*, between which an activation can pause while others of its batch catch up.
`worker/batching/activation_threads.py` explains why that is faster. The stages are the methods `read_request`,
`run_workflow`, `write_steps`, `write_rows`, `add_variables` and `complete_result`.

An activation ends in one of four ways:

* The run continues. The result has the next steps, and a *change* with the rows of the new state.
* The run is over. The last step returns, continues as new, or raises an exception for which no rescue is prepared.
* A technical error or a Fault fails the run. `_fail` replaces the result, and no change is stored.
* There is no result. The caller repeats the activation after MustHold, MustReorder and ProgramChanged. CannotExecute
  says that this worker cannot serve the run.

Two names are misleading. `_Activation._entered` has the operations that begin with this result, whereas `scope.entered`
concerns open `with` statements. `result.has_timed_out` asks the server for a savepoint, for any reason.
"""

from __future__ import annotations

import contextvars
import decimal
import json
import logging
import time
from collections.abc import Callable, Sequence

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    OperationOutcome,
)
from littlehorse._definitions.calls import PLAIN_CALLS
from littlehorse._definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse._values.passing.contents import message_of
from littlehorse.durable.activation import cleanup, failures
from littlehorse.durable.activation.arguments.inputs import take_call_input
from littlehorse.durable.activation.boundaries import raise_conversion_fault
from littlehorse.durable.activation.call_trace import call_trace, has_failed_call
from littlehorse.durable.activation.failed_handlers import NO_HOLDS, Holds
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.joins import add_joins
from littlehorse.durable.activation.log import WorkflowLogger
from littlehorse.durable.activation.losses import excuse_losers, find_loss, unread_failures
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.open_contexts import note_open_contexts, require_own_contexts
from littlehorse.durable.activation.outcomes import Delivery
from littlehorse.durable.activation.repairs import may_fail_later
from littlehorse.durable.activation.run_state import RESULT_BYTES_MAX, RunState
from littlehorse.durable.activation.shortcuts import HIDDEN, Shortcuts
from littlehorse.durable.activation.signed_values.bindings import watch_of
from littlehorse.durable.activation.signed_values.calls import UnsignedCall, add_to_result
from littlehorse.durable.activation.steps import MAIN_BRANCH, Steps, call_path, frames_of
from littlehorse.durable.activation.unstarted_calls import check_unstarted_calls, update_duties
from littlehorse.durable.activation.unstorable import require_present, require_storable
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.activation.worker_supplied import MissingVariable
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.futures import PENDING, Task
from littlehorse.durable.machine.operations import CHILD, Operation
from littlehorse.durable.machine.recorded_values import playing
from littlehorse.durable.machine.recorder import mark_changed, set_recording
from littlehorse.durable.machine.scope import Fault, ScopeState, scope
from littlehorse.durable.machine.statements import leave_contexts
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.assignments import argument
from littlehorse.logs import fields_of, log_failure
from littlehorse.model import VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.worker.calling.activations import CannotExecute, Stages

COMPARED_ROWS_MAX = 200
"""Number of rows up to which the heap compares all of them after an activation, so that nothing is tracked."""

_INSPECTED_MAX = 64
"""Number of branches up to which an activation inspects each of them. A run with more is assumed to need a cleanup."""

_log = logging.getLogger("littlehorse.workflow")


class ProgramChanged(Exception):
    """The state must be loaded again, because another activation has used objects that this run shares.

    It has changed a constant of the version, or has claimed the worker's objects in this state (`state/aliases.py`).
    """


class RulesUnknown(Fault):
    """The worker could not find out which rules the version follows, so the activation must be repeated."""

    def __init__(self, reason: CannotExecute) -> None:
        super().__init__(str(reason))
        self.reason = reason


def activate_in_stages(
    state: RunState,
    request: ActivationRequest,
    pauses: bool,
    logger: WorkflowLogger | None = None,
    holds: Holds = NO_HOLDS,
    has_earlier_rules: Callable[[], bool] = lambda: False,
) -> Stages[ActivationResult]:
    """Executes an activation, as a generator that yields between its stages if `pauses` is set.

    Any thread may continue the generator. The activation changes `state` in place, so the caller must discard the state
    unless the result has a change. Without a `logger`, the result has no log. `ScopeState` describes
    `has_earlier_rules`. Raises MustHold, MustReorder and ProgramChanged.
    """
    if state.aliases is not None and not state.aliases.claim():
        raise ProgramChanged
    # A large run records which objects it touches, so that the heap need not compare all rows.
    is_large = len(state.heap) > COMPARED_ROWS_MAX
    # After a pause, another thread may continue. It would lack that recording, and the workflow's thread-local values.
    pauses = pauses and not (is_large or state.program.has_thread_locals)
    own_scope = ScopeState()
    own_scope.logger = logger
    own_scope.has_earlier_rules = has_earlier_rules
    activation = None
    while activation is None or activation.next_stage is not None:
        if pauses:
            yield
            if state.program.is_changed:
                raise ProgramChanged
        # Activations take turns on a thread, so each installs its own scope while it runs.
        of_thread = scope.__dict__  # each access to an attribute would look the thread up again
        idle_scope = of_thread["current"]
        of_thread["current"] = own_scope
        if is_large:
            set_recording(True)
        try:
            if activation is None:
                activation = _Activation(state, request, holds)
            activation.context.run(_Activation.advance, activation, pauses)
        finally:
            if is_large:
                set_recording(False)
            of_thread["current"] = idle_scope
    if idle_scope.has_loaded or idle_scope.fault:
        scope.reset()
    if (log := activation.host.log) is not None:
        activation.result.log = log.text(settings.LOG_MAX_BYTES)
    if activation.own_error is not None:
        log_failure(activation.own_error, fields_of(None) | {"wf_run_id": request.run_id.rpartition("_")[2]}, {})
    return activation.result


def catch_up(state: RunState, request: ActivationRequest) -> None:
    """Brings a state up to date with the server's variables and shortcuts, before a migration. Raises Fault.

    No outcome is delivered, so the workflow does not continue.
    """
    scope.reset()
    activation = _Activation(state, request)
    activation.context.run(activation.catch_up)


class _Activation:
    """One activation in progress. It takes over the current scope, which must be empty."""

    def __init__(self, state: RunState, request: ActivationRequest, holds: Holds = NO_HOLDS) -> None:
        self._state = state
        self._request = request
        self._program = state.program
        self._loop = state.loop
        self._masks = Masks(state.program, state.notes)
        self.host = RunHost(state.program, request, self._masks, state.notes)
        self._variables = Variables(state, request, self._masks)
        self._shortcuts = Shortcuts(state, request, self._variables, self._masks)
        self._delivery = Delivery(state, request, self.host, holds)
        self._outcomes: Sequence[OperationOutcome] = ()
        self._entered: Sequence[Operation] = ()
        self._is_over = False
        """Whether all branches have ended."""
        self.next_stage: Callable[[_Activation], None] | None = _Activation.read_request
        """The method to execute next; None when the result is complete. Each stage sets its successor."""
        self.result = ActivationResult()
        self.own_error: BaseException | None = None
        """The exception of the workflow's own code that ends the run in ERROR."""

        current = self._scope = scope.current
        current.host = self.host
        current.loop = state.loop
        now_ms = request.now_ms
        current.now = (now_ms if now_ms >= state.notes.get("clock", 0) else state.time_of(now_ms)) / 1000
        current.began = time.monotonic()
        if state.loop.conditions and watch_of(state.loop) is not None:
            self.host.needed_watcher()
        self.context = contextvars.copy_context()
        """The context variables with which its methods must be called."""
        self.context.run(decimal.setcontext, state.program.decimal_context.copy())

    def catch_up(self) -> None:
        self._bind_variables(self._request.variables)
        self._shortcuts.catch_up(self._delivery.start)
        if self._delivery.repairs is not None:
            self._delivery.repairs.still_postponed()

    def advance(self, pauses: bool) -> None:
        """Executes stages until the activation can pause. Without `pauses`, it executes all remaining stages."""
        try:
            while (stage := self.next_stage) is not None:
                stage(self)
                # It may pause at an `await`, where asyncio would let other code run, too. But an open `with` statement
                # may hold a lock of this thread.
                main = self._loop.main
                if pauses and main is not None and main.state == PENDING and not self._scope.entered:
                    return
        except MissingVariable as missing:
            raise CannotExecute(str(missing)) from None
        except RulesUnknown as unknown:
            raise unknown.reason from None
        except Fault as fault:
            self._fail(fault)
        finally:
            if self._scope.entered:
                leave_contexts()

    # ---- the stages, each of which may raise Fault

    def read_request(self) -> None:
        """Gives the run what the server has written, and moves it to where shortcuts have led."""
        self.next_stage = _Activation.run_workflow
        delivery = self._delivery
        if self._state.heap.has_absent:
            require_present(self._state)
        notes = self._state.notes
        if "entered" in notes:
            require_own_contexts(self._state, self._request)
        if "pieced" in notes:
            self._variables.remember_pieced()
        if variables := self._request.variables[:]:
            self._bind_variables(variables)
        if delivery.repairs is not None:
            delivery.repairs.restart_timeouts()
        self._outcomes = self._shortcuts.outcomes(delivery.outcomes, variables, delivery.start)

    def run_workflow(self) -> None:
        """Executes the workflow's code until every branch waits."""
        self.next_stage = _Activation.write_steps
        self._delivery.deliver_all(self._outcomes)
        if self._program.has_constants and (name := self._program.changed_constant()):
            self._program.is_changed = True
            if not self._request.cleans_up:
                raise Fault(f"The workflow has changed an object of {name}, which all runs share: change a copy")
        if (error := self._delivery.halting_error) is not None:
            self._fail(cleanup.as_rescuable(error) if self._delivery.is_cancelled() else error)

    def write_steps(self) -> None:
        """Adds the steps, which tell the server where each branch waits now."""
        self.next_stage = _Activation.write_rows
        loop = self._loop
        main = loop.main
        result = self.result
        delivery = self._delivery
        self._is_over = main is not None and main.state != PENDING and not loop.tasks
        if self._is_over or self._program.plan.has_events or loop.unread:
            delivery.report_events(result)
        if main is not None:
            steps = Steps(result, self._program, self._masks, self._is_over)
            steps.add(delivery.idle)
            self._entered = steps.entered
            if self._is_over:
                self._add_last_step(result, main)
            elif not (loop.operations or len(loop.conditions) > bool(self.host.watcher) or self._scope.paused):
                self._report_deadlock(main)
        if self.host.watcher is not None:
            add_to_result(self.host.watcher, result, self._is_over)
        if delivery.repairs is not None and not self._is_over:
            result.postponed.extend(delivery.repairs.still_postponed())
            result.has_caught_children = bool(self._entered) and delivery.repairs.release_failed_children()

    def write_rows(self) -> None:
        """Has the heap write what has changed."""
        self.next_stage = _Activation.add_variables
        if (self._scope.unstarted or self._loop.neglected) and self.host.forbids_losses:
            excuse_losers()
            update_duties(self._state)
        self._state.write()

    def add_variables(self) -> None:
        """Adds the Variables of a run that continues."""
        self.next_stage = _Activation.complete_result
        state = self._state
        if self._scope.unstarted:
            check_unstarted_calls(state, self._is_over)
        if self._loop.neglected and self.host.forbids_losses:
            loss = find_loss(state, self._is_over, self._delivery.is_cancelled())
            if loss is not None:
                self._fail(loss.error, is_written=True, is_of_cleanup=loss.is_of_cleanup)
                return
        if self._is_over:
            if state.aliases is not None:
                state.aliases.forget()
            return
        if self._scope.entered:
            note_open_contexts(state)
        if state.heap.lost and not self._request.cleans_up:  # a cleanup fails only if it uses such a value
            require_storable(state)
        if self._delivery.is_rescued:
            self._variables.add_all(self.result)
        else:
            self._variables.add_changed(self.result, is_last=False)
        if (found := self._variables.worker_objects) is not None:
            state.find_aliases(found.with_rows, found.is_complete)
        elif self._program.constants.received:
            state.find_aliases((), is_complete=True)

    def complete_result(self) -> None:
        """Adds the next state, or the final Variables of a run that ends, and the facts that a later rescue needs."""
        self.next_stage = None
        main = self._loop.main
        current = self._scope
        result = self.result
        delivery = self._delivery
        if not self._is_over:
            self._suspend(result)
        elif delivery.is_rescued:
            self._variables.add_all(result)
        else:
            self._variables.add_changed(result, is_last=True)
        result.call_trace = call_trace(self._program, self._masks) if current.starts or current.begun else b""
        if current.recorded_values:
            result.tape = "".join(current.recorded_values).encode()
        if result.ByteSize() > RESULT_BYTES_MAX:
            raise Fault(
                "The compressed variables of this run and the arguments of the calls that start here take more than "
                f"{RESULT_BYTES_MAX >> 20} MiB: have tasks store the data, or start fewer calls at once"
            )
        if current.entered and result.HasField("change"):  # the run is still inside these `with` statements
            current.entered.clear()
        # A rerun from a step of another branch, or from a signed form, repeats this activation. It needs the counts of
        # assignments to keep corrected values: see `Frame.pin`.
        if current.assignments and (
            main is None or not isinstance(main.waiter, Operation) or self.host.opens_signed_form
        ):
            for name, count in current.assignments.items():
                result.assignments[name] = count
        # A rescue needs a savepoint after a timeout, and after an event that the workflow could not read.
        if self.host.has_unreadable_event or (delivery.repairs is not None and delivery.repairs.has_timed_out):
            result.has_timed_out = True

    # ---- helpers of the stages

    def _bind_variables(self, variables: Sequence[ActivationVariable]) -> None:
        """Gives the workflow its inputs, and the values that shortcuts and corrections have written."""
        inputs = self._loop.inputs
        cells = self._state.cells()
        has_call_rules = self._program.plan.own_rules is not PLAIN_CALLS
        for written in variables:
            if written.name.startswith(HIDDEN) or (
                has_call_rules and take_call_input(self._state, self._masks, written)
            ):
                continue
            variable = self._program.plan.variables[written.name]
            cell = cells.get(variable.name)
            value = self._variables.read(variable, written, cell, is_input=inputs is not None)
            if inputs is not None:
                mark_changed(inputs)[variable.name] = value
            elif cell is not None:
                mark_changed(cell).cell_contents = value
            if written.is_corrected and variable.name in (assignments := self._request.assignments):
                scope.pinned[variable.name, assignments[variable.name]] = value
        if self.host.watcher is not None and any(written.is_corrected for written in variables):
            self.host.watcher.on_corrected()

    def _suspend(self, result: ActivationResult) -> None:
        """Completes the result of a run that continues."""
        state = self._state
        if self._loop.conditions:
            result.has_conditions = True
        if self._needs_cleanup():
            result.needs_cleanup = True
        # `has_timed_out` asks for a savepoint: an earlier state to which a rescue can return. That is pointless if an
        # operation begins, for which the server drops the savepoint, or if the error has only ended a handler.
        if self._scope.raised and not (self._entered or result.handler_failures) and may_fail_later():
            result.has_timed_out = True
        self._shortcuts.allow(result, self._entered)
        state.add_change(result, self._request.accepts_long_texts)
        if len(self._loop.operations) > 1 and playing.player is None:  # a replay has no joins
            add_joins(result, self._request, state, self.host)

    def _report_deadlock(self, main: Task) -> None:
        """Logs a warning for a run that waits for nothing that the server could deliver.

        A workflow may wait for its cancellation on purpose. But if the workflow function has already ended, a branch
        that still waits is an error, and this method raises Fault.
        """
        frames = [frame for task in self._loop.tasks.values() for frame in frames_of(task) if self._program.site(frame)]
        lines: dict[str, None] = {}
        for frame in frames[:_INSPECTED_MAX]:
            traceback = self.host.traceback(frame.step.__code__, frame.pc or 0, None)
            lines.update((f"{file}:{line}", None) for file, line, _ in tracebacks.entries_of(traceback))
        text = f"waits at {', '.join(lines)} for something that no branch can do any more"
        if main.done():
            raise Fault(f"The workflow function has ended, but a branch {text}")
        if self.host.forbids_losses and not self._delivery.is_cancelled() and unread_failures(self._loop):
            return  # `find_loss` fails the run
        _log.warning("The run %s %s. Only a cancellation ends it", self._request.run_id, text)

    def _needs_cleanup(self) -> bool:
        """Returns whether a cancellation of the run may execute code of the workflow, or needs an activation anyway."""
        tasks = self._loop.tasks
        if len(tasks) > _INSPECTED_MAX or self._loop.neglected:
            return True
        if self._loop.unread and any(key for _, key, *_ in self._loop.unread):  # its last step returns them to the keys
            return True
        for task in tasks.values():
            if task.callbacks:
                return True
            if isinstance(task.waiter, Operation) and task.waiter.kind == CHILD:  # a cancellation waits for the child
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
            for name, key, *_ in self._loop.unread:
                step.unread.add(name=name, key=key)
        elif main.error is not None and self._loop.renewal is not None:
            step.node_name, step.arguments = self._loop.renewal
            for name, key, content, *event in self._loop.unread:
                step.unread.add(name=name, key=key, content=message_of(content), event="".join(event))
        else:
            step.node_name = RETURN_NODE
            step.arguments = self._returning(main.result())
            if main.deferral is not None or self._delivery.is_cancelled_too_late:
                step.precedes_cancellation = not (self._request.cleans_up or self._delivery.has_replaced_fault)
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

    def _fail(self, error: BaseException, is_written: bool = False, is_of_cleanup: bool = False) -> None:
        """Replaces the result with a failure that can be rescued.

        The result has no change, so a rescue continues from the state before this activation. Its Variables still show
        the values at the moment of the failure. `is_written` says that the heap has written its rows. In a
        cancelled run, any failure before the end of all branches is one of the cleanup, even without `is_of_cleanup`.
        """
        self.next_stage = None
        result = self.result = ActivationResult()
        result.failure.arguments, operations = self._raising(error)
        if self._delivery.is_cancelled() and self.host.forbids_losses and (is_of_cleanup or not self._is_over):
            result.failure.is_of_cleanup = True
            given_up = cleanup.given_up_operations(error)
            operations = [number for number in operations if number not in given_up]
        result.failure.operations.extend(operations)
        result.failure.call_path.extend(call_path(scope.task, self._program))
        if self.host.watcher is not None:
            result.signed_changes.extend(self.host.watcher.changes)
            result.failure.unsigned_values.update(error.values if isinstance(error, UnsignedCall) else {})
        if has_failed_call():
            result.call_trace = call_trace(self._program, self._masks)
        scope.fault = None
        self._state.write()
        if isinstance(error, Fault) or is_written or self._request.is_rescued:  # a Fault may follow a write too
            self._variables.add_all(result)
        else:
            self._variables.add_changed(result, is_last=True)
        result.assignments.update(scope.assignments)
        repairs = self._delivery.needed_repairs()
        if not isinstance(error, Fault):
            result.steps.extend(repairs.lasting_cancellations(has_failed_operation=bool(operations)))
        repairs.describe_failure(result.failure, error)
