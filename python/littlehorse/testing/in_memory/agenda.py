"""Lists what will happen in a world, in the order in which it usually does."""

from __future__ import annotations

import bisect
import enum
import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.memory.calls import OpenCall

if TYPE_CHECKING:
    from littlehorse.testing.in_memory.events import Event
    from littlehorse.testing.in_memory.runs import ServedRun


class Rank(enum.IntEnum):
    """Orders the items that are due at the same time."""

    TIMER = 0
    FIRST = 1
    TASK = 2
    ARRIVAL = 3
    LAST = 4


_numbers = itertools.count()


@dataclass(eq=False)
class Item:
    """Something that will happen."""

    due_ms: int
    rank: Rank
    number: int = field(default_factory=_numbers.__next__, init=False)
    """The order of creation, which decides between items with the same time and rank."""

    def position(self) -> tuple[int, int, int]:
        """Returns the key by which all items are sorted."""
        return self.due_ms, self.rank, self.number


@dataclass(eq=False)
class Timer(Item):
    """The end of a sleep or a timeout."""

    run: ServedRun
    call: OpenCall


@dataclass(eq=False)
class Attempt(Item):
    """The next attempt of a task."""

    run: ServedRun
    call: OpenCall
    task: AnyTask
    guid: str
    scheduled_ms: int
    earlier_attempts: int = 0
    retry_ms: int = 0
    """The end of the backoff before this attempt. Until then, no worker has the task."""
    is_left: bool = False
    """Whether the run has stopped waiting for this attempt, so that its outcome is dropped."""

    @property
    def key(self) -> str:
        """Its `unique_idempotency_key`."""
        return f"{self.run.id.replace('_', '/')}/{self.guid}"

    @property
    def is_cancelled(self) -> bool:
        """Whether its worker has been told to stop."""
        return self.is_left or self.call.is_stopping


@dataclass(eq=False)
class Arrival(Item):
    """An event or an answer that the test has planned. It comes when a run waits for it."""

    event: Event
    label: str
    """The name by which the test knows the event or the form."""
    index: int
    """The number of arrivals that the test has planned before this arrival."""


class Agenda:
    """The timers and attempts of all runs."""

    def __init__(self) -> None:
        self.items: list[Timer | Attempt] = []
        """The items, sorted by their positions."""

    def add(self, item: Timer | Attempt) -> None:
        """Adds an item, whose position must not change until it is removed."""
        bisect.insort(self.items, item, key=Item.position)

    def remove(self, item: Timer | Attempt) -> None:
        """Removes an item if it is listed."""
        index = bisect.bisect_left(self.items, item.position(), key=Item.position)
        if self.items[index : index + 1] == [item]:
            del self.items[index]

    def move(self, item: Attempt | Arrival, due_ms: int, rank: Rank) -> None:
        """Gives an item another position."""
        if isinstance(item, Attempt):
            self.remove(item)
        item.due_ms = due_ms
        item.rank = rank
        if isinstance(item, Attempt):
            self.add(item)
