"""Delivers the outcomes of operations to a run, and runs the workflow after each outcome until every branch waits.

If the result of `charge` has arrived, `Delivery` settles the future of that operation, and runs the event loop. Only
then does it deliver the next outcome. The workflow therefore sees the outcomes one at a time, whether the server has
sent them in one activation or in several.

When the workflow function ends, the remaining branches are cancelled. After a technical error, they are left as they
are, because a rescue may continue them.

What an outcome does depends on its kind:

| Outcome | Effect |
|---|---|
| the first of a run | calls the workflow function (`start`) |
| a result | settles the operation; a timer first expires the timers that are due earlier |
| an event | goes to its `receive` or its handler, or is put back as unread if nothing waits for it |
| a failure | raises its exception in the branch, unless `Repairs` postpones it |
| a cancelled operation | ends the operation as cancelled |
| a skipped or outdated operation | moves the frame behind its statement, or back to it (`Repairs.redirect`) |
| the cancellation of the run | cancels the workflow function, or after its end the remaining unprotected branches |
"""

from __future__ import annotations

import inspect
from asyncio import CancelledError
from collections.abc import Sequence
from typing import NoReturn

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, OperationOutcome
from littlehorse._definitions.calls import PLAIN_CALLS
from littlehorse._definitions.spec_extensions import EXCEPTION_DATA, REQUEST_PREFIX, TASK_REQUEST_PREFIX
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.passing.contents import content_of, form_name
from littlehorse._values.passing.saved_rows import after_failure, after_result
from littlehorse.durable.activation import cleanup, failures
from littlehorse.durable.activation.arguments.inputs import workflow_arguments
from littlehorse.durable.activation.boundaries import raise_reading_fault, read_value
from littlehorse.durable.activation.failed_handlers import (
    Holds,
    cancel_paused,
    handler_failures,
    keep_paused,
    may_hold,
    paused_branches,
)
from littlehorse.durable.activation.host import RunHost
from littlehorse.durable.activation.new_fields import keep_new_fields
from littlehorse.durable.activation.new_members import leave_to_newer_worker
from littlehorse.durable.activation.pools.remaining_work import PoolGuard
from littlehorse.durable.activation.read_only_requests import HandlerSnapshot
from littlehorse.durable.activation.repairs import REPAIR_NOTES, Repairs
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.signed_values.calls import bind_inputs, on_child_result
from littlehorse.durable.activation.signed_values.forms import accepts_answer
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.format.nodes import StoredNode
from littlehorse.durable.machine import operations as kinds
from littlehorse.durable.machine.failures import UNREADABLE, is_rescuable
from littlehorse.durable.machine.futures import CANCELLED, FINISHED, PENDING, Task
from littlehorse.durable.machine.given_up import give_up
from littlehorse.durable.machine.operations import Operation, Renewing
from littlehorse.durable.machine.recorded_values import playing
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import unprotected
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.values.user_tasks import signed_result, signing_rules
from littlehorse.model import VariableValue

# Each lookup in the class of a message is slow.
_FINISHED = OperationOutcome.FINISHED
_FAILED = OperationOutcome.FAILED
_CANCELLED = OperationOutcome.CANCELLED
_RUN_CANCELLED = OperationOutcome.RUN_CANCELLED

_FAULTS_OF_RUN = (Fault, failures.ServerFault, failures.SkipFault)
"""The other subclasses of Fault concern the worker."""


class MustReorder(Exception):
    """An activation must be repeated from its earlier state, with its outcomes in another order."""

    def __init__(self, outcomes: Sequence[OperationOutcome]) -> None:
        super().__init__()
        self._outcomes = outcomes

    def apply_to(self, request: ActivationRequest) -> None:
        """Gives a request that order."""
        del request.outcomes[:]
        request.outcomes.extend(self._outcomes)


def _is_late_cancellation(operation: Operation, outcome: OperationOutcome) -> bool:
    """Returns whether a cancelled child has ended after the rescue of its cleanup, which the server calls a failure."""
    is_stopping_child = operation.kind == kinds.CHILD and operation.is_stopping and scope.host.forbids_losses
    return is_stopping_child and outcome.kind == _FAILED and data_of_message(outcome.value)["name"] == "cancelled"


class Delivery:
    """Delivers the outcomes of one activation."""

    has_replaced_fault = False
    """Whether the cancellation of the run has taken the place of a Fault, so that the run must not complete."""

    _has_raised_cancellation = False
    """Whether this activation has passed the cancellation of the run to the workflow."""

    def __init__(self, state: RunState, request: ActivationRequest, host: RunHost, holds: Holds) -> None:
        self._state = state
        self._request = request
        self._loop = state.loop
        self._program = state.program
        self._host = host
        self._masks = host.masks
        self._holds = holds
        self.is_cancelled_too_late = False
        """Whether the cancellation of the run has come when all its branches had ended."""
        self._cancelled_in = state.notes.get("cancelled_in")
        """That note as it was before this activation. It equals the run's id if the run was cancelled earlier."""
        self._timers: list[Operation] | None = None
        """The timers that were open when the first of them was reported, the earliest last; None until then."""
        self._begun_events: list[str] = []
        """The events whose handlers have begun in this activation."""
        self._postponed: list[tuple[Operation, OperationOutcome]] = []
        self.outcomes = request.outcomes[:]
        """The outcomes in the request."""
        self.idle = {request.branch}
        """The branches whose threads have left their nodes. 0 stands for a thread without a branch."""
        self.halting_error: BaseException | None = None
        """The technical error that ends the run, usually that of the workflow function. No code runs after it."""
        self.repairs: Repairs | None = None
        """None while the activation has nothing to do with failures and timers."""
        self.is_rescued = request.is_rescued
        needs_repairs = self.is_rescued or not REPAIR_NOTES.isdisjoint(state.notes)
        for outcome in self.outcomes:
            needs_repairs |= outcome.kind != _FINISHED
        if needs_repairs:
            self.needed_repairs()

    def needed_repairs(self) -> Repairs:
        """Returns `repairs`, after creating them if necessary."""
        if self.repairs is None:
            held = [failure.operation for failure in self._holds.values() if failure.operation]
            self.repairs = Repairs(self._state, self._request, [*self._request.held_operations, *held])
        return self.repairs

    @property
    def error(self) -> BaseException | None:
        """The exception with which the workflow function has ended."""
        main = self._loop.main
        if main is None or main.state == PENDING or isinstance(main.error, Renewing):
            return None
        return main.cancelled_error() if main.state == CANCELLED else main.error

    def deliver_all(self, outcomes: Sequence[OperationOutcome]) -> None:
        """Delivers outcomes in their order. Raises Fault and MustReorder."""
        current = scope.current
        # A cancellation that follows other outcomes is noted before they are delivered. `new_handlers` is None
        # otherwise, so it also tells the loop below that such a cancellation is among the outcomes.
        if len(outcomes) > 1 and _RUN_CANCELLED in [outcome.kind for outcome in outcomes[1:]]:
            current.new_handlers = {}
            self._note_cancellation()
        elif "cancelled_in" in self._state.notes or self.is_rescued:
            current.host.cancellation_for = self._cancellation_for
        if self._holds or "paused" in self._state.notes:
            keep_paused(self._state, paused_branches(self._state, self._request, self._holds))
        for outcome in outcomes:
            if self.halting_error is not None:  # a rescue delivers the others again
                break
            current.outcome = outcome
            was_running = self._loop.main is not None and self._loop.main.state == PENDING
            try:
                self._deliver(outcome)
            except Fault as fault:
                operation = self._loop.operations.get(outcome.operation)
                if operation is None or self._cancellation_for(fault, operation) is None:
                    raise
                operation.end_cancelled()
            self._loop.run()
            if self._loop.main is not None and self._loop.main.state != PENDING:
                if was_running and current.new_handlers is not None:
                    self._require_cancellation_first(outcomes, outcome)
                self._wind_down(self._loop.main)
            current.is_run_cancelled = False
        main = self._loop.main
        is_winding_down = main is not None and main.state != PENDING and self._loop.tasks
        if not outcomes or is_winding_down:  # a correction may have made a condition true, or a cleanup started tasks
            self._resume()
        if self._postponed:
            self._settle_postponed()
        for number, event in current.handlers.items():
            task = self._loop.tasks.get(number) or current.moved[number]
            if isinstance(task, Task) and event and not event.startswith("request-"):  # which gets a reply in any case
                task.set_event(event)
                self._begun_events.append(event)
        if playing.player is not None:
            playing.player.on_reacted()

    def _require_cancellation_first(self, outcomes: Sequence[OperationOutcome], last: OperationOutcome) -> None:
        """Raises MustReorder if the outcome `last` has completed a child run, and its cancellation follows.

        The parent has already given up this child, which should clean up instead of returning a result. So the
        activation is repeated with the cancellation before that outcome (03/E-4461).
        """
        is_child = run_id_of(self._request.run_id).HasField("parent_wf_run_id")
        if not is_child or self.error is not None or playing.player is not None:
            return
        is_work = self._program.plan.node_kinds.get(last.node_name) in (kinds.TASK, kinds.CHILD)
        if last.kind != _FINISHED or (is_work and last.branch != MAIN_BRANCH):  # a cancelled group drops results
            return
        place = outcomes.index(last)
        cancellation = [outcome.kind for outcome in outcomes].index(_RUN_CANCELLED)
        if place < cancellation:
            reordered = list(outcomes)
            reordered.insert(place, reordered.pop(cancellation))
            raise MustReorder(reordered)

    def _settle_postponed(self) -> None:
        """Delivers the postponed failures that no longer have to wait after the later outcomes of this activation.

        The server keeps the other failures for a later activation.
        """
        count = 0
        while len(self._postponed) != count:
            postponed = self._postponed
            count = len(postponed)
            self._postponed = []
            for operation, outcome in postponed:
                if self.halting_error is None and not operation.done():
                    self._settle(operation, outcome, outcome.kind)
                    self._resume()

    def report_events(self, result: ActivationResult) -> None:
        """Adds to a result the events whose handlers have begun, finished or failed, and the unread events.

        From these, the server knows which events the run has not finished with (03/E-1671). Raises MustHold.
        """
        finished = set()
        failed = []
        for task in scope.moved.values():
            if isinstance(task, Task) and task.name and task.state == FINISHED and task.event:
                finished.add(task.event)
                if task.error is not None:
                    failed.append(task)
        if failed or self._holds:
            ended = handler_failures(failed, self._state, self._request, self._masks, self._holds)
            result.handler_failures.extend([*self._holds.values(), *ended])
        if finished or self._begun_events or self._loop.unread:
            result.begun_events.extend(event for event in self._begun_events if event not in finished)
            result.finished_events.extend(sorted(finished.difference(self._begun_events)))
            result.unread_events.extend(name for name, key, *_ in self._loop.unread if key is None)

    def _resume(self) -> None:
        """Runs until every branch waits."""
        loop = self._loop
        loop.run()
        if loop.main is not None and loop.main.state != PENDING:
            self._wind_down(loop.main)

    def _note_cancellation(self) -> None:
        self._state.notes["cancelled_in"] = self._request.run_id
        scope.host.cancellation_for = self._cancellation_for

    def _cancellation_for(self, fault: Fault, operation: Operation | None = None) -> CancelledError | None:
        """Returns the cancellation of the run if it is still to be raised in the code that has met a Fault.

        The Fault would otherwise end the run without its `finally` blocks. One in the cleanup itself stays an error.
        `operation` is given if the Fault concerns its outcome.
        """
        if type(fault) not in _FAULTS_OF_RUN or not self.is_cancelled():
            return None
        has_begun_cleanup = self._has_raised_cancellation or self._cancelled_in == self._request.run_id
        if has_begun_cleanup and not (operation is not None and operation.is_stopping):
            if (task := scope.task) is None or task.deferral != 0:
                return None
            task.deferral = None
        scope.fault = None
        self.has_replaced_fault = True
        return CancelledError()

    def is_cancelled(self) -> bool:
        """Returns whether the run was cancelled."""
        return self._request.cleans_up or self._state.notes.get("cancelled_in") == self._request.run_id

    def _has_technical_error(self) -> bool:
        error = self.error
        return error is not None and is_rescuable(failures.failure_data(error)[0])

    def _wind_down(self, main: Task) -> None:
        """Cancels the branches that remain after the workflow function, unless a rescue may still continue them."""
        error = self.error
        if self.is_cancelled():
            cleanup.begin(self._state)
            is_halting = error is not None and scope.host.forbids_losses and cleanup.is_failure(error)
        else:
            is_halting = self._has_technical_error()
        if is_halting:
            self.halting_error = error
        else:
            if scope.paused and not may_hold(main):
                cancel_paused(self._state)
            if error is not None or self.is_cancelled() or not scope.host.forbids_losses:
                self._loop.wind_down(spares_work=error is None)
                return
            guard = PoolGuard(self._state, self.is_rescued)
            if self._loop.busy_handlers:
                self._wind_down_with_handlers(guard)
            else:
                self._loop.wind_down(spares_work=True, guard=guard)
            self.halting_error = guard.halting_error

    def _wind_down_with_handlers(self, guard: PoolGuard) -> None:
        """Raises Fault if the return of the workflow cancels a handler. After a rescue, it waits for them instead."""
        loop, notes = self._loop, self._state.notes
        if self.is_rescued or "awaits_handlers" in notes:
            notes["awaits_handlers"] = True
            for listener in loop.listeners():
                listener.cancel()
            loop.run()
            if not loop.busy_handlers:
                loop.wind_down(spares_work=True, guard=guard)
            return
        events = {number: task.event or scope.handlers.get(number, "") for number, task in loop.tasks.items()}
        handlers = {task: events[number] for number, task in loop.tasks.items() if not task.cancels}
        loop.wind_down(spares_work=True, guard=guard)
        for task, event in handlers.items():
            if task.cancelled() and event and not event.startswith(REQUEST_PREFIX):  # a request gets its reply
                raise failures.UnfinishedBranchFault(
                    f"The workflow has returned while its handler of the event {event.partition('/')[0]} still waits: "
                    "put `await finish_handlers()` before its end. A rescue lets the handler finish",
                    can_finish=True,
                )

    def start(self) -> None:
        """Calls the workflow function."""
        loop = touch(self._loop)
        inputs = touch(loop.inputs) or {}
        loop.inputs = None
        by_position: list[object] = []
        by_name: dict[str, object] = {}
        if self._program.plan.own_rules is not PLAIN_CALLS:
            arguments = workflow_arguments(self._state, self._masks, inputs)
            by_position += arguments.args
            by_name |= arguments.kwargs
        else:
            for name, kind, _, annotation, *default in self._program.signature.parameters:
                if default and inputs.get(name) is None and name in self._program.facts.get("hidden_defaults", ()):
                    inputs[name] = self._hidden_default(name, annotation, default[0])
                if kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD:
                    by_position.append(inputs.get(name))
                else:
                    by_name[name] = inputs.get(name)
        try:
            call = self._program.main(*by_position, **by_name)
        except TypeError as error:  # only the function itself can check a call with a binding
            raise Fault(f"Invalid input: {error}") from error
        loop.main = Task(call)
        if self._program.facts["main_step"] is not None:
            loop.frame = call
            cells = call.cells()
            for name in inputs.keys() & cells.keys():  # shortcuts may have assigned other locals than the parameters
                cells[name].cell_contents = inputs[name]
            if self._request.signed_values:
                bind_inputs(self._host.needed_watcher(), cells)

    def _hidden_default(self, name: str, annotation: object, default: object) -> object:
        """Returns a copy of the default of a masked parameter, which only the stored code has (03/E-1357)."""
        value = VariableValue.FromString(converter_for(annotation).write_parameter_variable(default))
        self._masks.on_variable(name, value)
        return read_value(value, annotation, f"the default of {name}", is_masked=True)

    def _deliver(self, outcome: OperationOutcome) -> None:
        loop = self._loop
        node_kind = self._program.plan.node_kinds.get(outcome.node_name)
        if loop.main is None:
            if node_kind:
                raise Fault(f"The run has no state from which it could continue after {outcome.node_name}")
            self.start()
        kind = outcome.kind
        if kind == _RUN_CANCELLED:
            self._note_cancellation()
            cleanup.begin(self._state)
            was_cancelled = self._request.cleans_up or self._cancelled_in == self._request.run_id
            if loop.main is not None and loop.main.done() and (was_cancelled or self._has_technical_error()):
                return  # its end has cancelled the other branches
            scope.is_run_cancelled = self._has_raised_cancellation = True
            self.is_cancelled_too_late = not loop.tasks
            if scope.paused:
                cancel_paused(self._state)
            for task in [loop.main] if loop.main and not loop.main.done() else unprotected(list(loop.tasks.values())):
                task.cancel()
            return
        number = outcome.operation
        operation = loop.operations.get(number)
        if node_kind != kinds.HANDLE and (operation is not None or not number):
            self.idle.add(outcome.branch)
        if outcome.is_masked or self._masks.is_active:
            self._masks.on_outcome(outcome)
        if self._host.watcher is not None and kind == _FINISHED:
            self._host.watcher.on_outcome(outcome)
        if node_kind in (kinds.RECEIVE, kinds.HANDLE) and kind == _FINISHED:
            self._deliver_event(self._program.facts["nodes"][outcome.node_name], operation, outcome)
        elif operation is not None:
            self._settle(operation, outcome, kind)

    def _deliver_event(self, node: StoredNode, operation: Operation | None, outcome: OperationOutcome) -> None:
        """Delivers an event. Its operation may have been cancelled while the server had already claimed it."""
        name = node["target"]
        assert name is not None, "the node of an event has its name"
        is_request = node["kind"] == kinds.HANDLE and name.startswith(REQUEST_PREFIX)
        content = content_of(outcome.value, "content" if is_request else None)
        scope.event = outcome.event
        if node["kind"] == kinds.HANDLE:
            if not self._loop.handle(name, content):
                self._loop.put_back(name, (None,), content)
            elif is_request and isinstance(content, dict) and str(content.get("id")).startswith(TASK_REQUEST_PREFIX):
                handler = self._loop.listeners(name)[0].detail
                scope.host.before_requests[content["id"]] = HandlerSnapshot(self._program, self._loop, handler)
        elif operation is None:
            self._loop.put_back(name, (outcome.key or None,), content)
        else:
            operation.set_result(content)
        if node["kind"] == kinds.RECEIVE:
            scope.host.received.append((outcome.operation, content))

    def _settle(self, operation: Operation, outcome: OperationOutcome, kind: int) -> None:
        """Ends an operation with its outcome."""
        if kind != _FINISHED:
            self._settle_unfinished(operation, outcome)
        elif operation.kind in (kinds.TASK, kinds.CHILD):
            try:
                value = outcome.value
                if operation.detail:
                    value = after_result(value, touch(operation.detail), outcome.is_masked, self._masks.hide_columns)
                result = self._program.plan.result_reader(operation.target)(value)
                if operation.kind == kinds.CHILD and self._may_have_new_fields(operation.target):
                    keep_new_fields(result, value)
            except Exception as error:
                self._refuse_result(operation, error, outcome.is_masked)
            if operation.kind == kinds.CHILD and outcome.signed_values:
                on_child_result(self._host.needed_watcher(), operation, outcome)
            operation.settle(FINISHED, result, None)
        elif operation.kind == kinds.START:
            operation.set_result(outcome.value.wf_run_id.id)
        elif operation.kind in (kinds.SLEEP, kinds.DEADLINE):
            if outcome.set_back_ms:
                self._set_back(operation, outcome.set_back_ms / 1000)
            if not self.needed_repairs().has_renewed(operation):
                self._expire_until(operation)
        elif operation.kind == kinds.ASK:
            # The notes name the omitted fields of models, which earlier runs count as set.
            answers = content_of(outcome.value) if scope.host.forbids_losses else data_of_message(outcome.value)
            if self._host.watcher is not None and not accepts_answer(self._host.watcher, operation, outcome):
                operation.set_result(None)  # `ask_signed` asks again
            elif operation.detail:
                operation.set_result(signed_result(answers, outcome.signature, signing_rules(*operation.detail)))
            else:
                operation.set_result(answers)
            if outcome.is_masked:
                scope.host.masked_answers.append(answers)
            if outcome.HasField("author"):
                scope.host.answer_authors.append((answers, outcome.author))
        else:
            operation.set_result(None)

    def _may_have_new_fields(self, child: kinds.Definition) -> bool:
        """Returns whether a child may be of a later release. Unlike the worker of a task, it cannot mark its result."""
        present = self._program.own_definitions.get((kinds.CHILD, child.name))
        return self._program.is_other_version and not getattr(present, "is_external", False)

    def _settle_unfinished(self, operation: Operation, outcome: OperationOutcome) -> None:
        if outcome.kind == _CANCELLED or _is_late_cancellation(operation, outcome):
            self._update_arguments(operation, outcome)
            operation.end_cancelled()
        elif outcome.kind != _FAILED:
            self.needed_repairs().redirect(operation, outcome)
        elif self.needed_repairs().postpones(operation):
            self._postponed.append((operation, outcome))
        else:
            self._update_arguments(operation, outcome)
            if operation.kind == kinds.CHILD:
                self._state.notes["has_failed_child"] = True
            form = form_name(operation.target) if operation.kind == kinds.ASK else None
            error = failures.exception_of(outcome, form, self._program)
            is_stopped = operation.is_stopping and not (operation.is_late or outcome.is_of_cleanup)
            is_earlier = self.is_cancelled() and not cleanup.has_begun(self._state)
            if is_stopped or is_earlier or cleanup.is_declined_in_shield(self._state, operation, error):
                give_up(error)
            operation.settle(FINISHED, None, error)

    def _update_arguments(self, operation: Operation, outcome: OperationOutcome) -> None:
        """Updates the database rows among the arguments of a task that has failed or was cancelled.

        The task may have committed changes to them before it ended (03/E-2215).
        """
        if operation.kind == kinds.TASK and operation.detail:
            fields = data_of_message(outcome.value)["fields"] if outcome.kind == _FAILED else {}
            after_failure(fields.get(EXCEPTION_DATA, {}), touch(operation.detail), self._masks.hide_columns)

    def _refuse_result(self, operation: Operation, error: Exception, is_masked: bool) -> NoReturn:
        """Raises a Fault for a result that cannot be read. A rescue then retries an external task (03/E-1373)."""
        target = operation.target
        is_external = operation.kind == kinds.TASK and target.name in self._program.facts["external"]
        if not is_external:  # the server has accepted it for this version, or for the task's present one
            leave_to_newer_worker(error, f"the result of {target.__name__}")
        try:
            raise_reading_fault(error, f"the result of {target.__name__}", target.result, is_masked)
        except Fault as fault:
            if is_external:
                vars(fault)[UNREADABLE] = operation.number
            raise

    def _set_back(self, timer: Operation, seconds: float) -> None:
        """Moves a timer as the server has moved it when its clock was corrected (03/E-6720)."""
        due, began = timer.detail
        touch(timer).detail = due - seconds, began - seconds
        self._timers = None

    def _expire_until(self, last: Operation) -> None:
        """Expires all timers up to `last` in the order of their due times, and runs the workflow after each.

        The server may report timers in any order if they expire together.
        """
        if self._timers is None:
            operations = self._loop.operations.values()
            self._timers = [operation for operation in operations if operation.kind in (kinds.SLEEP, kinds.DEADLINE)]
            self._timers.sort(key=lambda timer: (timer.detail, timer.number), reverse=True)
        while self._timers and not last.done() and self.halting_error is None:
            timer = self._timers.pop()
            if not timer.done():
                self.needed_repairs().on_expired(timer)
                timer.set_result(None)
                self._resume()
