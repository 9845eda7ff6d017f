"""Chooses where the new code begins, and whether the operator must confirm what follows (03/E-3003, E-3004).

1. The *old* code is played from the input, or else from the earliest stored state from which it makes the recorded
   calls again. That proves that the record explains the run, and shows which moment has gone wrong.
2. The *early* play executes the new code from there, so a fix takes effect wherever it is.
3. If that changes the past, the *late* play switches to the new code only after the changed steps. If both
   arrive at the same values, the edit is unrelated to what remains. Otherwise only the operator can decide.
"""

from __future__ import annotations

import bisect
import contextlib
import gc
import json
import math
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace

from littlehorse.connection.admin.workflow_activation_pb2 import RecordedStep, StateChange
from littlehorse.durable.activation.failures import failure_data
from littlehorse.durable.activation.rendering import rendered
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.format.nodes import DEADLINE, HANDLE
from littlehorse.durable.memory.calls import is_masked, value_of
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.migration.versions import Version, is_hidden
from littlehorse.durable.replay.matching import PlayedCall
from littlehorse.durable.replay.play import Moment, MustBackdate, Play, Script, can_adopt
from littlehorse.durable.replay.record import WORK, Place, RecordedCall
from littlehorse.model import Node

_REPLAYED_NODE_RUNS_MAX = 20_000
"""How far a play begins before the failure, if a stored state allows that. All plays share one activation's time."""

_REPETITIONS_MAX = 32
"""How often a play is repeated because it has found a further failure that was skipped or must be retried."""


@dataclass
class Verdict:
    """The play with which a run would continue."""

    play: Play
    doubts: list[str] = field(default_factory=list)
    """What the operator must confirm, as sentences."""
    notes: list[str] = field(default_factory=list)


def decide(common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> Verdict:
    """Returns how a run continues with the new code. Raises CannotMove."""
    refusals = []
    verdict = None
    for search in _searches(common, read_state):
        try:
            verdict = search.verdict()
            break
        except CannotMove as refusal:
            refusals.append(refusal)
    if (verdict is None or verdict.doubts) and common.request.paused_branches:
        # The run has gone on without its paused handlers, so they may just as well continue now.
        with contextlib.suppress(CannotMove):
            latest = _Search(common, common.record.activations[-1], read_state)
            if latest.is_faithful and not (resumed := latest.verdict()).doubts:
                return resumed
    if verdict is None:
        raise refusals[0] if refusals else CannotMove("It has neither its input nor a state from before the failure")
    return verdict


def _searches(common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> Iterator[_Search]:
    """Yields the beginnings from which the old code repeats the record, and then the others, the latest first."""
    others = []
    for start in _starts(common):
        try:
            search = _Search(common, start, read_state)
        except CannotMove:  # the record cannot be played from this state, and the next one may do
            continue
        if search.is_faithful:
            yield search
        else:
            others.append(search)
    yield from sorted(others, key=lambda search: -search.script.start.arrival if search.script.start else 0)


def _starts(common: Script) -> list[RecordedStep | None]:
    """Returns the input and some stored states, the earliest first. The states are denser towards the failure."""
    record = common.record
    restorable_from = common.request.migration.replay.restorable_from
    moved_at = max((step.arrival for step in record.activations if step.is_migration), default=0)
    end = max((step.arrival + 1 for step in record.activations), default=0)
    failed_at = min((call.first.arrival for call in record.causes), default=end)
    states = [step for step in record.activations if max(moved_at, restorable_from) <= step.arrival < failed_at]
    first = bisect.bisect_left(states, failed_at - _REPLAYED_NODE_RUNS_MAX, key=lambda step: step.arrival)
    states = states[max(0, min(first, len(states) - 2)) :]
    chosen: list[RecordedStep | None] = [states[index] for index in sorted(_backwards(len(states) - 1, 0))]
    if record.inputs is None or restorable_from:
        return chosen
    return [*chosen, None] if moved_at or first else [None, *chosen]


def _backwards(last: int, first: int) -> list[int]:
    """Returns numbers from the last to the first, in growing steps."""
    numbers = {max(first, last - distance) for distance in (0, 1, 2, 3, *(4 << power for power in range(16)))}
    return sorted(numbers, reverse=True) if first <= last else []


class _Search:
    """The plays from one beginning. Raises CannotMove."""

    def __init__(
        self, common: Script, start: RecordedStep | None, read_state: Callable[[RecordedStep], Sequence[StateChange]]
    ) -> None:
        changes = () if start is None else read_state(start)
        self.script = replace(common, start=start, changes=changes, withheld=set(), skipped=set(), invented={})
        self._record = common.record
        self._replay = common.request.migration.replay
        original = self._original = self._play_old_code()
        self.script.original = original
        self._withhold_causes()
        self._wrong = self._wrong_moment()
        """The first moment that has raised the error or computed a failed call."""
        if self._wrong < 0:
            raise CannotMove("It has no stored state from before the failed call")
        unexplained = [call for call in original.matcher.unused if call.has_effect or call in self._record.causes]
        self.is_faithful = not (unexplained or original.has_invented)
        settled = original.moments[: self._wrong]
        self.script.settled = {moment.place for moment in settled}
        self._settled_calls = {call.recorded for moment in settled for call in moment.calls}
        self._settled_calls |= {moment.recorded for moment in original.moments[: self._wrong + 1]}
        self._settled_calls.discard(None)

    def _played(self, switch: float) -> Play:
        backdated: dict[int, Moment] = {}
        while True:
            play = Play(self.script, switch, backdated)
            with contextlib.suppress(MustBackdate):
                play.run()
                play.correct_failure()
                return play

    def _play_old_code(self) -> Play:
        """A failure that would have ended the run, although that has gone on, was skipped."""
        for _ in range(_REPETITIONS_MAX):
            play = self._played(math.inf)
            fatal = {call for call in _fatal_calls(play) if call.error} - self._record.causes - self.script.skipped
            skipped = {call for call in fatal if call.last.arrival <= self._record.rescued_at}
            if not skipped:
                break
            self.script.skipped |= skipped
        return play

    def _withhold_causes(self) -> None:
        original = self._original
        causes = self._record.causes | _fatal_calls(original)
        for event, (_, error) in original.handler_errors.items():
            if event in self._replay.held_events:
                causes |= _recorded(original, failure_data(error)[1])
        timeouts = {call.recorded for call in original.calls.values() if call.open.kind == DEADLINE}
        wrapping = {call for call in causes if call.last.wraps_error}
        self._withhold({call for call in causes if call.error or call in timeouts} | wrapping)

    def _withhold(self, causes: set[RecordedCall]) -> None:
        """Also withholds the errors that the same outage has caused in other branches at the same time."""
        causes = causes - self.script.skipped
        since: dict[tuple[str, str | None], int] = {}
        for cause in sorted(causes, key=lambda call: call.last.arrival):
            since.setdefault((cause.last.outcome.node_name, cause.error), cause.last.ended_ms)
        branches = {cause.last.outcome.branch for cause in causes} - {0}
        for call in self._record.calls:
            first_ms = since.get((call.last.outcome.node_name, call.error), math.inf)
            if call.error and call.last.ended_ms >= first_ms and call.last.outcome.branch not in branches:
                causes.add(call)
        self.script.withheld |= causes - self.script.skipped

    def _wrong_moment(self) -> int:
        original = self._original
        failed = [call for call in original.calls.values() if call.recorded in self.script.withheld]
        unrecorded = [call for call in original.live if call.recorded is None]
        moments = [call.moment for call in (*failed, *unrecorded) if call.kind in WORK]
        errors = [error for event, (_, error) in original.handler_errors.items() if event in self._replay.held_events]
        moments += map(original.moment_of, errors)
        if original.has_ended or self._replay.is_rerun:
            main = original.last_state.loop.main
            moments.append(original.moment_of(main.error if main else None))
        return min(moments, default=len(original.moments))

    def _play_new_code(self, switch: int) -> Play:
        """Returns a play that does not fail. Further recorded failures that would end it are retried as well."""
        for _ in range(_REPETITIONS_MAX):
            play = self._played(switch)
            fatal = _fatal_calls(play) | _recorded(play, [outcome.operation for outcome in play.postponed])
            further = {call for call in fatal if call.error or _is_unreadable(play, call)}
            if not further - self.script.withheld - self.script.skipped:
                break
            self._withhold(further)
        if play.failure is not None or play.postponed:
            raise CannotMove(f"It would fail again: {_failure_text(play)}")
        held = self._replay.held_events
        if held and not self._original.has_ended and all(event in play.paused_messages for event in held):
            raise CannotMove(f"Its handler would fail again: {play.paused_messages[held[0]]}")
        return play

    def _play_late(self, first: int) -> Play | None:
        """Returns a play that switches at the `first` moment, or else at a later one up to the wrong one."""
        for switch in reversed(_backwards(self._wrong, first)):
            with contextlib.suppress(CannotMove):  # the caller has the early play, or the reason why there is none
                return self._play_new_code(switch)
        return None

    def verdict(self) -> Verdict:
        """Returns how the run would continue from this beginning."""
        # An operator may have sent the event of a handler again that has ended with an error.
        errors = self._original.handler_errors.items()
        given_up = max(
            (moment + 1 for event, (moment, _) in errors if event not in self._replay.held_events), default=0
        )
        first = min(given_up, self._wrong)
        try:
            verdict = self._with_past_checked(self._play_new_code(first))
        except CannotMove as refusal:
            if (late := self._play_late(first + 1)) is None:
                raise
            verdict = Verdict(late, notes=[f"The new code cannot be executed from the beginning. {refusal}."])
        moved_at = max((step.arrival for step in self._record.activations if step.is_migration), default=0)
        is_unknown = self.script.start is None and any(it.last.arrival < moved_at for it in self._handled_events())
        if given_up > self._wrong or (is_unknown and self._replay.has_given_up_handlers):
            verdict.doubts.append("The new code may handle an event whose failed handler had been given up.")
        if self.script.start is not None or verdict.play.switch:
            verdict.notes.append(f"Values that were computed {_before(verdict.play)} stay as they are.")
        verdict.doubts += self._doubts(verdict.play)
        return verdict

    def _handled_events(self) -> list[RecordedCall]:
        """Returns the events that a long-lived run accumulates: those of handlers, and repeated ones."""
        handled = {call.target for call in self._original.calls.values() if call.open.kind == HANDLE}
        events = [call for call in self._record.calls if call.kind == RecordedStep.EVENT and call.has_answer]
        counts = Counter(event.target for event in events)
        return [event for event in events if event.target in handled or counts[event.target] > 1]

    def _with_past_checked(self, early: Play) -> Verdict:
        """Accepts a play that changes the past only if that changes nothing of what remains."""
        changed = [call.recorded for call in early.calls.values() if call.differs]
        missed = [call for call in (*early.matcher.unused, *early.unread) if call.has_answer or call.has_effect]
        past = [call for call in (*changed, *missed) if call is not None and call in self._settled_calls]
        events = set(self._handled_events())
        settled = (moment for moment in early.moments if moment.place in self.script.settled)
        accumulated = {name for moment in settled if moment.recorded in events for name in moment.written}
        if not (past or early.omitted or accumulated):
            return Verdict(early)
        places = {early.moments[call.moment].place for call in early.omitted}
        late = self._play_late(self._moment_after({*past, *(events if accumulated else ())}, places))
        names = None if late is None else _differing_values(early, late)
        if past or early.omitted:
            if names is not None and not names:
                return Verdict(early)
            is_stuck = late is not None and missed and _targets(early) != _targets(late)
            steps = _listed([call.target for call in past] + [call.target for call in early.omitted])
            doubt = f"The new code differs at {steps}, which the run has passed"
            if is_stuck and late is not None:
                return Verdict(late, [f"{doubt}, so a fix in that part cannot take effect."])
            return Verdict(early, [f"{doubt}, and has other values for {_listed(names)}." if names else f"{doubt}."])
        recomputed = {
            early.program.plan.variables[name].name for name in accumulated & early.program.plan.variables.keys()
        }
        recomputed = recomputed if names is None else recomputed.intersection(names)
        doubt = f"The new code computes {_listed(sorted(recomputed))} again from events that the run has handled."
        return Verdict(early, [doubt] if recomputed else [])

    def _moment_after(self, calls: Collection[RecordedCall], places: Collection[Place]) -> int:
        """Returns the first moment of the old code that follows these calls and moments, or else the wrong one."""
        after = 0
        for index, moment in enumerate(self._original.moments):
            has_call = any(call.recorded in calls for call in moment.calls)
            is_event = moment.recorded is not None and moment.recorded.kind == RecordedStep.EVENT
            if has_call or moment.place in places or (is_event and moment.recorded in calls):
                after = index + 1
        return min(after, self._wrong)

    def _doubts(self, play: Play) -> Iterator[str]:
        """Yields what the operator must confirm about the work since the moment that has gone wrong."""
        live = play.live
        for call in live:
            if call.recorded is not None and call.recorded.last.is_running and not can_adopt(call, call.recorded):
                raise CannotMove(f"A worker still executes {call.target}. Try again when that has ended")
        unmatched = [call for call, _ in unmatched_work(play) if call not in self._settled_calls or not call.has_ended]
        if unmatched:
            steps = _listed([call.target for call in unmatched])
            yield f"The run has begun {steps}, which the new code would not have done in this way or at this point."
        for name in play.overwritten:
            yield f"The new code changes {name} after its correction."
        retried = {call.recorded for call in live if not call.differs}
        changed = [call.target for call in self.script.withheld - retried if call.kind in WORK]
        if (changed or self._replay.is_rerun) and not (self.is_faithful and self._draws_alike(play)):
            yield (
                f"The arguments of {_listed(changed) or 'the next step'} may depend on a clock, a random value or a "
                "setting that was not recorded, so the next call may repeat its effect under another identity."
            )

    def _draws_alike(self, play: Play) -> bool:
        """Returns False if the new code may have got a recorded value in another place than the old code."""
        before = {moment.place: moment.draws for moment in self._original.moments if moment.is_past}
        draws = ((moment.draws, before.get(moment.place, Counter())) for moment in play.moments)
        return all(new[kind] == count for new, old in draws for kind, count in old.items())


def unmatched_work(play: Play) -> list[tuple[RecordedCall, PlayedCall | None]]:
    """Returns the work that the code has not asked for as it was done, with the call that it has made instead."""
    found: list[tuple[RecordedCall, PlayedCall | None]] = [(call, None) for call in play.matcher.unused]
    live = set(play.live)
    for call in play.calls.values():
        if (recorded := call.recorded) is None:
            continue
        is_abandoned = not recorded.has_ended and not (call in live and can_continue(call, recorded))
        if call.differs or is_abandoned or (call in live and recorded.last.is_final):
            found.append((recorded, call if call.differs else None))
    return sorted((pair for pair in found if pair[0].has_effect), key=lambda pair: pair[0].first.arrival)


def can_continue(call: PlayedCall, recorded: RecordedCall) -> bool:
    """Returns whether the work of an open step goes on for a call. Any branch can wait for a child run."""
    return can_adopt(call, recorded) or recorded.kind == RecordedStep.CHILD


def _recorded(play: Play, operations: Sequence[int]) -> set[RecordedCall]:
    calls = (play.calls[number].recorded for number in operations if number in play.calls)
    return {call for call in calls if call is not None}


def _fatal_calls(play: Play) -> set[RecordedCall]:
    failure = play.failure
    return set() if failure is None else _recorded(play, [*failure.operations, *failure.further_operations])


def _is_unreadable(play: Play, call: RecordedCall) -> bool:
    """Returns whether a result or an event has failed the run, and also fails the new code (03/E-1352, E-1373)."""
    return call in play.script.record.causes and call.last.outcome.kind == call.last.outcome.FINISHED


def _failure_text(play: Play) -> str:
    if play.failure is None:
        return "a recorded failure would end it"
    content = Node.FromString(play.failure.arguments).exit.failure_def.content
    failure = json.loads(value_of(content).json_obj)
    name = "".join(failure["classes"][:1]).rpartition(".")[2]
    return ": ".join(filter(None, (name, "*****" if is_masked(content) else failure["text"][:500])))


def _targets(play: Play) -> list[str]:
    return sorted(call.target for call in play.live)


def _listed(names: Sequence[str] | None) -> str:
    counted = [name if count == 1 else f"{name} ({count} times)" for name, count in Counter(names).items()]
    return ", ".join(counted[:8]) + (" and others" if counted[8:] else "")


def _before(play: Play) -> str:
    first = next((moment.recorded for moment in play.moments[int(play.switch) :] if moment.recorded), None)
    return "so far" if first is None else f"before the end of {first.target}"


def _differing_values(early: Play, late: Play) -> list[str]:
    """Names the variables and the next calls in which two plays differ."""
    version = Version(early.program.bundle)
    one, other = (Counter(_values(play, version)) for play in (early, late))
    return sorted({name for name, _ in (one - other) + (other - one)})


def _values(play: Play, version: Version) -> Iterator[tuple[str, bytes]]:
    """Yields what decides the future of a run: its next calls, and the variables that its code may still read."""
    if play.last_step is not None:
        yield "the result", play.last_step.arguments
    for call in play.live:
        yield f"the call of {call.target}", call.digest if call.kind in WORK and not call.keeps_work else b""
    for task in play.last_state.loop.tasks.values():
        for frame in filter(play.program.is_in_own_code, frames_of(task)):
            site = version.functions[play.program.code_number(frame.step.__code__) or 0].site_at(frame.pc)
            for name, cell in frame.cells().items():
                if site is not None and name in site.readable:
                    yield (
                        "an expression" if is_hidden(name) else name,
                        rendered(gc.get_referents(cell)).SerializeToString(),
                    )
