"""Connects a worker to one server: keeps a stream of polls open, and gives its tasks to a dispatcher (PY-31, PY-32)."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import random
import time
from collections.abc import Callable, Iterable
from functools import partial

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.key_proofs import call_options
from littlehorse.config import LHConfig, has_own_channels
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import PollTaskRequest, ScheduledTask
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.compatibility.incompatible_tasks import IncompatibleTasks
from littlehorse.worker.concurrency.slots import Slots
from littlehorse.worker.dispatcher import Dispatcher
from littlehorse.worker.problem_log import ProblemLog
from littlehorse.worker.session.transport import Transport
from littlehorse.worker.session.worker_session import WorkerSession
from littlehorse.worker.step_workers import for_workflow
from littlehorse.worker.task import LHTask

_RECOVERY_SECONDS = 0.5
"""Time for which a stream must be open to end a problem. A server opens a stream before it refuses the polls."""


class LHConnection:
    """A worker's connection to one server. It reconnects whenever the stream breaks.

    Parameters: `server` is `host:port`; `on_lost` is called each time the stream breaks; `others` returns the servers
    that receive reports while this one is unavailable; `concurrency` is the maximum number of concurrent tasks, by
    default that of `config`; `heartbeat_timeout` is that of attempts in a session, in seconds, or 0 for none;
    `slots` replace `concurrency` if the connections to several servers share the limit; `absence_timeout` is the
    time in which the worker must return after its connection was closed, if mere silence is to be tolerated.
    """

    def __init__(
        self,
        server: str,
        config: LHConfig,
        task: LHTask,
        on_lost: Callable[[], None] | None = None,
        others: Callable[[], Iterable[str]] = tuple,
        concurrency: int | None = None,
        heartbeat_timeout: float = 0,
        slots: Slots | None = None,
        absence_timeout: float = 0,
    ) -> None:
        self.server = server
        self._log = Log("worker.connection", former="LHConnection").of(task.task_name, task.workflow)
        self._problem_log = ProblemLog(config)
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
        self._slots = slots or Slots.of(config, concurrency)
        self._heartbeat_timeout = HeartbeatTimeouts(heartbeat_timeout, absence_timeout)
        self._dispatcher: Dispatcher | None = None
        self._transport: Transport | None = None
        self._incompatible_tasks = IncompatibleTasks(task.schemas.id if task.schemas else "", self._replace_polls)
        self._request = self._poll()

    def _poll(self) -> PollTaskRequest:
        """Returns the request of all polls of this connection (PY-32)."""
        poll = PollTaskRequest(
            client_id=self._config.task_worker_id,
            task_worker_version=self._config.worker_version,
            task_def_id=self._task.task_def.id,
        )
        return self._incompatible_tasks.added_to(for_workflow(poll, self._task.workflow))

    def _replace_polls(self) -> None:
        self._request.CopyFrom(self._poll())
        if self._transport is not None:
            self._transport.replace_polls()

    def _servers(self) -> list[str]:
        return list(dict.fromkeys((self.server, *self._others())))

    async def start(self) -> None:
        """Works until `stop()`, then finishes and reports the running tasks. Cancelling it cancels the tasks."""
        if self._is_stopping:
            self._polling_ended.set()
            return
        self.running = True
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(setattr, self, "running", False)
            cleanup.callback(self._problem_log.close)
            session = None
            if settings.USE_SESSION and not has_own_channels(self._config):
                session = WorkerSession.acquire(self.server, self._config)
                cleanup.callback(session.release)
            dispatcher = self._dispatcher = Dispatcher(
                self._task,
                self._config,
                self._servers,
                session,
                self._slots,
                self._incompatible_tasks,
                self._heartbeat_timeout,
            )
            # A response may be read in the context of any task, whose variables no other attempt must inherit.
            run_in_own_context: Callable[..., None] = contextvars.copy_context().run
            transport = self._transport = Transport(
                session,
                dispatcher.claims,
                self._request,
                self._slots,
                partial(run_in_own_context, dispatcher.on_deliveries),
                self._heartbeat_timeout,
            )
            cleanup.callback(transport.close)
            cleanup.callback(dispatcher.close)
            await self._poll_until_stopped(transport, dispatcher)
            self._polling_ended.set()
            await dispatcher.wait_for_reports()
            await dispatcher.claims.wait_until_reconciled()

    async def _poll_until_stopped(self, transport: Transport, dispatcher: Dispatcher) -> None:
        """Opens a new stream whenever the last one has ended, after a delay that grows."""
        delay = settings.RECONNECT_MIN_SECONDS
        while not self._is_stopping:
            opened = time.monotonic()
            await self._serve_stream(transport, dispatcher)
            if self._is_stopping:
                return
            if self._on_lost is not None:
                self._on_lost()
            if time.monotonic() - opened > settings.RECONNECT_MAX_SECONDS:
                delay = settings.RECONNECT_MIN_SECONDS
            await self._sleep(delay * random.uniform(0.5, 1.0))  # jitter, in case all workers lose the same server
            delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)

    async def _serve_stream(self, transport: Transport, dispatcher: Dispatcher) -> None:
        """Polls on one stream until it ends or breaks."""
        closer = asyncio.create_task(self._close_after_stop(transport))
        recovery = asyncio.create_task(self._notice_recovery(transport))
        try:
            await transport.serve(dispatcher.connect(), call_options(self._config))
            if not self._is_stopping:
                self._log.debug("the stream to %s ended", self.server)
        except grpc.RpcError as error:
            self.is_denied = hasattr(error, "code") and error.code() is grpc.StatusCode.PERMISSION_DENIED
            self._problem_log.on_failure(self._log, f"the stream to {self.server} broke", self.server, error)
        except Exception:  # the worker must continue after any error of a stream
            self._log.exception("the stream to %s broke", self.server)
        finally:
            closer.cancel()
            recovery.cancel()

    async def _notice_recovery(self, transport: Transport) -> None:
        was_open = False
        while not was_open:
            was_open = transport.stream is not None
            await asyncio.sleep(_RECOVERY_SECONDS)
        self._problem_log.on_success()

    async def _close_after_stop(self, transport: Transport) -> None:
        """Closes a stream that the server leaves open after it was half-closed (TW-34f).

        Pending claims get HALF_CLOSE_GRACE_SECONDS to be delivered.
        """
        await self._stopped.wait()
        await asyncio.sleep(settings.HALF_CLOSE_GRACE_SECONDS)
        transport.abort()

    def stop(self) -> None:
        """Accepts no more tasks; running ones continue. Must be called in the event loop."""
        self._is_stopping = True
        self.running = False
        self._stopped.set()
        if self._dispatcher is not None and self._transport is not None:
            self._dispatcher.drain()
            self._transport.stop()

    def running_task(self, work: object) -> ScheduledTask | None:
        """Returns the attempt whose function runs in this asyncio task; None if it is not one of this connection."""
        return None if self._dispatcher is None else self._dispatcher.running_task(work)

    async def hand_back(self, waits: bool = True) -> None:
        """Cancels the functions that are still running, and returns their tasks to the server for another worker.

        Must be called after `stop()`. A function that continues is not handed back, because it would run twice. It is
        awaited until its attempt times out, and its result counts. So is a task without retries; unless the worker
        `waits`, such a task is cancelled and fails.
        """
        # The server may have delivered a task before it received the end of the polls.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(2 * settings.HALF_CLOSE_GRACE_SECONDS):
                await self._polling_ended.wait()
        if self._dispatcher is not None:
            await self._dispatcher.hand_back(waits)

    def running_attempts(self) -> int:
        """Returns the number of the attempts whose code runs or waits for its turn."""
        return 0 if self._dispatcher is None else len(self._dispatcher.running)

    def open_attempts(self) -> list[RunningAttempt]:
        """Returns those of them that have not used up their time."""
        return [] if self._dispatcher is None else self._dispatcher.open_attempts()

    def has_pending_attempts(self) -> bool:
        """See `Dispatcher.pending_attempts`."""
        return self._dispatcher is not None and bool(self._dispatcher.pending_attempts())

    def stuck_functions(self) -> int:
        """Returns the number of functions that continue long after their attempts. May be called from any thread."""
        running = [] if self._dispatcher is None else list(self._dispatcher.running.values())
        return sum(each.has_ended_long_ago() for each in running)

    async def _sleep(self, seconds: float) -> None:
        """Sleeps until the time is over or `stop()` is called."""
        # Not `wait_for`: before Python 3.12, it loses a cancellation that occurs together with the event.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stopped.wait()
