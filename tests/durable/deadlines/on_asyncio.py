"""Finds the outcomes that a plan can have with CPython's asyncio. While workers are present, it has only one."""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from unittest import mock

from tests.durable.deadlines import interpreter
from tests.durable.deadlines.blocked_loop import BlockedLoop, Overdue, Path, Schedule, current_path, is_within, run_of
from tests.durable.deadlines.interpreter import Declined, execute, join, now
from tests.durable.deadlines.plans import (
    GATED_TASKS,
    HOUR,
    PERIOD,
    RETURNING,
    Effect,
    Mode,
    Node,
    Outcome,
    draw_plan,
    next_tick,
)
from tests.durable.simulated.deferral import deferring_groups, deferring_task

LAST_TICK = 3 * PERIOD

SCHEDULES_MAX = 200
"""A plan with more schedules takes too long."""

_TASKS = ("retrying", "threaded", "declining", *GATED_TASKS)


def is_handler(path: Path) -> bool:
    return len(path) > 1 and path[-2].kind in ("finally", "fallback") and path[-1] is path[-2].parts[1]


class Execution:
    """Executes a plan with one schedule."""

    def __init__(self, plan: Node, mode: Mode, schedule: Schedule) -> None:
        self._plan = plan
        self._mode = mode
        self._schedule = schedule
        self.outcome = Outcome()
        self.answers: set[Effect] = set()
        """The answers that clients try to give."""
        self.unheld: set[Effect] = set()
        """The attempts that could begin because only other branches' children were late (decision 098)."""
        self.prevented: set[Effect] = set()
        """The other attempts that came due while the workers were away, and were cancelled when they returned."""
        self.exclusion = ""
        """Why workflows differ from asyncio on purpose."""
        self._due_attempts: dict[Effect, Path] = {}
        self._handlers: list[Callable[[], None]] = []
        self.loop = BlockedLoop(mode, schedule, self._note_unheld)
        self.loop.set_task_factory(deferring_task)
        self.action_tick = self._tick_of_client(plan.slot, 0)
        tasks = {name: self._task(name) for name in _TASKS}
        others = {"ask": self._ask, "on": lambda _: self._handlers.append, "child": self._execute, "join": self._join}
        with (
            contextlib.closing(self.loop),
            deferring_groups(),
            mock.patch.dict(vars(interpreter), execute=self._execute, **tasks, **others),
        ):
            self.loop.run_until_complete(self._run())

    def agrees_with(self, actual: Outcome) -> bool:
        effects = self.outcome.effects
        return actual.ending == self.outcome.ending and effects <= actual.effects <= effects | self.unheld

    async def _run(self) -> None:
        main = asyncio.create_task(self._call_workflow())
        if self._plan.kind != "untouched":
            self.loop.call_at(self.action_tick * HOUR + 1, self._act, main)
        await asyncio.wait([main])
        self.last_tick = now()
        error = None if main.cancelled() else main.exception()
        if error and self._plan.kind == "cancel" and self.action_tick <= self.last_tick:
            self.outcome.ending = "cancelled"
        elif self.outcome.ending is None:
            self.outcome.ending = type(error).__name__

    async def _call_workflow(self) -> None:
        """A run completes if its function returns before a deferred cancellation is raised (03/E-2902)."""
        self.outcome.ending = await interpreter.root.function(0, self._plan)

    def _act(self, main: asyncio.Task[None]) -> None:
        if self._plan.kind == "event":
            self._handlers[0]()
        elif main.cancel():
            self.outcome.ending = "cancelled"

    async def _execute(self, seed: int, node: Node) -> str:
        token = current_path.set((*current_path.get(), node))
        task = asyncio.current_task()
        cancels = task.cancelling()
        is_late_handler = self.loop.is_catching_up and is_handler(current_path.get())
        try:
            return await execute(seed, node)
        except ExceptionGroup:
            if node.kind == "child" and task.cancelling() != cancels:
                self.exclusion = "a cancelled child that a rescue could continue keeps its error (03/E-4463)"
            raise
        except asyncio.CancelledError:
            if is_late_handler and self.loop.is_catching_up:
                self._on_late_handler_cancelled()
            raise
        finally:
            try:
                if self.loop.is_catching_up and node.kind in (*_TASKS, "child"):
                    await self._take_a_moment()
            finally:
                current_path.reset(token)

    async def _join(self, branches: list[asyncio.Task[str]]) -> None:
        is_late_handler = self.loop.is_catching_up and not asyncio.current_task().cancelling()
        try:
            await join(branches)
        except asyncio.CancelledError:
            if is_late_handler:
                self._on_late_handler_cancelled()
            raise

    def _on_late_handler_cancelled(self) -> None:
        is_root_cancelled = self.outcome.ending == "cancelled" and self.loop.is_away(self.action_tick)
        if is_root_cancelled or run_of(current_path.get()):
            self.exclusion = "the cancellation of a run spares the handlers that have just begun (03/E-1972)"

    async def _take_a_moment(self) -> None:
        """Lets other overdue things happen before a task or a child has ended."""
        if self.loop.overdue:
            moment = asyncio.Event()
            self.loop.overdue.append(Overdue(current_path.get(), moment.set, is_missed=False))
            cancellation = None
            while not moment.is_set():
                try:
                    await moment.wait()
                except asyncio.CancelledError as error:
                    cancellation = error
            if cancellation is not None:
                raise cancellation

    def _tick_of_client(self, slot: int, after: int) -> int:
        tick = next_tick(slot, after)
        return tick + PERIOD if self._mode is Mode.RESTARTED and self.loop.is_away(tick) else tick

    async def _wait_for(self, tick: int) -> None:
        await asyncio.sleep(tick * HOUR + 2 - self.loop.time())

    def _task(self, name: str) -> Callable[[int, int, int], Awaitable[None]]:
        async def call(seed: int, slot: int, called: int) -> None:
            tick = next_tick(slot, called)
            if self.loop.is_away(tick) or (name in GATED_TASKS and called < RETURNING):
                await self._attempt_on_return(Effect(slot, RETURNING))
            await self._wait_for(next_tick(slot, now()))
            self.outcome.effects.add(Effect(slot, now()))
            if name == "declining":
                raise Declined

        call.__name__ = name
        return call

    async def _attempt_on_return(self, effect: Effect) -> None:
        self._due_attempts[effect] = current_path.get()
        try:
            await self._wait_for(RETURNING)
            self.outcome.effects.add(effect)
        finally:
            del self._due_attempts[effect]
            if self.loop.is_catching_up and effect not in self.unheld:
                self.prevented.add(effect)

    def _note_unheld(self) -> None:
        """For its parent, a child without a worker is merely slow, so the parent's other branches go on."""
        late_runs = [run_of(item.path) for item in self.loop.overdue]
        if any(item.is_missed for item in self.loop.overdue):
            for effect, path in self._due_attempts.items():
                if not any(is_within(run_of(path), run) for run in late_runs):
                    self.unheld.add(effect)

    async def _ask(self, form: type, user: str) -> None:
        path = current_path.get()
        answered = self.loop.create_future()

        def plan_answer(tick: int) -> None:
            self.answers.add(answer := Effect(path[-1].slot, tick))
            self.loop.call_despite_block(tick * HOUR + 2, lambda: answered.done() or give(answer))

        def give(answer: Effect) -> None:
            if self._is_refused(path):
                plan_answer(answer.tick + PERIOD)
                return
            self.outcome.effects.add(answer)
            if self.loop.is_away(answer.tick):
                self.loop.miss(Overdue(path, lambda: answered.set_result(None), answered.cancelled))
            else:
                answered.set_result(None)

        plan_answer(self._tick_of_client(path[-1].slot, now()))
        await answered

    def _is_refused(self, form: Path) -> bool:
        """Returns whether an answer comes after a missed deadline or cancellation (03/E-4404)."""
        may_be_refused = False
        for cause in (item.path for item in self.loop.overdue):
            if (cause[-1].kind == "timeout" and cause[-1] in form) if cause else self._plan.kind == "cancel":
                between = {node.kind for node in form[len(cause) :]}
                if not cause or between.isdisjoint(("race", "wait", "shield")):
                    return True
                may_be_refused |= "child" in between  # a parent cannot see what its child does with a cancellation
        return may_be_refused and self._schedule.choose(2) == 1


class Case:
    """A plan with all its executions."""

    def __init__(self, seed: int, plan: Node, mode: Mode) -> None:
        self.seed = seed
        self.plan = plan
        self.executions: list[Execution] = []
        self.exclusion = ""
        schedules = [Schedule()]
        while schedules and not self.exclusion:
            schedule = schedules.pop()
            self.executions.append(execution := Execution(plan, mode, schedule))
            schedules += schedule.alternatives()
            is_too_long = execution.last_tick > LAST_TICK or len(self.executions) > SCHEDULES_MAX
            self.exclusion = "it takes too long" if is_too_long else execution.exclusion
        self.action_tick = self.executions[0].action_tick
        self.missed_count = self.executions[0].loop.missed_count
        self.last_tick = max(execution.last_tick for execution in self.executions)
        self.answers = {answer for execution in self.executions for answer in execution.answers}

    @classmethod
    def of_seed(cls, seed: int, mode: Mode) -> "Case":
        """Returns a case in which absent workers miss something, and with an odd seed several things."""
        draw = random.Random(f"{seed}/{mode.value}")
        missed_min = 0 if mode is Mode.PRESENT else 1 + seed % 2
        while True:
            case = cls(seed, draw_plan(draw), mode)
            if not case.exclusion and case.missed_count >= missed_min:
                return case

    def difference(self, actual: Outcome) -> str:
        if any(execution.agrees_with(actual) for execution in self.executions):
            return ""
        outcomes = (execution.outcome for execution in self.executions)
        nearest = min(outcomes, key=lambda it: len(it.effects ^ actual.effects) + (it.ending != actual.ending))
        added = sorted(actual.effects - nearest.effects)
        missing = sorted(nearest.effects - actual.effects)
        return f"seed {self.seed}: {actual.ending!r} for {nearest.ending!r}, {added=}, {missing=} in {self.plan}"
