"""Connects a worker to one server: polls for tasks, executes them, and sends reports (PY-31, PY-32)."""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Executor
from functools import partial
from typing import TYPE_CHECKING

import grpc

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig, has_own_channels
from littlehorse.connection.client_settings import WORKER_THREADS_DEFAULT
from littlehorse.connection.trouble import explained
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import PollTaskRequest, PollTaskResponse, ReportTaskRun, ScheduledTask
from littlehorse.model.task_run_pb2 import TaskRun
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.attempt_watch import AttemptWatch
from littlehorse.worker.calling.activations import (
    ActivationHost,
    ActivationPreview,
    CannotExecute,
    call_admin,
    preview_of,
)
from littlehorse.worker.calling.misfits import Misfits
from littlehorse.worker.calling.task_threads import TaskThreads
from littlehorse.worker.execution import add_activation, run_activation, run_task, send_report
from littlehorse.worker.failover import first_response
from littlehorse.worker.hand_back import limit_hand_backs, report_of_cancelled
from littlehorse.worker.progress import ProgressSender
from littlehorse.worker.slots import Slots
from littlehorse.worker.step_workers import for_workflow
from littlehorse.worker.task import LHTask
from littlehorse.worker.transport import Transport, open_transport

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub
    from littlehorse.worker.session.heartbeats import Heartbeats
    from littlehorse.worker.session.prefetch import Prefetch
    from littlehorse.worker.session.transport import SessionTransport


class LHConnection:
    """A worker's connection to one server. It reconnects whenever the stream breaks.

    Parameters: `server` is `host:port`; `on_lost` is called each time the stream breaks; `others` returns the servers
    that receive reports while this one is unavailable; `concurrency` is the maximum number of concurrent tasks, by
    default that of `config`; `heartbeat_timeout` is that of attempts in a session, in seconds, or 0 for none.
    """

    _loop: asyncio.AbstractEventLoop

    def __init__(
        self,
        server: str,
        config: LHConfig,
        task: LHTask,
        on_lost: Callable[[], None] | None = None,
        others: Callable[[], Iterable[str]] = tuple,
        concurrency: int | None = None,
        heartbeat_timeout: float = 0,
    ) -> None:
        self.server = server
        self._log = Log("worker.connection", former="LHConnection").of(task.task_name, task.workflow)
        self.running = False
        self.is_denied = False
        """Whether the latest stream that broke lacked the right to poll."""
        self._config = config
        self._task = task
        self._on_lost = on_lost
        self._others = others
        self._is_stopping = False
        self._stopped = asyncio.Event()
        self._polling_ended = asyncio.Event()
        self._concurrency = config.num_worker_threads if concurrency is None else concurrency
        self._may_prefetch = concurrency is None and self._concurrency == WORKER_THREADS_DEFAULT
        self._prefetch: Prefetch | None = None
        self._slots = Slots(self._concurrency)
        self._work: dict[asyncio.Task[None], ActivationPreview | None] = {}
        self._running: dict[asyncio.Task[None], RunningAttempt] = {}
        self._progress: ProgressSender | None = None
        self._watch = AttemptWatch(server, config, f"watch {task.task_name}", self._running, others)
        self._is_handing_back = self._is_closed = False
        self._executor: TaskThreads | None = None
        self._call_admin = partial(call_admin, config, self._servers)
        self._activations = ActivationHost(task.activate, config, self._servers, task.hooks) if task.activate else None
        self._client: LittleHorseAsyncStub | None = None
        self._transport: Transport | None = None
        self._session_transport: SessionTransport | None = None
        self._heartbeat_timeout = heartbeat_timeout
        self._heartbeats: Heartbeats | None = None
        self._misfits = Misfits(task.schemas.id if task.schemas else "", self._replace_polls)
        self._request = self._poll()

    def _poll(self) -> PollTaskRequest:
        """Returns the request of all polls of this connection (PY-32)."""
        poll = PollTaskRequest(
            client_id=self._config.task_worker_id,
            task_worker_version=self._config.worker_version,
            task_def_id=self._task.task_def.id,
        )
        return self._misfits.added_to(for_workflow(poll, self._task.workflow))

    def _replace_polls(self) -> None:
        self._request.CopyFrom(self._poll())
        if self._session_transport is not None and not self._is_stopping:
            self._session_transport.withdraw_polls()

    def _servers(self) -> list[str]:
        return list(dict.fromkeys((self.server, *self._others())))

    def _threads(self) -> Executor:
        """Returns the thread pool for plain functions. It has one thread for each task that may run."""
        if self._executor is None:
            self._executor = TaskThreads(self._concurrency, f"lh-task-{self._task.task_name}")
        return self._executor

    async def start(self) -> None:
        """Works until `stop()`, then finishes and reports the running tasks. Cancelling it cancels the tasks."""
        self.running = not self._is_stopping
        delay = settings.RECONNECT_MIN_SECONDS
        loop = self._loop = asyncio.get_running_loop()
        try:
            self._progress = ProgressSender(self.server, self._config, self._others)
            self._client = self._config.stub(self.server, name=self._task.task_name, async_channel=True)
            transport = self._transport = self._open_transport(self._client, self._progress)
            while not self._is_stopping:
                start = loop.time()
                try:
                    self._client = self._config.stub(self.server, name=self._task.task_name, async_channel=True)
                    transport.use(self._client)
                    await self._serve_stream(transport)
                    if not self._is_stopping:
                        self._log.info("the stream to %s ended", self.server)
                except grpc.RpcError as error:
                    self.is_denied = hasattr(error, "code") and error.code() is grpc.StatusCode.PERMISSION_DENIED
                    self._log.warning("the stream to %s broke: %s", self.server, describe(error))
                except Exception:  # the worker must continue after any error of a stream
                    self._log.exception("the stream to %s broke", self.server)
                if self._is_stopping:
                    break
                if self._on_lost is not None:
                    self._on_lost()
                if loop.time() - start > settings.RECONNECT_MAX_SECONDS:
                    delay = settings.RECONNECT_MIN_SECONDS
                await self._sleep(delay * random.uniform(0.5, 1.0))  # jitter, in case all workers lose the same server
                delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)
            self._polling_ended.set()
            if self._work:
                await asyncio.wait(self._work)
        finally:
            self.running, self._is_closed = False, True
            self._watch.close()
            for attempt in self._running.values():
                attempt.work = None  # it is cancelled below, together with those that report
                attempt.cancel(Cancellation.SHUTDOWN)
            if self._progress is not None:
                self._progress.close()
            for work in self._work:
                work.cancel()
            if self._transport is not None:
                self._transport.close()
            for part in (self._heartbeats, self._prefetch):
                if part is not None:
                    part.close()
            if self._watch.session is not None:
                self._watch.session.release()
            if self._executor is not None:
                self._executor.shutdown(wait=False)
            if self._activations is not None:
                self._end_early_activations()
                self._activations.threads.close()

    def _open_transport(self, client: LittleHorseAsyncStub, progress: ProgressSender) -> Transport:
        """Returns the transport, and lets watches, progress and heartbeats share its session."""
        # Programs that only import this module should not load the administrative messages.
        from littlehorse.worker.session.heartbeats import Heartbeats
        from littlehorse.worker.session.prefetch import Prefetch
        from littlehorse.worker.session.transport import SessionTransport
        from littlehorse.worker.session.worker_session import WorkerSession

        parts = client, self._request, self._slots, self._on_response
        contract = open_transport(self.server, self._config, *parts)
        if not settings.USE_SESSION or has_own_channels(self._config):
            return contract
        session = self._watch.session = progress.session = WorkerSession.acquire(self.server, self._config)
        if self._activations is not None and not self._is_stopping:
            session.activation_hosts[self._task.task_name] = self._activations
        if self._heartbeat_timeout:
            self._heartbeats = Heartbeats(session, self._watch, self._heartbeat_timeout)
        self._session_transport = SessionTransport(session, contract, *parts, self._heartbeat_timeout)
        if self._may_prefetch and settings.PREFETCH_TASKS:
            self._prefetch = Prefetch(self._slots, self._concurrency, self._session_transport, self._watch)
        return self._session_transport

    def stop(self) -> None:
        """Accepts no more tasks; running ones continue. Must be called in the event loop."""
        self._is_stopping = self._watch.is_draining = True
        self.running = False
        self._slots.close()
        self._stopped.set()
        self._end_early_activations()

    def _end_early_activations(self) -> None:
        hosts = self._watch.session.activation_hosts if self._watch.session else {}
        if self._activations is not None and hosts.get(self._task.task_name) is self._activations:
            del hosts[self._task.task_name]

    def running_task(self, work: object) -> ScheduledTask | None:
        """Returns the attempt whose function runs in this asyncio task; None if it is not one of this connection."""
        attempt = self._running.get(work)  # type: ignore[call-overload]
        return None if attempt is None else attempt.task

    async def hand_back(self) -> None:
        """Cancels the functions that are still running, and returns their tasks to the server for another worker.

        Must be called after `stop()`. A function that continues is not handed back, because it would run twice. It is
        awaited until its attempt times out, and its result counts.
        """
        # The server may have delivered a task before it received the end of the polls.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(2 * settings.HALF_CLOSE_GRACE_SECONDS):
                await self._polling_ended.wait()
        self._is_handing_back = True
        for attempt in self._running.values():
            attempt.cancel(Cancellation.SHUTDOWN)
        if self._running:
            await asyncio.wait(self._running, timeout=settings.HAND_BACK_SECONDS / 2)
        for attempt in self._awaited_attempts():
            self._log.about(attempt.task).warning("it did not stop; the worker waits until it ends or times out")
        while self._awaited_attempts():
            await asyncio.wait(self._running, timeout=settings.WATCH_INTERVAL_SECONDS)
        if reporting := self._work.keys() - self._running.keys():
            await asyncio.wait(reporting, timeout=settings.HAND_BACK_SECONDS)

    def _awaited_attempts(self) -> list[RunningAttempt]:
        """Returns the running attempts whose results the server would still accept."""
        return [each for each in self._running.values() if not each.has_ended()]

    def stuck_functions(self) -> int:
        """Returns the number of functions that continue long after their attempts. May be called from any thread."""
        return sum(each.has_ended_long_ago() for each in list(self._running.values()))

    async def _sleep(self, seconds: float) -> None:
        """Sleeps until the time is over or `stop()` is called."""
        # Not `wait_for`: before Python 3.12, it loses a cancellation that occurs together with the event.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stopped.wait()

    async def _serve_stream(self, transport: Transport) -> None:
        """Processes one PollTask stream. Returns when the stream ends, raises when it breaks."""
        self._watch.on_connected()
        closer = asyncio.create_task(self._close_after_stop(transport))
        try:
            await transport.serve()
        finally:
            closer.cancel()

    async def _close_after_stop(self, transport: Transport) -> None:
        """Closes a stream that the server leaves open after it was half-closed (TW-34f).

        Pending claims get HALF_CLOSE_GRACE_SECONDS to be delivered.
        """
        await self._stopped.wait()
        await asyncio.sleep(settings.HALF_CLOSE_GRACE_SECONDS)
        transport.abort()

    def _on_response(self, response: PollTaskResponse, polled: float) -> None:
        """Starts the task of a response. After a response without a task, the next poll is delayed (TW-34b)."""
        if not response.HasField("result"):
            self._log.info("no task at %s; polling again later", self.server)
            self._loop.call_later(settings.POLL_TASK_INTERVAL_SECONDS, self._slots.release)
            return
        attempt = RunningAttempt(response.result, self._progress, self._watch)
        if self._is_handing_back:
            attempt.cancel(Cancellation.SHUTDOWN)
        session, preview = self._watch.session, None
        if session and session.activation_hosts and self._task.has_checked_result and settings.USE_EARLY_ACTIVATIONS:
            preview = preview_of(attempt, session.activation_hosts)
        work = self._loop.create_task(self._work_on(attempt, len(self._running) >= self._concurrency, preview))
        self._work[work] = preview  # asyncio holds only weak references to its tasks
        self._running[work] = attempt
        self._watch.on_received(attempt, polled)
        if self._heartbeats and self._session_transport and self._session_transport.is_in_session:
            self._heartbeats.add(work, attempt)
        work.add_done_callback(self._forget)

    def _forget(self, work: asyncio.Task[None]) -> None:
        if (preview := self._work.pop(work, None)) is not None:
            preview.discard()
        self._running.pop(work, None)  # still contained if it was cancelled before it started
        if self._heartbeats is not None:
            self._heartbeats.remove(work)

    async def _work_on(self, attempt: RunningAttempt, is_extra: bool, preview: ActivationPreview | None) -> None:
        """Executes a task and reports the result. Its slot is released before the report is sent."""
        assert self._client is not None  # the client has delivered the task
        work = attempt.work = asyncio.current_task()
        assert work is not None
        report: ReportTaskRun | None = None
        send: Callable[[ReportTaskRun], Awaitable[None]] = self._report
        began = None
        try:
            if self._prefetch is not None:
                began = await self._prefetch.wait_for_turn(attempt, is_extra)
            if self._watch.needs_confirmation(attempt):
                await attempt.confirm()
            if self._activations is not None and len(attempt.task.variables) > len(self._task.task_def.input_vars):
                report = await run_activation(attempt, self._activations)
            else:
                report = await run_task(self._task, attempt, self._client, self._threads, self._call_admin)
        except CannotExecute as error:
            attempt.work = None  # nothing is left to cancel
            report = await self._misfits.decline(attempt.task, error, self._request.client_id)
        except GeneratorExit:  # the event loop was closed
            raise
        except BaseException:  # after a cancellation, functions may raise anything
            if self._is_closed or not attempt.is_interrupted:
                raise
            report, send = report_of_cancelled(attempt), partial(self._hand_back_attempt, attempt)
        finally:
            attempt.work = None
            del self._running[work]
            if not attempt.is_in_thread:
                attempt.ended = time.monotonic()
            if self._prefetch is not None and began is not None:
                self._prefetch.end_turn(began)
            self._slots.release()
        while work.cancelling():  # the function has ended, so the cancellation is done
            work.uncancel()
        if attempt.sent_progress is not None:
            await attempt.sent_progress.flush()  # followers get the progress before the result
        if report is not None:
            if preview is not None:
                await add_activation(attempt, report, preview)
            await send_report(attempt, report, send)
        work.remove_done_callback(self._forget)  # it would cost a further call of the event loop
        self._forget(work)

    async def _hand_back_attempt(self, attempt: RunningAttempt, report: ReportTaskRun) -> None:
        """Like `_report`, for an attempt whose function did not finish."""

        async def read(server: str) -> TaskRun:
            client = self._config.stub(server, name=self._task.task_name, async_channel=True)
            return await client.GetTaskRun(report.task_run_id, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)

        reads = [partial(read, server) for server in self._servers()]
        await self._report(
            await limit_hand_backs(attempt, report, partial(first_response, reads, settings.FAILOVER_SECONDS))
        )

    def _report(self, report: ReportTaskRun) -> Awaitable[None]:
        """Makes one attempt to send a report; uses another server if this one is unavailable (04/TW-36, TW-39)."""
        assert self._transport is not None  # the transport has delivered the task
        others = [partial(self._report_to, server, report) for server in self._others() if server != self.server]
        if not others:
            return self._transport.report(report)
        return first_response([partial(self._transport.report, report), *others], settings.FAILOVER_SECONDS)

    async def _report_to(self, server: str, report: ReportTaskRun) -> None:
        client = self._config.stub(server, name=self._task.task_name, async_channel=True)
        await client.ReportTask(report, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)


def describe(error: BaseException) -> str:
    """Describes an error: code and details for RPC errors, with advice on certificates; type and text for others."""
    code, details = getattr(error, "code", None), getattr(error, "details", None)
    if callable(code) and callable(details):
        text = details() or ""
        return f"{code().name}: {explained(text) or text}"
    return str(error) if isinstance(error, grpc.RpcError) else f"{type(error).__name__}: {error}"
