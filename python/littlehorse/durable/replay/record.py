"""Turns the NodeRuns of a run into the calls that its workflow has made, with their outcomes (03/E-3002).

A call may have several NodeRuns: a child run is started at one node and awaited at another, and each rescue adds a
retry. This module joins them into one `RecordedCall`.

The `arrival` of a step is its position in the order of all NodeRuns of the run. The *reaction* to an outcome is the
activation or the shortcut with which the run has continued after it.
"""

from __future__ import annotations

import bisect
import json
import math
from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from functools import cached_property

from littlehorse.connection.admin.workflow_activation_pb2 import OperationOutcome, RecordedStep, ReplayRequest
from littlehorse.definitions.calls import BINDING_INPUT
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.recorded_values import read_recorded_values
from littlehorse.durable.replay.arguments import Arguments, arguments_of, digest_of, given_of
from littlehorse.durable.values.assignments import argument, argument_binding
from littlehorse.model import Node, VariableValue
from littlehorse.runs.fallback.names import node_title

StepKey = tuple[int, int]
"""The thread and the position of a NodeRun."""

BEGINNING: StepKey = 0, 0
"""The NodeRun whose outcome starts the workflow function."""

WORK = (RecordedStep.TASK, RecordedStep.START, RecordedStep.CHILD, RecordedStep.MESSAGE, RecordedStep.FORM)
"""The calls whose effects others can see."""

_CALLS = (*WORK, RecordedStep.TIMER, RecordedStep.EVENT)


def step_key_of(step: RecordedStep) -> StepKey:
    """Returns the NodeRun of a step."""
    return step.outcome.thread_run_number, step.outcome.position


@dataclass(eq=False)
class RecordedCall:
    """One call, from its `first` NodeRun to that of its `last` attempt: earlier rescues may have retried it."""

    first: RecordedStep
    last: RecordedStep
    arguments: Arguments | None = None
    """None if a shortcut has computed the arguments, until the play of the old code supplies them."""
    digest: bytes = b""

    def __post_init__(self) -> None:
        self.kind = self.first.kind
        self.target = self.first.target or node_title(self.first.outcome.node_name)
        if self.kind == RecordedStep.TASK and self.first.target:
            self.set_arguments(given_of(self.first.inputs))
        elif self.first.arguments and self.kind not in (RecordedStep.TASK, RecordedStep.TIMER):
            self.set_arguments(arguments_of(Node.FromString(self.first.arguments)))

    def set_arguments(self, arguments: Arguments) -> None:
        """Sets the arguments and their digest."""
        self.arguments = arguments
        self.digest = digest_of(arguments)

    @property
    def has_ended(self) -> bool:
        """Whether it has an outcome."""
        return self.last.ended_ms != 0

    @property
    def is_cancelled(self) -> bool:
        """Whether it has stopped without a result."""
        return self.last.outcome.kind == OperationOutcome.CANCELLED

    @cached_property
    def error(self) -> str | None:
        """The class of its technical error, or None. A business exception is an answer like any result."""
        if self.last.outcome.kind != OperationOutcome.FAILED:
            return None
        failure = json.loads(self.last.outcome.value.json_obj)
        return "".join(failure["classes"][:1]) or failure["name"] if is_rescuable(failure) else None

    @property
    def has_answer(self) -> bool:
        """Whether it has ended with a result or a business exception."""
        return self.has_ended and not (self.is_cancelled or self.error)

    @property
    def has_effect(self) -> bool:
        """Whether the call has done work, or still does. Even a failed child run may have done a part of its work."""
        return self.is_good_work or self.last.is_running or self.kind == RecordedStep.CHILD

    @property
    def is_good_work(self) -> bool:
        """Whether it is work that has got an answer, however late, or may still get one."""
        is_under_way = not (self.has_ended or self.awaits_retry)
        return self.kind in WORK and (self.has_answer or is_under_way or self.last.has_late_result)

    @property
    def awaits_retry(self) -> bool:
        """Whether it is a task whose attempts have failed so far, and whose next one waits for the rescue."""
        return self.kind == RecordedStep.TASK and self.last.is_open and not (self.has_ended or self.last.is_running)

    @property
    def order(self) -> tuple[int, float, int]:
        """The key that sorts calls in the order in which the workflow has got their outcomes."""
        return self.last.ended_ms, self.last.outcome_order or math.inf, self.last.arrival


class Record:
    """What has happened to a run. All lists are in the order of the NodeRuns."""

    def __init__(self, recorded: Iterable[RecordedStep], request: ReplayRequest) -> None:
        steps = sorted(recorded, key=lambda step: step.arrival)
        given = [step for step in steps if step.kind == RecordedStep.INPUT]
        self.inputs = [variable for step in given for variable in step.inputs] if given else None
        self.corrections = [step for step in steps if step.kind == RecordedStep.CORRECTION]
        self.activations = [step for step in steps if step.kind == RecordedStep.ACTIVATION]
        self.moved_at = max((step.arrival for step in self.activations if step.is_migration), default=0)
        """The arrival of the latest migration."""
        self.calls = _joined(step for step in steps if step.kind in _CALLS)
        tasks = {step.target: step for step in steps if step.kind == RecordedStep.TASK}
        self.input_names = {
            target: [given.name for given in step.inputs if given.name != BINDING_INPUT]
            for target, step in tasks.items()
        }
        self.numbered: defaultdict[int, list[RecordedCall]] = defaultdict(list)
        """The calls by the numbers of their operations. Shortcuts and forced rescues use a number again."""
        for call in self.calls:
            for number in {call.first.outcome.operation, call.last.outcome.operation}:
                self.numbered[number].append(call)
        self.causes = {call for call in self.calls if call.last.is_cause}
        """The calls from which the run or its handlers have failed."""
        self.causes.update(call for number in request.causes for call in self.numbered[number][-1:])
        self._nodes = [step for step in steps if step.kind not in (RecordedStep.INPUT, RecordedStep.CORRECTION)]
        self._reactions = [step for step in steps if step.state or step.outcome.follows_shortcuts]
        self.rescued_at = max((step.arrival for step in self._nodes[:-1] if _has_failed_run(step)), default=0)
        """The arrival of the latest failure after which the run has continued."""
        self.recorded_values = self._read_recorded_values()
        """The values of each kind that the workflow has drawn in its reaction to an outcome."""

    def reaction_to(self, arrival: int, time_ms: int) -> RecordedStep | None:
        """Returns the first activation or shortcut after the NodeRun `arrival` that began at `time_ms` or later."""
        index = self._index_of_reaction(arrival, time_ms)
        return self._reactions[index] if index < len(self._reactions) else None

    def reaction_to_outcome(self, step: RecordedStep) -> RecordedStep | None:
        """Returns the activation or the shortcut that has got the outcome of a step.

        That need not be the next activation. For example, a failure never shares an activation with the results that a
        join has kept before it.
        """
        step_key = step_key_of(step)
        for index in range(self._index_of_reaction(step.arrival, step.ended_ms), len(self._reactions)):
            reaction = self._reactions[index]
            if all((waiting.thread_run_number, waiting.position) != step_key for waiting in reaction.waiting):
                return reaction
        return self.reaction_to(step.arrival, step.ended_ms)

    def _index_of_reaction(self, arrival: int, time_ms: int) -> int:
        by_arrival = bisect.bisect_right(self._reactions, arrival, key=lambda step: step.arrival)
        by_time = bisect.bisect_left(self._reactions, time_ms, key=lambda step: step.began_ms)
        return max(by_arrival, by_time)

    def reaction_to_correction(self, correction: RecordedStep) -> RecordedStep | None:
        """Returns the activation or the shortcut that has first seen a correction.

        That may be an activation that was scheduled before the correction, and was still waiting for a worker.
        """
        waiting = self.reaction_to(0, correction.began_ms + 1)
        if waiting is not None and waiting.arrival <= correction.arrival:
            return waiting
        return self.reaction_to(correction.arrival, 0)

    def is_for_retry(self, correction: RecordedStep) -> bool:
        """Returns whether a correction was meant for a call that the workflow had already computed."""
        index = bisect.bisect_right(self._nodes, correction.arrival, key=lambda step: step.arrival)
        latest = self._nodes[index - 1] if index else RecordedStep()
        return correction.is_running or (_has_failed_run(latest) and latest.ended_ms <= correction.began_ms)

    def _read_recorded_values(self) -> dict[tuple[StepKey, str], list[float]]:
        """Groups the recorded values by their kind, and by the outcome to which the workflow was reacting.

        A value that was drawn after a NodeRun which ends no call counts for the latest outcome before its activation.
        """
        ended = sorted((call for call in self.calls if call.has_ended), key=lambda call: call.order)
        known = {BEGINNING, *(step_key_of(call.last) for call in ended)}
        recorded_values: dict[tuple[StepKey, str], list[float]] = {}
        for activation in filter(lambda step: step.tape, self.activations):
            index = bisect.bisect_right(ended, activation.began_ms, key=lambda call: call.last.ended_ms)
            latest = step_key_of(ended[index - 1].last) if index else BEGINNING
            own: defaultdict[tuple[StepKey, str], list[float]] = defaultdict(list)
            others: defaultdict[tuple[StepKey, str], list[float]] = defaultdict(list)
            for step_key, kind, value in read_recorded_values(activation.tape):
                (own[step_key, kind] if step_key in known else others[latest, kind]).append(value)
            recorded_values |= own  # after a rescue, the workflow has reacted again
            for key, values in others.items():
                recorded_values.setdefault(key, values)
        return recorded_values


def _has_failed_run(step: RecordedStep) -> bool:
    return step.kind == RecordedStep.RAISE or step.is_unhandled


def _joined(steps: Iterable[RecordedStep]) -> list[RecordedCall]:
    """Joins the start of a child run with its waits, and any step with its retries."""
    calls = []
    by_identity: dict[Hashable, RecordedCall] = {}
    for step in steps:
        outcome = step.outcome
        work = (step.key.replaced[0].task_run if step.key.replaced else step.child).SerializeToString()
        operation = outcome.branch, outcome.operation, step.kind, node_title(outcome.node_name)
        call = by_identity.get(work) if work and step.kind != RecordedStep.START else None
        if call is None and operation in by_identity and _is_retry(by_identity[operation].last, step):
            call = by_identity[operation]
        if call is None:
            calls.append(call := RecordedCall(step, step))
        elif step.kind == RecordedStep.TASK and step.target:
            call.set_arguments(given_of(step.inputs))  # a correction may have changed them
        call.last = step
        call.kind = step.kind
        by_identity[work] = by_identity[operation] = call
    return calls


def _is_retry(earlier: RecordedStep, step: RecordedStep) -> bool:
    """Returns whether a step has begun the same operation again."""
    if step.kind == RecordedStep.EVENT or not step.outcome.branch:
        return False
    if step.outcome.follows_shortcuts:
        return earlier.is_unhandled and earlier.outcome.node_name == step.outcome.node_name
    return earlier.outcome.kind != OperationOutcome.FINISHED or step.kind == RecordedStep.TIMER


def restart_arguments(call: RecordedCall) -> bytes:
    """Returns the arguments of a step that begins a call again."""
    node = Node.FromString((call.first if call.kind == RecordedStep.CHILD else call.last).arguments)
    if call.kind == RecordedStep.TASK:
        node.task.retries = node.task.retries if node.HasField("task") else -1
        for given in call.last.inputs:
            assignment = argument(given.value, given.is_masked and not given.is_partly_masked)
            if given.name != BINDING_INPUT:
                node.task.variables.append(assignment)
            elif given.value.WhichOneof("value"):  # the server adds an empty one for omitted arguments
                node.task.variables.append(argument_binding(assignment))
    elif call.kind == RecordedStep.TIMER:
        node.sleep.timestamp.literal_value.int = call.last.due_ms
    elif call.last.outcome.key and not node.HasField("external_event"):
        key = argument(VariableValue(str=call.last.outcome.key), is_masked=True)
        node.external_event.correlation_key.CopyFrom(key)
    return node.SerializeToString()
