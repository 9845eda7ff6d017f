"""Provides an event loop of CPython with a virtual clock, which is blocked while the workers are away.

Afterwards, several things are due at once, and asyncio promises little about their order. A `Schedule` picks an order.
"""

import asyncio
import contextvars
import selectors
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.durable.deadlines.plans import HOUR, LEAVING, RETURNING, Mode, Node

Path = tuple[Node, ...]

current_path = contextvars.ContextVar[Path]("path", default=())
"""The nodes that are being executed, outermost first."""


def run_of(path: Path) -> tuple[int, ...]:
    """Returns the slots of the child runs in which the last node of a path is."""
    return tuple(node.slot for node in path[:-1] if node.kind == "child")


def is_within(run: tuple[int, ...], ancestor: tuple[int, ...]) -> bool:
    return run[: len(ancestor)] == ancestor


class Schedule:
    """Makes the given choices, and after them always the first."""

    def __init__(self, given: tuple[int, ...] = ()) -> None:
        self._given = given
        self._counts: list[int] = []

    def choose(self, count: int) -> int:
        index = len(self._counts)
        self._counts.append(count)
        return self._given[index] if index < len(self._given) else 0

    def alternatives(self) -> Iterator["Schedule"]:
        for zeros, count in enumerate(self._counts[len(self._given) :]):
            for choice in range(1, count):
                yield Schedule((*self._given, *[0] * zeros, choice))


@dataclass(eq=False)
class Overdue:
    """A timer or an action of a client that the loop has missed, or the end of work that stops meanwhile."""

    path: Path
    happen: Callable[[], object]
    is_cancelled: Callable[[], bool] = bool
    is_missed: bool = True


class IdleSelector(selectors.SelectSelector):
    def __init__(self, on_idle: Callable[[float | None], None]) -> None:
        super().__init__()
        self._on_idle = on_idle

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout != 0:
            self._on_idle(timeout)
        return []


class BlockedLoop(asyncio.SelectorEventLoop):
    def __init__(self, mode: Mode, schedule: Schedule, before_step: Callable[[], None]) -> None:
        super().__init__(IdleSelector(self._on_idle))
        self._mode = mode
        self._schedule = schedule
        self._before_step = before_step
        self._seconds = 0.0
        self.overdue: list[Overdue] = []
        self.missed_count = 0

    def time(self) -> float:
        return self._seconds

    def is_away(self, tick: float) -> bool:
        return self._mode is not Mode.PRESENT and LEAVING < tick < RETURNING

    @property
    def is_catching_up(self) -> bool:
        return self._seconds == RETURNING * HOUR

    def call_at(self, when: float, callback: Callable[..., object], *args: object, context=None) -> asyncio.TimerHandle:
        if not self.is_away(when / HOUR):
            return super().call_at(when, callback, *args, context=context)
        context = context or contextvars.copy_context()
        missed = Overdue(current_path.get(), lambda: self.call_soon(callback, *args, context=context))
        handle = self.call_despite_block(when, lambda: self.miss(missed))
        missed.is_cancelled = handle.cancelled
        return handle

    def call_despite_block(self, when: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
        return super().call_at(when, callback)

    def miss(self, missed: Overdue) -> None:
        self.overdue.append(missed)
        self.missed_count += 1

    def _on_idle(self, timeout: float | None) -> None:
        self.overdue = [item for item in self.overdue if not item.is_cancelled()]
        if not self.overdue:
            self._seconds += timeout
        elif not self.is_catching_up:
            self._seconds = min(self._seconds + (timeout or RETURNING * HOUR), RETURNING * HOUR)
        else:
            self._before_step()
            possible = list(filter(self._may_be_next, self.overdue))
            chosen = possible[self._schedule.choose(len(possible))]
            self.overdue.remove(chosen)
            chosen.happen()

    def _may_be_next(self, item: Overdue) -> bool:
        """Each run gets what it has missed in the order in which that has happened."""
        earlier = self.overdue[: self.overdue.index(item)]
        return not item.is_missed or all(run_of(other.path) != run_of(item.path) for other in earlier)
