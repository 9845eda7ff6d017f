"""Delivers the reports of a connection, and repeats them until a server has them (PY-36).

The usual report goes into the session, and is forgotten when the server acknowledges it. It has no future, timer or
asyncio task of its own. A report gets those only if it fails, takes too long, or does not fit into the session.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING

import grpc

import littlehorse.worker.settings as settings
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ReportTaskRun
from littlehorse.model.task_run_pb2 import TaskRun
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.failover import UNREACHABLE_CODES, first_response
from littlehorse.worker.hand_back import limit_hand_backs
from littlehorse.worker.problem_log import describe
from littlehorse.worker.reports import ReportTooLarge, is_refused_for_its_size, without_result
from littlehorse.worker.session.worker_session import SessionEnded, WorkerSession

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker", former="LHTaskWorker")

_SESSION_BYTES_MAX = 256 * 1024
"""A larger report gets a call of its own, because heartbeats would wait behind it."""

_LOGGED_FAILURES = 15
"""During an outage, one in this many failures of a report is logged. Its connection logs the outage itself."""


class ReportSender:
    """Sends the reports of one connection.

    Parameters: `clients` returns a client for each server, the connection's own one first; `spawn` runs a coroutine for
    as long as the connection lasts; `on_reported` is called for each attempt whose report is delivered, and
    `on_given_up` for all others.
    """

    def __init__(
        self,
        session: WorkerSession | None,
        clients: Callable[[], list[LittleHorseAsyncStub]],
        spawn: Callable[[Coroutine[object, object, None]], object],
        on_reported: Callable[[RunningAttempt], None],
        on_given_up: Callable[[RunningAttempt], None],
    ) -> None:
        self._session = session
        self._clients = clients
        self._spawn = spawn
        self.on_reported = on_reported
        self._on_given_up = on_given_up

    def send(self, attempt: RunningAttempt, report: bytes) -> None:
        """Sends a serialized report."""
        if self._session is not None and self._session.is_open and len(report) <= _SESSION_BYTES_MAX:
            self._session.report(report, attempt, self)
        else:
            self._spawn(self._deliver(attempt, ReportTaskRun.FromString(report), self._try))

    def follow_report(self, attempt: RunningAttempt, report: bytes, response: asyncio.Future[bytes]) -> None:
        """Takes over a report that the session has not delivered at once. `response` is that of its call."""
        responses = [response]

        def send(message: ReportTaskRun) -> Awaitable[object]:
            return self._try(message, responses.pop() if responses else None)

        self._spawn(self._deliver(attempt, ReportTaskRun.FromString(report), send))

    def hand_back(self, attempt: RunningAttempt, report: ReportTaskRun) -> None:
        """Sends the report of an attempt whose function did not finish."""

        async def send(message: ReportTaskRun) -> object:
            return await self._try(await limit_hand_backs(attempt, message, partial(self.read_task_run, attempt)))

        self._spawn(self._deliver(attempt, report, send))

    async def read_task_run(self, attempt: RunningAttempt) -> TaskRun:
        """Returns the TaskRun of an attempt, from any server. Raises grpc.RpcError."""
        timeout = settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
        reads = [partial(client.GetTaskRun, attempt.task.task_run_id, timeout=timeout) for client in self._clients()]
        return await first_response(reads, settings.FAILOVER_SECONDS)

    async def _deliver(
        self, attempt: RunningAttempt, report: ReportTaskRun, send: Callable[[ReportTaskRun], Awaitable[object]]
    ) -> None:
        is_delivered = False
        try:
            is_delivered = await send_with_retries(attempt, report, send)
        finally:
            if is_delivered:
                self.on_reported(attempt)
            else:
                self._on_given_up(attempt)

    async def _try(self, report: ReportTaskRun, pending: asyncio.Future[bytes] | None = None) -> object:
        """Makes one attempt to send a report; uses another server if this one is unavailable (04/TW-36, TW-39).

        `pending` is the response of a call in the session that has sent it already.
        """
        own, *others = self._clients()
        calls: list[Callable[[], Awaitable[object]]] = [partial(self._send_to_own, own, report, pending)]
        calls += [partial(_call_report_task, client, report) for client in others]
        if pending is not None and not pending.done() and others:  # the server has had its time
            return await first_response([calls[0], partial(first_response, calls[1:], settings.FAILOVER_SECONDS)], 0)
        return await first_response(calls, settings.FAILOVER_SECONDS)

    async def _send_to_own(
        self, client: LittleHorseAsyncStub, report: ReportTaskRun, pending: asyncio.Future[bytes] | None
    ) -> object:
        session = self._session
        if pending is None and session is not None and session.is_open and report.ByteSize() <= _SESSION_BYTES_MAX:
            pending = session.call("report", report.SerializeToString(), settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        if pending is not None:
            with contextlib.suppress(SessionEnded):  # a server that stops ends its sessions, and then takes reports
                return await pending
            client = self._clients()[0]  # its connection may have been replaced together with the session
        return await _call_report_task(client, report)


async def _call_report_task(client: LittleHorseAsyncStub, report: ReportTaskRun) -> object:
    """Raises grpc.RpcError, and ReportTooLarge for a report that no server accepts."""
    if (size := report.ByteSize()) > settings.REPORT_MAX_BYTES:
        raise ReportTooLarge("The report", size)
    return await client.ReportTask(report, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)


async def send_with_retries(
    attempt: RunningAttempt, report: ReportTaskRun, send: Callable[[ReportTaskRun], Awaitable[object]]
) -> bool:
    """Sends a report with `send` and retries after errors, at most REPORT_TASK_FAIL_RETRIES times (PY-36).

    A report that is too large for the server is sent without its result. During an outage, a report is repeated until
    a server returns (03/E-1334). A refusal is final if the attempt has ended.
    Returns whether a server has accepted the report.
    """
    attempts_left = settings.REPORT_TASK_FAIL_RETRIES
    failures = 0
    while True:
        try:
            await send(report)
            return True
        except Exception as error:  # an error of the network or the server, or a report that cannot be encoded
            log = _log.about(attempt.task)
            if is_refused_for_its_size(report.ByteSize(), error):
                report = without_result(report)
                log.error("%s", report.error.message)
                attempt.on_failure(RuntimeError(report.error.message))
                continue
            is_outage = isinstance(error, grpc.RpcError) and error.code() in UNREACHABLE_CODES
            if not (is_outage and attempt.has_own_server):
                attempts_left -= 1
            if attempts_left <= 0 or (attempt.cancellation is Cancellation.ENDED and not is_outage):
                log.error("the server did not accept the report: %s", error)
                return False
            failures += 1
            if not is_outage or failures % _LOGGED_FAILURES == 0:
                log.warning("sending the report failed, trying again: %s", describe(error))
        await asyncio.sleep(settings.REPORT_TASK_RETRIES_INTERVAL_SECONDS)
