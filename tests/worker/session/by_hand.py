"""Speaks the protocol of a worker session directly, without the SDK's worker."""

from __future__ import annotations

import contextlib
import itertools
import queue
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    HeartbeatReceipt,
    PollStreamRequest,
    SessionCall,
    SessionCallResult,
    SessionStatus,
    WorkerSessionRequest,
    WorkerSessionResponse,
)
from littlehorse._connection.admin.task_claims_pb2 import PollOrigin
from littlehorse.model import PollTaskRequest, ReportTaskRun, ScheduledTask, TaskDefId, TaskStatus

SECONDS = 120
PATH = "/lhadmin.Admin/WorkerSession"


class HandSession:
    """A session that reads only when the test waits for something."""

    def __init__(self, channel: grpc.Channel, metadata: Sequence[tuple[str, str]]) -> None:
        self.requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.call = channel.stream_stream(PATH)(iter(self.requests.get, None), SECONDS, tuple(metadata))
        self.tasks: list[ScheduledTask] = []
        self.ends: dict[int, SessionStatus] = {}
        self.results: dict[int, SessionCallResult] = {}
        self.receipts: list[HeartbeatReceipt] = []
        self.responses = 0
        self._numbers = itertools.count(1)

    def send(self, **fields: Any) -> None:
        """Sends a request."""
        self.requests.put(WorkerSessionRequest(**fields).SerializeToString())

    def poll(self, task_def: str, credits: int = 1, heartbeat_timeout_ms: int = 0, worker: int = 0) -> int:
        """Opens a poll stream, whose claims belong to `worker`; returns its number."""
        number, poll = next(self._numbers), PollTaskRequest(task_def_id=TaskDefId(name=task_def), client_id="by-hand")
        stream = PollStreamRequest(number=number, poll=poll, credits=credits, heartbeat_timeout_ms=heartbeat_timeout_ms)
        if worker:
            stream.origin.CopyFrom(PollOrigin(worker=worker, stream=number))
        self.send(streams=[stream])
        return number

    def start(self, kind: str, *requests: bytes) -> list[int]:
        """Starts calls in one request; returns their numbers."""
        calls = [SessionCall(number=next(self._numbers), **{kind: request}) for request in requests]
        self.send(calls=calls)
        return [call.number for call in calls]

    def codes(self, kind: str, *requests: bytes) -> list[str]:
        """Makes calls in one request; returns the names of their statuses."""
        numbers = self.start(kind, *requests)
        self.read_until(lambda: self.results.keys() >= set(numbers))
        return [name_of(self.results[number].error) for number in numbers]

    def end_of(self, stream: int) -> str:
        """Waits for the end of a poll stream; returns the name of its status."""
        self.read_until(lambda: stream in self.ends)
        return name_of(self.ends[stream])

    def read_until(self, condition: Callable[[], Any]) -> None:
        """Reads responses until the condition is true. Raises grpc.RpcError if the session fails."""
        while not condition():
            response = WorkerSessionResponse.FromString(next(self.call))
            self.responses += 1
            self.results |= {number: SessionCallResult() for number in response.acknowledged_calls}
            self.results |= {result.number: result for result in response.results}
            self.receipts += response.receipts
            for stream in response.streams:
                self.tasks += [each.result for each in stream.responses]
                if stream.HasField("end"):
                    self.ends[stream.number] = stream.end


@contextlib.contextmanager
def session(address: str, *metadata: tuple[str, str]) -> Iterator[HandSession]:
    """Opens a session on a connection of its own, whose receive window does not grow."""
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]
    with grpc.insecure_channel(address, options=options) as channel:
        opened = HandSession(channel, metadata)
        try:
            yield opened
        finally:
            opened.call.cancel()
            opened.requests.put(None)


def name_of(status: SessionStatus) -> str:
    """Returns the name of a code."""
    return next(code.name for code in grpc.StatusCode if code.value[0] == status.code)


def success(task: ScheduledTask) -> bytes:
    """Returns the report of a task without a result."""
    report = ReportTaskRun(
        task_run_id=task.task_run_id, attempt_number=task.attempt_number, status=TaskStatus.TASK_SUCCESS, output={}
    )
    return report.SerializeToString()
