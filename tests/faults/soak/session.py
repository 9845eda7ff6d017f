"""Gives a worker session the interface of a PollTask stream, so that the same workers can use both."""

import asyncio
import contextlib
import itertools
from typing import Any

import grpc.aio

from littlehorse._connection.admin.admin_pb2 import WorkerSessionRequest, WorkerSessionResponse
from littlehorse.model import PollTaskRequest, ReportTaskRun
from tests.faults.soak.calls import CALL_SECONDS

PATH = "/lhadmin.Admin/WorkerSession"


class Session:
    """One call of WorkerSession, with a poll stream for each TaskDef."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._requests: asyncio.Queue[WorkerSessionRequest] = asyncio.Queue()
        self._call = channel.stream_stream(
            PATH, WorkerSessionRequest.SerializeToString, WorkerSessionResponse.FromString
        )()
        self._numbers = itertools.count(1)
        self._streams: dict[str, int] = {}
        self._reports: dict[int, asyncio.Future[bool]] = {}
        self._responses: asyncio.Queue[Any] = asyncio.Queue()
        self._tasks = [asyncio.create_task(self._send()), asyncio.create_task(self._receive())]

    async def _send(self) -> None:
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):  # `_receive` gets the error, too
            while True:
                await self._call.write(await self._requests.get())

    async def _receive(self) -> None:
        try:
            while (response := await self._call.read()) is not grpc.aio.EOF:
                for number in response.acknowledged_calls:
                    self._reports.pop(number).set_result(True)
                for result in response.results:
                    self._reports.pop(result.number).set_result(False)
                for news in response.streams:
                    for delivery in news.responses:
                        self._responses.put_nowait(delivery)
                    if news.HasField("end"):
                        self._responses.put_nowait(grpc.aio.EOF)
            self._responses.put_nowait(grpc.aio.EOF)
        except Exception as error:  # `read` raises it
            self._responses.put_nowait(error)
        finally:
            while self._reports:
                self._reports.popitem()[1].set_result(False)

    async def write(self, poll: PollTaskRequest) -> None:
        """Asks for one task."""
        request, name = WorkerSessionRequest(), poll.task_def_id.name
        if name not in self._streams:
            self._streams[name] = next(self._numbers)
            request.streams.add(number=self._streams[name], poll=poll)
        request.streams.add(number=self._streams[name], credits=1)
        self._requests.put_nowait(request)

    async def read(self) -> Any:
        """Returns the next PollTaskResponse, or EOF. Raises the error of the call."""
        if isinstance(response := await self._responses.get(), Exception):
            raise response
        return response

    async def report(self, report: ReportTaskRun) -> bool:
        """Returns whether the server has acknowledged a report in time."""
        if self._tasks[1].done():
            return False
        number = next(self._numbers)
        acknowledged = self._reports[number] = asyncio.get_running_loop().create_future()
        self._requests.put_nowait(
            WorkerSessionRequest(calls=[{"number": number, "report": report.SerializeToString()}])
        )
        await asyncio.wait([acknowledged], timeout=CALL_SECONDS)
        return acknowledged.done() and acknowledged.result()

    def cancel(self) -> None:
        """Ends the session."""
        self._call.cancel()
        for task in self._tasks:
            task.cancel()
