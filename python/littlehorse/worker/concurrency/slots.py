"""Limits the number of the tasks that a function has at a time, across all of its servers.

A *slot* is taken before a poll is sent, and released when the task that answers the poll is reported. So a worker only
gets tasks that it can begin, and all others stay at the server for other workers.

A *turn* is the right to call the function. Usually there are as many turns as slots, so an attempt begins at once. It
has to wait if prefetching has added slots, or if the limit that several functions share is reached. An attempt that
waits too long for these reasons may be handed back, so that another worker can take it.

    send_polls ──► task arrives ──► take_turn or wait_for_turn ──► function ──► end_turn ──► release ──► send_polls

In a cluster, the free slots go to the streams with the fewest polls. A server that has no tasks for its polls forwards
them to the servers that do, so even a single slot serves all shards.
"""

from __future__ import annotations

import asyncio
import math
import time
from abc import ABC, abstractmethod
from collections import deque

import littlehorse.worker.settings as settings
from littlehorse._connection.client_settings import WORKER_THREADS_DEFAULT
from littlehorse.config import LHConfig
from littlehorse.worker.attempt import AttemptCancelled, Cancellation, RunningAttempt
from littlehorse.worker.concurrency.prefetch import Prefetch
from littlehorse.worker.concurrency.total_limit import TotalLimit

_UNCONFIRMED_CHECKS_MAX = 2
"""Number of checks after which a server that has not confirmed the withdrawal of polls counts as frozen."""

_POLLED_SERVERS_MIN = 4
"""Number of servers with polls from which idle polls stay where they are: more than a shard can lose at a time."""


class PollStream(ABC):
    """An open stream of polls to one server.

    Attributes:
        is_in_session: Whether the server offers sessions. Only such a server forwards polls and gives them back.
        pending: The times at which the unanswered polls were sent, oldest first.
        dealt_polls: Number of the unanswered polls right after the latest poll.
    """

    is_in_session = False

    def __init__(self) -> None:
        self.pending: deque[float] = deque()
        self.is_withdrawn = False
        self.last_polled = 0.0
        self.dealt_polls = 0
        self.unconfirmed_checks = 0

    @abstractmethod
    def send_polls(self, count: int) -> None:
        """Requests this many tasks."""

    @abstractmethod
    def withdraw(self) -> None:
        """Withdraws the polls, and sets `is_withdrawn`. The stream ends after the tasks that are already claimed."""

    @abstractmethod
    def abort(self) -> None:
        """Ends the stream at once. Tasks that are claimed for it and not delivered yet are lost."""


class Slots:
    """The slots of one function. With `may_prefetch`, it gets further ones while its tasks are very short.

    However many slots there are, at most `concurrency` attempts have a *turn*, which they need to call the function.

    Attributes:
        unfinished: Number of the attempts that have arrived, and have not ended their turns.
        released: Number of the attempts whose slots have been released.
        turns: Number of the attempts that have a turn.
        total: The limit that it shares with other functions, if any. It must be set before the first poll.
    """

    def __init__(self, concurrency: int, may_prefetch: bool = False) -> None:
        self._concurrency = concurrency
        self._streams: list[PollStream] = []
        self._taken = 0
        """Number of the slots in use: unanswered polls, and attempts that have not been released."""
        self.turns = 0
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self.limit = concurrency
        """The number of turns."""
        self.unfinished = 0
        self.released = 0
        self.total: TotalLimit | None = None
        self.prefetch = Prefetch(self._on_prefetch_changed) if may_prefetch and settings.PREFETCH_TASKS else None

    @classmethod
    def of(cls, config: LHConfig, concurrency: int | None) -> Slots:
        """Returns the slots for a given concurrency, or else the configured one. Only the default may prefetch."""
        if concurrency is not None:
            return cls(concurrency)
        return cls(config.num_worker_threads, may_prefetch=config.num_worker_threads == WORKER_THREADS_DEFAULT)

    # ---- polls

    def add(self, stream: PollStream, replaced: PollStream | None = None) -> None:
        """Sends polls on a new stream. It may take the place of one to the same server, which has ended."""
        self._streams.append(stream)
        if replaced is not None:
            self.remove(replaced)
            return
        self._on_streams_changed()
        share = math.ceil(self._capacity() / len(self._streams))
        for other in self._streams:
            if other.is_in_session and len(other.pending) > share:
                other.withdraw()

    def remove(self, stream: PollStream) -> None:
        """Takes back the slots of a stream that has ended."""
        self._streams.remove(stream)
        self._taken -= len(stream.pending)
        stream.pending.clear()
        self._on_streams_changed()

    def release(self, count: int = 1) -> None:
        """Releases the slots of attempts, and sends a poll for each free slot. `release(0)` only sends the polls."""
        self._taken -= count
        self.released += count
        free = self.limit + (self.prefetch.extra_polls if self.prefetch else 0) - self._taken
        if free <= 0:
            return
        if self.total is None or not self.total.is_scarce or self.is_prefetching():
            self.send_polls(free)
        else:
            self.total.request_polls(self)

    def send_polls(self, count: int) -> None:
        """Takes this many slots, and sends their polls."""
        now = time.monotonic()
        is_single = len(self._streams) == 1 and not self._streams[0].is_withdrawn
        for stream, polls in [(self._streams[0], count)] if is_single else self._deal(count):
            self._taken += polls
            stream.pending.extend([now] * polls)
            stream.last_polled = now
            stream.dealt_polls = len(stream.pending)
            stream.send_polls(polls)

    def wanted_polls(self) -> int:
        """Returns the number of the polls that could be sent now."""
        has_stream = any(not stream.is_withdrawn for stream in self._streams)
        return self._capacity() - self._taken if has_stream else 0

    def open_polls(self) -> int:
        """Returns the number of the unanswered polls."""
        return sum(len(stream.pending) for stream in self._streams)

    def is_prefetching(self) -> bool:
        """Returns whether there are more slots than turns at present."""
        return self.prefetch is not None and self.prefetch.extra_polls > 0

    def _capacity(self) -> int:
        return self.limit + (self.prefetch.extra_polls if self.prefetch else 0)

    def _deal(self, free: int) -> list[tuple[PollStream, int]]:
        """Distributes free slots so that the streams have equal numbers of polls.

        On a tie, a slot returns to a stream that has delivered a task, because leaders look for polls where they have
        found some before. Otherwise, the streams take turns.
        """
        streams = [stream for stream in self._streams if not stream.is_withdrawn]
        streams.sort(key=lambda stream: (len(stream.pending) >= stream.dealt_polls, stream.last_polled))
        totals = [len(stream.pending) for stream in streams]
        for _ in range(free if streams else 0):
            totals[totals.index(min(totals))] += 1
        dealt = [(stream, total - len(stream.pending)) for stream, total in zip(streams, totals, strict=True)]
        return [(stream, polls) for stream, polls in dealt if polls]

    def _on_streams_changed(self) -> None:
        # A server without sessions may have tasks that no other server can hand out, so it needs slots of its own.
        without_session = sum(not stream.is_in_session for stream in self._streams)
        has_session = len(self._streams) > without_session
        self.limit = self._concurrency * max(1, without_session + has_session)
        if self.prefetch is not None:
            self.prefetch.is_possible = has_session and not without_session
        if len(self._streams) > 1 and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(settings.FAILOVER_SECONDS, self._move_idle_polls)
        self.release(0)

    def _move_idle_polls(self) -> None:
        """Withdraws idle polls so that they go to other servers, because the servers that have them may be frozen.

        This happens only while few servers have polls, because leaders look for polls where they have found some
        before.
        """
        self._timer = None
        in_session = [stream for stream in self._streams if stream.is_in_session]
        polled_servers = sum(bool(stream.pending) for stream in in_session)
        is_short = polled_servers < min(len(in_session), _POLLED_SERVERS_MIN)
        for stream in in_session:
            if stream.is_withdrawn:
                stream.unconfirmed_checks += 1
                if stream.unconfirmed_checks == _UNCONFIRMED_CHECKS_MAX:
                    stream.abort()
            elif is_short and stream.pending and stream.last_polled < time.monotonic() - settings.FAILOVER_SECONDS:
                stream.withdraw()
        if len(self._streams) > 1:
            self._timer = asyncio.get_running_loop().call_later(settings.FAILOVER_SECONDS, self._move_idle_polls)

    def _on_prefetch_changed(self) -> None:
        if self._taken > self._capacity():
            self._withdraw_polls()
        self.release(0)

    def _withdraw_polls(self) -> None:
        for stream in self._streams:
            if stream.is_in_session and not stream.is_withdrawn:
                stream.withdraw()

    # ---- turns

    def take_turn(self, attempt: RunningAttempt) -> bool:
        """Gives an attempt a turn if it can begin at once. Otherwise, `wait_for_turn` must follow."""
        now = attempt.turn_began = time.monotonic()
        is_late = attempt.is_extra and now - attempt.received >= settings.PREFETCH_WAIT_SECONDS
        total = self.total
        if total is not None and total.is_scarce:
            total.on_arrival(self)
        if self.turns >= self.limit or is_late or (total is not None and total.turns >= total.limit):
            attempt.turn_began = None
            return False
        self.turns += 1
        if total is not None:
            total.turns += 1
            total.is_scarce |= total.turns >= total.limit
        return True

    async def wait_for_turn(self, attempt: RunningAttempt) -> None:
        """Returns when an attempt has a turn.

        An attempt that has arrived in excess of the concurrency is cancelled if it is late, even by a blocked event
        loop, because another worker may be free. So is an attempt that the total limit holds back.
        """
        left = attempt.received + settings.PREFETCH_WAIT_SECONDS - time.monotonic()
        if attempt.is_extra and (left <= 0 or attempt.cancellation is not None):
            attempt.cancellation = attempt.cancellation or Cancellation.BUSY
            attempt.is_interrupted = True
            raise AttemptCancelled
        loop = asyncio.get_running_loop()
        timer = None
        if attempt.is_extra:
            timer = loop.call_later(left, attempt.cancel, Cancellation.BUSY)
        elif self.total is not None and all(stream.is_in_session for stream in self._streams):
            timer = loop.call_later(left, self._leave_to_other_workers, attempt)
        if self.total is not None:
            self.total.request_turn(self)
        turn = loop.create_future()
        self._waiting.append(turn)
        try:
            await turn
        finally:
            if timer is not None:
                timer.cancel()
            if turn.done() and not turn.cancelled():  # it has the turn, even if it was cancelled in that moment
                attempt.turn_began = time.monotonic()

    def _leave_to_other_workers(self, attempt: RunningAttempt) -> None:
        self._withdraw_polls()  # one of them would get the task again
        attempt.cancel(Cancellation.FULL)

    def end_turn(self, attempt: RunningAttempt) -> None:
        """Must be called when the function of an attempt has ended, or will not be called."""
        self.unfinished -= 1
        if attempt.turn_began is None:
            return
        if self.prefetch is not None and attempt.turn_began >= self.prefetch.paused_until:
            self.prefetch.count(time.monotonic() - attempt.turn_began)
        self.turns -= 1
        if self.total is not None:
            self.total.turns -= 1
        if self.total is not None and self.total.is_scarce:
            self.total.on_turn_ended(self)
        elif self._waiting:
            self.pass_turn()

    def pass_turn(self) -> bool:
        """Gives a turn to the attempt that has waited longest; returns False if no attempt can take it."""
        while self._waiting and self.turns < self.limit:
            turn = self._waiting.popleft()
            if not turn.done():
                turn.set_result(None)
                self.turns += 1
                if self.total is not None:
                    self.total.turns += 1
                return True
        return False
