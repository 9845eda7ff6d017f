"""Executes a workflow in memory, and gives its calls their recorded outcomes in the recorded order (03/E-3003).

A play takes the place of the server. It executes an activation, finds the recorded call for each new call, and delivers
the outcome that came next in the real run. Each reaction to an outcome is a *moment*. A play may begin with the old
code and switch to the new code at any moment, by migrating its state. It ends when the record has no outcome for any
open call. These open calls are what the real run will wait for.

An operator's corrections are applied in their recorded order too. A correction that was meant for the retry of a call
is *backdated* to the moment that has computed this call, for which the play must start over.

`run` repeats `_advance`, which chooses the next outcome or correction. `_react` executes its activation. `_match`
then puts each new call into `_ready`, `_listeners`, `_stopped` or `_omissible` for `_advance`, or else leaves it open.
"""

from __future__ import annotations

import copy
import gc
import heapq
import math
from collections import Counter, defaultdict, deque
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    BranchStep,
    OperationOutcome,
    RecordedStep,
    StateChange,
)
from littlehorse.durable.activation.execution import activate_in_stages
from littlehorse.durable.activation.failed_handlers import NO_HOLDS, MustHold
from littlehorse.durable.activation.failures import related
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.repairs import is_in_handler
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import MAIN_BRANCH, OPERATIONS_MAX, frames_of
from littlehorse.durable.format.nodes import HANDLE
from littlehorse.durable.machine.futures import FINISHED, Task
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.machine.recorded_values import TIME, Number, playing
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.memory.calls import OpenCall, value_of
from littlehorse.durable.memory.run import MemoryRun
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.migration.rows import inputs_for, migrate
from littlehorse.durable.replay.arguments import arguments_of, canonical, signed_text
from littlehorse.durable.replay.matching import Matcher, PlayedCall
from littlehorse.durable.replay.record import BEGINNING, Record, RecordedCall, StepKey, restart_arguments, step_key_of
from littlehorse.model import VariableValue
from littlehorse.worker.calling.activations import run_to_end

_NO_OPERATION = 2**64 - 1
"""Stands for the operation of an event that nothing waits for, which the run then keeps."""

_NOWHERE: StepKey = -1, 0  # the key of a moment that reacts to no recorded step

_OMITTED_MAX = 1_000
"""Maximum number of new calls before the wrong moment that a play skips. An endless loop could make any number."""


@dataclass
class Script:
    """What the plays from one beginning have in common."""

    record: Record
    request: ActivationRequest
    old: Program
    new: Program
    start: RecordedStep | None
    """The activation whose state the plays begin with; None if they begin with the input."""
    changes: Sequence[StateChange]
    withheld: set[RecordedCall] = field(default_factory=set)
    """The calls whose failures the new code does not get, so that they are retried."""
    collected: set[RecordedCall] = field(default_factory=set)
    """The failed calls that count as causes, although the workflow has caught their errors."""
    skipped: set[RecordedCall] = field(default_factory=set)
    """The failed calls that an earlier rescue has skipped."""
    invented: dict[tuple[StepKey, str], list[float]] = field(default_factory=dict)
    """The values that a play has drawn beyond the recorded values. All later plays get the same."""
    original: Play | None = None
    """The play of the old code."""
    confirmed: set[StepKey] = field(default_factory=set)
    """The moments before the wrong moment."""
    is_lenient: bool = False
    """Whether the calls of the old code get recorded outcomes even if they have other arguments now."""


@dataclass
class Moment:
    """What the workflow has done in reaction to the outcome of a NodeRun."""

    step_key: StepKey
    recorded: RecordedCall | None
    reaction: RecordedStep | None
    """The activation or the shortcut with which the run itself has reacted."""
    earlier_changes: int
    """The number of the changes that lead to the state before it, in the play of the old code."""
    calls: list[PlayedCall] = field(default_factory=list)
    draws: Counter[str] = field(default_factory=Counter)
    assignments: dict[str, int] | None = None
    """How often the workflow function has assigned each variable; None unless it has run."""
    written: dict[str, str] = field(default_factory=dict)
    """The Variables that have changed. Those that signed forms show have their value as JSON, the others no text."""

    @property
    def is_past(self) -> bool:
        """Whether the run has kept its own reaction. One that has failed the run has had no effect."""
        return self.reaction is not None


class MustBackdate(Exception):
    """A play must be repeated, because a correction applies to a moment that it has passed."""


class Play(MemoryRun):
    """One play: it executes the old code, and from the moment with the index `switch` on the new code.

    With `math.inf`, it never switches. `backdated` maps the index of each backdated correction to the moment at which
    it applies. The methods raise CannotMove and MustBackdate.
    """

    def __init__(self, script: Script, switch: float, backdated: dict[int, Moment]) -> None:
        super().__init__(script.old, script.request.run_id, script.changes)
        self.script = script
        self.first_version = script.request.first_version
        self.switch = switch
        self.is_new = False  # whether the play has switched to the new code
        self.moments: list[Moment] = []
        self.calls: dict[int, PlayedCall] = {}
        """All calls so far, by the numbers of their operations."""
        self.omitted: list[PlayedCall] = []
        self.results: list[ActivationResult] = []
        """The recorded values and the call traces of the new code."""
        self.handler_errors: dict[str, tuple[int, BaseException]] = {}
        """The moment at which each event's handler has ended with an error."""
        self.paused_messages: dict[str, str] = {}
        self.has_invented = False
        """Whether the record lacks a random value that the run has used."""
        self.overwritten: list[str] = []
        """The corrected variables that the repetition of their moments has changed again."""
        self.last_state = self.state
        self.backdated = backdated
        self._all_changes = list(script.changes)
        self._withheld = script.withheld if script.original else set()  # the original play gets all failures
        self._raised: dict[int, tuple[int, BaseException]] = {}  # by `id`: each exception after its first moment
        self._begun: list[OpenCall] = []  # the calls of the current activation, until `_match` takes them
        self._ready: list[tuple[tuple[int, float, int], int]] = []
        """The open operations with recorded outcomes, as a heap."""
        self._stopped: deque[PlayedCall] = deque()  # cancelled calls that get no recorded outcome, and end at once
        self._omissible: deque[PlayedCall] = deque()  # calls that are omitted (see `_match`), and end at once
        self._listeners: dict[int, PlayedCall] = {}  # waits for events, which get a recorded call only on delivery
        self._now_ms = 0
        self._read_record()

    def _read_record(self) -> None:
        script = self.script
        record = script.record
        since = script.start.arrival if script.start else 0
        held = [self._restore(number) for number, it in self.state.loop.operations.items() if it.arguments is None]
        taken = {call.recorded for call in held}
        later = [call for call in record.calls if call.first.arrival > since and call not in taken]
        self.matcher = Matcher([call for call in later if call.kind != RecordedStep.EVENT], self._withheld)
        self.events: defaultdict[tuple[str, str], deque[RecordedCall]] = defaultdict(deque)
        """The events that the play has not delivered, by their names and keys."""
        for call in sorted(record.calls, key=lambda call: call.order):
            is_event = call.kind == RecordedStep.EVENT and call.has_answer and call not in self._withheld
            if is_event and (call.first.arrival > since or self._was_waiting(call)):
                self.events[call.target, call.last.outcome.key].append(call)
        reactions = map(record.reaction_to_correction, record.corrections)
        arrivals = (math.inf if reaction is None else reaction.arrival for reaction in reactions)
        self._corrections = deque((index, arrival) for index, arrival in enumerate(arrivals) if arrival > since)
        self._originals = {moment.step_key: moment for moment in script.original.moments} if script.original else {}
        for held_call in held:
            self._expect(held_call)

    def _was_waiting(self, event: RecordedCall) -> bool:
        """Returns whether an event still has to be delivered, although its wait began before the play's first state."""
        start = self.script.start
        assert start is not None
        if start.HasField("delivered"):
            waiting = [(step.thread_run_number, step.position) for step in start.waiting]
            return event.last.outcome_order > start.delivered or step_key_of(event.last) in waiting
        waiter = self.open.get(event.last.outcome.operation)
        if waiter is not None and waiter.kind == HANDLE:
            raise CannotMove("Its record does not show which events it had handled")
        return waiter is not None and not event.last.outcome.follows_shortcuts

    def _restore(self, number: int) -> PlayedCall:
        """Registers an operation that is open in the play's first state as a call, paired with its recorded call."""
        operation = self.state.loop.operations[number]
        start = self.script.start
        assert start is not None
        following = self.script.record.reaction_to(start.arrival, 0)
        numbered = self.script.record.numbered[number]
        begun = [call for call in numbered if following is None or call.first.arrival < following.arrival]
        if not begun:
            raise CannotMove("It has no stored state from before the step")
        recorded = begun[-1]
        step = BranchStep(branch=operation.branch, operation=number, node_name=operation.node)
        call = self.calls[number] = PlayedCall(self.add_call(step), recorded.arguments or [], -1)
        step.arguments = restart_arguments(recorded)
        call.open.node.ParseFromString(step.arguments)
        call.open.is_stopping = operation.is_stopping
        call.recorded = None if call.kind == RecordedStep.EVENT else recorded
        return call

    # ---- the course of a play

    def run(self) -> None:
        """Plays as far as the record goes."""
        if self.script.start is None:
            self._begin()
        while True:
            if len(self.moments) >= self.switch and not self.is_new and self.failure is None:
                self._move()
            if self.has_ended or not self._advance():
                break
        if self.switch != math.inf and not self.is_new:
            raise CannotMove("Its old code does not repeat what it has done")
        while self._corrections and self.is_new:  # one of them may remove the failure
            self._correct()
        if self.is_new and not self.has_ended:
            self._enter_present()

    def _begin(self) -> None:
        script = self.script
        inputs = script.record.inputs or []
        if self.switch == 0:
            self.is_new = True
            self.program = script.new
            inputs = inputs_for(script.old, script.new, inputs)
        self.start(inputs)
        self._react(BEGINNING, None, script.record.reaction_to(0, 0))

    def _move(self) -> None:
        """Switches to the new code, by translating the state as a migration does."""
        script = self.script
        request = ActivationRequest(run_id=self.id, now_ms=script.request.now_ms)
        request.migration.nodes.update(script.request.migration.nodes)
        request.migration.replay.SetInParent()
        if script.new is not script.old:
            if self.has_ended:
                raise CannotMove("Its old code has ended")
            result = migrate(self.state, request, script.new)
            if result.migration.refusal:
                raise CannotMove(result.migration.refusal.removesuffix("."))
            self.program = script.new
            self.changes = (result.change,)
            self.last_state = self.state
            for call in self.open.values():
                call.step.node_name = result.migration.nodes[call.step.node_name]
            for outcome in (*self.postponed, *self.inbox):
                outcome.node_name = result.migration.nodes[outcome.node_name]
        self.is_new = True

    def _advance(self) -> bool:
        """Delivers the next outcome or correction. Returns False if there is none."""
        if self.inbox:
            self._react(_NOWHERE, None, None, is_immediate=True)
            return True
        for queue, kind in ((self._stopped, OperationOutcome.CANCELLED), (self._omissible, OperationOutcome.FINISHED)):
            while queue:
                if (call := queue.popleft()).open.step.operation in self.open:
                    self.omitted += [call] if queue is self._omissible else []
                    self.end(call.open, kind, thread_run_number=-1)
                    return True
        upcoming = self._next_outcome()
        if self._corrections and self._is_correction_due(upcoming[1] if upcoming else None):
            self._correct()
        elif upcoming is not None:
            self._deliver(*upcoming)
        else:
            return False
        return True

    def _next_outcome(self) -> tuple[PlayedCall, RecordedCall] | None:
        """Returns the open call whose outcome came first in the real run, with its recorded call; None if none has."""
        while self._ready and self._ready[0][1] not in self.open:
            heapq.heappop(self._ready)
        first = [self.calls[number] for _, number in self._ready[:1]]
        found = [(call, call.recorded) for call in first if call.recorded]
        self._listeners = {number: call for number, call in self._listeners.items() if number in self.open}
        for call in self._listeners.values():
            if events := self.events.get((call.target, key_of(call))):
                found.append((call, events[0]))
        return min(found, key=lambda pair: pair[1].order, default=None)

    def _deliver(self, call: PlayedCall, recorded: RecordedCall) -> None:
        step = recorded.last
        if step.is_lost:
            raise CannotMove(f"The outcome of {recorded.target} has been deleted")
        if call.kind == RecordedStep.EVENT:
            self.events[call.target, key_of(call)].popleft()
            call.recorded = recorded
        outcome = self.end(call.open, step.outcome.kind)
        outcome.CopyFrom(_addressed(step.outcome, call.open.step))
        if recorded in self.script.skipped:
            outcome.kind = OperationOutcome.SKIPPED
        self._now_ms = max(self._now_ms, min(call.open.due_ms, self.script.request.now_ms))
        self._react(step_key_of(step), recorded, self.script.record.reaction_to_outcome(step))

    def _enter_present(self) -> None:
        """Prepares the state for the real run, after the last recorded outcome.

        It delivers the events that the new code has not read, restarts the timers whose expiry has failed the run, and
        lets paused handlers continue.
        """
        nodes = self.program.facts["nodes"]
        waits = {node["target"]: name for name, node in nodes.items() if node["kind"] in (HANDLE, "receive")}
        for event in self.unread:
            if event.target not in waits or event.last.is_lost:
                continue
            step = BranchStep(operation=_NO_OPERATION, node_name=waits[event.target])
            self.inbox.append(_addressed(event.last.outcome, step))
        for call in self.pending_calls:
            if call.kind == RecordedStep.TIMER and call.recorded in self._withheld:
                self.end(call.open, OperationOutcome.OUTDATED, thread_run_number=-1)
        self._react(_NOWHERE, None, None, resumes=True)

    @property
    def unread(self) -> list[RecordedCall]:
        """The recorded events that nothing has waited for."""
        return sorted((event for events in self.events.values() for event in events), key=lambda event: event.order)

    @property
    def pending_calls(self) -> list[PlayedCall]:
        """The calls for which the run waits."""
        return [] if self.has_ended else [self.calls[number] for number in self.open]

    # ---- corrections

    def _is_for_retry(self, index: int, arrival: float) -> bool:
        replay = self.script.request.migration.replay
        is_last = arrival == math.inf and replay.is_rerun
        return is_last or self.script.record.is_for_retry(self.script.record.corrections[index])

    def _is_correction_due(self, upcoming: RecordedCall | None) -> bool:
        record = self.script.record
        index, arrival = self._corrections[0]
        if upcoming is None:
            return True
        if self._is_for_retry(index, arrival):
            correction = record.corrections[index]
            return upcoming.last.ended_ms > correction.began_ms or upcoming.last.arrival > correction.arrival
        reaction = record.reaction_to_outcome(upcoming.last)
        return reaction is None or reaction.arrival >= arrival

    def _correct(self) -> None:
        """Applies the next correction.

        A correction that was meant for a retry must take effect before the arguments of that call are computed. It is
        therefore backdated to the latest moment in which the workflow function ran, and MustBackdate is raised.
        """
        index, arrival = self._corrections.popleft()
        (variable,) = self.script.record.corrections[index].inputs
        if index in self.backdated or variable.name not in self.program.plan.variables:
            return
        for moment in reversed(self.moments) if self._is_for_retry(index, arrival) else ():
            if moment.assignments is not None and moment.step_key != _NOWHERE:
                self.backdated[index] = moment
                raise MustBackdate
            if variable.name in moment.written:
                break
        if not self.has_ended:
            self.written.append(_as_correction(variable))
            self._react(_NOWHERE, None, None, is_immediate=True)

    def correct_failure(self) -> None:
        """Applies the corrections with which an earlier rescue has got past the failure of this play."""
        while self._corrections and self._corrections[0][1] != math.inf and self._is_correction_due(self._following()):
            self._correct()

    def _following(self) -> RecordedCall | None:
        return next(iter(self.matcher.unused), None)

    # ---- one moment

    def _react(
        self,
        step_key: StepKey,
        recorded: RecordedCall | None,
        reaction: RecordedStep | None,
        *,
        is_immediate: bool = False,
        resumes: bool = False,
    ) -> None:
        """Executes one activation as a new moment, and matches the calls that it makes.

        The activation gets the time of `reaction`, with which the real run has reacted to the same outcome. With
        `is_immediate`, it continues the latest moment instead. With `resumes`, paused handlers run again.
        """
        request = self.script.request
        if not (is_immediate and self.moments):
            self._now_ms = max(self._now_ms, request.now_ms if reaction is None else reaction.began_ms)
            self.moments.append(Moment(step_key, recorded, reaction, len(self._all_changes)))
        moment = self.moments[-1]
        fields: dict[str, Any] = {"key": request.key, "pausable": OPERATIONS_MAX if self.is_new else 0}
        fields["starter"] = request.starter
        fields["signed_values"], fields["overridden_values"] = request.signed_values, request.overridden_values
        fields["awaits_threads"] = request.awaits_threads
        fields["scheduled"] = request.scheduled if request.HasField("scheduled") else None
        fields["paused_branches"] = () if resumes else self.last_state.notes.get("paused", ())
        corrected = {}
        for index, earlier in self.backdated.items():
            (variable,) = self.script.record.corrections[index].inputs
            if earlier.step_key == step_key and variable.name in self.program.plan.variables:
                self.written.append(_as_correction(variable))
                corrected[variable.name] = canonical(variable.value)
                fields["assignments"] = earlier.assignments
        result = self.activate(self._now_ms, **fields)
        for variable in result.variables:
            moment.written[variable.name] = signed_text(variable, request.migration.replay)
            if moment.is_past and variable.name in corrected and canonical(variable.value) != corrected[variable.name]:
                self.overwritten.append(variable.name)
        if self.is_new:
            self.results.append(ActivationResult(tape=result.tape, call_trace=result.call_trace))
            self.paused_messages |= {failure.event: failure.message for failure in result.handler_failures}
        elif self.script.original is None and result.HasField("change"):
            self._all_changes.append(copy.copy(result.change))  # a part would keep its whole message alive
        self._match(moment)

    def state_before(self, moment: Moment) -> RunState:
        """Returns an earlier state of the play of the old code. Raises DamagedRows."""
        changes = self._all_changes[: moment.earlier_changes]
        whole = max(index for index, change in enumerate(changes) if not change.base)
        return RunState.load(self.program, changes[whole:])

    def execute(self, request: ActivationRequest) -> ActivationResult:
        """Also keeps an ended workflow's state in `last_state`, and repeats recorded values for a second attempt."""
        holds = NO_HOLDS
        draws = self.moments[-1].draws
        while True:
            state = self.last_state = self.state
            self._state = None
            self.moments[-1].draws = draws.copy()
            playing.player = self
            try:
                result = run_to_end(activate_in_stages(state, request, False, holds=holds))
            except MustHold as must:
                holds = must.holds
                continue
            finally:
                playing.player = None
            self._state = state if result.HasField("change") else None
            return result

    def draw(self, kind: str, fresh: Number) -> Number:
        """See `Player`."""
        moment = self.moments[-1]
        index = moment.draws[kind]
        moment.draws[kind] += 1
        recorded = self.script.record.recorded_values.get((moment.step_key, kind), ())
        if index < len(recorded):
            return cast(Number, recorded[index])  # type: ignore[redundant-cast]  # only for float
        if kind == TIME or moment.step_key == _NOWHERE:
            return fresh
        self.has_invented |= moment.is_past
        invented = self.script.invented.setdefault((moment.step_key, kind), [])
        if index - len(recorded) == len(invented):
            invented.append(fresh)
        return cast(Number, invented[index - len(recorded)])  # type: ignore[redundant-cast]

    def on_reacted(self) -> None:
        """See `Player`."""
        index = len(self.moments) - 1
        if MAIN_BRANCH in scope.moved:
            self.moments[-1].assignments = dict(scope.assignments)
        for error in scope.raised.values():
            for cause in related(error, set()):
                self._raised.setdefault(id(cause), (index, cause))
        for task in scope.moved.values():
            if isinstance(task, Task) and task.event and task.state == FINISHED and task.error is not None:
                self.handler_errors[task.event] = index, task.error
                is_held = task.event in self.script.request.migration.replay.held_events
                if not self.is_new and (is_held or self.moments[-1].is_past):  # the real run has continued
                    scope.loop.set_neglected(task, False)

    def moment_of(self, error: BaseException | None) -> int:
        """Returns the first moment that has raised an exception or one of its causes; by default the last moment."""
        known = (self._raised[id(cause)][0] for cause in related(error, set()) if id(cause) in self._raised)
        return min(known, default=max(len(self.moments) - 1, 0))

    def on_begun(self, call: OpenCall) -> None:
        """See `MemoryRun`."""
        self._begun.append(call)

    def on_stopping(self, call: OpenCall) -> None:
        """See `MemoryRun`."""
        self._expect(self.calls[call.step.operation])

    def _match(self, moment: Moment) -> None:
        """Finds the recorded calls for the calls that have just begun, and schedules their outcomes.

        A call that the new code adds before the wrong moment lies in the run's past. If it has no result, it is
        *omitted*: it ends at once without being executed.
        """
        calls = [self._described(call) for call in self._begun]
        self._begun.clear()
        moment.calls += calls
        original = self._originals.get(moment.step_key) if self.is_new else None
        self.find_recorded([call for call in calls if call.kind != RecordedStep.EVENT], original)
        is_confirmed = self.is_new and moment.step_key in self.script.confirmed
        # The old code has begun and cancelled these within one activation, so that the server has never seen them.
        unrecorded = {(call.target, call.digest) for call in original.calls if not call.recorded} if original else ()
        for call in calls:
            self.calls[call.open.step.operation] = call
            is_added = is_confirmed and call.recorded is None and (call.target, call.digest) not in unrecorded
            if is_added and len(self.omitted) < _OMITTED_MAX and self._has_no_result(call):
                self._omissible.append(call)
            else:
                self._expect(call)

    def find_recorded(self, calls: list[PlayedCall], original: Moment | None) -> None:
        """Sets what is `recorded` for the calls of a moment. `original` is the same moment of the old code."""
        self.matcher.match(calls, original.calls if original else (), self.script.request.migration.nodes)
        if self.script.is_lenient and not self.is_new:
            self.matcher.match_by_target(calls)
        tasks = self.last_state.loop.tasks
        for call in calls:
            if (call.differs or call.recorded is None) and call.open.step.branch in tasks:
                call.is_in_loop = is_iterating(tasks[call.open.step.branch])

    def _described(self, call: OpenCall) -> PlayedCall:
        loop = self.last_state.loop
        target = loop.operations[call.step.operation].target
        called = target if isinstance(target, Definition) else None
        names = [name for _, _, name, *_ in called.parameters] if called else []
        if call.target in self.program.facts["external"]:  # its declaration may have other names than its TaskDef
            recorded = self.script.record.input_names.get(call.target, [])
            names[: len(recorded)] = recorded
        arguments = arguments_of(call.node, names)
        if call.node.HasField("sleep"):
            seconds = VariableValue(double=round(max(call.due_ms - self._now_ms, 0) / 1000, 2))
            arguments = [ActivationVariable(name="seconds", value=seconds)]
        task = loop.tasks.get(call.step.branch)
        return PlayedCall(call, arguments, len(self.moments) - 1, task is not None and is_in_handler(task), called)

    def _has_no_result(self, call: PlayedCall) -> bool:
        called = self.last_state.loop.operations[call.open.step.operation].target
        if call.kind in (RecordedStep.TASK, RecordedStep.CHILD):
            return called.result in (None, type(None))
        return call.kind == RecordedStep.MESSAGE or call.open.kind == "sleep"

    def _expect(self, call: PlayedCall) -> None:
        """Schedules the recorded outcome of a call for its turn, if the workflow may get that outcome."""
        number = call.open.step.operation
        recorded = call.recorded
        if call.kind == RecordedStep.EVENT:
            self._listeners[number] = call
        elif recorded is not None and self._gets_outcome(call, recorded):
            heapq.heappush(self._ready, (recorded.order, number))
        elif call.open.is_stopping:
            self._stopped.append(call)

    def _gets_outcome(self, call: PlayedCall, recorded: RecordedCall) -> bool:
        if not recorded.has_ended or recorded in self._withheld:
            return False
        if recorded.is_cancelled:
            return call.open.is_stopping
        # The outcome of an adopted step arrives after the rescue, which decides on its order and on its retry.
        return call.open.is_stopping or not can_adopt(call, recorded)


def is_iterating(task: Task) -> bool:
    """Returns whether a branch waits inside a loop over items."""
    cells = [cell for frame in frames_of(task) for cell in frame.cells().values()]
    return any(isinstance(value, (Iterator, AsyncIterator)) for value in gc.get_referents(*cells))


def can_adopt(call: PlayedCall, recorded: RecordedCall) -> bool:
    """Returns whether a played call can take over the thread that still waits at a recorded step.

    The thread of the main branch can serve only the main branch, and other threads only other branches.
    """
    branch = recorded.last.outcome.branch
    return recorded.last.is_open and branch != 0 and (branch == MAIN_BRANCH) == (call.open.step.branch == MAIN_BRANCH)


def key_of(call: PlayedCall) -> str:
    """Returns the correlation key with which a call waits for an event."""
    return value_of(call.open.node.external_event.correlation_key).str


def _addressed(recorded: OperationOutcome, step: BranchStep) -> OperationOutcome:
    outcome = copy.copy(recorded)
    outcome.branch = step.branch
    outcome.operation = step.operation
    outcome.node_name = step.node_name
    outcome.follows_shortcuts = False
    outcome.successor = 0
    return outcome


def _as_correction(variable: ActivationVariable) -> ActivationVariable:
    correction = copy.copy(variable)
    correction.is_corrected = True
    return correction
