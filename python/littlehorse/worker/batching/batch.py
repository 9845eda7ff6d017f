"""Collects the attempts that end in one turn of the event loop, so that they share the cost of being reported.

    a response ──► a function for each task ──► one thread for all activations ──► one request with reports and polls

Changing threads and sending a message each cost as much as a short task. A busy worker pays for them once per batch.
"""

from __future__ import annotations

import asyncio
import contextvars
import time
import weakref
from typing import Protocol

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.batching.activation_threads import ActivationThreads
from littlehorse.worker.concurrency.slots import Slots

BATCH_ATTEMPTS_MAX = 32
"""Number of the attempts in a batch. The server works on one batch while the worker executes the next."""

_batches: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, ReportBatch] = weakref.WeakKeyDictionary()


class Reporter(Protocol):
    """The connection that has received an attempt."""

    slots: Slots

    def send_report(self, attempt: RunningAttempt, timestamp: bytes) -> None:
        """Reports an attempt. `timestamp` is the serialized time."""

    def await_activation(self, attempt: RunningAttempt) -> None:
        """Takes an attempt back whose activation is slow or has failed."""


class ReportBatch:
    """The attempts of an event loop that wait for their activations and reports."""

    def __init__(self) -> None:
        self._ended: list[tuple[Reporter, RunningAttempt]] = []
        self.threads = ActivationThreads()

    @classmethod
    def of_running_loop(cls) -> ReportBatch:
        """Returns the batch that all workers of the running event loop share."""
        loop = asyncio.get_running_loop()
        return _batches.get(loop) or _batches.setdefault(loop, cls())

    def add(self, reporter: Reporter, attempt: RunningAttempt) -> None:
        """Has an attempt reported and its slot released, after executing its activation if it has one."""
        if not self._ended:
            # In the caller's context, the reports of other attempts would be logged as part of its own.
            asyncio.get_running_loop().call_soon(self._flush, context=contextvars.Context())
        self._ended.append((reporter, attempt))

    def _flush(self) -> None:
        batch = self._ended[:BATCH_ATTEMPTS_MAX]
        del self._ended[:BATCH_ATTEMPTS_MAX]
        try:
            activations = []
            for _, attempt in batch:
                if attempt.activation is not None and not attempt.activation.is_done:
                    activations.append(attempt.activation)
            if activations:
                self.threads.execute(activations)
            self._report(batch)
        finally:
            if self._ended:  # only now, so that the sessions send this batch first
                asyncio.get_running_loop().call_soon(self._flush)

    def _report(self, batch: list[tuple[Reporter, RunningAttempt]]) -> None:
        seconds, nanos = divmod(time.time_ns(), 1_000_000_000)
        timestamp = Timestamp(seconds=seconds, nanos=nanos).SerializeToString()
        released: dict[Slots, int] = {}
        for reporter, attempt in batch:
            call = attempt.activation
            if call is None or (call.is_done and call.error is None):
                reporter.send_report(attempt, timestamp)
                released[reporter.slots] = released.get(reporter.slots, 0) + 1
            else:
                reporter.await_activation(attempt)
        for slots, count in released.items():
            slots.release(count)
