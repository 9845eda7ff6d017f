"""Finds the right outcome of a plan with CPython's asyncio. Absent workers are an event loop that is blocked."""

import asyncio
import contextvars
import random
import selectors
from collections.abc import Awaitable, Callable
from unittest import mock

from tests.durable.deadlines import interpreter
from tests.durable.deadlines.interpreter import Declined, execute, now
from tests.durable.deadlines.plans import (
    GATED_TASKS,
    HOUR,
    LEAVING,
    PERIOD,
    RETURNING,
    Effect,
    Mode,
    Node,
    Outcome,
    draw_plan,
    next_tick,
)

LAST_TICK = 3 * PERIOD

_path = contextvars.ContextVar[tuple[Node, ...]]("path", default=())
"""The nodes that are being executed, outermost first."""


class VirtualTime(selectors.SelectSelector):
    seconds = 0.0

    def __init__(self, mode: Mode) -> None:
        super().__init__()
        self._mode = mode

    def is_away(self, tick: float) -> bool:
        return self._mode is not Mode.PRESENT and LEAVING < tick < RETURNING

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.seconds += timeout
        if self.is_away(self.seconds / HOUR):
            self.seconds = RETURNING * HOUR
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self, time: VirtualTime) -> None:
        super().__init__(time)
        self._time = time
        self.missed: list[tuple[Node, ...]] = []
        """The paths of the timers and the clients' actions that came due while it was blocked."""

    def time(self) -> float:
        return self._time.seconds

    def call_at(self, when: float, callback: Callable[..., object], *args: object, context=None) -> asyncio.TimerHandle:
        def fire() -> None:
            if self._time.is_away(when / HOUR):
                self.missed.append(_path.get())
            callback(*args)

        return super().call_at(when, fire, context=context)


class Case:
    """A plan with its right outcome, and with the answers that clients try to give."""

    def __init__(self, seed: int, plan: Node, mode: Mode) -> None:
        self.seed = seed
        self.plan = plan
        self.expected = Outcome()
        self.answers: set[Effect] = set()
        self.prevented: set[Effect] = set()
        """What came due while the workers were away, and was cancelled when they returned."""
        self.tolerated: set[Effect] = set()
        """Those among them that a server cannot know to prevent."""
        self.is_comparable = True
        self._mode = mode
        self._time = VirtualTime(mode)
        self._loop = VirtualLoop(self._time)
        self._handlers: list[Callable[[], None]] = []
        self.action_tick = self._tick_of_client(plan.slot, 0)
        tasks = {name: self._task(name) for name in ("retrying", "threaded", "declining", *GATED_TASKS)}
        others = {"ask": self._ask, "on": lambda _: self._handlers.append, "child": self._execute}
        with mock.patch.multiple(interpreter, execute=self._execute, **tasks, **others):
            self._loop.run_until_complete(self._run())
        self._loop.close()

    @classmethod
    def of_seed(cls, seed: int, mode: Mode) -> "Case":
        """Returns a case in which absent workers miss one thing. For several, asyncio itself has no fixed order."""
        draw = random.Random(f"{seed}/{mode.value}")
        while True:
            case = cls(seed, draw_plan(draw), mode)
            if (
                case.is_comparable
                and case.last_tick <= LAST_TICK
                and len(case._loop.missed) == (mode is not Mode.PRESENT)
            ):
                return case

    def difference(self, actual: Outcome) -> str:
        added = sorted(actual.effects - self.expected.effects - self.tolerated)
        missing = sorted(self.expected.effects - actual.effects)
        if not added and not missing and actual.ending == self.expected.ending:
            return ""
        return f"seed {self.seed}: {actual.ending!r} for {self.expected.ending!r}, {added=}, {missing=} in {self.plan}"

    async def _run(self) -> None:
        main = asyncio.create_task(interpreter.root.function(self.seed, self.plan))
        if self.plan.kind != "untouched":
            self._loop.call_at(self.action_tick * HOUR + 1, self._act, main)
        await asyncio.wait([main])
        self.last_tick = now()
        error = None if main.cancelled() else main.exception()
        if self.plan.kind == "cancel" and self.action_tick <= self.last_tick:
            self.expected.ending = "cancelled"
        else:
            self.expected.ending = type(error).__name__ if error else main.result()

    def _act(self, main: asyncio.Task[str]) -> None:
        if self.plan.kind == "cancel":
            main.cancel()
        else:
            self._handlers[0]()

    async def _execute(self, seed: int, node: Node) -> str:
        token = _path.set((*_path.get(), node))
        task = asyncio.current_task()
        cancels = task.cancelling()
        try:
            return await execute(seed, node)
        except ExceptionGroup:
            # Before Python 3.13, a TaskGroup with errors loses a cancellation. Workflows follow the later releases.
            self.is_comparable &= task.cancelling() == cancels
            raise
        finally:
            # A run is cancelled only once, so nothing interrupts its cleanup (03/E-4406).
            self.is_comparable &= node.kind != "child" or task.cancelling() <= cancels + 1
            _path.reset(token)

    def _tick_of_client(self, slot: int, after: int) -> int:
        tick = next_tick(slot, after)
        return tick + PERIOD if self._mode is Mode.RESTARTED and self._time.is_away(tick) else tick

    async def _wait_for(self, tick: int) -> None:
        await asyncio.sleep(tick * HOUR + 2 - self._loop.time())

    def _task(self, name: str) -> Callable[[int, int, int], Awaitable[None]]:
        async def call(seed: int, slot: int, called: int) -> None:
            tick = next_tick(slot, called)
            if self._time.is_away(tick) or (name in GATED_TASKS and called < RETURNING):
                await self._attempt(Effect(slot, RETURNING))
            await self._attempt(Effect(slot, next_tick(slot, now())))
            if name == "declining":
                raise Declined

        call.__name__ = name
        return call

    async def _attempt(self, effect: Effect) -> None:
        try:
            await self._wait_for(effect.tick)
        except asyncio.CancelledError:
            if now() == effect.tick:
                self._prevent(effect, is_certain=not self._is_cause_in_other_child())
            raise
        self.expected.effects.add(effect)

    async def _ask(self, form: type, user: str) -> None:
        slot = _path.get()[-1].slot
        answer = Effect(slot, self._tick_of_client(slot, now()))
        self.answers.add(answer)
        await self._wait_for_answer(answer)
        self.expected.effects.add(answer)

    async def _wait_for_answer(self, answer: Effect) -> None:
        if not self._time.is_away(answer.tick):
            await self._wait_for(answer.tick)
            return
        # It counts as missed unless something earlier cancels the form.
        try:
            await asyncio.sleep(RETURNING * HOUR + 1 - self._loop.time())
        except asyncio.CancelledError:
            if now() == RETURNING:
                cause = self._loop.missed[0]
                if (cause[-1].slot if cause else self.action_tick) > answer.tick or self._is_cause_in_other_child():
                    self._loop.missed.append(_path.get())
                self._prevent(answer, is_certain=self._is_deadline(cause))
            raise
        self._loop.missed.append(_path.get())

    def _is_cause_in_other_child(self) -> bool:
        """For its parent, a child without a worker is merely slow, so the parent's other branches go on."""
        return any(node.kind == "child" and node not in _path.get() for node in self._loop.missed[0])

    def _is_deadline(self, cause: tuple[Node, ...]) -> bool:
        """Returns whether the current form has been cancelled with its run, or directly by a timeout."""
        if not cause:
            return self.plan.kind == "cancel"
        between = {node.kind for node in _path.get()[len(cause) :]}
        is_around = cause[-1] in _path.get() and cause[-1].kind == "timeout"
        return is_around and between.isdisjoint(("race", "wait"))

    def _prevent(self, effect: Effect, is_certain: bool) -> None:
        self.prevented.add(effect)
        if not is_certain:
            self.tolerated.add(effect)
