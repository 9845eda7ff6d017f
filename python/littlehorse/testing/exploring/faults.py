"""Plays one scenario: at each turn, it lists the possible moves, lets a `Chooser` pick one, and performs it.

The first move of a turn is the usual one. For example, if `charge` is next, it usually succeeds. The faults are that it
fails, that it times out, that another task overtakes it, that its run is cancelled, and so on.

Trying every order of n concurrent tasks would take n! scenarios. Instead, only the next item can fail, and a fault can
move one item to the front or to the back. That gives about 2n orders for each fault, and any two tasks still appear in
both orders.

A cancelled task may stop before its effect, stop after it, or finish. None of these counts as a fault, because the
cancellation was already one. To keep the number of scenarios small, tasks that are cancelled together behave alike, and
each task that behaves differently counts as a fault.

`take_turn` does the first of these things that applies:

1. It attends to a technical error of a run, which either fails the test or may lead to a rescue.
2. If no item is ready, it offers the faults that can happen while all runs wait (`_take_turn_at_rest`).
3. It stops a task that was cancelled during its backoff, or lets a timer expire. Neither has an alternative.
4. It lets the chooser pick from `_natural_moves` and `_faults`.

An *item* is a timer, an attempt of a task, or an event that the test has planned. A *turn* is a moment at which the
director decides what happens next, and a *move* is one such decision (`scenario.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import NoReturn, Protocol, cast

from littlehorse.durable.activation import cleanup
from littlehorse.durable.format.nodes import ASK, DEADLINE
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.model import ReportTaskRun, VariableValue
from littlehorse.testing.exploring.loops import FAULTY_ROUNDS_MAX, ROUNDS_MAX, Rounds
from littlehorse.testing.exploring.scenario import Fate, Line, Move
from littlehorse.testing.in_memory.agenda import Arrival, Attempt, Rank, Timer
from littlehorse.testing.in_memory.director import NEVER_MS, Director
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.failures import Failure
from littlehorse.testing.in_memory.rescues import can_rescue, is_rescued_with_parent, rescue
from littlehorse.testing.in_memory.runs import ServedRun, summary_of
from littlehorse.worker.calling.exception_details import fields_of
from littlehorse.worker.calling.traits import is_coroutine_function

_DELAYS_MAX = 3
"""Number of the next timers behind which an item can be delayed. The last timer is tried as well."""

_OUTAGE_TEXT = "the scenario has made this task fail"
_OUTAGE = replace(
    Failure.of_server("TASK_FAILURE", _OUTAGE_TEXT, ConnectionError),
    fields=fields_of(ConnectionError(_OUTAGE_TEXT), {}),
)
_TIMEOUT = Failure.of_server("TIMEOUT", "Task timed out", TimeoutError)
_DISMISSAL = Failure.of_server("user-task-cancelled", "The user task was cancelled.", None)

_ABSENCE_AFTER_TIMER = timedelta(minutes=1)
"""How long absent workers stay away after the timer that they miss."""


class Chooser(Protocol):
    """Decides which move a scenario takes at each turn."""

    def choose(self, moves: list[Move], faults: Callable[[], Iterator[Move]], situation: Callable[[], int]) -> Move:
        """Returns one of the `moves`, or one of the further moves that `faults` yields.

        `situation` returns a hash of the world's state. Both are functions, so that they are computed only if needed.
        """


class ScenarioDirector(Director):
    """A director that also injects the faults of a scenario, and rescues each failed run at once, like an operator."""

    def __init__(self, engine: Engine, chooser: Chooser, cancels: bool) -> None:
        super().__init__(engine)
        self.lines: list[Line] = []
        self.rounds = Rounds()
        self._chooser = chooser
        self._cancels = cancels
        """Whether the faults include an operator who cancels a run or a form."""
        self._history = 0
        """A hash of the attempts and arrivals so far, in their order, and of the calls of the test."""
        self._injected = {"TimeoutError", "UserTaskCancelled"}
        """The names of the exception classes that the scenario's faults explain if a run fails with them."""
        self._rescued: set[tuple[object, ...]] = set()
        """The failures that have been rescued since the latest fault. If they recur, another rescue would not help."""
        self._newest_seen = -1
        """The number of the newest item that was ready at an earlier turn.

        A task may be moved to the front only at the first turn at which it is ready.
        """
        self._stop_fate: Fate | None = None
        """How the first of the tasks that were cancelled together has behaved. It is the usual move for the others."""
        self._outlasting: set[Attempt] = set()
        """The attempts that keep running in their threads after their runs have left them. They finish last."""
        self.overrunning: set[Attempt] = set()
        """The attempts that have timed out before their effects."""
        self._rested_at: object = None
        """The state at the latest turn at rest, so that the same state gets no second turn."""

    def play(self, until_ms: int = NEVER_MS - 1, is_done: Callable[[], bool] = bool) -> None:
        """See `Director`. Each call changes the situation, because the test may inspect the world between calls."""
        self._history = hash((self._situation(), until_ms))
        super().play(until_ms, is_done)

    def _move_clock(self, until_ms: int) -> bool:
        """See `Director`. It also stops at a loop that would wait for a lost event for ever (`loops.py`)."""
        # `NEVER_MS - 1` is the default of `play`, with which the test waits without a time limit.
        if self.rounds.has_lost_event and until_ms == NEVER_MS - 1 and not self._expected():
            remaining = [item for item in self.engine.agenda.items if item.due_ms <= until_ms]
            if self.rounds.have_reached(ROUNDS_MAX, remaining):
                return False
        return super()._move_clock(until_ms)

    def take_turn(self) -> bool:
        """See `Director`."""
        if self.engine.errors:
            self._attend_to(*self.engine.errors.pop(0))
            return True
        ready = self.ready()
        if not ready:
            return self._take_turn_at_rest()
        for attempt in ready:
            if isinstance(attempt, Attempt) and attempt.retry_ms > self.engine.now_ms:  # cancelled during its backoff
                self._make(Move(Fate.STOPS_BEFORE, attempt, False))
                return True
        item = ready[0]
        if isinstance(item, Timer):
            self._make(Move(Fate.EXPIRES, item, False))
            return True
        waiting = cast(list[Attempt | Arrival], ready)  # timers come first
        if self._stop_fate and not any(isinstance(other, Attempt) and other.is_cancelled for other in waiting):
            self._stop_fate = None
        move = self._chooser.choose(self._natural_moves(item), partial(self._faults, waiting), self._situation)
        self._newest_seen = max(self._newest_seen, *[other.number for other in ready])
        self._make(move)
        return True

    def _take_turn_at_rest(self) -> bool:
        """Takes a turn while all runs wait, at which a run or a form may be cancelled, or the workers may go away.

        There is only one such turn in each state. Returns whether a fault has happened.
        """
        state = len(self.lines), [run.history for run in self.started]
        if state == self._rested_at or not any(self._faults_at_rest()):
            return False
        if self.rounds.have_reached(FAULTY_ROUNDS_MAX, self.engine.agenda.items[:1]):
            return False
        self._rested_at = state
        move = self._chooser.choose([Move(Fate.WAITS, self.started[0], False)], self._faults_at_rest, self._situation)
        if move.is_fault:
            self._make(move)
        return move.is_fault

    # ---- what can happen

    def _natural_moves(self, item: Attempt | Arrival) -> list[Move]:
        """Returns the moves for the next item that need no fault, with the usual move first.

        For a cancelled task, the list also has the moves that differ from `_stop_fate`. These count as faults.
        """
        if isinstance(item, Arrival):
            return [Move(Fate.ARRIVES, item, False)]
        if not item.is_cancelled:
            return [Move(Fate.SUCCEEDS, item, False)]
        if item in self.overrunning:
            return [Move(Fate.HAS_EFFECT_AFTER_TIMEOUT, item, False)]
        if item in self._outlasting:
            return [Move(Fate.FINISHES, item, False)]
        fates = [Fate.STOPS_BEFORE, Fate.FINISHES]
        is_threaded = not is_coroutine_function(item.task.function)
        # A thread cannot be interrupted, so it may outlast a run that does not wait for it. A coroutine can be
        # interrupted after its effect, which differs from finishing only if the run still waits for its outcome.
        if is_threaded and item.is_left:
            fates.append(Fate.RUNS_ON_IN_THREAD)
        elif not (is_threaded or item.is_left):
            fates.append(Fate.STOPS_AFTER)
        if self._stop_fate is None:
            return [Move(fate, item, False) for fate in fates]
        usual = self._stop_fate if self._stop_fate in fates else Fate.FINISHES
        return [Move(usual, item, False), *(Move(fate, item) for fate in fates if fate is not usual)]

    def _faults(self, ready: list[Attempt | Arrival]) -> Iterator[Move]:
        """Yields the faults that are possible when the first of the `ready` items is next."""
        item, *others = ready
        if isinstance(item, Attempt) and self.rounds.have_reached(FAULTY_ROUNDS_MAX, [item]):
            return
        is_cancelled = isinstance(item, Attempt) and item.is_cancelled
        if isinstance(item, Arrival):
            yield Move(Fate.LOST, item)
        elif not is_cancelled:
            yield from self._failures(item)
        elif not (item.is_left or is_coroutine_function(item.task.function)):
            yield Move(Fate.STOPS_AFTER, item)  # it fails or times out
        # An item that a fault has just moved to the front is not overtaken or delayed again.
        if item.rank is not Rank.FIRST:
            yield from self._cancellations()
            yield from self._other_orders(item, others, is_cancelled)
        # The name of a scenario has the numbers of its moves, so new kinds of faults come last.
        if isinstance(item, Arrival):
            yield from self._dismissals()
        elif not is_cancelled and _may_overrun(item) and item.task.name not in self.assumptions.reliable:
            yield Move(Fate.RUNS_ON_AFTER_TIMEOUT, item)
        if not is_cancelled:
            yield from self._absences()
        if isinstance(item, Attempt) and not is_cancelled and _may_overrun(item) and self.retry_time(item) is not None:
            yield Move(Fate.RUNS_BESIDE_RETRY, item)

    def _other_orders(
        self, item: Attempt | Arrival, others: list[Attempt | Arrival], is_cancelled: bool
    ) -> Iterator[Move]:
        """Yields the faults that change the order: the next item is last or late, or another item overtakes it."""
        if others and item.rank is not Rank.LAST:
            yield Move(Fate.LAST, item)
        for other in others:
            if other.rank is not Rank.LAST and (isinstance(other, Arrival) or other.number > self._newest_seen):
                yield Move(Fate.FIRST, other)
        for delay in [] if is_cancelled else self._delays():
            yield Move(Fate.LATE, item, detail=delay)
            if others:
                yield Move(Fate.ALL_LATE, item, detail=delay)

    def _failures(self, attempt: Attempt) -> Iterator[Move]:
        """Yields the ways in which an attempt can fail."""
        for error in self.assumptions.errors.get(attempt.task.name, ()):
            paid = [effect.key for effect in self.effects] + [late.key for late in self.overrunning]
            if attempt.key not in paid:  # a bank does not decline the retry of a payment that it has made
                yield Move(Fate.RAISES, attempt, detail=error)
        if attempt.task.name not in self.assumptions.reliable:
            yield Move(Fate.FAILS, attempt)
            yield Move(Fate.TIMES_OUT, attempt)
        if self.retry_time(attempt) is not None:
            yield Move(Fate.REPEATS, attempt)

    def _cancellations(self) -> Iterator[Move]:
        for run in self.started if self._cancels else ():
            if run.status == "RUNNING" and not run.is_cancelled:
                yield Move(Fate.CANCELLED, run)

    def _faults_at_rest(self) -> Iterator[Move]:
        yield from self._cancellations()
        yield from self._dismissals()
        yield from self._absences()

    def _dismissals(self) -> Iterator[Move]:
        for run in self.engine.runs.values() if self._cancels else ():
            for call in run.open.values():
                if call.kind == ASK and run.status == "RUNNING":
                    yield Move(Fate.DISMISSED, run, detail=call)

    def _absences(self) -> Iterator[Move]:
        """Yields the faults in which the workers are away until the first deadline, or the last, has passed."""
        timers = (item for item in self.engine.agenda.items if isinstance(item, Timer) and item.due_ms < NEVER_MS)
        deadlines = [timer for timer in timers if timer.call.kind == DEADLINE or len(timer.run.open) > 1]
        if deadlines and self.workers_return_ms <= self.engine.now_ms:
            for timer in dict.fromkeys((deadlines[0], deadlines[-1])):
                delay = timedelta(milliseconds=timer.due_ms - self.engine.now_ms)
                yield Move(Fate.UNSERVED, timer.run, detail=delay + _ABSENCE_AFTER_TIMER)

    def _delays(self) -> list[timedelta]:
        """Returns the delays that move an item behind one of the next timers, or behind the last timer."""
        timers = (item for item in self.engine.agenda.items if isinstance(item, Timer))
        times = sorted({timer.due_ms for timer in timers} - {NEVER_MS})
        del times[_DELAYS_MAX:-1]
        return [timedelta(milliseconds=due_ms - self.engine.now_ms) for due_ms in times]

    def _situation(self) -> int:
        """Returns a hash of everything that decides the rest of the scenario, including what the test sees at its end.

        The search gives up a scenario when it reaches a known situation, so state that is missing here loses scenarios.
        """
        parts: list[object] = [self._history, self.engine.now_ms, self._stop_fate, len(self._outlasting)]
        parts += len(self.overrunning), max(self.workers_return_ms, self.engine.now_ms)
        for run in self.engine.runs.values():
            parts += run.history, run.status, run.is_cancelled, run.savepoint is None, len(run.retried_first)
            # The first activation after a rescue restarts the timeouts.
            parts.append(run.is_rescued and any(call.kind == DEADLINE for call in run.calls.values()))
            parts += map(summary_of, (*run.inbox, *run.postponed))
        items = self.engine.agenda.items
        for item in items:
            parts += item.run.id, item.call.step.operation, item.due_ms, item.rank
            if isinstance(item, Attempt):
                parts += item.earlier_attempts, item.is_cancelled, len(items) > 1 and item.number > self._newest_seen
        for arrival in self.planned:
            parts += arrival.index, arrival.due_ms, arrival.rank
        return hash(tuple(parts))

    # ---- making it happen

    def _make(self, move: Move) -> None:
        """Records a move and performs it."""
        self._record(move)
        if move.is_fault:
            self._rescued.clear()
        now_ms = self.engine.now_ms
        match move.fate, move.subject, move.detail:
            case Fate.CANCELLED, ServedRun() as run, _:
                self.engine.cancel(run, cleans_up=True)
            case Fate.DISMISSED, ServedRun() as run, OpenCall() as form:
                run.fail(form, _DISMISSAL)
            case Fate.UNSERVED, _, timedelta() as absence:
                self.send_workers_away(now_ms + absence // timedelta(milliseconds=1))
            case Fate.RUNS_ON_AFTER_TIMEOUT, Attempt() as attempt, _:
                self._keep_running(attempt, attempt.due_ms)
                self.report(attempt, _TIMEOUT)
            case Fate.RUNS_BESIDE_RETRY, Attempt() as attempt, _:
                retry_ms = cast(int, self.retry_time(attempt))
                self._keep_running(attempt, retry_ms)
                self.retry(attempt, retry_ms)
            case Fate.HAS_EFFECT_AFTER_TIMEOUT, Attempt() as attempt, _:
                self.report(attempt, self.execute(attempt))
            case Fate.SUCCEEDS | Fate.EXPIRES, Attempt() | Timer() as due, _:
                self.perform(due)
            case Fate.ARRIVES, Arrival() as arrival, _:
                self._history = hash((self._history, arrival.index))
                self.perform(arrival)
            case Fate.LOST, Arrival() as arrival, _:
                self.planned.remove(arrival)
                self.rounds.has_lost_event = True
            case Fate.FIRST | Fate.LAST, Attempt() | Arrival() as item, _:
                self.engine.agenda.move(item, now_ms, Rank[move.fate.name])
            case _, item, timedelta() as delay:
                for delayed in self.ready() if move.fate is Fate.ALL_LATE else [item]:
                    assert isinstance(delayed, (Attempt, Arrival))
                    self.engine.agenda.move(delayed, now_ms + delay // timedelta(milliseconds=1), delayed.rank)
            case _, Attempt() as attempt, _:
                self._disturb(attempt, move)

    def _keep_running(self, attempt: Attempt, until_ms: int) -> None:
        """Lets an attempt that has timed out keep running. It has its effect at `until_ms`, after all other items."""
        remainder = replace(attempt, due_ms=until_ms, rank=Rank.LAST, is_left=True)
        self.overrunning.add(remainder)
        self.engine.agenda.add(remainder)

    def _disturb(self, attempt: Attempt, move: Move) -> None:
        """Performs a move in which an attempt does not simply succeed: it fails, times out, repeats or is cancelled."""
        fate = move.fate
        if attempt.is_cancelled and not move.is_fault and attempt.retry_ms <= self.engine.now_ms:
            self._stop_fate = self._stop_fate or fate
        if fate is Fate.RUNS_ON_IN_THREAD:
            self._outlasting.add(attempt)
            self.engine.agenda.move(attempt, self.engine.now_ms, Rank.LAST)
        elif fate is Fate.STOPS_BEFORE:
            self.report(attempt, None)
        elif fate is Fate.FAILS:
            self._injected.add(_OUTAGE.class_name)
            self.report(attempt, _OUTAGE)
        elif isinstance(move.detail, Exception):
            self._injected.add(type(move.detail).__name__)
            report = super().execute(attempt, partial(_raise, move.detail))
            self.report(attempt, Failure.from_report(cast(ReportTaskRun, report)))
        else:
            outcome = self.execute(attempt)
            if fate is Fate.REPEATS:
                self.retry(attempt, cast(int, self.retry_time(attempt)))
            else:
                self.report(attempt, outcome if fate is Fate.FINISHES else _TIMEOUT)

    def execute(self, attempt: Attempt, function: Callable[..., object] | None = None) -> VariableValue | ReportTaskRun:
        """See `Director`."""
        identity = attempt.run.id, attempt.guid, attempt.earlier_attempts, self.engine.now_ms
        self._history = hash((self._history, identity))
        outcome = super().execute(attempt, function)
        line = self.lines[-1]
        if isinstance(outcome, ReportTaskRun) and line.move.fate is Fate.SUCCEEDS:
            move = Move(Fate.FAILS_BY_ITSELF, attempt, False, Failure.from_report(outcome))
            self.lines[-1] = line._replace(move=move)
        return outcome

    def _record(self, move: Move) -> None:
        subject = move.subject
        if isinstance(subject, ServedRun):
            line = Line(move, self.engine.now_ms, subject, move.detail if isinstance(move.detail, OpenCall) else None)
        elif isinstance(subject, Arrival):
            receiver = cast(ServedRun, self.receiver_of(subject))
            line = Line(move, self.engine.now_ms, receiver, receiver.call_for(subject.event))
        else:
            line = Line(move, self.engine.now_ms, subject.run, subject.call)
            self.rounds.add(subject, self.engine.now_ms)
        self.lines.append(line)

    def _attend_to(self, run: ServedRun, failure: Failure) -> None:
        """Handles a technical error of a run, and rescues the run if that may help.

        Raises AssertionError if no injected fault explains the error, and the test has not allowed it.
        """
        expected = self._injected | self.assumptions.tolerated
        if not (_is_among(vars(failure), expected) or failure.text in {cleanup.RAISED + name for name in expected}):
            advice = f"If that is intended, write world.may_fail_with({failure.class_name})" if failure.classes else ""
            raise AssertionError(f"The run {run.id} fails with {failure}\n{failure.traceback}\n{advice}".strip())
        if run.has_failed_cleanup and is_rescued_with_parent(run):
            return
        identity = run.id, *(run.failure.operations if run.failure else run.blocked_operations)
        if identity not in self._rescued and can_rescue(run):
            self._rescued.add(identity)
            self._record(Move(Fate.RESCUED, run, False, failure.class_name))
            rescue(self.engine, run)


def _may_overrun(attempt: Attempt) -> bool:
    """Returns whether a task continues after its timeout. Our workers interrupt an `async` function."""
    return attempt.task.is_external or not is_coroutine_function(attempt.task.function)


def _is_among(failure: dict[str, object], names: set[str]) -> bool:
    """Returns whether a failure has one of the named classes.

    An exception group also matches if each of its members has such a class or is a business exception.
    """
    classes = {name.rpartition(".")[2] for name in cast(list[str], failure["classes"])}
    if "ExceptionGroup" not in classes or classes & names:
        return bool(classes & names)
    members = cast(dict[str, list[dict[str, object]]], failure["fields"]).get("exceptions", [])
    return all(_is_among(member, names | {"LHTaskException"}) for member in members)


async def _raise(error: Exception, /, *args: object, **kwargs: object) -> NoReturn:
    raise error.with_traceback(None)
