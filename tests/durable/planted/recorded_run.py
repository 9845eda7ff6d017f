"""Executes the generated programs in memory, in random orders, and keeps the record that a server gives to a replay.

Activations, plans and replays are the product's. The record and the installation of a replay are imitations, without
shortcuts, retries or idempotency keys.
"""

import itertools
import random
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    OperationOutcome,
    RecordedStep,
    ReplayedOperation,
    ReplayReport,
    StateChange,
)
from littlehorse._operations.migrate.planning import plan_python_migration
from littlehorse._operations.migrate.python.version import Version
from littlehorse._runs.story.program import program_of
from littlehorse._values.notes.messages import data_of_message
from littlehorse.durable.activation.program import Program
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format.nodes import CHILD, HANDLE, TASK
from littlehorse.durable.memory.calls import OpenCall, inputs_of, value_of
from littlehorse.durable.memory.run import MemoryRun
from littlehorse.durable.replay.answer import replay
from littlehorse.durable.replay.arguments import KINDS, arguments_of
from littlehorse.durable.replay.play import Script
from littlehorse.durable.replay.record import Record
from littlehorse.model import Node, VariableValue, WfSpec
from littlehorse.testing.in_memory.failures import Failure
from littlehorse.worker.calling.activations import run_to_end

_HANDLERS_MAX = 200

_clock_ms = itertools.count(1_800_000_000_000)


class Release:
    """A compiled workflow with its children."""

    def __init__(self, workflow: AnyWorkflow) -> None:
        self.workflow = workflow
        compiled = workflow.compile()
        assert compiled.code is not None
        assert compiled.source is not None
        self.program = Program(compiled.code.bundle, compiled.code)
        self.tasks = {task.name: task for task in compiled.tasks}
        self.children = {child.name: Release(child) for child in compiled.children}
        self._entrypoint = compiled.request.entrypoint_thread_name
        spec = WfSpec(thread_specs=compiled.request.thread_specs, entrypoint_thread_name=self._entrypoint)
        self._version = Version(spec, program_of(compiled.source))

    def nodes_in(self, later: "Release") -> dict[str, str]:
        """Returns the pairs of the plan that a client stores before a rescue."""
        plan = plan_python_migration(self._version, later._version).request
        return {old: new.new_node_name for old, new in plan.thread_migrations[self._entrypoint].node_migrations.items()}


@dataclass
class _History:
    """The steps of a run, and what belongs to some of them, by their arrivals."""

    steps: list[RecordedStep]
    states: dict[int, tuple[StateChange, ...]] = field(default_factory=dict)
    children: dict[int, "RecordedRun"] = field(default_factory=dict)
    outcomes: int = 0


class RecordedRun(MemoryRun):
    """A run whose handler gets the numbers in `events`."""

    def __init__(self, release: Release, inputs: list[ActivationVariable], dice: random.Random) -> None:
        super().__init__(release.program, "run")
        self.events: list[int] = []
        self._release = release
        self._dice = dice
        self._history = _History([RecordedStep(kind=RecordedStep.INPUT, inputs=inputs)])
        self._steps: dict[int, RecordedStep] = {}
        """By the numbers of their operations."""
        self._held_events: list[str] = []
        self.start(inputs)

    @property
    def result(self) -> VariableValue | None:
        """None unless the run has completed."""
        node = None if self.last_step is None else Node.FromString(self.last_step.arguments)
        return value_of(node.exit.return_content) if node and node.exit.HasField("return_content") else None

    def proceed(self) -> None:
        """Continues until the run has ended, or needs a rescue."""
        while not self.has_ended:
            kinds = (TASK, CHILD, HANDLE) if self.events else (TASK, CHILD)
            actions: list[Callable[[], None]] = [self._activate] * len(self.inbox) * 2
            actions += [partial(self._deliver, call) for call in self.open.values() if call.kind in kinds]
            if not actions:
                return
            self._dice.choice(actions)()
        self._add(RecordedStep.RAISE)
        for call in self.open.values():  # a task ends, or its retry waits for the rescue
            self._steps[call.step.operation].is_running = False
            if call.kind == TASK and self._dice.random() < 0.5:
                self._work(call)

    def correct(self, variable: ActivationVariable) -> None:
        """Corrects a variable of a failed run."""
        self._add(RecordedStep.CORRECTION, inputs=[variable]).arrival -= 1

    def rescue(self, release: Release, is_forced: bool) -> list[ReplayReport]:
        """Moves the run and its failed children, unless one of the reports has a refusal."""
        answers = list(self._replays(release, is_forced))
        reports = [result.migration.replay.report for _, _, result in answers]
        if not any(report.refusal for report in reports):
            for run, destination, result in answers:
                run._install(destination, result)
        return reports

    def on_begun(self, call: OpenCall) -> None:
        step = self._add(KINDS[call.kind], target=call.target, arguments=call.step.arguments, due_ms=call.due_ms)
        step.is_open = True
        step.outcome.branch = call.step.branch
        step.outcome.operation = call.step.operation
        step.outcome.node_name = call.step.node_name
        self._steps[call.step.operation] = step
        if call.kind == TASK:
            step.inputs.extend(arguments_of(call.node, self._release.tasks[call.target].signature.parameters))
            step.is_running = True
        elif call.node.HasField("run_child_wf"):
            step.child.id = str(step.arrival)
            child = RecordedRun(self._release.children[call.target], inputs_of(call.node), self._dice)
            self._history.children[step.arrival] = child

    def on_left(self, call: OpenCall) -> None:
        step = self._steps[call.step.operation]
        step.is_open = False
        _end_step(step, OperationOutcome.CANCELLED)

    def _add(self, kind: "RecordedStep.Kind", **fields: Any) -> RecordedStep:
        arrival = len(self._history.steps)
        step = RecordedStep(kind=kind, arrival=arrival, began_ms=next(_clock_ms), **fields)
        step.outcome.position = arrival
        self._history.steps.append(step)
        return step

    def _activate(self, is_rescued: bool = False) -> None:
        step = self._add(RecordedStep.ACTIVATION, delivered=self._history.outcomes)
        room = {"holdable": _HANDLERS_MAX, "pausable": _HANDLERS_MAX}
        result = self.activate(step.began_ms, is_rescued=is_rescued, paused_branches=self.paused_branches, **room)
        if not result.HasField("change"):
            self._history.steps.pop()
            return
        step.state = result.change.id
        step.tape = result.tape
        for outcome in (*self.inbox, *self.postponed):
            step.waiting.add(position=outcome.position)
        self._history.states[step.arrival] = self.changes
        self._held_events += [failed.event for failed in result.handler_failures]
        self.paused_branches += [failed.paused_branch for failed in result.handler_failures if failed.paused_branch]

    def _deliver(self, call: OpenCall) -> None:
        step = self._steps[call.step.operation]
        if not step.ended_ms:
            self._work(call)
        self._history.outcomes += 1
        step.outcome_order = self._history.outcomes
        step.is_open = False
        outcome = step.outcome
        self.end(call, outcome.kind, outcome.value, position=outcome.position, event=outcome.event)
        if call.kind == HANDLE:
            self.on_begun(call)

    def _work(self, call: OpenCall) -> None:
        step = self._steps[call.step.operation]
        if call.kind == HANDLE:
            step.outcome.event = f"{call.target}/{step.arrival}"
            _end_step(step, OperationOutcome.FINISHED, VariableValue(int=self.events.pop(0)))
        elif call.kind == CHILD:
            child = self._history.children[int(step.child.id)]
            child.proceed()
            if child.failure is None:
                _end_step(step, OperationOutcome.FINISHED, child.result)
            else:
                failure = Failure.from_arguments(child.failure.arguments).for_parent()
                _end_step(step, OperationOutcome.FAILED, failure.to_value())
        elif call.is_stopping and self._dice.random() < 0.5:
            _end_step(step, OperationOutcome.CANCELLED)
        else:
            _execute_task(step, self._release.tasks[call.target].function)

    def _replays(self, release: Release, is_forced: bool) -> Iterator[tuple["RecordedRun", Release, ActivationResult]]:
        history = self._history
        request = ActivationRequest(run_id=self.id, now_ms=next(_clock_ms), paused_branches=self.paused_branches)
        request.first_version = self.first_version
        request.migration.nodes.update(self._release.nodes_in(release))
        choices = request.migration.replay
        choices.is_forced = is_forced
        choices.held_events.extend(self._held_events)
        choices.causes.extend(self.blocked_operations)
        if self.failure is not None:
            choices.causes.extend([*self.failure.operations, *self.failure.further_operations])
        script = Script(Record(history.steps, choices), request, self.program, release.program, None, ())
        yield self, release, replay(script, lambda step: history.states[step.arrival])
        for arrival, child in history.children.items():
            if child.failure is not None:
                yield from child._replays(release.children[history.steps[arrival].target], is_forced)

    def _install(self, release: Release, result: ActivationResult) -> None:
        earlier = {step.outcome.position: step for step in self._steps.values()}
        super().__init__(release.program, self.id, [result.change])
        self._release = release
        for operation in result.migration.replay.operations:
            self._continue(operation, earlier)
        self._activate(is_rescued=True)

    def _continue(self, operation: ReplayedOperation, earlier: Mapping[int, RecordedStep]) -> None:
        step = earlier.get(operation.earlier.position, RecordedStep())
        nodes = self.program.facts["nodes"]
        starts = {node.get("awaited"): name for name, node in nodes.items()}
        operation.step.node_name = starts.get(operation.step.node_name, operation.step.node_name)
        call = self.add_call(operation.step)
        if operation.is_adopted:
            self._steps[operation.step.operation] = step
            return
        self.on_begun(call)
        if step.HasField("child"):
            self._steps[operation.step.operation].child.CopyFrom(step.child)


def _execute_task(step: RecordedStep, function: Callable[..., Any]) -> None:
    try:
        result = run_to_end(function(*(data_of_message(given.value) for given in step.inputs)).__await__())
    except ValueError as error:
        _end_step(step, OperationOutcome.FAILED, Failure.of_server("TASK_FAILURE", str(error), ValueError).to_value())
    else:
        _end_step(step, OperationOutcome.FINISHED, VariableValue(int=result))


def _end_step(step: RecordedStep, kind: "OperationOutcome.Kind", value: VariableValue | None = None) -> None:
    step.ended_ms = next(_clock_ms)
    step.is_running = False
    step.outcome.MergeFrom(OperationOutcome(kind=kind, value=value))
