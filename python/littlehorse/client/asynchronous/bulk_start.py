"""Starts many runs in batches of concurrent calls."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Any, NamedTuple

from littlehorse._connection.rpc_table import RPC
from littlehorse.client.asynchronous.prepared import CORRECTABLE, AsyncPreparedStart
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import ClientError, Conflict, NotAllowed, NotFound, TimedOut, Unreachable, detached
from littlehorse.client.starts.start_options import run_with_key
from littlehorse.model import RunWfRequest

CONCURRENCY_DEFAULT = 256
"""Calls in a batch. They share the server's writes to disk; more of them gain little."""

CONCURRENCY_MAX = 1_000
"""Calls that a server accepts on one connection."""

BATCH_BYTES = 4 * 1024 * 1024
"""Size of requests from which a batch is sent although it is not full, so that large inputs need little memory."""

BATCH_SECONDS = 0.1
"""Time since the last batch from which an item is sent at once, so that the items of a slow generator do not wait."""


class _Item(NamedTuple):
    position: int
    start: AsyncPreparedStart[Any]
    request: RunWfRequest


class AsyncBulkStart:
    """One call of `start_many`. It keeps the inputs of one batch, and the outcomes of all."""

    def __init__(self, connection: AsyncConnection, concurrency: int) -> None:
        if not isinstance(concurrency, int) or not 1 <= concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"concurrency is {concurrency!r}: give a whole number from 1 to {CONCURRENCY_MAX:,}")
        self._connection = connection
        self._concurrency = concurrency
        self._outcomes: list[Any] = []
        """The run or the error of each item, by position; None for an item that has not been sent."""
        self._batch: dict[str, _Item] = {}
        self._batch_bytes = 0
        self._last_batch = time.monotonic()
        self._outage: ClientError | None = None
        """Set once the server has failed to answer. All further items get this error without being sent, because each
        of them could wait for its whole deadline."""

    async def start_all(self, starts: Iterable[AsyncPreparedStart[Any]]) -> list[Any]:
        """Returns the run or the error of each item, in their order."""
        try:
            for start in starts:
                await self._add(start)
        except Exception as error:  # of the iterable, or for an item of another type
            await self._send_batch()
            if self._outcomes:
                started = sum(isinstance(outcome, AsyncRun) for outcome in self._outcomes)
                error.add_note(f"start_many has started {started} of the {len(self._outcomes)} items before this error")
            raise
        await self._send_batch()
        return [self._outage if outcome is None else outcome for outcome in self._outcomes]

    async def _add(self, start: AsyncPreparedStart[Any]) -> None:
        if not isinstance(start, AsyncPreparedStart):
            raise TypeError(
                f"start_many takes no {type(start).__name__}: make its items with client.workflow(...).prepare(...) "
                "or client.task(...).prepare(...)"
            )
        if start._connection is not self._connection:
            raise ValueError("The item was prepared by another client, which may have another server or tenant")
        position = len(self._outcomes)
        self._outcomes.append(None)
        if self._outage is not None:
            return
        try:
            if start._options:  # such starts may replace each other, so they keep their order
                await self._send_batch()
                self._outcomes[position] = await start._start()
                return
            request = await start._first_request()
        except Exception as error:  # converting the inputs executes code of the program
            self._fail(position, error)
            return
        if request.id in self._batch:  # the calls of a batch have no order, but the first item with a key must apply
            await self._send_batch()
        self._batch[request.id] = _Item(position, start, request)
        self._batch_bytes += request.ByteSize()
        is_full = len(self._batch) >= self._concurrency or self._batch_bytes >= BATCH_BYTES
        if is_full or time.monotonic() >= self._last_batch + BATCH_SECONDS:
            await self._send_batch()

    async def _send_batch(self) -> None:
        items, self._batch, self._batch_bytes = list(self._batch.values()), {}, 0
        if not items or self._outage is not None:
            return
        responses = await self._connection.call_many(RPC.RunWf, [item.request for item in items])
        refused: list[tuple[_Item, Conflict]] = []
        for item, response in zip(items, responses, strict=True):
            if isinstance(response, Conflict):
                refused.append((item, response))
            elif isinstance(response, CORRECTABLE):
                await self._send_corrected(item, response)
            elif isinstance(response, ClientError):
                self._fail(item.position, response)
            else:
                self._outcomes[item.position] = item.start._new_run(item.request, response)
        await self._find_existing(refused)
        self._last_batch = time.monotonic()

    async def _send_corrected(self, item: _Item, rejection: ClientError) -> None:
        if self._outage is not None:
            return
        try:
            request = await item.start._second_request(item.request, rejection)
            self._outcomes[item.position] = await item.start._send(request)
        except Exception as error:
            self._fail(item.position, error)

    async def _find_existing(self, refused: list[tuple[_Item, Conflict]]) -> None:
        """Gives each refused item the existing run of its key, or else the error."""
        runs = await self._connection.call_many(
            RPC.GetWfRun, [run_with_key(item.request, why) for item, why in refused]
        )
        for (item, conflict), run in zip(refused, runs, strict=True):
            if isinstance(run, ClientError) and not isinstance(run, (NotFound, NotAllowed)):
                self._fail(item.position, run)
                continue
            try:
                existing = None if isinstance(run, ClientError) else run
                if item.start._has_key_of_call():
                    self._outcomes[item.position] = await item.start._run_with_key(item.request, conflict)
                else:
                    self._outcomes[item.position] = item.start._existing_run(item.request, conflict, existing)
            except ClientError as error:
                self._fail(item.position, error)

    def _fail(self, position: int, error: Exception) -> None:
        self._outcomes[position] = detached(error)
        if isinstance(error, (Unreachable, TimedOut)) and self._outage is None:
            self._outage = Unreachable(f"The run was not started, because an earlier start has failed: {error}")
