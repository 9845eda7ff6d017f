"""Provides task functions with information about their task, and with checkpoints (spec 09 section 7.5).

The first checkpoint of an attempt loads those of all earlier attempts (`_load`). If the call matches one of them, it
returns the stored result. Otherwise it executes its function, and `_put` stores the result. The function runs where the
caller is, which may be a thread, but all calls of the server are made in the worker's event loop.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from datetime import UTC, datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, TypeVar

import grpc
from google.protobuf.wrappers_pb2 import UInt64Value

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.scheduled_time import local_time, scheduled_time_of
from littlehorse._text.keys import Key
from littlehorse.model.object_id_pb2 import CheckpointId, NodeRunId, TaskRunId, WfRunId
from littlehorse.model.service_pb2 import PutCheckpointRequest, PutCheckpointResponse, ScheduledTask
from littlehorse.model.task_run_pb2 import Checkpoint, VarNameAndVal
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.call_keys import in_scope, key_of, key_prefix_of, replaced_tasks
from littlehorse.worker.calling.masked_texts import MASK
from littlehorse.worker.calling.task_log import TaskLog
from littlehorse.worker.checkpoints import matching as checkpoints
from littlehorse.worker.checkpoints import values as checkpoint_values
from littlehorse.worker.checkpoints.matching import Call
from littlehorse.worker.checkpoints.values import Label
from littlehorse.worker.failover import UNREACHABLE_CODES, first_response
from littlehorse.worker.reports import ReportTooLarge, is_refused_for_its_size

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

T = TypeVar("T")

_SERIAL_TAG = b"\xa0\x47"
"""Tag of the number in field 1140, which the server adds to `PutCheckpointRequest` (rust/lh_proto/build.rs)."""


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class _Log:
    """Collects log lines, which are sent to the server with a report or a checkpoint."""

    def __init__(self, inputs: Iterable[VarNameAndVal] = ()) -> None:
        self._log = TaskLog(inputs)

    @property
    def log_output(self) -> str:
        """The lines so far, without the middle of a long log."""
        return self._log.text(settings.LOG_MAX_BYTES)


class CheckpointContext(_Log):
    """Passed to the function of a checkpoint."""

    def log(self, obj: Any) -> None:
        """Adds a line that begins with the local time."""
        self._log.add(obj)


class WorkerContext(_Log):
    """Passed to a task function whose last parameter has this type.

    Parameters: `client` is an asyncio stub of the server that assigned the task; `attempt` connects the context to the
    worker. Unit tests of task functions need none.

    Attributes:
        resources: What the lifespan of the workers has yielded; None without one.
    """

    def __init__(
        self,
        scheduled_task: ScheduledTask,
        client: LittleHorseAsyncStub,
        attempt: RunningAttempt | None = None,
        resources: Any = None,
    ) -> None:
        super().__init__(scheduled_task.variables)
        self._attempt = RunningAttempt(scheduled_task) if attempt is None else attempt
        self._is_in_worker = attempt is not None
        """False in a unit test, whose client may be a fake that takes only the requests of the published SDK."""
        self._scheduled_task = scheduled_task
        self._client = client
        self._checkpoints = 0
        self._calls = checkpoints.Calls()
        self._is_loaded = False
        self._next_number: int | None = scheduled_task.total_observed_checkpoints
        """The number that the server gives to the next checkpoint; None during a write, and after any has failed."""
        self._loop = _running_loop()
        self._serial = scheduled_task.attempt_number << 32
        """Number of the latest write of a checkpoint, by which the server recognises a repeated request. The attempt is
        in the upper bits, so that later attempts have greater numbers."""
        self.resources = resources

    def log(self, entry: Any) -> None:
        """Adds a line that begins with the local time."""
        self._log.add(entry)

    def stream(self, value: Any = None, *, fraction: float | None = None) -> None:
        """Shows a value to the followers of the run, such as the next words of an answer. Returns at once.

        Nothing is stored: the result of the task remains what the function returns. Raises ValueError for a value of
        more than 60 KiB, and the errors of the conversion for one that no task could return.

        Args:
            value: Text, or any value that a task can return.
            fraction: Part of the work that is done, from 0 to 1, for a progress bar.
        """
        progress = self._attempt.progress()
        if progress is not None:
            progress.send(value, fraction)

    @property
    def cancelled(self) -> bool:
        """Whether the function should stop: its attempt is timing out or was cancelled, or its worker stops.

        Functions that run in threads check it and raise any exception. An `async` function is interrupted by a
        CancelledError instead.
        """
        return self._attempt.must_stop()

    def __str__(self) -> str:
        return str(
            {
                "wf_run_id": self.wf_run_id,
                "idempotency_key": self.idempotency_key,
                "task_def_name": self.task_def_name,
                "scheduled_time": str(self.scheduled_time),
                "attempt_number": self.attempt_number,
            }
        )

    @property
    def scheduled_time(self) -> datetime:
        """Time at which this attempt was scheduled: naive local time in whole seconds."""
        return datetime.fromtimestamp(self._scheduled_task.created_at.seconds)

    @property
    def scheduled_time_utc(self) -> datetime:
        """Time at which this attempt was scheduled, with microseconds and time zone."""
        return self._scheduled_task.created_at.ToDatetime(tzinfo=UTC)

    @property
    def schedule(self) -> str | None:
        """Id of the schedule that has started the run or job, if any."""
        return None if (scheduled := scheduled_time_of(self._scheduled_task)) is None else scheduled.schedule_id

    @property
    def scheduled_for(self) -> datetime | None:
        """Time for which that schedule has planned it, with the offset of its zone. All attempts have the same one."""
        return None if (scheduled := scheduled_time_of(self._scheduled_task)) is None else local_time(scheduled)

    @property
    def task_run_id(self) -> TaskRunId:
        """Id of the TaskRun."""
        return self._scheduled_task.task_run_id

    @property
    def wf_run_id(self) -> WfRunId:
        """Id of the WfRun that the task belongs to."""
        return self._scheduled_task.task_run_id.wf_run_id

    @property
    def attempt_number(self) -> int:
        """Number of earlier attempts."""
        return self._scheduled_task.attempt_number

    @property
    def idempotency_key(self) -> str:
        """Names this call: identical after a retry, a rescue and a restore, and different for every other call."""
        return key_of(self._scheduled_task)

    @property
    def unique_idempotency_key(self) -> str:
        """The `idempotency_key` with a prefix, which also keeps it unique on the servers of other releases."""
        return f"{key_prefix_of(self._scheduled_task)}/{self.idempotency_key}"

    @property
    def task_def_name(self) -> str:
        """Name of the TaskDef."""
        return self._scheduled_task.task_def_id.name

    @property
    def node_run_id(self) -> NodeRunId:
        """The NodeRun that the task belongs to: a task node, or the user task that triggered it."""
        source = self._scheduled_task.source
        if source.WhichOneof("task_run_source") == "task_node":
            return source.task_node.node_run_id
        return source.user_task_trigger.node_run_id

    @property
    def user_id(self) -> str | None:
        """The user that the triggering user task is assigned to, if any."""
        trigger = self._scheduled_task.source.user_task_trigger
        return trigger.user_id if trigger.HasField("user_id") else None

    @property
    def user_group(self) -> str | None:
        """The group that the triggering user task is assigned to, if any."""
        trigger = self._scheduled_task.source.user_task_trigger
        return trigger.user_group if trigger.HasField("user_group") else None

    @property
    def checkpoints(self) -> int:
        """Number of checkpoints that this attempt has passed."""
        return self._checkpoints

    async def execute_and_checkpoint(self, callable: Callable[[CheckpointContext], Any], key: Key | None = None) -> Any:
        """Returns the result of `callable`, or the one that an earlier attempt of this task has stored (PY-39).

        `callable` may be a coroutine function. Checkpoints are told apart by their `key`, or else by their function and
        the values that it uses. A retry gets a result that equals the first one; if that is impossible, the first
        attempt warns. A retry raises RuntimeError if it would get other data, or cannot be sure which result is its
        own. So does any attempt that the server says must end. A result that is too large for the server fails the
        attempt, without a retry. During an outage of the server, the call waits, and the worker keeps the result even
        if the function is cancelled meanwhile.
        """
        annotation = checkpoint_values.return_annotation(callable)
        await self._in_worker_loop(self._load())
        with self._calls.calling(callable, key) as call:
            if (found := self._calls.find(call)) is not None:
                self._checkpoints += 1
                return checkpoint_values.restore(*found, annotation)
            context = CheckpointContext(self._scheduled_task.variables)
            try:
                with in_scope(lambda: f"{self.unique_idempotency_key}/checkpoint/{call.place}"):
                    result = callable(context)
                    result = await result if inspect.isawaitable(result) else result
            except BaseException:
                self._calls.record_failure(call)
                raise
            value, kind = checkpoint_values.encode_checkpoint(result, annotation, self._scheduled_task)
            write = self._put(call, value, kind, context.log_output)
            await self._in_worker_loop(self._attempt.write_checkpoint(write))
            return result

    def checkpoint(self, callable: Callable[[CheckpointContext], Any], key: Key | None = None) -> Any:
        """Does the same as `execute_and_checkpoint` in a function without `async`."""
        if _running_loop() is self._loop is not None:
            raise RuntimeError("This would block the worker: write `await context.execute_and_checkpoint(...)`")
        # Without an event loop in this thread, `callable` may use blocking libraries and further checkpoints.
        # `_in_worker_loop` blocks here instead of suspending, so a single `send` runs the coroutine to its end.
        steps = self.execute_and_checkpoint(callable, key)
        try:
            steps.send(None)
        except StopIteration as stop:
            return stop.value
        steps.close()
        raise TypeError("`checkpoint` takes a function without `async`")

    async def _in_worker_loop(self, call: Coroutine[Any, Any, T]) -> T:
        """Makes a call where the clients work. It blocks a thread that has no event loop."""
        if self._loop in (None, running := _running_loop()):
            return await call
        assert self._loop is not None
        future = asyncio.run_coroutine_threadsafe(call, self._loop)
        return future.result() if running is None else await asyncio.wrap_future(future)

    async def _load(self) -> None:
        """Reads the checkpoints of earlier attempts, once."""
        if self._is_loaded:
            return
        own, replaced = self.task_run_id.task_guid, replaced_tasks(self._scheduled_task)
        async with self._storing:
            for guid, count in () if self._is_loaded else [*replaced, (own, self._next_number or 0)]:
                task_run = TaskRunId(wf_run_id=self.wf_run_id, task_guid=guid)
                for number in range(count):
                    try:
                        found = await self._read_checkpoint(CheckpointId(task_run=task_run, checkpoint_number=number))
                    except grpc.RpcError as error:
                        if guid == own or error.code() is not grpc.StatusCode.NOT_FOUND:
                            raise
                        break  # a rerun has no copies of them
                    if guid != own and found.value.str == MASK:  # only on a server with just the contract
                        raise RuntimeError(
                            "The checkpoints from before the rescue are masked, like the result of this task. Skip the "
                            "step, or start a rerun, which executes them again"
                        )
                    self._calls.add_stored(number, found)
            self._is_loaded = True

    async def _put(self, call: Call, value: VariableValue, kind: Label, logs: str) -> None:
        async with self._storing:
            number, self._next_number = self._next_number, None  # it stays unknown if the call is interrupted
            request = PutCheckpointRequest(
                task_run_id=self.task_run_id,
                task_attempt=self.attempt_number,
                value=value,
                logs=checkpoints.labelled(logs, kind | self._calls.label(call)),
            )
            if (size := request.ByteSize()) > settings.REPORT_MAX_BYTES:
                raise ReportTooLarge("The result of a checkpoint", size)
            try:
                may_continue = await self._store(request, number)
            except grpc.RpcError as error:
                if is_refused_for_its_size(size, error):
                    raise ReportTooLarge("The result of a checkpoint", size) from error
                raise
            self._next_number = None if number is None else number + 1
        self._checkpoints += 1
        if not may_continue:
            raise RuntimeError("Halting execution because the server told us to.")

    async def _read_checkpoint(self, id: CheckpointId) -> Checkpoint:
        return await self._call_server(lambda client, timeout: client.GetCheckpoint(id, **self._limit(timeout)))

    def _limit(self, timeout: float) -> dict[str, Any]:
        return {"timeout": timeout} if self._is_in_worker else {}

    @cached_property
    def _storing(self) -> asyncio.Lock:
        """Keeps checkpoints in the order of their serial numbers."""
        return asyncio.Lock()

    async def _store(self, request: PutCheckpointRequest, number: int | None) -> bool:
        """Stores a checkpoint once, even if a response is lost (04/E-1601). Returns whether the task may continue."""
        if self._is_in_worker:
            self._serial += 1
            request.MergeFromString(_SERIAL_TAG + UInt64Value(value=self._serial).SerializeToString()[1:])
        id, was_sent = CheckpointId(task_run=self.task_run_id, checkpoint_number=number), False

        async def put(client: LittleHorseAsyncStub, timeout: float) -> bool:
            nonlocal was_sent
            try:  # a server with only the contract ignores the serial number
                if was_sent and (await client.GetCheckpoint(id, **self._limit(timeout))).value == request.value:
                    return True
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.NOT_FOUND:
                    raise
            was_sent = number is not None
            response = await client.PutCheckpoint(request, **self._limit(timeout))
            return response.flow_control_continue_type == PutCheckpointResponse.FlowControlContinue.CONTINUE_TASK

        return await self._call_server(put)

    async def _call_server(self, call: Callable[[LittleHorseAsyncStub, float], Awaitable[T]]) -> T:
        """Repeats a call, which takes a client and a timeout, until a server responds.

        Only the write of a checkpoint continues when the attempt must stop.
        """
        while True:
            clients, timeout = [self._client, *self._attempt.other_clients()], settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
            try:
                return await first_response(partial(call, each, timeout) for each in clients)
            except grpc.RpcError as error:
                is_write = asyncio.current_task() in self._attempt.checkpoint_writes
                if error.code() not in UNREACHABLE_CODES or (not is_write and self.cancelled):
                    raise
            await asyncio.sleep(settings.CHECKPOINT_RETRY_SECONDS)
