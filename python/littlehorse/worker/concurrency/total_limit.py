"""Limits the tasks that several functions execute together, and lets the functions take turns (04/E-3230).

An attempt needs one of the limit's *turns* to call its function, so the limit is never exceeded. But a worker should
also not claim tasks for which it has no turn, and it cannot know which queues have tasks without polling all of them.
It may even have more functions than turns.

So a new poll *reserves* a turn, but only for as long as the answer from a queue with tasks takes. After that, the queue
counts as empty, the poll stays open, and the turn is offered to the next function. If such an old poll gets a task
while all turns are taken, the task gets the next free turn, or is handed back after a moment.

All this happens only while turns are *scarce*. Otherwise the functions poll freely, and merely count their turns.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from collections.abc import Sequence
from typing import Protocol

TOTAL_CONCURRENCY_DEFAULT = 32
"""Each task may hold a connection to a database. This is a third of the 100 that PostgreSQL allows by default."""

RESERVATION_SECONDS = 0.1
"""Minimum time for which an unanswered poll reserves a turn."""

_CALM_REVIEWS = 4
"""Number of reviews in a row, two for each reservation's time, after which turns are no longer scarce."""


class Member(Protocol):
    """The slots of a function; see `Slots`."""

    turns: int

    def is_prefetching(self) -> bool: ...

    def open_polls(self) -> int: ...

    def wanted_polls(self) -> int: ...

    def send_polls(self, count: int) -> None: ...

    def pass_turn(self) -> bool: ...


class TotalLimit:
    """The turns that the functions of one `Workers` share.

    Attributes:
        turns: Number of the turns that are taken. The members count them.
        is_scarce: Whether the members must call its methods. They set it when they take the last turn.
    """

    def __init__(self, limit: int, members: Sequence[Member]) -> None:
        self.limit = limit
        self.turns = 0
        self.is_scarce = True  # the queues may have a backlog
        self._members = members
        # The dicts without values are ordered sets: the member that has waited longest is the first.
        self._wanting_polls: dict[Member, None] = {}
        self._wanting_turns: dict[Member, None] = {}
        self._reservations: dict[Member, deque[float]] = {}
        self._calm_reviews = 0
        self._timer: asyncio.TimerHandle | None = None

    # ---- polls

    def request_polls(self, member: Member) -> None:
        """Lets a member send polls for its free slots, as soon as there are turns for their tasks."""
        self._wanting_polls[member] = None
        self._deal_polls()

    def on_arrival(self, member: Member) -> None:
        """Ends the reservation of a poll that has got a task."""
        if reservations := self._reservations.get(member):
            reservations.popleft()

    def _deal_polls(self) -> None:
        """Prefers the members with the fewest open polls, whose queues may have tasks, and then the least busy ones."""
        # The tasks of a member that prefetches are so short that their turns are as good as free.
        taken = sum(member.turns for member in self._members if member.turns and not member.is_prefetching())
        free = self.limit - taken - sum(map(len, self._reservations.values()))
        dealt = Counter[Member]()
        while free > 0 and self._wanting_polls:
            member = min(self._wanting_polls, key=lambda found: (found.open_polls() + dealt[found], found.turns))
            del self._wanting_polls[member]
            wanted = member.wanted_polls() - dealt[member]
            count = min(wanted, 1 if self._wanting_polls else free)
            if count > 0:
                dealt[member] += count
                free -= count
            if wanted > count:
                self._wanting_polls[member] = None
        for member, count in dealt.items():
            self._reservations.setdefault(member, deque()).extend([time.monotonic()] * count)
            member.send_polls(count)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(RESERVATION_SECONDS / 2, self._review)

    def _review(self) -> None:
        """Ends old reservations, and the scarcity once at most half of the turns have been in use for a while."""
        self._timer = None
        oldest = time.monotonic() - RESERVATION_SECONDS
        for member, reservations in list(self._reservations.items()):
            while reservations and reservations[0] <= oldest:
                reservations.popleft()
            if not reservations:
                del self._reservations[member]
        self._calm_reviews = 0 if self.turns * 2 > self.limit else self._calm_reviews + 1
        if self._calm_reviews < _CALM_REVIEWS:
            self._deal_polls()
            return
        self.is_scarce = False
        self._calm_reviews = 0
        self._reservations.clear()
        for member in self._wanting_polls:
            if (count := member.wanted_polls()) > 0:
                member.send_polls(count)
        self._wanting_polls.clear()

    # ---- turns

    def request_turn(self, member: Member) -> None:
        """Notes that an attempt of a member waits for a turn."""
        self._wanting_turns[member] = None

    def on_turn_ended(self, member: Member) -> None:
        """Passes a turn on to the least busy member that has an attempt for it."""
        if self.turns * 2 >= self.limit - 1:  # short tasks may all end between two reviews
            self._calm_reviews = 0
        self._wanting_turns[member] = None  # its own concurrency may have held an attempt back
        for candidate in sorted(self._wanting_turns, key=lambda found: found.turns):
            del self._wanting_turns[candidate]
            if candidate.pass_turn():
                self._wanting_turns[candidate] = None
                return
