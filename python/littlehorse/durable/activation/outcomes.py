"""Gives a run the outcomes of its operations, and runs it after each until every branch waits."""

from __future__ import annotations

import inspect
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationResult, OperationOutcome
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.borders import UNREADABLE, json_data, read_value, writer_of
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.repairs import Repairs
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine import operations as kinds
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import Operation, Renewing
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.values.passing.contents import form_name

_FINISHED, _FAILED = OperationOutcome.FINISHED, OperationOutcome.FAILED  # each lookup in a message's class is slow
_CANCELLED, _RUN_CANCELLED = OperationOutcome.CANCELLED, OperationOutcome.RUN_CANCELLED

_HANDLER = "Handler of "
"""Precedes the id of its event in the name of a handler's task."""


class Delivery:
    """Delivers the outcomes of one activation."""

    def __init__(self, state: RunState, masks: Masks, repairs: Repairs) -> None:
        self._loop, self._program, self._masks, self._repairs = state.loop, state.program, masks, repairs
        self._timers: list[Operation] | None = None
        self._begun_events: list[str] = []
        self._postponed: list[tuple[Operation, OperationOutcome]] = []
        self.idle: set[int] = set()
        """The branches whose threads have left their nodes."""
        self.is_halted = False
        """Whether the workflow function has failed so that it can be rescued, after which nothing more is executed."""

    @property
    def error(self) -> BaseException | None:
        """The exception with which the workflow function has ended."""
        main = self._loop.main
        if main is None or not main.done() or isinstance(main.error, Renewing):
            return None
        return main.cancelled_error() if main.cancelled() else main.error

    def deliver_all(self, outcomes: list[OperationOutcome]) -> None:
        """Delivers outcomes in their order. Raises Fault."""
        if any(it.kind == _RUN_CANCELLED for it in outcomes[1:]):
            scope.new_handlers = {}
        for outcome in outcomes:
            if not self.is_halted:  # otherwise a rescue delivers it again
                scope.is_run_cancelled = outcome.kind == _RUN_CANCELLED
                self._deliver(outcome)
                self._resume()
        scope.is_run_cancelled = False
        self._resume()
        self._settle_postponed()
        for number, event in scope.handlers.items():
            task = self._loop.tasks.get(number) or scope.moved[number]
            if isinstance(task, Task) and event and not event.startswith("request-"):  # which gets a reply in any case
                task.set_name(_HANDLER + event)
                self._begun_events.append(event)

    def _settle_postponed(self) -> None:
        """Delivers the failures that later outcomes of this activation have released. The server keeps the others."""
        count = 0
        while len(self._postponed) != count:
            postponed, count, self._postponed = self._postponed, len(self._postponed), []
            for operation, outcome in postponed:
                if not (self.is_halted or operation.done()):
                    self._settle(operation, outcome)
                    self._resume()

    def report_events(self, result: ActivationResult) -> None:
        """Adds to a result which events the workflow has not finished with (03/E-1671)."""
        finished = set()
        for it in scope.moved.values():
            if isinstance(it, Task) and it.name and it.name.startswith(_HANDLER) and it.done() and not it.cancelled():
                finished.add(it.name.removeprefix(_HANDLER))
        if finished or self._begun_events or self._loop.unread:
            result.begun_events.extend(it for it in self._begun_events if it not in finished)
            result.finished_events.extend(sorted(finished.difference(self._begun_events)))
            result.unread_events.extend(name for name, key, *_ in self._loop.unread if key is None)

    def _resume(self) -> None:
        """Runs until every branch waits. Branches that remain after the workflow function clean up."""
        loop = self._loop
        loop.run()
        if loop.main is not None and loop.main.done():
            error = self.error
            self.is_halted = error is not None and failures.is_rescuable(failures.failure_data(error)[0])
            if not self.is_halted:
                loop.wind_down(spares_work=error is None)

    def start(self) -> None:
        """Calls the workflow function."""
        loop, parameters = touch(self._loop), self._program.signature.parameters
        inputs, loop.inputs = touch(loop.inputs) or {}, None
        for name, _, _, annotation, *default in parameters:
            # Only the stored code has such a default (03/E-1357).
            if default and inputs.get(name) is None and name in self._program.facts.get("hidden_defaults", ()):
                self._masks.on_variable(name, value := writer_of(annotation)(default[0]))
                inputs[name] = read_value(value, annotation, f"the default of {name}", is_masked=True)
        by_position = [inputs.get(it[0]) for it in parameters if it[1] <= inspect.Parameter.POSITIONAL_OR_KEYWORD]
        call = self._program.main(*by_position, **{it[0]: inputs.get(it[0]) for it in parameters[len(by_position) :]})
        loop.main = Task(call)
        if self._program.facts["main_step"] is not None:
            loop.frame = call
            for name, cell in call.cells().items():
                if name in inputs:
                    cell.cell_contents = inputs[name]

    def _deliver(self, outcome: OperationOutcome) -> None:
        loop, node = self._loop, self._program.facts["nodes"].get(outcome.node_name, {})
        if loop.main is None:
            if node.get("kind"):
                raise Fault(f"The run has no state from which it could continue after {outcome.node_name}")
            self.start()
        if outcome.kind == _RUN_CANCELLED:
            for task in [loop.main] if loop.main and not loop.main.done() else list(loop.tasks.values()):
                task.cancel()
            return
        operation = loop.operations.get(outcome.operation)
        if node.get("kind") != kinds.HANDLE and (operation is not None or not outcome.operation):
            self.idle.add(outcome.branch)
        self._masks.on_outcome(outcome)
        if node.get("kind") in (kinds.RECEIVE, kinds.HANDLE) and outcome.kind == _FINISHED:
            self._deliver_event(node, operation, outcome)
        elif operation is not None:
            self._settle(operation, outcome)

    def _deliver_event(self, node: dict[str, Any], operation: Operation | None, outcome: OperationOutcome) -> None:
        """Delivers an event. Its operation may have been cancelled while the server had already claimed it."""
        content, scope.event = json_data(outcome.value), outcome.event
        if node["kind"] == kinds.HANDLE:
            if not self._loop.handle(node["target"], content):
                self._loop.put_back(node["target"], (None,), content)
        elif operation is None:
            self._loop.put_back(node["target"], (outcome.key or None,), content)
        else:
            operation.set_result(content)
        if node["kind"] == kinds.RECEIVE:
            scope.host.received.append((outcome.operation, content))

    def _settle(self, operation: Operation, outcome: OperationOutcome) -> None:
        if (kind := outcome.kind) == _CANCELLED:
            operation.end_cancelled()
        elif kind == _FAILED and self._repairs.postpones(operation):
            self._postponed.append((operation, outcome))
        elif kind == _FAILED:
            form = form_name(operation.target) if operation.kind == kinds.ASK else None
            operation.set_exception(failures.exception_of(outcome, form, self._program))
        elif kind != _FINISHED:
            self._repairs.redirect(operation, outcome)
        elif operation.kind in (kinds.TASK, kinds.CHILD):
            operation.set_result(self._result(operation, outcome))
        elif operation.kind == kinds.START:
            operation.set_result(outcome.value.wf_run_id.id)
        elif operation.kind in (kinds.SLEEP, kinds.DEADLINE):
            if not self._repairs.has_renewed(operation):
                self._expire_until(operation)
        elif operation.kind == kinds.ASK:
            operation.set_result(answers := json_data(outcome.value))
            scope.host.masked_answers += [answers] * outcome.is_masked
        else:
            operation.set_result(None)

    def _result(self, operation: Operation, outcome: OperationOutcome) -> Any:
        """Reads a result. Raises Fault, after which a rescue retries an external task (03/E-1373)."""
        target = operation.target
        try:
            return read_value(outcome.value, target.result, f"the result of {target.__name__}", outcome.is_masked)
        except Fault as fault:
            if operation.kind == kinds.TASK and target.name in self._program.facts["external"]:
                vars(fault)[UNREADABLE] = operation.number
            raise

    def _expire_until(self, last: Operation) -> None:
        """Ends a timer after all earlier ones, which the server may report in any order if they expire together."""
        if self._timers is None:
            timers = (each for each in self._loop.operations.values() if each.kind in (kinds.SLEEP, kinds.DEADLINE))
            self._timers = sorted(timers, key=lambda each: (each.detail, each.number), reverse=True)
        while self._timers and not (last.done() or self.is_halted):
            if not (timer := self._timers.pop()).done():
                self._repairs.on_expired(timer)
                timer.set_result(None)
                self._resume()
