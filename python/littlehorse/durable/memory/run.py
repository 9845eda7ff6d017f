"""Does the server's bookkeeping for the activations of one run (03/E-1102 to E-1109). It takes no shortcuts.

    run.start(inputs)
    while not run.has_ended:
        if not run.inbox:
            run.end(next(iter(run.open.values())), OperationOutcome.FINISHED, result)
        run.activate(now_ms)

The *inbox* has the outcomes that the workflow has not received yet. A *step* is an activation's instruction to begin,
cancel or leave an operation. A subclass learns of the steps through the methods whose names begin with `on_`.

A failure does not always reach the workflow at once:

* It is *postponed* while the workflow cannot take it yet, and returns to the inbox later.
* If it is the failure of a call in an event handler, it stays postponed until a rescue. That operation is *blocked*;
  the messages call it *held*.
* A handler with any other error has no operation to block, so its branch is *paused* until a rescue.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationFailure,
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    BranchStep,
    OperationOutcome,
    StateChange,
)
from littlehorse.durable.activation.execution import activate_in_stages
from littlehorse.durable.activation.failed_handlers import NO_HOLDS, MustHold
from littlehorse.durable.activation.host import LOSSES_ARE_ERRORS
from littlehorse.durable.activation.outcomes import MustReorder
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.format.nodes import HANDLE
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.model import Node, VariableValue
from littlehorse.worker.calling.activations import run_to_end

_FAILED = OperationOutcome.FAILED


class MemoryRun:
    """A new run, or one that continues from the stored `changes` and waits for the operations of `steps`."""

    first_version = LOSSES_ARE_ERRORS
    """The machine version whose rules the run follows."""

    def __init__(
        self, program: Program, run_id: str, changes: Sequence[StateChange] = (), steps: Iterable[BranchStep] = ()
    ) -> None:
        self.program = program
        self.id = run_id
        self.changes = tuple(changes)
        """A whole state and its later changes. Assigning an earlier value of this tuple returns the run to that
        state."""
        self.open: dict[int, OpenCall] = {}
        """The open calls by the numbers of their operations, in the order of their start."""
        self.inbox: list[OperationOutcome] = []
        self.written: list[ActivationVariable] = []
        """The inputs or corrections that the next activation gets."""
        self.postponed: list[OperationOutcome] = []
        """The failures that the workflow has not taken yet (03/E-1151)."""
        self.blocked_operations: list[int] = []
        """The postponed operations whose handlers wait for a rescue (03/E-2320)."""
        self.paused_branches: list[int] = []
        """The branches of the handlers that wait for a rescue after any other error (03/E-3020)."""
        self.last_step: BranchStep | None = None
        """The step with which the workflow has returned, raised an exception or continued as new."""
        self.failure: ActivationFailure | None = None
        """Set after a technical error. The state and the inbox are then those before the failed activation."""
        self._state: RunState | None = None
        self._operation_of_branch: dict[int, int] = {}
        for step in steps:
            self.add_call(step)

    @property
    def has_ended(self) -> bool:
        """Whether it has a `last_step` or a `failure`."""
        return self.last_step is not None or self.failure is not None

    @property
    def state(self) -> RunState:
        """The objects that `changes` describe."""
        if not self.changes:
            return RunState(self.program)
        if self._state is None or self._state.id != self.changes[-1].id:
            self._state = RunState.load(self.program, self.changes)
        return self._state

    def start(self, inputs: Iterable[ActivationVariable]) -> None:
        """Makes the next activation call the workflow function with these inputs."""
        self.written += inputs
        self.inbox.append(OperationOutcome(branch=MAIN_BRANCH))

    def cancel(self) -> None:
        """Makes the next activation cancel the workflow function."""
        self.inbox.append(OperationOutcome(kind=OperationOutcome.RUN_CANCELLED, branch=MAIN_BRANCH))

    def end(
        self, call: OpenCall, kind: OperationOutcome.Kind, value: VariableValue | None = None, **fields: Any
    ) -> OperationOutcome:
        """Adds the outcome of a call to the inbox, with further `fields`. The listener of a handler stays open."""
        step = call.step
        if call.kind != HANDLE:
            del self.open[step.operation]
        outcome = OperationOutcome(
            kind=kind, branch=step.branch, operation=step.operation, node_name=step.node_name, value=value, **fields
        )
        self.inbox.append(outcome)
        return outcome

    def add_call(self, step: BranchStep) -> OpenCall:
        """Records that the run waits for the operation of a step, and returns that call."""
        stored = self.program.facts["nodes"][step.node_name]
        call = OpenCall(step, stored["kind"], stored["target"] or "", Node.FromString(step.arguments))
        self.open[step.operation] = call
        self._operation_of_branch[step.branch] = step.operation
        return call

    def activate(self, now_ms: int, **fields: Any) -> ActivationResult:
        """Executes one activation, whose request has further `fields`, and takes its steps."""
        outcomes = self.next_outcomes()
        request = ActivationRequest(
            run_id=self.id, now_ms=now_ms, outcomes=outcomes, first_version=self.first_version, **fields
        )
        if self.written or self.blocked_operations:
            request.variables.extend(self.written)
            request.held_operations.extend(self.blocked_operations)
        result = self.execute(request)
        if result.HasField("failure"):
            self.failure = result.failure
            return result
        self.on_delivered(self._consume(outcomes, result), result)
        self.written = []
        steps = result.steps[:]
        if result.HasField("change"):
            self.changes = (*self.changes, result.change) if result.change.base else (result.change,)
        else:
            self.last_step = steps[-1]
        for step in steps:
            self.take(step)
        return result

    def next_outcomes(self) -> list[OperationOutcome]:
        """Returns the outcomes at the start of the inbox that the next activation gets.

        Unless the inbox begins with a failure, they end before the first failure, which gets a later activation.
        """
        for index, outcome in enumerate(self.inbox):
            if outcome.kind == _FAILED and self.inbox[0].kind != _FAILED:
                return self.inbox[:index]
        return self.inbox[:]

    def execute(self, request: ActivationRequest) -> ActivationResult:
        """Does the worker's part of an activation."""
        holds = NO_HOLDS
        while True:
            state = self.state
            self._state = None  # the activation mutates it, so it stays valid only if the result has a change
            request.state = state.id
            try:
                result = run_to_end(activate_in_stages(state, request, False, holds=holds))
            except MustHold as must:
                holds = must.holds
                continue
            except MustReorder as must:
                must.apply_to(request)
                continue
            if result.HasField("change"):
                self._state = state
            return result

    def _consume(self, outcomes: list[OperationOutcome], result: ActivationResult) -> list[OperationOutcome]:
        """Removes outcomes from the inbox, and returns those that the workflow has taken."""
        del self.inbox[: len(outcomes)]
        if not (self.postponed or result.postponed):
            return outcomes
        numbers = set(result.postponed)
        # The result lists all failures that are postponed from now on. Any other failure that was postponed returns to
        # the front of the inbox.
        self.inbox[:0] = [outcome for outcome in self.postponed if outcome.operation not in numbers]
        self.postponed = [outcome for outcome in (*self.postponed, *outcomes) if outcome.operation in numbers]
        self.blocked_operations += [failure.operation for failure in result.handler_failures]
        self.blocked_operations = [number for number in self.blocked_operations if number in numbers]
        return [outcome for outcome in outcomes if outcome.operation not in numbers]

    def take(self, step: BranchStep) -> None:
        """Executes a step of an activation."""
        if step.action == BranchStep.CANCEL:
            call = self.open.get(step.operation)
            if call is not None and not call.is_stopping:
                call.is_stopping = True
                self.on_stopping(call)
            elif call is not None and step.is_cleanup:
                self.on_cancelled_again(call)
            return
        # A branch waits for one operation at a time, so any other step makes it leave the call that is still open.
        left = self.open.pop(self._operation_of_branch.pop(step.branch, 0), None)
        if left is not None:
            self.on_left(left)
        if step.operation:
            self.on_begun(self.add_call(step))

    def on_delivered(self, outcomes: list[OperationOutcome], result: ActivationResult) -> None:
        """Reports the outcomes that an activation has taken, before its change and its steps take effect."""

    def on_begun(self, call: OpenCall) -> None:
        """Reports a new call."""

    def on_stopping(self, call: OpenCall) -> None:
        """Reports that a task or a child run should stop. It still needs an outcome."""

    def on_cancelled_again(self, call: OpenCall) -> None:
        """Reports that the cleanup of a child run should stop (03/E-4406)."""

    def on_left(self, call: OpenCall) -> None:
        """Reports that the run no longer waits for a call, which gets no outcome."""
