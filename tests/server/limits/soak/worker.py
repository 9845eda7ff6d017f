"""A process of workers that writes when it receives a task and when it reports it, one JSON line each.

Each line on standard input is the address of the server, which is another one after each restart. Every
second poll uses a worker session, the others the contract.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import random
import sys
import threading
import time
from typing import Any

import grpc
import grpc.aio

from littlehorse._connection.admin.admin_pb2 import WorkerSessionRequest, WorkerSessionResponse
from littlehorse.model import PollTaskRequest, ReportTaskRun, ScheduledTask, TaskDefId, TaskStatus, VariableValue
from littlehorse.model.service_pb2_grpc import LittleHorseStub

SESSION = "/lhadmin.Admin/WorkerSession"
CALL_SECONDS = 5
WORK_SECONDS_MAX = 0.05
# In the last second of each period, no task ends in any process. So the limits are reached even if the server is slow.
PERIOD_SECONDS = 3
# The server was killed: the outcome of the call is unknown.
LOST = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.INTERNAL,
}


class Connection:
    """The connection of one poll to the running server. One that has failed is closed, and not opened again.

    Closing cancels all calls of a connection, so polls do not share one.
    """

    def __init__(self) -> None:
        self._address = ""
        self._channel: grpc.aio.Channel | None = None
        self._is_open = asyncio.Event()

    def open(self, address: str) -> None:
        """Connects to a server, unless it is connected already."""
        if self._channel is None or address != self._address:
            self._address, self._channel = address, grpc.aio.insecure_channel(address)
            self._is_open.set()

    async def stub(self) -> tuple[grpc.aio.Channel, Any]:
        """Returns the channel and its stub, once there is one."""
        await self._is_open.wait()
        assert self._channel is not None
        return self._channel, LittleHorseStub(self._channel)

    async def close(self, channel: grpc.aio.Channel) -> None:
        """Closes a channel that has failed."""
        if self._channel is channel:
            self._channel = None
            self._is_open.clear()
        await channel.close()


def write(event: str, task: ScheduledTask) -> None:
    """Writes a line at once, so that it is complete if the process is killed."""
    id = task.task_run_id
    fields = {
        "event": event,
        "ns": time.monotonic_ns(),
        "run": id.wf_run_id.id,
        "task": f"{id.wf_run_id.id}/{id.task_guid}/{task.attempt_number}",
        "task_def": task.task_def_id.name,
        "customer": task.variables[0].value.str,
    }
    print(json.dumps(fields), flush=True)


def work_seconds(rng: random.Random) -> float:
    """Returns how long a task takes that begins now."""
    rest_of_period = PERIOD_SECONDS - time.monotonic() % PERIOD_SECONDS
    return rng.random() * WORK_SECONDS_MAX + (rest_of_period if rest_of_period < 1 else 0)


async def serve(connection: Connection, task_def: str, worker: str, rng: random.Random) -> None:
    """Polls and executes tasks, one at a time, until it is cancelled."""
    while True:
        channel, stub = await connection.stub()
        stream = stub.PollTask()
        try:
            while True:
                await stream.write(PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id=worker))
                response = await stream.read()
                if response is grpc.aio.EOF:
                    break
                if response.HasField("result"):
                    await execute(response.result, rng)
                    await report(connection, response.result)
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError, grpc.aio.UsageError):
            await connection.close(channel)


async def serve_in_session(connection: Connection, task_def: str, worker: str, rng: random.Random) -> None:
    """Like `serve`, in a worker session. A report travels together with the next credit."""
    poll = PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id=worker)
    while True:
        channel, _ = await connection.stub()
        stream = channel.stream_stream(
            SESSION, WorkerSessionRequest.SerializeToString, WorkerSessionResponse.FromString
        )()
        unconfirmed: dict[int, ScheduledTask] = {}
        try:
            await stream.write(WorkerSessionRequest(streams=[{"number": 1, "poll": poll, "credits": 1}]))
            numbers = itertools.count(1)
            while (response := await stream.read()) is not grpc.aio.EOF:
                for number in response.acknowledged_calls:
                    del unconfirmed[number]
                for task in [each.result for news in response.streams for each in news.responses]:
                    await execute(task, rng)
                    unconfirmed[number := next(numbers)] = task
                    call = {"number": number, "report": success(task).SerializeToString()}
                    await stream.write(WorkerSessionRequest(calls=[call], streams=[{"number": 1, "credits": 1}]))
                if response.results or any(news.HasField("end") for news in response.streams):
                    await stream.done_writing()
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError, grpc.aio.UsageError):
            await connection.close(channel)
        for task in unconfirmed.values():
            await report(connection, task)


async def execute(task: ScheduledTask, rng: random.Random) -> None:
    """Records the time in which the task runs."""
    write("received", task)
    await asyncio.sleep(work_seconds(rng))
    write("reported", task)


def success(task: ScheduledTask) -> ReportTaskRun:
    """Returns the report of a task."""
    return ReportTaskRun(
        task_run_id=task.task_run_id,
        attempt_number=task.attempt_number,
        status=TaskStatus.TASK_SUCCESS,
        output=VariableValue(str="done"),
    )


async def report(connection: Connection, task: ScheduledTask) -> None:
    """Reports a task until the outcome is known."""
    while True:
        channel, stub = await connection.stub()
        try:
            await stub.ReportTask(success(task), timeout=CALL_SECONDS)
        except grpc.aio.AioRpcError as error:
            if error.code() in LOST:
                await connection.close(channel)
                continue
            # It has timed out in the meantime, and another worker has it.
            if error.code() is not grpc.StatusCode.FAILED_PRECONDITION:
                raise
        return


async def main() -> None:
    """Runs until standard input ends."""
    parser = argparse.ArgumentParser(prog="tests.server.limits.soak.worker", description=__doc__)
    parser.add_argument("task_defs", nargs="+")
    parser.add_argument("--name", required=True)
    parser.add_argument("--polls", type=int, required=True, help="number of polls for each TaskDef")
    chosen = parser.parse_args()
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    polls = [(task_def, number, Connection()) for task_def in chosen.task_defs for number in range(chosen.polls)]

    def read() -> None:
        for line in sys.stdin:
            for _, _, connection in polls:
                loop.call_soon_threadsafe(connection.open, line.strip())
        loop.call_soon_threadsafe(ended.set)

    threading.Thread(target=read, daemon=True).start()
    rng = random.Random(chosen.name)
    serving = [
        asyncio.create_task(
            (serve, serve_in_session)[number % 2](
                connection, task_def, f"{chosen.name}-{task_def}-{number}", random.Random(rng.random())
            )
        )
        for task_def, number, connection in polls
    ]
    ending = asyncio.create_task(ended.wait())
    done, _ = await asyncio.wait([ending, *serving], return_when=asyncio.FIRST_COMPLETED)
    for task in serving:
        task.cancel()
    # Raises the error of a worker that has failed.
    for task in done:
        task.result()


if __name__ == "__main__":
    asyncio.run(main())
