"""Turns the NodeRuns of a run into the calls that its workflow has made, with their outcomes (03/E-3002).

A call may have several NodeRuns: a child run is started at one node and awaited at another, and each rescue adds a
retry. This module joins them into one `RecordedCall`.

The result, a `Record`, is what a replay compares the fixed code with. The replay executes code against the record
several times, and each execution is called a *play*. A `RecordedStep` is the server's description of one NodeRun.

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

from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome, RecordedStep, ReplayRequest
from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._runs.fallback.names import node_title
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.machine.recorded_values import read_recorded_values
from littlehorse.durable.replay.arguments import Arguments, arguments_of, digest_of, given_of
from littlehorse.durable.values.assignments import argument, argument_binding
from littlehorse.model import Node, VariableValue

StepKey = tuple[int, int]
"""The thread and the position of a NodeRun."""

BEGINNING: StepKey = 0, 0
"""The NodeRun whose outcome starts the workflow function."""

WORK = (RecordedStep.TASK, RecordedStep.START, RecordedStep.CHILD, RecordedStep.MESSAGE, RecordedStep.FORM)
"""The kinds of calls that are *work*: their effects are visible outside the run, unlike those of a wait."""

_CALLS = (*WORK, RecordedStep.TIMER, RecordedStep.EVENT)


def step_key_of(step: RecordedStep) -> StepKey:
    """Returns the key that identifies the NodeRun of a step."""
    return step.outcome.thread_run_number, step.outcome.position


@dataclass(eq=False)
class RecordedCall:
    """One call, from its `first` NodeRun to that of its `last` attempt: earlier rescues may have retried it."""

    first: RecordedStep
    last: RecordedStep
    arguments: Arguments | None = None
    """None if the NodeRun lacks them, because a shortcut has computed them. When the old code is replayed and makes
    this call, `Matcher` copies the arguments from there."""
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
        """The class of the technical error with which the call has failed, or None.

        A business exception gives None too, because it is a regular answer that no rescue retries.
        """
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
        """Whether the call is `WORK` that has not failed, so that executing it again would duplicate its effect.

        That is so if it has an answer, is still under way, or has timed out but has since reported a success.
        """
        is_under_way = not (self.has_ended or self.awaits_retry)
        return self.kind in WORK and (self.has_answer or is_under_way or self.last.has_late_result)

    @property
    def awaits_retry(self) -> bool:
        """Whether the call is a task whose attempts have failed so far, and whose next attempt waits for the rescue."""
        return self.kind == RecordedStep.TASK and self.last.is_open and not (self.has_ended or self.last.is_running)

    @property
    def order(self) -> tuple[int, float, int]:
        """The key that sorts calls in the order in which the workflow has got their outcomes."""
        # An `outcome_order` of 0 means that no activation gets the outcome, which then sorts last within its
        # millisecond.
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
        """The names of each task's inputs. The steps of replayed code have their arguments only by position."""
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
        # A failure in the very last NodeRun is the present failure, which no rescue has followed yet.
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

        That need not be the next activation, because the server may leave an outcome `waiting` for a later one. For
        example, if the server has collected some results of a `gather` when another of its calls fails, one activation
        gets these results, and only the following activation gets the failure.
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
        """Returns whether an operator has made a correction to change the arguments of a call that had already begun.

        That is so if the task was running, or if the run had just failed. A replay must apply such a correction before
        the code computes these arguments, which is earlier than its position in the record.
        """
        index = bisect.bisect_right(self._nodes, correction.arrival, key=lambda step: step.arrival)
        latest = self._nodes[index - 1] if index else RecordedStep()
        return correction.is_running or (_has_failed_run(latest) and latest.ended_ms <= correction.began_ms)

    def _read_recorded_values(self) -> dict[tuple[StepKey, str], list[float]]:
        """Groups the recorded values by their kind, and by the outcome to which the workflow was reacting.

        Each value names a NodeRun, which is normally the last NodeRun of an ended call. A replay delivers only the
        outcomes of such calls. So a value that names any other NodeRun is moved to the last call that had ended when
        its activation began, unless that call has values of the same kind already.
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
            recorded_values |= own  # a rescue repeats a reaction, whose later values replace the earlier ones
            for key, values in others.items():
                recorded_values.setdefault(key, values)
        return recorded_values


def _has_failed_run(step: RecordedStep) -> bool:
    return step.kind == RecordedStep.RAISE or step.is_unhandled


def _joined(steps: Iterable[RecordedStep]) -> list[RecordedCall]:
    """Returns the calls that some steps belong to, joining a child run's start with its waits, and all retries."""
    calls = []
    by_identity: dict[Hashable, RecordedCall] = {}
    for step in steps:
        outcome = step.outcome
        # Steps belong to one call if they concern the same work. A task and its retries all list the same original
        # TaskRun first in `replaced`, and the start and the waits of a child run name the same child. Other steps have
        # an empty `work`, and are recognised by their `operation`.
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
    """Returns whether `step` retries `earlier`, which has the same branch, operation number, kind and title."""
    # Each wait for an event counts as a call of its own. Branch 0 stands for all threads that shortcuts have started,
    # so equal numbers prove nothing there.
    if step.kind == RecordedStep.EVENT or not step.outcome.branch:
        return False
    # Shortcuts keep one operation number for many calls, so only a return to the node of a fatal failure is a retry.
    if step.outcome.follows_shortcuts:
        return earlier.is_unhandled and earlier.outcome.node_name == step.outcome.node_name
    # A finished operation is not retried, except that a rescue restarts an expired timer.
    return earlier.outcome.kind != OperationOutcome.FINISHED or step.kind == RecordedStep.TIMER


def restart_arguments(call: RecordedCall) -> bytes:
    """Returns the arguments of a step that begins a call again."""
    node = Node.FromString((call.first if call.kind == RecordedStep.CHILD else call.last).arguments)
    if call.kind == RecordedStep.TASK:
        # -1 means "not set", so that the retries of the WfSpec's node apply. The default of 0 would turn them off.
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
        # The record does not say whether the correlation key was masked, so it is masked to be safe.
        key = argument(VariableValue(str=call.last.outcome.key), is_masked=True)
        node.external_event.correlation_key.CopyFrom(key)
    return node.SerializeToString()
