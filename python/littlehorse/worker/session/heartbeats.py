"""Cancels the attempts whose heartbeats no server confirms, before they time out (04/TW-54d).

The session sends the heartbeats. A receipt lets an attempt continue for one heartbeat timeout from the moment at which
its heartbeat was sent. If receipts cease, each server of the cluster gets heartbeats in calls of their own. If the
session then stays silent, a firewall may have dropped its connection, and it is replaced.

An attempt that outlasts silence is not cancelled. Its heartbeats only show that its worker has returned (04/E-2821).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.admin_pb2 import HeartbeatReceipt
from littlehorse._connection.admin.retry_extensions_pb2 import AttemptOptions
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.attempt_watch import AttemptWatch
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.session.worker_session import WorkerSession

_CHECK_SECONDS = 0.1
"""Interval of the checks. It is a part of SESSION_MARGIN_SECONDS."""

_SILENT_CHECKS_MAX = 10
"""Checks without any response, while receipts are overdue, after which the session is replaced. Unlike a time, their
number does not grow while the process is paused."""


class Heartbeats:
    """Checks those of a connection's `unreported` attempts that have a heartbeat timeout."""

    def __init__(
        self, session: WorkerSession, watch: AttemptWatch, timeouts: HeartbeatTimeouts, unreported: set[RunningAttempt]
    ) -> None:
        self._session = session
        self._watch = watch
        self._timeout = max(timeouts)
        self._is_cancellable = timeouts.silence > 0
        self._attempts = unreported
        self._rescues: dict[RunningAttempt, asyncio.Task[None]] = {}
        """For each attempt whose receipts are overdue, the asyncio task that sends its heartbeats outside the
        session."""
        self._timer: asyncio.TimerHandle | None = None
        self._responses = self._silent_checks = 0
        session.receipt_listeners.append(self._on_receipts)

    def begin(self, attempt: RunningAttempt) -> None:
        """Begins the heartbeat timeout of an attempt that the session has delivered."""
        attempt.outlasts_silence = attempt.delivered.outlasts_silence
        timeout, is_cancellable = self._timeout, self._is_cancellable
        if attempt.delivered.attempt_options:
            of_call = AttemptOptions.FromString(attempt.delivered.attempt_options)
            if of_call.HasField("heartbeat_timeout_ms"):
                timeout, is_cancellable = of_call.heartbeat_timeout_ms / 1000, of_call.heartbeat_timeout_ms > 0
        if not (attempt.outlasts_silence or is_cancellable):  # a server of an earlier release needs none
            return
        attempt.heartbeat_timeout = timeout
        attempt.heartbeat_end = attempt.claimed_after + timeout - settings.SESSION_MARGIN_SECONDS
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_CHECK_SECONDS, self._check)

    def close(self) -> None:
        """Ends the checks."""
        self._session.receipt_listeners.remove(self._on_receipts)
        for rescue in self._rescues.values():
            rescue.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def _on_receipts(self, receipts: Sequence[HeartbeatReceipt]) -> None:
        """Extends the attempts of this connection among the receipts. Called from any thread."""
        attempts: dict[str, list[RunningAttempt]] = {}
        for attempt in self._attempts.copy():
            attempts.setdefault(attempt.task.task_run_id.task_guid, []).append(attempt)
        for receipt in receipts if attempts else ():
            for attempt in attempts.get(receipt.task_run_id.task_guid, ()):
                task = attempt.task
                if (task.task_run_id, task.attempt_number) == (receipt.task_run_id, receipt.attempt_number):
                    attempt.on_heartbeat_confirmed(receipt.heartbeat_seconds, receipt.heartbeat_timeout_ms / 1000)

    def _check(self) -> None:
        self._session.read_receipts()  # the event loop may have been blocked
        now = time.monotonic()
        for reported in self._rescues.keys() - self._attempts:
            self._rescues.pop(reported).cancel()
        for attempt in self._attempts:
            left = attempt.heartbeat_end - now
            # An attempt that was late on arrival waits for its confirmation.
            is_lost = left <= 0 and (attempt.has_begun or now >= attempt.received + attempt.heartbeat_timeout)
            if is_lost and not attempt.outlasts_silence:
                attempt.cancel(Cancellation.LOST)
            # Heartbeats continue after that cancellation: a server that returns must get the report before a timeout.
            if left < attempt.heartbeat_timeout / 2 and attempt.cancellation is not Cancellation.ENDED:
                if attempt not in self._rescues:
                    self._rescues[attempt] = asyncio.create_task(self._watch.send_heartbeats(attempt))
            elif attempt in self._rescues:
                self._rescues.pop(attempt).cancel()
        is_silent = self._rescues and self._session.responses == self._responses
        self._responses, self._silent_checks = self._session.responses, self._silent_checks + 1 if is_silent else 0
        if self._silent_checks == _SILENT_CHECKS_MAX:
            self._session.abandon()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(_CHECK_SECONDS, self._check) if self._attempts else None
