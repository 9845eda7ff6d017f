"""Waits for many runs by checking the unfinished ones in turn, in batches of concurrent calls."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Iterable
from itertools import groupby

from littlehorse._connection.rpc_table import RPC
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.run_of_key import AsyncRunOfKey
from littlehorse.client.connection import CALL_SECONDS
from littlehorse.client.errors import ClientError, NotFound, TimedOut, Unreachable
from littlehorse.client.waiting import ENDS, Wait, deadline, poll_delay
from littlehorse.model import COMPLETED

BATCH_SIZE = 100
"""Runs that are read at a time. A response contains the run's output."""

UNFINISHED_READS_PER_SECOND = 1_000
"""Maximum rate of reads that find no end: about a tenth of a core for the client. Other reads are not limited."""

CALL_SECONDS_MIN = 5.0
"""Deadline of the calls of a batch when little or nothing of the timeout is left."""


class AsyncCompletionWait[R]:
    """One call of `as_completed`."""

    def __init__(self, runs: Iterable[AsyncRun[R]], timeout: float | None) -> None:
        self._pending = list(runs)
        for run in self._pending:
            if not isinstance(run, AsyncRun):
                raise TypeError(f"as_completed takes objects of the class AsyncRun, not {run!r}")
        self._count = len(self._pending)
        self._timeout = timeout
        self._end = deadline(timeout)
        self._last_end = self._next_read = time.monotonic()
        connections = {run._connection for run in self._pending}
        self._waits = {connection: Wait(connection.waits, self._end) for connection in connections}

    async def ended_runs(self) -> AsyncIterator[AsyncRun[R]]:
        """Yields each run when it has ended. After the timeout, checks all others once more and raises TimedOut."""
        for each in self._pending:
            if isinstance(each, AsyncRunOfKey):
                await each._latest(self._end - time.monotonic())
        while self._pending:
            is_last_round = max(time.monotonic(), self._next_read) >= self._end
            for batch in self._take_batches():
                async for run in self._check(batch):
                    self._last_end = time.monotonic()
                    yield run
            if is_last_round and self._pending:
                raise await self._timeout_error()
            self._next_read = max(self._next_read, time.monotonic() + poll_delay(self._last_end))

    def _take_batches(self) -> list[list[AsyncRun[R]]]:
        """Removes all pending runs. Each batch has those of one client, since clients may differ in their tenant."""
        runs, self._pending = sorted(self._pending, key=lambda run: id(run._connection)), []
        groups = [list(group) for _, group in groupby(runs, key=lambda run: run._connection)]
        return [group[first : first + BATCH_SIZE] for group in groups for first in range(0, len(group), BATCH_SIZE)]

    async def _check(self, batch: list[AsyncRun[R]]) -> AsyncIterator[AsyncRun[R]]:
        """Yields the runs of a batch that have ended or do not exist, and makes the remaining runs pending again."""
        connection = batch[0]._connection
        await connection.sleep(max(min(self._next_read, self._end) - time.monotonic(), 0))
        sent, pending_before = time.monotonic(), len(self._pending)
        seconds = min(max(self._end - sent, CALL_SECONDS_MIN), CALL_SECONDS)
        wait = self._waits[connection]
        wait.require_open()
        responses = await connection.call_many(RPC.GetWfRun, [run.wf_run_id for run in batch], seconds)
        errors = []
        for run, response in zip(batch, responses, strict=True):
            if isinstance(response, NotFound):
                yield run
            elif isinstance(response, ClientError):
                errors.append(response)
                self._pending.append(run)
            elif response.status in ENDS:
                # While the run is yielded, `result` can use this response instead of reading it again. A failed run is
                # not cached, because the caller may rescue it meanwhile.
                run._completed = response if response.status == COMPLETED else None
                try:
                    yield run
                finally:
                    run._completed = None
            else:
                self._pending.append(run)
        self._next_read = sent + (len(self._pending) - pending_before) / UNFINISHED_READS_PER_SECOND
        with wait:
            if errors:
                raise next((error for error in errors if not isinstance(error, (Unreachable, TimedOut))), errors[0])

    async def _timeout_error(self) -> TimedOut:
        first = self._pending[0]
        text = f"{len(self._pending)} of {self._count} runs have not ended within {self._timeout} s, such as {first.id}"
        try:
            reason = await first.explain()
        except ClientError as error:  # e.g. it was deleted just now; the timeout is what the caller needs
            reason = error.message
        return TimedOut(text + (f": {reason}" if reason else ""))
