"""Holds the state of a running attempt: its lease, whether it is cancelled, and its progress."""

from __future__ import annotations

import asyncio
import enum
import math
import time
from collections import Counter
from collections.abc import Coroutine, Mapping
from contextvars import ContextVar
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Protocol

import littlehorse.worker.settings as settings
from littlehorse.logs import Log, fields_of, log_failure
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.worker.progress import ProgressSender, TaskProgressStream

if TYPE_CHECKING:
    from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker.connection", former="LHConnection")

_NO_ARGUMENTS: Mapping[str, Any] = MappingProxyType({})

current_attempt: ContextVar[RunningAttempt | None] = ContextVar("current_attempt", default=None)
"""The attempt whose function, hook or subtask is running."""

failure_counts: Counter[str] = Counter()
"""Number of the attempts of this process that have failed, by TaskDef."""

undelivered_counts: Counter[str] = Counter()
"""Number of the results that workers of this process still had when they ended, by TaskDef."""


class Cancellation(enum.Enum):
    """The reason why the function of an attempt is cancelled. A later member replaces an earlier one."""

    BUSY = "the worker had polled for it in advance, and could not begin it at once"
    FULL = "the worker had reached its total concurrency"
    """The task returns to the server, which gives it to a worker with a free slot."""

    STOPPED = "its run was stopped"
    """The task was cancelled, or its run was stopped before the function began. It returns to the server."""

    SHUTDOWN = "the worker stopped before this task ended"
    """The task returns to the server, which gives it to another worker."""

    LOST = "no server responds"
    """The attempt has perhaps timed out. If not, it returns to the server, or fails if it has begun without retries."""

    ENDED = "its attempt has timed out or its run was deleted"
    """The attempt has timed out, or its run was deleted. The worker only reports when its function has stopped."""


_RANKS = {reason: rank for rank, reason in enumerate((None, *Cancellation))}


class AttemptCancelled(Exception):
    """The function of a cancelled attempt was not called, or its process was killed."""


class Activation(Protocol):
    """The activation whose output the report of an attempt carries; see `ActivationCall`."""

    output: bytes
    error: BaseException | None
    is_done: bool

    def advance(self, pauses: bool) -> bool: ...

    def fail(self, error: BaseException) -> None: ...


class Watch(Protocol):
    """The contact between an attempt and the servers; see `AttemptWatch`."""

    is_draining: bool

    @property
    def is_supported(self) -> bool: ...

    def other_clients(self) -> list[LittleHorseAsyncStub]: ...

    def read_receipts(self) -> None: ...

    async def confirm(self, attempt: RunningAttempt) -> None: ...


class RunningAttempt:
    """An attempt from its arrival until it is reported. Times are those of `time.monotonic`.

    Parameters: `progress_sender` and `watch` are those of its connection; unit tests of task functions have none.

    Attributes:
        claimed_after, received: The server has assigned the attempt between these times.
    """

    # Beyond 30 attributes, CPython would build a dict for each instance.
    __slots__ = (
        "__weakref__", "_has_failed", "_progress_sender", "_task", "_watch", "activation", "arguments", "cancellation",
        "checkpoint_writes", "claimed_after", "delivered", "ended", "has_begun", "has_lease", "heartbeat_end",
        "heartbeat_timeout", "is_activation", "is_extra", "is_halted", "is_in_thread", "is_interrupted", "is_over",
        "is_quarantined", "lease_end", "number", "outlasts_silence", "output", "plain_calls", "received", "report",
        "sent_progress", "turn_began", "work",
    )  # fmt: skip

    def __init__(
        self,
        delivered: DeliveredTask | ScheduledTask,
        progress_sender: ProgressSender | None = None,
        watch: Watch | None = None,
    ) -> None:
        self.delivered: DeliveredTask = delivered  # type: ignore[assignment]  # it has the fields that unit tests need
        self.number = delivered.attempt_number
        self.claimed_after = self.received = time.monotonic()
        self._watch = watch
        self._progress_sender = progress_sender
        # ---- its time
        self.lease_end = math.inf
        """Time at which the function must have stopped; an estimate until `has_lease` is true."""
        self.has_lease = False
        self.heartbeat_end = math.inf
        """Time at which the function must stop unless a server confirms a heartbeat; infinite if it needs none."""
        self.heartbeat_timeout = 0.0
        """Seconds for which a confirmed heartbeat lets the function continue."""
        self.outlasts_silence = False
        """Whether its function continues after `heartbeat_end`, because no other attempt could begin (04/E-2820)."""
        self.is_extra = False
        """Whether it has arrived in excess of the concurrency of its function."""
        self.is_quarantined = False
        """Whether it is the one quarantined attempt that this process may run at a time."""
        self.is_halted = False
        """Whether an operator has stopped its run, which then waits for the function."""
        self.is_over = False
        """Whether a server has said that it no longer waits for the attempt."""
        self.turn_began: float | None = None
        """Time at which it got its turn, the right to call the function (see `Slots`); None without a turn."""
        self.ended = math.inf
        """Time at which its function returned, or at which it was cancelled as ENDED."""

        # ---- its function
        self.is_activation = False
        self.has_begun = False
        self.is_in_thread = False
        self.work: asyncio.Task[Any] | None = None
        """The asyncio task that a cancellation interrupts; None while the function cannot be interrupted."""
        self.cancellation: Cancellation | None = None
        self.is_interrupted = False
        """Whether a cancellation has reached the function. Only then is its exception no failure."""
        self.arguments: Mapping[str, Any] = _NO_ARGUMENTS
        """The arguments of the function as hooks see them, if a hook or a handler of failures needs them."""
        self.plain_calls: list[Coroutine[Any, Any, Any]] = []
        """The calls of tasks and workflows that its function has made, and may not have awaited."""
        self.sent_progress: TaskProgressStream | None = None
        self.checkpoint_writes: frozenset[asyncio.Task[None]] = frozenset()
        """The writes of its checkpoints that no server has answered. They outlast its function (04/E-2802)."""

        # ---- its outcome
        self.output: bytes | None = None
        """The serialized result, after a success."""
        self.report: ReportTaskRun | None = None
        """The whole report of any other outcome. After a success, it has only the rare fields, such as the log."""
        self.activation: Activation | None = None
        """The activation that the attempt consists of, or the early activation that follows its task."""

        self._has_failed = False
        self._task: ScheduledTask | None = None

    @property
    def task(self) -> ScheduledTask:
        """The task as the contract has it. Usually `delivered` suffices, a cheaper message with the same encoding."""
        if self._task is None:
            self._task = ScheduledTask.FromString(self.delivered.SerializeToString())
        return self._task

    def is_overdue(self) -> bool:
        """Returns whether the lease has ended, or the function must stop for lack of a confirmed heartbeat."""
        now = time.monotonic()
        if now < self.heartbeat_end or self.outlasts_silence:
            return now >= self.lease_end
        if self._watch is not None:
            self._watch.read_receipts()  # the event loop may be blocked
        return now >= self.lease_end or now >= self.heartbeat_end

    def has_ended(self) -> bool:
        """Returns whether its function has used up its time."""
        return self.cancellation is Cancellation.ENDED or time.monotonic() >= self.lease_end

    def has_ended_long_ago(self) -> bool:
        """Returns whether its code has had the time to clean up, so that any which still runs is stuck."""
        return time.monotonic() >= self.ended + settings.STUCK_FUNCTION_SECONDS

    def may_be_open(self) -> bool:
        """Returns whether a server may still wait for the report. An estimate of the lease may be too short."""
        if self.has_lease:
            return time.monotonic() < self.lease_end
        return self.cancellation is not Cancellation.ENDED and self.has_own_server

    @property
    def has_own_server(self) -> bool:
        """Whether its server is one of ours as far as is known, so that a report is worth sending after any outage."""
        return self._watch is not None and self._watch.is_supported

    @property
    def needs_heartbeats(self) -> bool:
        """Whether the attempt has a heartbeat timeout."""
        return self.heartbeat_end < math.inf

    def on_heartbeat_confirmed(self, sent: float, timeout: float) -> None:
        """Lets the attempt continue for a heartbeat timeout from `sent`; 0 = it has none. May be called anywhere."""
        end = sent + timeout - settings.SESSION_MARGIN_SECONDS if timeout else math.inf
        if end > self.heartbeat_end or self.heartbeat_end == math.inf:
            self.heartbeat_end = end

    @property
    def is_draining(self) -> bool:
        """Whether the worker accepts no more tasks, and cancels this one unless it ends soon."""
        return self._watch is not None and self._watch.is_draining

    def other_clients(self) -> list[LittleHorseAsyncStub]:
        """Returns clients of the servers to use while the one that has assigned the task is unavailable."""
        return [] if self._watch is None else self._watch.other_clients()

    def expiry_reason(self) -> Cancellation:
        """Returns the reason of a cancellation at the end of the lease."""
        is_by_lease = self.outlasts_silence or self.lease_end <= self.heartbeat_end
        return Cancellation.ENDED if self.has_lease and is_by_lease else Cancellation.LOST

    def must_stop(self) -> bool:
        """Returns whether the function must stop. If so, the attempt counts as interrupted from now on.

        May be called from any thread. The end of the lease is noticed even while the event loop is blocked.
        """
        if self.cancellation is not None or self.is_overdue():
            self.is_interrupted = True
        return self.is_interrupted

    def begin(self) -> None:
        """Must be called right before the function. Raises AttemptCancelled if it must not be called any more."""
        if self.is_halted and self.cancellation is None:
            self.cancellation = Cancellation.STOPPED
        if self.must_stop():
            raise AttemptCancelled
        self.has_begun = True

    def cancel(self, reason: Cancellation) -> None:
        """Interrupts the function if that is possible, once for each reason. Must be called in the event loop."""
        if _RANKS[reason] <= _RANKS[self.cancellation]:
            return
        self.cancellation = reason
        if reason is Cancellation.ENDED:
            self.ended = time.monotonic()
        if self.work is not None:
            self.is_interrupted = True
            self.work.cancel()
        elif self.is_in_thread and reason in (Cancellation.LOST, Cancellation.ENDED):
            _log.about(self.task).warning(
                "%s, but the function still runs. A function in a thread should check `context.cancelled`",
                reason.value,
            )

    def on_failure(self, error: BaseException) -> None:
        """Logs the first failure for error trackers. A function may still raise after its timeout."""
        if not self._has_failed:
            self._has_failed = True
            failure_counts[self.delivered.task_def_id.name] += 1
            log_failure(error, fields_of(self.task), self.arguments)

    def on_timeout(self) -> None:
        """Logs a timeout as a failure at the end of the lease, if the function has begun and not ended before."""
        if self.has_begun and self.ended == math.inf:
            self.on_failure(TimeoutError(f"The task {self.task.task_def_id.name} has timed out"))

    async def confirm(self) -> None:
        """Returns when a server has confirmed that the attempt may continue, or after its cancellation."""
        if self._watch is not None:
            await self._watch.confirm(self)

    async def write_checkpoint(self, write: Coroutine[object, object, None]) -> None:
        """Awaits a write, which continues if the function is cancelled: a retry would repeat the checkpoint's work."""
        if not self.has_own_server:
            await write
            return

        async def write_and_confirm() -> None:
            await write
            if self.is_overdue():  # the server has not counted its downtime
                await self.confirm()

        def on_done(task: asyncio.Task[None]) -> None:
            self.checkpoint_writes -= {task}
            write.close()  # a task may be cancelled before its first step
            if not task.cancelled() and (error := task.exception()) is not None:
                _log.about(self.task).info("a checkpoint was not stored: %s", error)

        task = asyncio.create_task(write_and_confirm())
        self.checkpoint_writes |= {task}
        task.add_done_callback(on_done)
        await asyncio.wait([task])
        task.result()

    def progress(self) -> TaskProgressStream | None:
        """Returns the stream for its progress; None without a connection, as in unit tests of task functions."""
        if self.sent_progress is None and self._progress_sender is not None:
            self.sent_progress = TaskProgressStream(self.task, self._progress_sender)
        return self.sent_progress
