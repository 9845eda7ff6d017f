"""Simulates task workers: most work correctly; some crash with a task, or report late, twice or wrong results.

Half of the streams are worker sessions, and the others use the contract.
"""

import asyncio
import random

import grpc
import grpc.aio

from littlehorse.model import (
    LHErrorType,
    LHTaskError,
    PollTaskRequest,
    PollTaskResponse,
    ReportTaskRun,
    ScheduledTask,
    TaskDefId,
    TaskStatus,
    VariableValue,
)
from tests.faults.soak.calls import RETRY_DELAY_SECONDS, Caller, is_retryable, wait_before_retry
from tests.faults.soak.session import Session
from tests.faults.soak.specs import TASK_DEFS, TIMEOUT_SECONDS
from tests.faults.soak.views import task_name

# Error details of the client library after a write to a broken stream.
BROKEN_STREAM = "Internal error from Core"
# Percentages of tasks for which a worker crashes, is late, repeats its report, or adds a different one; or fails.
BEHAVIOURS = {"dies": 1, "late": 1, "twice": 5, "lies": 4}
FAILS_PERCENT = 6
# Percentage of tasks that are executed while the worker polls for more.
BACKGROUND_PERCENT = 30
WAIT_SECONDS = 2.0


class Worker:
    """A sequence of workers, each with its own stream and id."""

    def __init__(self, caller: Caller, name: str, index: int, rng: random.Random) -> None:
        """`index` selects the server to poll, which has only the tasks of the shards that it leads."""
        self._caller = caller
        self._index = index
        self._name = name
        self._rng = rng
        self._background: set[asyncio.Task[None]] = set()
        self._session: Session | None = None
        self.is_calm = False

    async def work(self) -> None:
        """Works until it is cancelled."""
        generation = 0
        while True:
            generation += 1
            try:
                await self._serve(f"{self._name}-{generation}")
            except grpc.aio.AioRpcError as error:
                if not is_retryable(error) and error.details() != BROKEN_STREAM:
                    raise
                await wait_before_retry(error)
            except asyncio.InvalidStateError:
                pass  # the stream ended between a write and a read
            for task in [task for task in self._background if task.done()]:
                self._background.discard(task)
                task.result()
            await asyncio.sleep(RETRY_DELAY_SECONDS)

    async def _serve(self, worker: str) -> None:
        """Serves one stream until it breaks or the worker crashes."""
        is_session = self._rng.random() < 0.5
        stream = (
            Session(self._caller.channel_at(self._index))
            if is_session
            else self._caller.stub_at(self._index).PollTask()
        )
        self._session = stream if is_session else None
        try:
            while True:
                task_def = self._rng.choice(TASK_DEFS)
                poll = PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id=worker)
                await stream.write(poll)
                # Another poll is sent when the previous one gets no task in time.
                response = None
                reading = asyncio.ensure_future(stream.read())
                while response is None:
                    done, _ = await asyncio.wait([reading], timeout=WAIT_SECONDS)
                    if done:
                        response = reading.result()
                    else:
                        poll.task_def_id.name = self._rng.choice(TASK_DEFS)
                        await stream.write(poll)
                if not isinstance(response, PollTaskResponse):
                    return
                if response.HasField("result") and not await self._handle(response.result, worker):
                    return
        finally:
            self._session = None
            stream.cancel()

    async def _handle(self, task: ScheduledTask, worker: str) -> bool:
        """Executes a task; returns False if the worker crashes."""
        name = task_name(task.task_run_id)
        self._caller.recorder.record("delivered", worker=worker, task=name, attempt=task.attempt_number)
        behaviour = "honest"
        if not self.is_calm:
            odd = 100 - sum(BEHAVIOURS.values())
            behaviour = self._rng.choices([behaviour, *BEHAVIOURS], [odd, *BEHAVIOURS.values()])[0]
        if behaviour == "dies":
            return False
        reporting = self._report(task, name, worker, behaviour)
        if behaviour == "late" or self._rng.randrange(100) < BACKGROUND_PERCENT:
            self._background.add(asyncio.create_task(reporting))
        else:
            await reporting
        return True

    async def _report(self, task: ScheduledTask, name: str, worker: str, behaviour: str) -> None:
        if behaviour == "late":
            await asyncio.sleep(TIMEOUT_SECONDS + self._rng.random() * 2)
        succeeds = self.is_calm or self._rng.randrange(100) >= FAILS_PERCENT
        await self._send(task, name, f"{worker} {name} {task.attempt_number} 0", succeeds)
        if behaviour == "twice":
            await self._send(task, name, f"{worker} {name} {task.attempt_number} 0", succeeds)
        elif behaviour == "lies":
            other = self._rng.random() < 0.5
            await self._send(task, name, f"{worker} {name} {task.attempt_number} 1", other)

    async def _send(self, task: ScheduledTask, name: str, token: str, succeeds: bool) -> None:
        """Sends a report until its outcome is known."""
        report = ReportTaskRun(
            task_run_id=task.task_run_id,
            attempt_number=task.attempt_number,
            status=TaskStatus.TASK_SUCCESS if succeeds else TaskStatus.TASK_FAILED,
        )
        if succeeds:
            report.output.CopyFrom(VariableValue(str=token))
        else:
            report.error.CopyFrom(LHTaskError(type=LHErrorType.TASK_FAILURE, message=token))
        status = TaskStatus.Name(report.status)
        fields = {"task": name, "attempt": task.attempt_number, "status": status, "token": token}
        if self._session is not None:
            call = self._caller.recorder.sent("report", **fields)
            is_acknowledged = await self._session.report(report)
            self._caller.recorder.answered(call, "ok" if is_acknowledged else "unknown")
            if is_acknowledged:
                return
        await self._caller.call_until_known("ReportTask", report, ("report", fields))
