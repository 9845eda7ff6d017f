"""Takes the attempts of one connection from their arrival to their reports (PY-34 to PY-36).

    task:        arrives ──► asyncio task: turn, function ──► batch: next activation ──► report
    activation:  arrives ─────────────────────────────────► batch: the activation ───► report

An activation gets an asyncio task only if it is late, slow or fails. There are four other routes:

* A quarantined attempt first waits for `begin_quarantine`, and then takes the usual route if it may begin.
* An attempt that this worker cannot execute is declined, and that report takes the usual route.
* An attempt that is cancelled before or in its function is handed back (`_hand_back`).
* An attempt that cannot be reported is given up (`_give_up`), and `claims` tells the server about it later.

Every route ends in `_on_reported`, which removes the attempt from `_unreported`.

A worker stops in stages. After `drain`, the attempts continue, and `wait_for_reports` waits for them. `hand_back`
cancels those that another worker can repeat, and all that arrive later. `close` cancels the rest without reports.

A *turn* is the right to call the function, of which there are as many as its concurrency. A *preview* is
the early activation that follows a task, and is sent with its report. The *batch* executes the activations and reports
of attempts that end together (`batching/`). An attempt of the workflow's own TaskDef is an activation if it has one
more input than that TaskDef declares.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.worker_views_pb2 import TaskDelivery
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.attempt import Cancellation, RunningAttempt, undelivered_counts
from littlehorse.worker.attempt_watch import AttemptWatch
from littlehorse.worker.batching.batch import ReportBatch
from littlehorse.worker.calling.activations import (
    ActivationCall,
    ActivationHost,
    ActivationPreview,
    CannotExecute,
    call_admin,
)
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.calling.task_threads import wait_for_calls_of
from littlehorse.worker.compatibility.incompatible_tasks import IncompatibleTasks
from littlehorse.worker.concurrency.slots import PollStream, Slots
from littlehorse.worker.execution import await_activation, await_preview, run_task
from littlehorse.worker.hand_back import has_retries, report_of_cancelled
from littlehorse.worker.progress import ProgressSender
from littlehorse.worker.reporting import ReportSender
from littlehorse.worker.reports import encode_report
from littlehorse.worker.session.claims import Claims
from littlehorse.worker.session.heartbeats import Heartbeats
from littlehorse.worker.session.quarantine import begin_quarantine, end_quarantine
from littlehorse.worker.session.worker_session import WorkerSession
from littlehorse.worker.task import LHTask

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker.connection", former="LHConnection")


class Dispatcher:
    """Executes and reports the attempts that one server delivers for a function. Must be created in the event loop.

    Parameters: `servers` returns the addresses of all servers, its own one first; `heartbeat_timeout` is that of the
    attempts that the `session` delivers.

    Attributes:
        running: The attempts that wait for their turns or whose code runs, by their asyncio tasks.
        claims: Knows the attempts that have arrived and are not reported.
    """

    def __init__(
        self,
        task: LHTask,
        config: LHConfig,
        servers: Callable[[], Sequence[str]],
        session: WorkerSession | None,
        slots: Slots,
        incompatible_tasks: IncompatibleTasks,
        heartbeat_timeout: HeartbeatTimeouts,
    ) -> None:
        self.slots = slots
        self.running: dict[asyncio.Task[None], RunningAttempt] = {}
        self._task = task
        self._config = config
        self._servers = servers
        self._incompatible_tasks = incompatible_tasks
        self._server = servers()[0]
        self._loop = asyncio.get_running_loop()
        self._input_count = len(task.task_def.input_vars)
        self._unreported: set[RunningAttempt] = set()
        self._has_reported = asyncio.Event()
        self._spawned: set[asyncio.Task[None]] = set()
        self._is_handing_back = self._is_closed = False
        # A session carries the polls and reports, and a channel for each function would only slow the start.
        self._channel_name = task.task_name if session is None else "tasks"
        self._client = self._client_of(self._server)
        self._reconnections = config._reconnections
        self._call_admin = partial(call_admin, config, servers)
        self._batch = ReportBatch.of_running_loop()
        self._reports = ReportSender(session, self._clients, self._spawn, self._on_reported, self._give_up)
        self._progress = ProgressSender(self._server, config, servers)
        self._watch = AttemptWatch(self._server, config, f"watch {task.task_name}", self.running, servers)
        self._watch.session = self._progress.session = session
        self._heartbeats = None
        if session is not None:
            self._heartbeats = Heartbeats(session, self._watch, heartbeat_timeout, self._unreported)
        self._hosts = {} if session is None else session.activation_hosts
        """The hosts of all workflows of the session, among which a task finds the host for its early activation."""
        self._host = None
        """Executes the activations of this function; None unless it is the function of a workflow."""
        if task.activate is not None:
            self._host = ActivationHost(task.activate, task.task_name, config, servers, task.hooks)
            self._hosts[self._host.task_def_id] = self._host
        if slots.prefetch is not None:
            slots.prefetch.timeouts.append(self._shortest_timeout)
        self.claims = Claims.acquire(config, servers, self._unreported)

    def _shortest_timeout(self) -> float:
        return self._watch.shortest_timeout

    def _client_of(self, server: str) -> LittleHorseAsyncStub:
        return self._config.stub(server, name=self._channel_name, async_channel=True)

    def _clients(self) -> list[LittleHorseAsyncStub]:
        if self._reconnections != self._config._reconnections:
            self._reconnections = self._config._reconnections
            self._client = self._client_of(self._server)
        return [self._client, *map(self._client_of, self._servers()[1:])]

    def connect(self) -> LittleHorseAsyncStub:
        """Returns the client for a new stream of polls."""
        self._watch.on_connected()
        self._client = self._client_of(self._server)
        return self._client

    # ---- the way of an attempt

    def on_deliveries(self, stream: PollStream, deliveries: Sequence[TaskDelivery]) -> None:
        """Starts the tasks of responses. After a response without a task, the next poll is delayed (TW-34b)."""
        for delivery in deliveries:
            polled = stream.pending.popleft() if stream.pending else time.monotonic()
            if not delivery.HasField("result"):
                _log.of(self._task.task_name).info("no task at %s; polling again later", self._server)
                self._loop.call_later(settings.POLL_TASK_INTERVAL_SECONDS, self.slots.release)
                continue
            attempt = RunningAttempt(delivery.result, self._progress, self._watch)
            self._unreported.add(attempt)
            self._watch.on_received(attempt, polled)
            if self._heartbeats is not None and stream.is_in_session:
                self._heartbeats.begin(attempt)
            if self._is_handing_back:
                attempt.cancel(Cancellation.SHUTDOWN)
            # The server sets this field for a quarantined task.
            if attempt.delivered.apart_claim:
                self._spawn(self._start_quarantined(attempt))
            elif self._host is not None and len(attempt.delivered.variables) > self._input_count:
                self._start_activation(attempt, self._host)
            else:
                self._start_task(attempt)

    async def _start_quarantined(self, attempt: RunningAttempt) -> None:
        if not await begin_quarantine(attempt, self.claims):
            self.slots.release()
            self._on_reported(attempt)
            return
        if self._is_handing_back:
            attempt.cancel(Cancellation.SHUTDOWN)
        if self._host is not None and len(attempt.delivered.variables) > self._input_count:
            self._start_activation(attempt, self._host)
        else:
            self._start_task(attempt)
        self._watch.on_continued()

    def _start_task(self, attempt: RunningAttempt) -> None:
        attempt.is_extra = self.slots.unfinished >= self.slots.limit
        self.slots.unfinished += 1
        prefetch = self.slots.prefetch
        # The death of a worker would fail a prefetched task that has no retry left, so prefetching pauses.
        if prefetch is not None and not attempt.delivered.has_retry_left:
            prefetch.paused_until = attempt.received + settings.PREFETCH_PAUSE_SECONDS
            if prefetch.extra_polls:
                prefetch.stop()
            if attempt.is_extra:
                attempt.cancel(Cancellation.BUSY)
        preview = None
        if self._hosts and self._task.has_checked_result and settings.USE_EARLY_ACTIVATIONS:
            delivered = attempt.delivered.activation_preview
            if (host := self._hosts.get(delivered.task_def_id)) is not None:
                preview = host.function.preview(host, delivered, attempt)
        self.running[self._loop.create_task(self._work_on(attempt, preview, None))] = attempt

    def _start_activation(self, attempt: RunningAttempt, host: ActivationHost) -> None:
        call = ActivationCall(host, attempt.delivered)
        attempt.is_activation = True
        if self._watch.needs_confirmation(attempt) or attempt.cancellation is not None or attempt.is_overdue():
            self.running[self._loop.create_task(self._work_on(attempt, None, call))] = attempt
            return
        attempt.has_begun = True
        attempt.activation = call
        if self.slots.prefetch is not None:
            self.slots.prefetch.count(0)  # if it turns out to be slow, it is counted again
        self._batch.add(self, attempt)

    async def _work_on(
        self, attempt: RunningAttempt, preview: ActivationPreview | None, call: ActivationCall | None
    ) -> None:
        """Executes a task, or else the activation `call`, and has the outcome reported."""
        work = attempt.work = asyncio.current_task()
        assert work is not None
        try:
            if call is not None:
                await self._run_activation(attempt, call)
            else:
                if not self.slots.take_turn(attempt):
                    await self.slots.wait_for_turn(attempt)
                if self._watch.needs_confirmation(attempt):
                    await attempt.confirm()
                await run_task(self._task, attempt, self._client, self._call_admin)
        except CannotExecute as error:
            attempt.work = None  # nothing is left to cancel
            attempt.report = await self._incompatible_tasks.decline(attempt.task, error, self._config.task_worker_id)
        except GeneratorExit:  # the event loop was closed
            raise
        except BaseException:  # after a cancellation, functions may raise anything
            if self._is_closed or not attempt.is_interrupted:
                self.slots.release()
                self._give_up(attempt)
                raise
            attempt.work = None  # nothing is left to cancel
            if await wait_for_calls_of(attempt):
                self._spawn(self._hand_back(attempt))
            else:
                self.slots.release()
                self._give_up(attempt)
            return
        finally:
            attempt.work = None
            del self.running[work]
            if not attempt.is_in_thread:
                attempt.ended = time.monotonic()
            if call is None:
                self.slots.end_turn(attempt)
            if preview is not None and attempt.output is None:
                preview.discard()
        if attempt.output is not None:
            attempt.activation = preview
        if attempt.sent_progress is None:
            self._batch.add(self, attempt)
        else:
            self._spawn(self._report_after_progress(attempt))

    async def _run_activation(self, attempt: RunningAttempt, call: ActivationCall) -> None:
        if not attempt.has_begun:
            if self._watch.needs_confirmation(attempt) or attempt.is_overdue():
                await attempt.confirm()
            attempt.begin()
            self._batch.threads.execute([call])
        await await_activation(attempt, call)
        if self.slots.prefetch is not None:
            self.slots.prefetch.count(time.monotonic() - attempt.received)

    def await_activation(self, attempt: RunningAttempt) -> None:
        """See `Reporter`."""
        if isinstance(call := attempt.activation, ActivationPreview):
            self._spawn(self._report_after_preview(attempt, call))
        elif not self._is_closed:
            assert isinstance(call, ActivationCall)
            self.running[self._loop.create_task(self._work_on(attempt, None, call))] = attempt
            self._watch.on_continued()

    async def _report_after_preview(self, attempt: RunningAttempt, preview: ActivationPreview) -> None:
        await await_preview(attempt, preview)
        self._batch.add(self, attempt)

    async def _report_after_progress(self, attempt: RunningAttempt) -> None:
        assert attempt.sent_progress is not None
        await attempt.sent_progress.flush()  # followers get the progress before the result
        self._batch.add(self, attempt)

    async def _hand_back(self, attempt: RunningAttempt) -> None:
        """Returns an attempt whose function was interrupted or never called."""
        self.slots.release()
        report = report_of_cancelled(attempt)
        if attempt.checkpoint_writes:  # the next attempt must find them
            await asyncio.wait(attempt.checkpoint_writes)
        if attempt.sent_progress is not None:
            await attempt.sent_progress.flush()
        if report is None:
            self._give_up(attempt)
        else:
            self._reports.hand_back(attempt, report)

    def send_report(self, attempt: RunningAttempt, timestamp: bytes) -> None:
        """See `Reporter`."""
        self._reports.send(attempt, encode_report(attempt, timestamp))
        attempt.activation = None  # a preview refers to its attempt, so both would wait for the garbage collector

    def _on_reported(self, attempt: RunningAttempt) -> None:
        self._unreported.discard(attempt)
        if attempt.is_quarantined:
            end_quarantine(attempt)
        if self._watch.is_draining:
            self._has_reported.set()

    def _give_up(self, attempt: RunningAttempt) -> None:
        """Ends an attempt that a server may still consider running."""
        self.claims.keep(attempt)
        self._on_reported(attempt)

    def _spawn(self, coroutine: Coroutine[object, object, None]) -> None:
        """Runs a coroutine until the dispatcher is closed."""
        if self._is_closed:
            coroutine.close()
            return
        spawned = self._loop.create_task(coroutine)
        self._spawned.add(spawned)  # asyncio holds only weak references to its tasks
        spawned.add_done_callback(self._spawned.discard)

    # ---- the end

    def drain(self) -> None:
        """Must be called when the connection accepts no more tasks."""
        self._watch.is_draining = True
        if self._host is not None and self._hosts.get(self._host.task_def_id) is self._host:
            del self._hosts[self._host.task_def_id]

    async def wait_for_reports(self, ignores_running: bool = False) -> None:
        """Returns when all attempts are reported. Must be called after `drain`."""
        while self.pending_attempts() if ignores_running else self._unreported:
            self._has_reported.clear()
            await self._has_reported.wait()

    async def hand_back(self, waits: bool) -> None:
        """See `LHConnection.hand_back`."""
        self._is_handing_back = True
        cancelled = await asyncio.gather(*(self._interrupt(attempt, waits) for attempt in self.running.values()))
        if any(cancelled) and self.running:
            await asyncio.wait(self.running, timeout=settings.HAND_BACK_SECONDS / 2)
        for attempt in self.open_attempts():
            uncancelled = "no server can take it back" if attempt.delivered.has_retry_left else "it has no retries"
            reason = uncancelled if attempt.cancellation is None else "it did not stop"
            _log.about(attempt.task).warning("%s; the worker waits until it ends or times out", reason)
        while self.open_attempts():
            await asyncio.wait(self.running, timeout=settings.WATCH_INTERVAL_SECONDS)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(settings.HAND_BACK_SECONDS):
                await self.wait_for_reports(ignores_running=True)
        if waits and self._watch.is_supported:
            await self._wait_for_server()

    async def _wait_for_server(self) -> None:
        """Keeps the last reports of tasks through an outage (04/E-2801). Another worker can repeat an activation."""
        kept = [attempt for attempt in self.pending_attempts() if not attempt.is_activation]
        if not kept or not (seconds := settings.DELIVERY_SECONDS):
            return
        for attempt in kept:
            _log.about(attempt.task).warning("no server has taken its report; the worker waits up to %g s", seconds)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.wait_for_reports(ignores_running=True)
                await self.claims.wait_until_reconciled()

    async def _interrupt(self, attempt: RunningAttempt, waits: bool) -> bool:
        """Cancels an attempt, unless its task would then fail and the worker `waits`. Returns False if it continues."""
        if waits and attempt.has_begun and not attempt.is_activation and await self._must_finish(attempt):
            return False
        if attempt in self.running.values():
            attempt.cancel(Cancellation.SHUTDOWN)
        return True

    async def _must_finish(self, attempt: RunningAttempt) -> bool:
        """Returns whether the worker must wait for a function, because its task has no retries or they are unknown.

        It never waits if the server grants no leases, because nothing would end that wait.
        """
        try:
            async with asyncio.timeout(settings.HAND_BACK_SECONDS):
                if has_retries(await self._reports.read_task_run(attempt)):
                    return False
        except (grpc.RpcError, TimeoutError) as error:
            _log.about(attempt.task).debug("its retries cannot be read: %s", error)
        return self._watch.is_supported

    def open_attempts(self) -> list[RunningAttempt]:
        """Returns the running attempts that have not used up their time."""
        return [each for each in self.running.values() if not each.has_ended()]

    def pending_attempts(self) -> set[RunningAttempt]:
        """Returns the attempts that have time left, or a report or a checkpoint that no server has taken."""
        overrunning = {each for each in self.running.values() if each.has_ended() and not each.checkpoint_writes}
        return self._unreported - overrunning

    def running_task(self, work: object) -> ScheduledTask | None:
        """See `LHConnection.running_task`."""
        attempt = self.running.get(work)  # type: ignore[call-overload]
        return None if attempt is None else attempt.task

    def close(self) -> None:
        """Cancels all attempts, and reports none any more."""
        self.drain()
        self._is_closed = True
        self._watch.close()
        self._progress.close()
        for work, attempt in self.running.items():
            attempt.work = None  # it is cancelled below, even if it waits for a thread
            attempt.cancel(Cancellation.SHUTDOWN)
            work.cancel()
        for spawned in self._spawned:
            spawned.cancel()
        self.claims.release(self._servers)
        for attempt in self._unreported:
            for write in attempt.checkpoint_writes:
                write.cancel()
            if attempt.is_quarantined:
                end_quarantine(attempt)
            has_result = attempt.checkpoint_writes or (attempt.output, attempt.report) != (None, None)
            if attempt.has_begun and not attempt.is_activation and has_result:
                undelivered_counts[self._task.task_name] += 1
                _log.about(attempt.task).error("the function has ended, but no server has confirmed its result")
        if self._heartbeats is not None:
            self._heartbeats.close()
        if self.slots.prefetch is not None:
            self.slots.prefetch.timeouts.remove(self._shortest_timeout)
