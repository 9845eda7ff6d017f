"""Bounds the loops that only a missing event would end, such as a daily reminder (09/E-2914)."""

from __future__ import annotations

from collections import defaultdict

from littlehorse.testing.in_memory.agenda import Attempt, Timer

FAULTY_ROUNDS_MAX = 3
"""Number of rounds with further faults. Each fault is a scenario that plays all rounds again."""

ROUNDS_MAX = 100
"""Number of rounds after which a run counts as waiting for ever. A loop that gives up usually does so earlier."""


class Rounds:
    """Counts the different times at which each `await` has ended since a scenario has lost an event."""

    def __init__(self) -> None:
        self.has_lost_event = False
        self.reached_maxima: set[int] = set()
        self._times = defaultdict[tuple[str, str], set[int]](set)

    def add(self, item: Timer | Attempt, now_ms: int) -> None:
        """Counts an item that happens."""
        if self.has_lost_event:
            self._times_of(item).add(now_ms)

    def have_reached(self, maximum: int, items: list[Timer | Attempt]) -> bool:
        """Returns whether there are items, and each has had so many rounds."""
        if not (self.has_lost_event and items) or any(len(self._times_of(item)) < maximum for item in items):
            return False
        self.reached_maxima.add(maximum)
        return True

    def _times_of(self, item: Timer | Attempt) -> set[int]:
        return self._times[item.run.version.workflow.name, item.call.step.node_name]
