"""Decides in which order the open operations of a run end. Equal seeds and equal operations give equal orders."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, ClassVar

START_MS = 1_700_000_000_000
ACTIVATIONS_MAX = 100_000


class Stuck(Exception):
    """A run waits for something that never happens, or does not end."""


@dataclass(eq=False)
class Open:
    """An operation that has begun. A timer has `due_ms`, and a task or a child run has `execute`."""

    number: int
    execute: Callable[[], Any] | None = None
    due_ms: float = math.inf
    is_stopping: bool = False
    is_interruptible: ClassVar[bool] = True
    """Tests set it to False, so that cancelled work continues to its end."""


class Schedule:
    """Without a seed, tasks end one by one in the order of their start, and take no time."""

    def __init__(self, seed: int | None = None) -> None:
        self.now_ms = START_MS
        self.open: dict[int, Open] = {}
        self.count = 0
        self._draw = None if seed is None else random.Random(seed)

    def next_batch(self) -> list[Open]:
        """Removes and returns the operations whose outcomes the next activation gets. Raises Stuck."""
        self.count += 1
        if self._draw is not None:
            self.now_ms += self._draw.choice((0, 0, 500, 1000))
        batch = self._tasks()
        timer = (
            min(self.open.values(), key=lambda it: (it.due_ms, it.number), default=None)
            if self._draw or not batch
            else None
        )
        if timer is not None and timer.due_ms <= (self.now_ms if batch else 2**62):
            self.now_ms, batch = max(self.now_ms, int(timer.due_ms)), [timer]
        if not batch or self.count > ACTIVATIONS_MAX:
            raise Stuck
        return [self.open.pop(each.number) for each in batch]

    def _tasks(self) -> list[Open]:
        tasks = (each for each in self.open.values() if each.execute is not None)
        if self._draw is None:
            return [first] if (first := next(tasks, None)) else []
        listed = sorted(tasks, key=lambda each: each.number)
        return self._draw.sample(listed, min(len(listed), self._draw.choice((1, 1, 1, 2, 3))))
