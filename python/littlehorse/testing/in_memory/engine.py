"""Does for the runs of a world what a server does by itself. `director.py` adds workers, clients and time.

An activation returns steps, such as "call this task" or "start this child". The engine executes each step at once, or
puts a timer or an attempt on the agenda. When an operation ends, its outcome goes to the inbox of its run, and the run
is due for another activation. The engine also ends runs, and passes results and cancellations between parents and
children.

A run ends in one of three ways:

* The workflow returns or raises: `_take_last_step` → `_finish` → `_end`.
* An activation fails with a technical error: `_fail` → `_finish` → `_end`. The run can then be rescued (`rescues.py`).
* The run is cancelled: `cancel` → `_cancel_alone`, which calls `_end` at once, or else gives the workflow an activation
  to clean up, after which it ends in one of the first two ways. If the cleanup fails, the run is in ERROR.

This is a second implementation of the server's rules, which the comments cite. `tests/testing/oracle` checks that the
two agree.
"""

from __future__ import annotations

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationFailure,
    ActivationVariable,
    BranchStep,
    OperationOutcome,
)
from littlehorse._definitions.spec_extensions import RAISE, RETURN_NODE
from littlehorse._runs.fallback.tracebacks import class_and_text
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.secrets import secret_contents
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format import nodes as kinds
from littlehorse.durable.memory.calls import OpenCall, inputs_of, is_masked, joins, own_inputs_of, value_of
from littlehorse.model import Node, VariableValue
from littlehorse.testing.in_memory.agenda import Agenda, Attempt, Rank, Timer
from littlehorse.testing.in_memory.catalog import Catalog, Version
from littlehorse.testing.in_memory.events import Event, Mailboxes
from littlehorse.testing.in_memory.failures import CANCELLATION, Failure
from littlehorse.testing.in_memory.masks import mask_flags, note_masked_fields, sent_content, shown_content
from littlehorse.testing.in_memory.runs import ServedRun
from littlehorse.testing.in_memory.sizes import failure_of_step

_FINISHED = OperationOutcome.FINISHED

_BLOCKED_OPERATIONS_MAX = 200
"""The server's maximum number of failed operations for which the handlers of one run are blocked (03/E-2320)."""

_DEPTH_MAX = 80
"""The server's maximum nesting of child runs (03/E-1166)."""


class Engine:
    """The runs of a world, with their open work."""

    def __init__(self, catalog: Catalog, now_ms: int) -> None:
        self.catalog = catalog
        self.now_ms = now_ms
        self.runs: dict[str, ServedRun] = {}
        self.agenda = Agenda()
        self.mailboxes = Mailboxes()
        self.due: dict[ServedRun, None] = {}
        """The runs that need an activation, in the order in which they became due."""
        self.errors: list[tuple[ServedRun, Failure]] = []
        """The technical errors that no code has caught: those of runs without a parent, of cleanups and of handlers.

        `explore` takes them from this list, and either rescues the run or fails the test.
        """

    def start(
        self,
        workflow: AnyWorkflow,
        inputs: list[ActivationVariable],
        key: str,
        starter: str,
        parent: ServedRun | None = None,
    ) -> ServedRun:
        """Starts a run, and returns it. If a run with this key exists, returns that run instead."""
        name = key or f"{workflow.name}-{len(self.runs) + 1}".replace("_", "-")
        run_id = name if parent is None else f"{parent.id}_{name}"
        if run_id not in self.runs:
            self.runs[run_id] = ServedRun(self, self.catalog.version(workflow), run_id, parent)
            self.runs[run_id].starter = starter
            self.runs[run_id].first_inputs = _data_of(self.runs[run_id].version, inputs)
            self._call_workflow(self.runs[run_id], list(inputs))
        return self.runs[run_id]

    def refusal_of_key(self, run_id: str, workflow: AnyWorkflow, inputs: list[ActivationVariable]) -> str:
        """Returns why a start is refused if the run with its key has other inputs (03/E-7060); otherwise nothing."""
        first = self.runs.get(run_id)
        if first is None or first.version.workflow.name != workflow.name:
            return ""
        own = _data_of(first.version, inputs)
        names = [name for name in sorted(own | first.first_inputs) if own.get(name) != first.first_inputs.get(name)]
        key = run_id.rpartition("_")[2]
        return f"The key {key} has already started a run with other inputs: {', '.join(names)}." if names else ""

    def _call_workflow(self, run: ServedRun, inputs: list[ActivationVariable]) -> None:
        for name in sorted(run.version.omissions.keys() - {variable.name for variable in inputs}):
            inputs.append(ActivationVariable(name=name, value=run.version.omissions[name]))
        for variable in inputs:
            note_masked_fields(variable.value, run.version.workflow, variable.name)
            is_masked = variable.is_masked or variable.name in run.version.masked
            variable.MergeFrom(ActivationVariable(**mask_flags(variable.value, is_masked)))
        run.variables = {variable.name: variable.value for variable in inputs}
        run.start(inputs)
        self.wake(run)

    def wake(self, run: ServedRun) -> None:
        """Makes an activation due."""
        self.due[run] = None

    def activate(self, run: ServedRun) -> None:
        """Executes the activation of a run that is due, and applies its result."""
        del self.due[run]
        # The end of each task in `retried_first` makes the run due again.
        if run.status != "RUNNING" or run.retried_first:
            return
        if run.failure is not None:
            self._fail(run, run.failure)
            return
        # This many further failed handlers may wait for a rescue.
        holdable = 0 if run.is_cancelled else _BLOCKED_OPERATIONS_MAX - len(run.blocked_operations)
        result = run.activate(
            self.now_ms,
            starter=run.starter,
            signed_values=run.signed_inputs,
            is_rescued=run.is_rescued,
            cleans_up=run.is_abandoned,
            holdable=holdable,
            pausable=holdable,
            paused_branches=run.paused_branches,
        )
        for variable in result.variables[:]:
            run.variables[variable.name] = variable.value
        for failed in result.handler_failures[:]:
            name, text = class_and_text(failed.message)
            if failed.paused_branch:
                run.paused_branches.append(failed.paused_branch)
            self.errors.append((run, Failure("TASK_FAILURE", failed.message, [name], text)))
        if result.has_caught_children:
            self._clean_up_caught(run)
        if run.failure is not None:
            # A failed activation still cancels operations, and a rescue undoes that (03/E-4403).
            for cancellation in result.steps[:]:
                run.save()
                run.take(cancellation)
            self._fail(run, run.failure)
        elif run.last_step is not None:
            self._take_last_step(run, run.last_step)
        elif run.inbox:
            self.wake(run)

    def _fail(self, run: ServedRun, failure: ActivationFailure) -> None:
        """Ends a run whose activation has failed, unless its workflow function still waits for a task (03/E-1109).

        In that case, the end of the task makes the run due again, and `activate` repeats this call.
        """
        if any(call.kind == kinds.TASK and call.step.branch == MAIN_BRANCH for call in run.open.values()):
            return
        is_unaware = any(outcome.kind == outcome.RUN_CANCELLED for outcome in run.inbox) and not run.is_abandoned
        if failure.is_of_cleanup:
            self._fail_cleanup(run, Failure.from_arguments(failure.arguments))
        elif is_unaware and failure.pending_cleanup:
            run.repeat_failure()
            self.wake(run)
        else:
            self._finish(run, Failure.from_arguments(failure.arguments))

    def _fail_cleanup(self, run: ServedRun, failure: Failure) -> None:
        """Leaves a cancelled run in ERROR (03/E-8000). Its parent's rescue can no longer undo the cancellation."""
        run.status, run.ending = "ERROR", failure
        self.errors.append((run, failure))
        if run.parent is not None and run.is_listed_by_parent:
            run.parent.savepoint = None
        run.keep_cancellation()
        for call in run.parent_calls[:]:
            self._report_to_parent(run, call)

    def _take_last_step(self, run: ServedRun, step: BranchStep) -> None:
        if step.node_name == RAISE:
            self._finish(run, Failure.from_arguments(step.arguments))
        elif step.node_name == RETURN_NODE or run.is_cancelled:
            # A workflow that has reached its end before it could see the cancellation completes normally.
            run.is_cancelled &= not step.precedes_cancellation
            self._finish(run, None)
        else:
            self._continue_as_new(run, step)

    def _continue_as_new(self, run: ServedRun, step: BranchStep) -> None:
        """Starts a run again with new inputs under the same id. It keeps the events that the run has not read."""
        unread = [Event(event.name, event.content, event.key) for event in step.unread]
        for outcome in run.inbox:
            if outcome.event or outcome.key:
                unread.append(Event(run.calls[outcome.operation].target, outcome.value, outcome.key))
        unread += run.unclaimed.values()
        self._clean_up_caught(run)
        for collection in (run.inbox, run.unclaimed, run.calls, run.items, run.children, run.key_events):
            collection.clear()
        run.changes = ()
        run.last_step = run.savepoint = None
        run.generation += 1
        run.signed_forms.clear()
        run.signed_inputs = step.signed_values
        self._call_workflow(run, own_inputs_of(Node.FromString(step.arguments), run.version.validated_inputs))
        for event in unread:
            self.mailboxes.post(run, event)

    def _finish(self, run: ServedRun, failure: Failure | None) -> None:
        """Ends a run whose workflow function has ended, and cancels the children that must not outlive it."""
        self._end(run, failure)
        # The failed children do not clean up yet if a rescue of the parent may still continue this run.
        if run.has_ended_for_good and not (run.is_listed_by_parent and run.savepoint is not None):
            self._clean_up_caught(run)
        if run.is_cancelled:
            self.cancel(run)

    def _end(self, run: ServedRun, failure: Failure | None) -> None:
        """Sets the final status of a run, and reports its end to the calls of its parent."""
        is_uncaught = (run.parent is None or run.is_cancelled) and not run.is_abandoned
        if failure is not None and failure.is_technical and is_uncaught:
            self.errors.append((run, failure))
            # The parent gets the error of a cancelled run, unless the parent's rescue could still continue that run.
            may_continue = run.is_listed_by_parent and not run.has_begun_cleanup
            run.cleanup_error = failure if run.is_cancelled and not may_continue else None
        run.ending = CANCELLATION if run.is_cancelled else failure
        if run.ending is None:
            run.status = "COMPLETED"
        else:
            run.status = "ERROR" if run.ending.is_technical else "EXCEPTION"
        if run.has_ended_for_good:
            for number in list(run.open):
                run.on_left(run.open.pop(number))
            if not (run.is_listed_by_parent and run.savepoint is not None):
                self.mailboxes.return_unread(run, self.runs.values())
        if any(call.kind == kinds.CHILD and call.is_stopping for call in run.open.values()):
            run.savepoint = None  # A rescue could not undo what the cleanup of that child may still do (03/E-1821).
        for call in run.parent_calls[:]:
            self._report_to_parent(run, call)

    def _report_to_parent(self, child: ServedRun, call: OpenCall) -> None:
        parent = child.parent
        if parent is None or parent.open.get(call.step.operation) is not call:
            return
        if child.status == "COMPLETED" and child.last_step is not None:
            result = Node.FromString(child.last_step.arguments).exit.return_content
            signed_values = child.last_step.signed_values
            parent.finish(call, _FINISHED, value_of(result), is_masked=is_masked(result), signed_values=signed_values)
        elif child.cleanup_error is not None:
            parent.fail(call, child.cleanup_error.for_parent())
        elif child.ending is CANCELLATION and call.is_stopping:
            parent.finish(call, OperationOutcome.CANCELLED)
        elif child.ending is not None:
            parent.fail(call, child.ending.for_parent(), child.has_failed_cleanup)

    def begin(self, run: ServedRun, call: OpenCall) -> None:
        """Begins the operation of a call: executes it at once, or puts a timer or an attempt on the agenda."""
        if (refusal := failure_of_step(call.step.arguments) or self._failure_of_inputs(run, call)) is not None:
            run.fail(call, refusal)
            return
        match call.kind:
            case kinds.TASK:
                self._schedule(run, call)
            case kinds.SLEEP | kinds.DEADLINE:
                timer = run.items[call.step.operation] = Timer(call.due_ms, Rank.TIMER, run, call)
                self.agenda.add(timer)
            case kinds.ASK:
                if reason := run.signed_forms.open(call):
                    run.fail(call, Failure.of_server("VAR_ERROR", reason, None))
                else:
                    self.mailboxes.claim(run, call)
            case kinds.RECEIVE | kinds.HANDLE:
                self.mailboxes.claim(run, call)
            case kinds.CHILD:
                self._start_child(run, call)
            case kinds.START:
                self._start_independent(run, call)
            case kinds.EMIT:
                run.emitted.append(Event(call.target, shown_content(call.node.throw_event.content)))
                run.finish(call, _FINISHED)
            case kinds.SEND | kinds.REPLY:
                self._send(run, call)

    def _failure_of_inputs(self, run: ServedRun, call: OpenCall) -> Failure | None:
        if call.kind not in (kinds.CHILD, kinds.START):
            return None
        schemas = self.catalog.version(run.version.children[call.target]).schemas
        refusal = schemas.refusal_of_inputs(inputs_of(call.node), is_from_workflow=True)
        return Failure.of_server("VAR_SUB_ERROR", refusal, None) if refusal else None

    def _schedule(self, run: ServedRun, call: OpenCall) -> None:
        number = call.step.operation
        guid = f"{run.generation}-{number}"
        attempt = Attempt(self.now_ms, Rank.TASK, run, call, run.version.tasks[call.target], guid, self.now_ms)
        replaced = run.items.get(number)
        if isinstance(replaced, Attempt):
            attempt.number = replaced.number
        run.items[number] = attempt
        self.agenda.add(attempt)

    def _inputs_of_run(self, caller: ServedRun, call: OpenCall) -> list[ActivationVariable]:
        callee = caller.version.children[call.target]
        is_own = not callee.is_external and callee.application in (None, "", caller.version.workflow.application)
        return own_inputs_of(call.node, self.catalog.version(callee).validated_inputs if is_own else ())

    def _start_child(self, run: ServedRun, call: OpenCall) -> None:
        number = call.step.operation
        key = call.node.run_child_wf.child_id.literal_value.str
        if number not in run.children:  # a rescue waits for the same child again
            first = self.runs.get(f"{run.id}_{key}")
            if first is not None and first.version.workflow.name != call.target:
                message = f"The key {key} belongs to a run of {first.version.workflow.name}, not of {call.target}."
                run.fail(call, Failure.of_server("CHILD_FAILURE", message, Exception))
                return
            child = run.version.children[call.target]
            if not joins(call.node) and (
                refusal := self.refusal_of_key(f"{run.id}_{key}", child, inputs_of(call.node))
            ):
                run.fail(call, Failure.of_server("CHILD_FAILURE", refusal, Exception))
                return
            if run.depth + 1 >= _DEPTH_MAX:
                run.fail(call, Failure.of_server("INTERNAL_ERROR", f"Runs can be nested {_DEPTH_MAX} deep", None))
                return
            run.children[number] = self.start(child, self._inputs_of_run(run, call), key, run.starter, run)
            if first is None:
                run.children[number].signed_inputs = call.step.signed_values
        run.children[number].parent_calls.append(call)
        self._report_to_parent(run.children[number], call)

    def _start_independent(self, run: ServedRun, call: OpenCall) -> None:
        key = call.node.run_child_wf.child_id.literal_value.str
        if not joins(call.node) and (
            refusal := self.refusal_of_key(key, run.version.children[call.target], inputs_of(call.node))
        ):
            run.fail(call, Failure.of_server("CHILD_FAILURE", refusal, ValueError))
            return
        started = self.start(run.version.children[call.target], self._inputs_of_run(run, call), key, run.starter)
        if started.version.workflow.name == call.target:
            run.finish(call, _FINISHED, VariableValue(wf_run_id=run_id_of(started.id)))
        else:
            run.fail(call, Failure.of_server("CHILD_FAILURE", f"The key {key} has another workflow", ValueError))

    def _send(self, run: ServedRun, call: OpenCall) -> None:
        recipient, given = call.node.throw_event.content.format_string.args
        address, content = value_of(recipient), sent_content(given)
        if call.kind == kinds.REPLY:
            run.replies[address.str] = shown_content(given)
        elif address.HasField("str"):
            event = Event(call.target, content, address.str)
            versions = {other.version for other in self.runs.values() if other.version.receives(event.name)}
            refusals = sorted(version.schemas.refusal_of_event(event) or "" for version in versions)
            if refusals and all(refusals):  # the event is refused only if every receiver refuses it (03/E-1243)
                run.fail(call, Failure.of_server("CHILD_FAILURE", refusals[0], ValueError))
                return
            self.mailboxes.publish(self.runs.values(), event)
        else:
            run_id = run_name(address.wf_run_id)
            receiver = self.runs.get(run_id)
            if receiver is None or receiver.has_ended_for_good:
                message = f"The event was not sent: run {run_id} {'has ended' if receiver else 'does not exist'}."
                run.fail(call, Failure.of_server("CHILD_FAILURE", message, LookupError))
                return
            event = Event(call.target, content)
            if closed := receiver.closed_handler_refusal(event.name):
                run.fail(call, Failure.of_server("CHILD_FAILURE", closed, ValueError))
                return
            if refusal := receiver.version.schemas.refusal_of_event(event):
                run.fail(call, Failure.of_server("CHILD_FAILURE", refusal, ValueError))
                return
            self.mailboxes.post(receiver, event)
        run.finish(call, _FINISHED)

    def stop(self, run: ServedRun, call: OpenCall) -> None:
        """Tells a task, a form or a child run to stop."""
        item = run.items.get(call.step.operation)
        if isinstance(item, Attempt):
            self.agenda.move(item, self.now_ms, item.rank)
        elif call.kind == kinds.ASK:
            run.finish(call, OperationOutcome.CANCELLED)
        else:
            self.cancel(
                run.children[call.step.operation],
                cleans_up=run.is_abandoned or not run.children[call.step.operation].is_listed_by_parent,
            )

    def leave(self, run: ServedRun, call: OpenCall) -> None:
        """Drops a call for which its run no longer waits. A task stays on the agenda, as it may still take effect."""
        item = run.items.get(call.step.operation)
        if isinstance(item, Attempt):
            item.is_left = True
            self.agenda.move(item, self.now_ms, item.rank)
        elif item is not None:
            self.agenda.remove(item)

    def cancel(self, run: ServedRun, is_forced: bool = False, cleans_up: bool = False) -> None:
        """Cancels a run, and those of its descendants that its own code will not cancel (03/E-4402).

        A running workflow cancels the children that it awaits by itself, as part of its cleanup. With `is_forced`, no
        run cleans up. With `cleans_up`, a failed run lets its other branches clean up too.
        """
        if run.has_failed_cleanup and not is_forced:
            return
        if cleans_up and run.status == "ERROR" and run.failure and (run.failure.pending_cleanup or run.open):
            run.repeat_failure()
        if not run.has_ended_for_good and (is_forced or not run.is_cancelled):
            self._cancel_alone(run, is_forced)
        caught = run.caught_children()
        for number, child in run.children.items():
            # A run that is still cleaning up deals with its awaited and its caught children by itself.
            if run.status != "RUNNING" or not (number in run.open or child in caught):
                self.cancel(child, is_forced, cleans_up)

    def _clean_up_caught(self, run: ServedRun) -> None:
        """Cancels the failed children whose errors a run has caught, so that their other branches clean up."""
        for child in run.caught_children():
            self.cancel(child, cleans_up=True)

    def _cancel_alone(self, run: ServedRun, is_forced: bool) -> None:
        """Cancels one run without its children. It ends at once, unless its code must see the cancellation."""
        parent = run.parent
        if run.is_listed_by_parent:
            open_children = [child for child in run.children.values() if not child.has_ended_for_good]
            run.save().cancelled_children += open_children  # the rescue of the parent continues them (03/E-1820)
        work = [call for call in run.open.values() if call.kind in (kinds.TASK, kinds.CHILD)]
        is_awaited = work and parent is not None and parent.status == "RUNNING"
        run.is_cancelled = True
        run.retried_first.clear()
        # The workflow gets an activation if it has cleanup code, outcomes to receive, or tasks and children for whose
        # end a running parent waits. After a failed activation, only pending `finally` blocks count.
        has_cleanup = bool(run.needs_cleanup or run.inbox or is_awaited)
        if run.failure is not None:
            has_cleanup = run.status == "RUNNING" and bool(run.failure.pending_cleanup)
        if is_forced or not has_cleanup:
            self._end(run, None)
            return
        run.cancel()
        self.wake(run)


def _data_of(version: Version, inputs: list[ActivationVariable]) -> dict[str, object]:
    """Returns inputs as plain data, with the defaults that a server knows."""
    values = version.omissions | {variable.name: variable.value for variable in inputs}
    return {name: (data_of_message(value), secret_contents(value)) for name, value in values.items()}
