"""Bounds the loops that only a missing event would end, such as a daily reminder (09/E-2914).

One fault of a scenario is that an event never arrives. A workflow that sends a reminder every day until the event comes
would then never end, and each of its rounds would add further scenarios. So once an event is lost, the rounds are
counted. After a few rounds, no more faults are injected, and after many, the clock stops.
"""

from __future__ import annotations

from collections import defaultdict

from littlehorse.testing.in_memory.agenda import Attempt, Timer

FAULTY_ROUNDS_MAX = 3
"""Number of rounds in which further faults are tried. Each fault is a scenario that plays all rounds again."""

ROUNDS_MAX = 100
"""Number of rounds after which a run counts as waiting for ever. A loop that gives up usually does so earlier."""


class Rounds:
    """Counts the rounds of each `await` since a scenario has lost an event.

    A round is a distinct time at which the `await` has ended.
    """

    def __init__(self) -> None:
        self.has_lost_event = False
        self.reached_maxima: set[int] = set()
        self._times = defaultdict[tuple[str, str], set[int]](set)

    def add(self, item: Timer | Attempt, now_ms: int) -> None:
        """Counts an item that happens."""
        if self.has_lost_event:
            self._times_of(item).add(now_ms)

    def have_reached(self, maximum: int, items: list[Timer | Attempt]) -> bool:
        """Returns whether each of the items has had `maximum` rounds; False if there are no items."""
        if not (self.has_lost_event and items) or any(len(self._times_of(item)) < maximum for item in items):
            return False
        self.reached_maxima.add(maximum)
        return True

    def _times_of(self, item: Timer | Attempt) -> set[int]:
        return self._times[item.run.version.workflow.name, item.call.step.node_name]
