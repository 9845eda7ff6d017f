"""Chooses where the new code begins, and whether the operator must confirm what follows (03/E-3003, E-3004).

The new code should begin as early as possible, because the bug may lie long before the failure. But it may also contain
unrelated edits to steps that the run has already executed, and these steps cannot be changed any more. Several plays
tell the two cases apart. A *play* is one execution of code against the run's record. It consists of *moments*, each of
which is the reaction to one outcome, and the *wrong moment* is the first that has raised the error or computed a failed
call. (`__init__.py` defines the other terms.) The plays are:

1. The *old* code is played from the input, or else from the earliest stored state from which it makes the recorded
   calls again and arrives at the stored values. That proves that the record explains the run, and finds the wrong
   moment.
2. The *early* play executes the new code from the same beginning, so a fix takes effect wherever it is.
3. If the early play differs from the record before the wrong moment, a *late* play switches to the new code only after
   the differing steps. If both plays arrive at the same values, the edit does not affect the rest of the run. Otherwise
   only the operator can decide.
4. If these plays have begun with a stored state, further plays from the input show whether the fix lies before that
   state.

`decide` calls `_choose_verdict`, which tries one *beginning* (the input or a stored state) after another. A `_Search`
makes plays 1 to 3 from one beginning, and `_with_earlier_fix` adds step 4. Wherever a beginning is a parameter, None
stands for the input.
"""

from __future__ import annotations

import bisect
import contextlib
import itertools
import json
import math
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace

from littlehorse._connection.admin.workflow_activation_pb2 import RecordedStep, StateChange
from littlehorse.durable.activation.failures import failure_data
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.format.nodes import DEADLINE, HANDLE
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.memory.calls import is_masked, value_of
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.replay.arguments import canonical, defaults_of
from littlehorse.durable.replay.items import require_certain_items
from littlehorse.durable.replay.matching import PlayedCall
from littlehorse.durable.replay.play import Moment, MustBackdate, Play, Script, can_adopt
from littlehorse.durable.replay.record import WORK, RecordedCall, StepKey
from littlehorse.durable.replay.values import changed_signed_variables, differing_names, values_of_play, values_of_state
from littlehorse.durable.state.loading import DamagedRows
from littlehorse.model import Node
from littlehorse.worker.calling.activations import CannotExecute

_REPLAYED_NODE_RUNS_MAX = 20_000
"""Number of NodeRuns that a play may begin before the failure, if a stored state allows that choice. All plays must fit
into the time of one activation."""

_REPETITIONS_MAX = 32
"""How often a play is repeated because it has found a further failure that was skipped or must be retried."""


@dataclass
class Verdict:
    """The play from whose end a run would continue, with the doubts and notes for the operator."""

    play: Play
    doubts: list[str] = field(default_factory=list)
    """What the operator must confirm, as sentences."""
    notes: list[str] = field(default_factory=list)


class _FailsAgain(CannotMove):
    """The refusal for new code that fails too.

    `changed` has the calls that it has made with other arguments, but that have got their recorded errors. Retrying
    these calls may avoid the failure.
    """

    def __init__(self, play: Play) -> None:
        super().__init__(f"It would fail again: {_failure_text(play)}")
        self.changed = _outdated_failures(play)


def _outdated_failures(play: Play) -> set[RecordedCall]:
    """Returns the calls whose errors a play has got, although it has made them with other arguments."""
    counterparts = (call.recorded for call in play.calls.values() if call.differs and call.recorded)
    return {call for call in counterparts if call.error} - play.script.withheld - play.script.skipped


def decide(common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> Verdict:
    """Returns how a run continues with the new code. Raises CannotMove.

    A workflow may catch the error of a call, and fail only later. If the fix changes the arguments of that call, its
    recorded error is outdated, so a second verdict is tried in which the call is retried as well.
    """
    is_rerun = common.request.migration.replay.is_rerun
    try:
        verdict = _choose_verdict(common, read_state)
    except _FailsAgain as refusal:
        if not refusal.changed or is_rerun:
            raise
        # The workflow has collected these errors, and has failed only later.
        verdict = _choose_verdict(replace(common, collected=refusal.changed), read_state)
    outdated = _outdated_failures(verdict.play)
    # The verdict retries no call, but depends on outdated errors. Retrying their calls is better if it raises no doubt.
    if outdated and not (is_rerun or verdict.play.script.withheld):
        with contextlib.suppress(CannotMove):  # the first verdict stands, with the note below
            retrying = _choose_verdict(replace(common, collected=outdated), read_state)
            verdict = verdict if retrying.doubts else retrying
    if verdict.doubts:  # otherwise the old code arrives at the same values, whichever calls have changed
        require_certain_items(verdict.play)
    if kept := sorted(call.target for call in _outdated_failures(verdict.play)):
        verdict.notes.append(f"The caught error of {_listed(kept)} stays, although the new code has other arguments.")
    verdict.doubts += _doubts_about_defaults(common)
    if signed := changed_signed_variables(verdict.play):
        verdict.doubts.append(f"The new code changes {_listed(signed)}, which a signed form covers.")
    return verdict


def _doubts_about_defaults(script: Script) -> Iterator[str]:
    """Yields the inputs with an outdated default. The record does not show whether the start has omitted them."""
    corrected = {variable.name for step in script.record.corrections for variable in step.inputs}
    inputs = {given.name: given for given in script.record.inputs or () if given.name not in corrected}
    old = defaults_of(script.old.signature, inputs)
    for name, default in defaults_of(script.new.signature, old).items():
        # The answer must not depend on a masked value.
        if default != old[name] and (inputs[name].is_masked or canonical(inputs[name].value) == old[name]):
            yield f"The default of {name} has changed, but the run keeps its value unless you correct that variable."


def _choose_verdict(common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> Verdict:
    """Returns the verdict from the first beginning that yields one. Raises CannotMove if none does."""
    refusals = []
    verdict = None
    for search in _searches(common, read_state):
        try:
            verdict = _with_earlier_fix(search, common, read_state)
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


def _with_earlier_fix(
    search: _Search, common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]
) -> Verdict:
    """Returns the verdict of a search, unless the fix changes a value from before the search's first state.

    In that case, the verdict comes from a second search that begins with the input (03/E-3008). There is no second
    search if the first has begun with the input, if the run is too long, or if the record lacks the input.
    """
    verdict = search.verdict()
    start = search.script.start
    if start is None or start.arrival > _REPLAYED_NODE_RUNS_MAX or None not in _starts(common):
        return verdict
    try:
        return _Search(replace(common, is_lenient=True), None, read_state).revised(verdict)
    except CannotMove:  # the verdict has a note about the values that stay
        return verdict


def _searches(common: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> Iterator[_Search]:
    """Yields a search for each possible beginning, the most trustworthy first.

    First come the beginnings from which the old code repeats the record. The other beginnings follow, the latest first.
    """
    others = []
    starts = _starts(common)
    for start in starts:
        try:
            search = _Search(common, start, read_state)
        except CannotMove:  # the record cannot be played from this state, and the next one may do
            continue
        missed = search.missed_state() if search.is_faithful else None
        if search.is_faithful and missed is None:
            yield search
            continue
        others.append(search)
        if missed is not None and missed not in starts:
            starts.append(missed)  # this loop will reach it
    yield from sorted(others, key=lambda search: -search.script.start.arrival if search.script.start else 0)


def _starts(common: Script) -> list[RecordedStep | None]:
    """Returns the possible beginnings: some stored states, the earliest first, and None for the input.

    More states are chosen near the failure. The input usually comes first, but last if the run was migrated or is very
    long. It is left out if the record lacks it, or lacks early corrections.
    """
    record = common.record
    restorable_from = common.request.migration.replay.restorable_from
    moved_at = record.moved_at
    end = max((step.arrival + 1 for step in record.activations), default=0)
    failed_at = min((call.first.arrival for call in record.causes), default=end)
    states = [step for step in record.activations if max(moved_at, restorable_from) <= step.arrival < failed_at]
    first = bisect.bisect_left(states, failed_at - _REPLAYED_NODE_RUNS_MAX, key=lambda step: step.arrival)
    states = states[max(0, min(first, len(states) - 2)) :]
    chosen: list[RecordedStep | None] = [states[index] for index in sorted(_backwards(len(states) - 1, 0))]
    if record.inputs is None or restorable_from:
        return chosen
    # `first` is not 0 if early states were left out because the run is very long.
    return [*chosen, None] if moved_at or first else [None, *chosen]


def _backwards(last: int, first: int) -> list[int]:
    """Returns some numbers from `last` down to `first`: a few consecutive ones, and then at doubling distances."""
    numbers = {max(first, last - distance) for distance in (0, 1, 2, 3, *(4 << power for power in range(16)))}
    return sorted(numbers, reverse=True) if first <= last else []


class _Search:
    """The plays from one beginning, which is a stored state or the input.

    Creating it plays the old code and finds the wrong moment, and may raise CannotMove. `is_faithful` then says whether
    the old code has repeated the recorded calls, with the same arguments and only recorded random values.
    """

    def __init__(
        self, common: Script, start: RecordedStep | None, read_state: Callable[[RecordedStep], Sequence[StateChange]]
    ) -> None:
        changes = () if start is None else read_state(start)
        self.script = replace(common, start=start, changes=changes, withheld=set(), skipped=set(), invented={})
        self._record = common.record
        self._read_state = read_state
        self._replay = common.request.migration.replay
        original = self._original = self._play_old_code()
        self.script.original = original
        self._withhold_causes()
        self._wrong = self._wrong_moment()
        """The first moment that has raised the error or computed a failed call."""
        if self._wrong < 0:
            raise CannotMove("It has no stored state from before the failed call")
        self._awaiting_retry = {call for call in self._record.calls if call.awaits_retry}
        failed = self._record.causes | self._awaiting_retry
        unexplained = [call for call in original.matcher.unused if call.has_effect or call in failed]
        has_other_arguments = any(call.differs and call.kind in WORK for call in original.calls.values())
        self.is_faithful = not (unexplained or original.has_invented or has_other_arguments)
        # "Confirmed" means before the wrong moment, and has nothing to do with the operator. The confirmed calls are
        # those made in these moments, and those whose outcomes have led to these moments or to the wrong moment.
        confirmed = original.moments[: self._wrong]
        self.script.confirmed = {moment.step_key for moment in confirmed}
        self._confirmed_calls = {call.recorded for moment in confirmed for call in moment.calls}
        self._confirmed_calls |= {moment.recorded for moment in original.moments[: self._wrong + 1]}
        self._confirmed_calls.discard(None)

    def missed_state(self) -> RecordedStep | None:
        """Compares the play of the old code with the last stored state before the wrong moment (03/E-3007).

        If their variables differ, the run has used something that the record lacks, such as a setting. The method then
        returns the activation of that state, which is a better beginning. Otherwise it returns None.
        """
        original = self._original
        since = max(self._record.moved_at, self.script.start.arrival if self.script.start else 0)
        for moment, following in reversed(list(itertools.pairwise(original.moments[: self._wrong + 1]))):
            activation = moment.reaction
            if activation and activation.state and activation.arrival > since and activation is not following.reaction:
                try:
                    stored = RunState.load(self.script.old, self._read_state(activation))
                    played = original.state_before(following)
                except CannotExecute, DamagedRows, Fault:  # only the input can rescue a run without a readable state
                    return None
                return None if values_of_state(stored) == values_of_state(played) else activation
        return None

    def revised(self, later: Verdict) -> Verdict:
        """Returns the verdict of this search if the fix changes a value from before the beginning of `later`.

        Otherwise it returns `later`. To isolate the effect of the fix, it compares the play of the new code with plays
        that switch to the new code only where `later` begins.
        """
        step_keys = [moment.step_key for moment in self._original.moments]
        begun = next((moment.step_key for moment in later.play.moments if moment.recorded), None)
        if begun not in step_keys:
            return later
        verdict = self.verdict()
        fixed = values_of_play(verdict.play)
        kept = values_of_play(later.play)
        if fixed == kept:
            return later
        # What varies between two equal plays is not due to the fix.
        plays = (self._play_new_code(step_keys.index(begun)) for _ in range(2))
        unfixed, repeated = map(values_of_play, plays)
        changed = sorted({name for name, _ in (unfixed & repeated) - fixed})
        if not changed:
            return later
        if unrecorded := differing_names(unfixed, kept):
            verdict.doubts.append(
                f"The fix changes {_listed(changed)}, but takes effect only if the run also gets other values for "
                f"{_listed(unrecorded)}, which depend on a setting, a random value or an earlier version."
            )
        return verdict

    def _played(self, switch: float) -> Play:
        """Returns a finished play that switches to the new code at a moment. It starts over after each MustBackdate."""
        backdated: dict[int, Moment] = {}
        while True:
            play = Play(self.script, switch, backdated)
            with contextlib.suppress(MustBackdate):
                play.run()
                play.correct_failure()
                return play

    def _play_old_code(self) -> Play:
        """Plays the old code, and finds out which failed calls earlier rescues have skipped.

        If a failure ends the play although the real run has continued after it, that call must have been skipped. The
        play is then repeated with the skip.
        """
        for _ in range(_REPETITIONS_MAX):
            play = self._played(math.inf)
            fatal = {call for call in _fatal_calls(play) if call.error} - self._record.causes - self.script.skipped
            skipped = {call for call in fatal if call.last.arrival <= self._record.rescued_at}
            if not skipped:
                break
            self.script.skipped |= skipped
        return play

    def _withhold_causes(self) -> None:
        """Withholds the failures that have ended the run or a waiting handler, so that the new code retries them."""
        original = self._original
        causes = self._record.causes | _fatal_calls(original) | self.script.collected
        for event, (_, error) in original.handler_errors.items():
            if event in self._replay.held_events:
                causes |= _recorded(original, failure_data(error)[1])
        timeouts = {call.recorded for call in original.calls.values() if call.open.kind == DEADLINE}
        wrapping = {call for call in causes if call.last.wraps_error}
        self._withhold({call for call in causes if call.error or call in timeouts} | wrapping)

    def _withhold(self, causes: set[RecordedCall]) -> None:
        """Withholds these failures, and the failures that the same outage has probably caused in other branches.

        These are errors of the same class at the same node, which have occurred no earlier than the first cause.
        """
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
        """Returns the index of the wrong moment in the play of the old code; negative if it precedes the play."""
        original = self._original
        failed = [call for call in original.calls.values() if call.recorded in self.script.withheld]
        unrecorded = [call for call in original.pending_calls if call.recorded is None]
        moments = [call.moment for call in (*failed, *unrecorded) if call.kind in WORK]
        errors = [error for event, (_, error) in original.handler_errors.items() if event in self._replay.held_events]
        moments += map(original.moment_of, errors)
        if original.has_ended or self._replay.is_rerun:
            main = original.last_state.loop.main
            moments.append(original.moment_of(main.error if main else None))
        return min(moments, default=len(original.moments))

    def _play_new_code(self, switch: int) -> Play:
        """Returns a play that switches to the new code at a moment, and does not fail. Raises CannotMove.

        If a further recorded failure would end the play, that failure is withheld too, and the play is repeated.
        """
        for _ in range(_REPETITIONS_MAX):
            play = self._played(switch)
            fatal = _fatal_calls(play) | _recorded(play, [outcome.operation for outcome in play.postponed])
            further = {call for call in fatal if call.error or _is_unreadable(play, call)}
            if not further - self.script.withheld - self.script.skipped:
                break
            self._withhold(further)
        if play.failure is not None or play.postponed:
            raise _FailsAgain(play)
        held = self._replay.held_events
        if held and not self._original.has_ended and all(event in play.paused_messages for event in held):
            raise CannotMove(f"Its handler would fail again: {play.paused_messages[held[0]]}")
        return play

    def _play_late(self, first: int) -> Play | None:
        """Returns a play that switches to the new code as early as possible, from the moment `first` to the wrong one.

        It tries only some of these moments, and returns None if the new code cannot continue from any of them.
        """
        for switch in reversed(_backwards(self._wrong, first)):
            with contextlib.suppress(CannotMove):  # the caller has the early play, or the reason why there is none
                return self._play_new_code(switch)
        return None

    def verdict(self) -> Verdict:
        """Returns how the run would continue from this beginning. Raises CannotMove.

        It uses the early play if the new code gets through it, and otherwise a late play.
        """
        # If a handler has failed and was given up, an operator may have sent its event again. The new code should
        # begin only after such handlers, or else it would handle that event twice.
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
        moved_at = self._record.moved_at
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
        """Returns the verdict for the early play, with a doubt if it changes the past in a way that matters.

        The play changes the past if, before the wrong moment, it changes, drops or adds a call, or computes variables
        again from events that the run has handled. That does not matter if a late play, which keeps the old code for
        that part, arrives at the same values. If the early play has missed recorded steps and waits at other calls than
        the late play, the verdict has the late play instead.
        """
        changed = [call.recorded for call in early.calls.values() if call.differs and call.recorded]
        changed = [call for call in changed if call.has_effect]
        missed = [call for call in (*early.matcher.unused, *early.unread) if call.has_answer or call.has_effect]
        past = [call for call in (*changed, *missed) if call in self._confirmed_calls]
        events = set(self._handled_events())
        confirmed = (moment for moment in early.moments if moment.step_key in self.script.confirmed)
        accumulated = {name for moment in confirmed if moment.recorded in events for name in moment.written}
        if not (past or early.omitted or accumulated):
            return Verdict(early)
        step_keys = {early.moments[call.moment].step_key for call in early.omitted}
        late = self._play_late(self._moment_after({*past, *(events if accumulated else ())}, step_keys))
        names = None if late is None else differing_names(values_of_play(early), values_of_play(late))
        # `names` is None if there is no late play, and empty if both plays arrive at the same values.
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

    def _moment_after(self, calls: Collection[RecordedCall], step_keys: Collection[StepKey]) -> int:
        """Returns the first moment of the old code after these calls and moments, but at most the wrong moment."""
        after = 0
        for index, moment in enumerate(self._original.moments):
            has_call = any(call.recorded in calls for call in moment.calls)
            is_event = moment.recorded is not None and moment.recorded.kind == RecordedStep.EVENT
            if has_call or moment.step_key in step_keys or (is_event and moment.recorded in calls):
                after = index + 1
        return min(after, self._wrong)

    def _doubts(self, play: Play) -> Iterator[str]:
        """Yields what the operator must confirm about the work since the moment that has gone wrong."""
        pending_calls = play.pending_calls
        for call in pending_calls:
            if call.recorded is not None and call.recorded.last.is_running and not can_adopt(call, call.recorded):
                raise CannotMove(f"A worker still executes {call.target}. Try again when that has ended")
        unmatched = [
            call for call, _ in unmatched_work(play) if call not in self._confirmed_calls or not call.has_ended
        ]
        if unmatched:
            steps = _listed([call.target for call in unmatched])
            yield f"The run has begun {steps}, which the new code would not have done in this way or at this point."
        for name in play.overwritten:
            yield f"The new code changes {name} after its correction."
        retried = {call.recorded for call in pending_calls if not call.differs}
        changed = [call.target for call in (self.script.withheld | self._awaiting_retry) - retried if call.kind in WORK]
        if (changed or self._replay.is_rerun) and not (self.is_faithful and self._draws_alike(play)):
            yield (
                f"The arguments of {_listed(changed) or 'the next step'} may depend on a clock, a random value or a "
                "setting that was not recorded, so the next call may repeat its effect under another identity."
            )

    def _draws_alike(self, play: Play) -> bool:
        """Returns whether the new code draws as many values of each kind as the old code did, in each past moment.

        Recorded values are handed out in order. With another count, a recorded UUID may have gone to another call.
        """
        before = {moment.step_key: moment.draws for moment in self._original.moments if moment.is_past}
        draws = ((moment.draws, before.get(moment.step_key, Counter())) for moment in play.moments)
        return all(new[kind] == count for new, old in draws for kind, count in old.items())


def unmatched_work(play: Play) -> list[tuple[RecordedCall, PlayedCall | None]]:
    """Returns the recorded work that a play has dropped or changed, or cannot continue.

    Each recorded call is paired with the call that the play has made with other arguments in its place, or with None.
    """
    found: list[tuple[RecordedCall, PlayedCall | None]] = [(call, None) for call in play.matcher.unused]
    pending_calls = set(play.pending_calls)
    for call in play.calls.values():
        if (recorded := call.recorded) is None:
            continue
        is_abandoned = not recorded.has_ended and not (call in pending_calls and can_continue(call, recorded))
        if call.differs or is_abandoned or (call in pending_calls and recorded.last.is_final):
            found.append((recorded, call if call.differs else None))
    return sorted((pair for pair in found if pair[0].has_effect), key=lambda pair: pair[0].first.arrival)


def can_continue(call: PlayedCall, recorded: RecordedCall) -> bool:
    """Returns whether the work of an open step can go on for a played call. Any branch can wait for a child run."""
    return can_adopt(call, recorded) or recorded.kind == RecordedStep.CHILD


def _recorded(play: Play, operations: Sequence[int]) -> set[RecordedCall]:
    """Returns the recorded calls that a play has matched with the operations of these numbers."""
    calls = (play.calls[number].recorded for number in operations if number in play.calls)
    return {call for call in calls if call is not None}


def _fatal_calls(play: Play) -> set[RecordedCall]:
    """Returns the recorded calls whose failures have ended a play."""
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
    return sorted(call.target for call in play.pending_calls)


def _listed(names: Sequence[str] | None) -> str:
    counted = [name if count == 1 else f"{name} ({count} times)" for name, count in Counter(names).items()]
    return ", ".join(counted[:8]) + (" and others" if counted[8:] else "")


def _before(play: Play) -> str:
    first = next((moment.recorded for moment in play.moments[int(play.switch) :] if moment.recorded), None)
    return "so far" if first is None else f"before the end of {first.target}"
