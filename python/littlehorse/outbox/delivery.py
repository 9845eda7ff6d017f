"""Moves rows from a table to the server: right after their commit, and in workers (09/E-2521 to E-2523).

No lock is held while a row is sent. Two processes may therefore send the same row, which has one effect. `due_ms` only
makes that rare: it is the time from which any worker may send the row.

The rows of a key are always sent from the first one on, including refused rows, so that no row overtakes another one
that the server would accept by now.

A row's *stream* is the hash of its key, so the rows of a stream are those that must stay in order.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple, Protocol

from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.outbox.message import Message, now_ms
from littlehorse.outbox.sender import Holds, Outcomes, Sender

BATCH_ROWS = 100
"""Rows that are read, sent and deleted together."""

LEASE_MS = 5_000
"""Time for which a row is left to the process that has written or claimed it."""

POLL_SECONDS = 1.0
"""Interval at which a worker looks for rows that are due."""

RETRY_DELAY_MS_MAX = 300_000
"""The delay after a refusal starts at LEASE_MS and doubles up to this. A deployment often removes the cause."""

AFTER_COMMIT_SECONDS = 2.0
"""Maximum time for which a web request waits for a call. After this time, it also begins no further batch."""

PAUSE_SECONDS = 5.0
"""Time after a failed call for which commits leave their rows to the workers, so that requests stay fast."""

WORKER_CALL_SECONDS = 10.0
"""Deadline of a worker's call. It also limits how long its shutdown can be delayed."""

WARNING_INTERVAL_SECONDS = 60.0
"""Minimum time between two warnings of a worker about an outage."""

ERROR_LENGTH_MAX = 2_000
"""Characters of a refusal that its row keeps."""

_log = Log("outbox")


class Row(NamedTuple):
    """The columns that are needed to send a row."""

    id: int
    title: str
    message: str
    refusals: int


class Table(Protocol):
    """The outbox in one database. Each method commits its own changes."""

    def claim(self, now_ms: int, until_ms: int, limit: int) -> dict[int, str]:
        """Makes the first rows that are due now due at `until_ms`, and returns their streams by their ids."""

    def read(self, streams: Collection[str], after_id: int, limit: int) -> Sequence[Row]:
        """Returns the next rows of these streams, in the order of their ids."""

    def delete(self, ids: Collection[int]) -> None:
        """Deletes those of these rows that still exist."""

    def keep_refused(self, id: int, refusals: int, error: str, due_ms: int) -> None:
        """Sets these columns of a row."""


Offload = Callable[[Callable[[], Outcomes]], Outcomes]
"""Executes a blocking function. A table that is used from an event loop needs it to run in another thread."""


def _call_here(function: Callable[[], Outcomes]) -> Outcomes:
    return function()


class Delivery:
    """Sends the rows of tables to one server. It is thread-safe, and connects on first use.

    `relay_name` is what the log calls the part of the application that sends the rows left by a commit.
    """

    def __init__(self, config: LHConfig | None = None, relay_name: str = "a worker") -> None:
        self._delay_notice = f"Starts and events stay in the outbox until {relay_name} can send them"
        self._after_commit = Sender(config, AFTER_COMMIT_SECONDS)
        self._in_worker = Sender(config, WORKER_CALL_SECONDS)
        self._paused_until: dict[tuple[str, ...], float] = {}
        """Times of the monotonic clock, by the addresses of the servers, which a test may replace."""

    def send_committed(self, table: Table, streams: Sequence[str], offload: Offload = _call_here) -> None:
        """Sends the rows of a transaction, after earlier ones of their keys. It logs errors: the commit stands."""
        try:
            servers = tuple(self._after_commit.connection.config.bootstrap_servers)
            if time.monotonic() < self._paused_until.get(servers, 0):
                return
            end = time.monotonic() + AFTER_COMMIT_SECONDS
            holds: Holds = {}
            for rows in _batches(table, streams):
                outcomes = _send_rows(self._after_commit, table, rows, holds, offload)
                # The workers count and log further refusals.
                _keep_refused_rows(table, [row for row in rows if not row.refusals], outcomes)
                if outcomes.outage:
                    self._paused_until[servers] = time.monotonic() + PAUSE_SECONDS
                    _log.warning("%s: %s", self._delay_notice, outcomes.outage)
                if outcomes.outage or time.monotonic() >= end:
                    return
        except Exception:
            _log.exception(self._delay_notice)

    def send_due(self, table: Table, offload: Offload = _call_here, due_ms: int | None = None) -> bool:
        """Sends a batch of the rows that are due now, or at `due_ms`; returns whether there were any.

        Raises the errors of the database, and Unreachable or TimedOut.
        """
        claimed = table.claim(now_ms() if due_ms is None else due_ms, now_ms() + LEASE_MS, BATCH_ROWS)
        if not claimed:
            return False
        holds: Holds = {}
        for rows in _batches(table, claimed.values()):
            outcomes = _send_rows(self._in_worker, table, rows, holds, offload)
            _keep_refused_rows(table, rows, outcomes)
            if outcomes.outage:
                raise outcomes.outage
            if rows[-1].id >= max(claimed):
                break
        return True


def _batches(table: Table, streams: Collection[str]) -> Iterator[Sequence[Row]]:
    """Yields all rows of these streams. Those of one stream are in the order of their ids."""
    distinct = list(dict.fromkeys(streams))
    for first in range(0, len(distinct), BATCH_ROWS):
        after_id = 0
        while rows := table.read(distinct[first : first + BATCH_ROWS], after_id, BATCH_ROWS):
            yield rows
            if len(rows) < BATCH_ROWS:
                break
            after_id = rows[-1].id


def _send_rows(sender: Sender, table: Table, rows: Sequence[Row], holds: Holds, offload: Offload) -> Outcomes:
    """Sends rows, and deletes the ones that the server has accepted."""
    outcomes = offload(partial(_decode_and_send, sender, rows, holds))
    if outcomes.sent:
        table.delete(outcomes.sent)
    return outcomes


def _keep_refused_rows(table: Table, rows: Sequence[Row], outcomes: Outcomes) -> None:
    for row in rows:
        if row.id in outcomes.refused:
            _keep_refused(table, row, outcomes.refused[row.id])


def _decode_and_send(sender: Sender, rows: Sequence[Row], holds: Holds) -> Outcomes:
    messages: dict[int, Message] = {}
    unreadable: dict[int, Exception] = {}
    for row in rows:
        try:
            messages[row.id] = Message.decode(row.message)
        except ValueError as error:
            unreadable[row.id] = error
    outcomes = sender.send(messages, holds)
    outcomes.refused |= unreadable
    return outcomes


def _keep_refused(table: Table, row: Row, error: Exception) -> None:
    delay_ms = min(LEASE_MS << min(row.refusals, 16), RETRY_DELAY_MS_MAX)
    text = f"{type(error).__name__}: {error}"[:ERROR_LENGTH_MAX]
    storable = text.replace("\0", "").encode(errors="backslashreplace").decode()
    table.keep_refused(row.id, row.refusals + 1, storable, now_ms() + delay_ms)
    _log.error(
        "Row %d of the outbox (%s) is kept, and tried again in %d s: %s", row.id, row.title, delay_ms // 1000, text
    )


@contextlib.asynccontextmanager
async def relaying(send_due: Callable[[], Awaitable[Any]]) -> AsyncIterator[None]:
    """Calls a function again and again during the block: at once if it has found rows, and otherwise after a pause."""
    relay = asyncio.create_task(_relay(send_due), name="outbox")
    try:
        yield
    finally:
        relay.cancel()
        await asyncio.wait([relay])


async def _relay(send_due: Callable[[], Awaitable[Any]]) -> None:
    quiet_until = 0.0
    while True:
        try:
            if await send_due():
                continue
        except Exception as error:  # the database or the server may come back
            if time.monotonic() >= quiet_until:
                quiet_until = time.monotonic() + WARNING_INTERVAL_SECONDS
                _log.warning("The outbox cannot be sent at the moment: %s: %s", type(error).__name__, error)
        await asyncio.sleep(POLL_SECONDS)
