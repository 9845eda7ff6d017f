"""Runs a real worker deterministically, so that the same responses always lead to the same instructions.

The worker's clocks stand still, and its event loop runs only during `execute`. All code of `lh work` between the bytes
of a response and the bytes of the next request is executed. Only the extension's network thread is missing.
"""

import asyncio
import gc
import itertools
import logging
import os
import random
import re
import sys
import time
import types
import zlib
from collections.abc import Callable
from typing import Any

from bench.cost.probes.process import override, stop_clock
from bench.cost.probes.workloads import Delivery, Workload
from littlehorse._cli.commands.work.work import _relieve_garbage_collector
from littlehorse._connection.admin.admin_pb2 import WorkerSessionRequest
from littlehorse.config import LHConfig
from littlehorse.durable.activation import run_state
from littlehorse.model import PollTaskRequest
from littlehorse.worker import Workers, settings
from littlehorse.worker.batching import activation_threads
from littlehorse.worker.session import pings, worker_session
from littlehorse.worker.session.worker_session import WorkerSession

NEVER_SECONDS = 3_600
STARTUP_TICKS = 8
TICK_SECONDS = 0.051
"""A new worker rations its polls for a few intervals of 50 ms, so its clock advances in such ticks before it stops."""
LOG_LINE_TIME = re.compile(rb"\[\d{4}-\d\d-\d\d [\d:.]+\]")


class ReplayPipe:
    """Replaces the pipe of a worker's session. It keeps the requests, and returns the responses that it is given."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.send: Callable[[bytes], None] = self.requests.append
        self._responses = b""

    def open(self, server: str, config: LHConfig, on_readable: Callable[[], None]) -> "ReplayPipe":
        """Replaces `open_pipe`. The empty first response tells the worker that its session is accepted."""
        self._on_readable = on_readable
        self.deliver(b"")
        return self

    def deliver(self, responses: bytes) -> None:
        """Makes the worker read these responses in the next turn of its event loop."""
        self._responses = responses
        asyncio.get_running_loop().call_soon(self._on_readable)

    def take(self) -> tuple[bytes, None]:
        """See `Pipe`."""
        return self._responses, None


class LockstepWorker:
    """A worker that gets one delivery at a time. It changes global state, so a process can have only one."""

    _session: WorkerSession

    def __init__(self, workload: Workload, pipe: ReplayPipe) -> None:
        self._pipe = pipe
        override(worker_session, "open_pipe", pipe.open)
        self._number_streams_by_task()
        _disable_timeouts()
        logging.basicConfig(filename=os.devnull)
        logging.getLogger("shop").setLevel(logging.INFO)
        self._loop = asyncio.new_event_loop()
        self._workers = Workers([workload.definition])
        _relieve_garbage_collector()
        self._loop.run_until_complete(self._start())
        asyncio._set_running_loop(self._loop)

    def _number_streams_by_task(self) -> None:
        """Derives the number of each poll stream from its task's name, because the streams open in any order."""
        open_stream = WorkerSession.open_stream

        def open_numbered(
            session: WorkerSession, poll: PollTaskRequest, timeout: float, listener: Any, _number: int, *others: Any
        ) -> object:
            self._session = session
            return open_stream(session, poll, timeout, listener, zlib.crc32(poll.task_def_id.name.encode()), *others)

        override(WorkerSession, "open_stream", open_numbered)

    async def _start(self) -> None:
        await self._workers.__aenter__()
        await self._workers.ready()
        for tick in range(STARTUP_TICKS):
            await asyncio.to_thread(time.sleep, TICK_SECONDS)
            stop_clock("monotonic", tick * TICK_SECONDS)

    def rewind(self) -> None:
        """Forgets the reports, and restarts the numbers of calls and the random ids of states."""
        override(self._session, "_numbers", itertools.count(1))
        override(run_state, "_ids", types.SimpleNamespace(random_bits=random.Random(0).getrandbits))
        self._pipe.requests.clear()
        gc.collect()

    def execute(self, delivery: Delivery) -> None:
        """Gives the worker a delivery, and runs its event loop until nothing is left to do."""
        stop_clock("time", delivery.unix_seconds)
        stop_clock("time_ns", int(delivery.unix_seconds * 1e9))
        self._pipe.deliver(delivery.responses)
        while self._loop._ready:
            self._loop._run_once()

    def reports(self) -> list[bytes]:
        """Returns the reports since `rewind`, without the times of log lines, whose clock cannot be stopped."""
        calls = WorkerSessionRequest.FromString(b"".join(self._pipe.requests)).calls
        return [LOG_LINE_TIME.sub(b"[]", call.report) for call in calls if call.report]


def _disable_timeouts() -> None:
    """Keeps the worker from noticing how slow it is under callgrind."""
    override(pings.Pings, "start", lambda self: None)
    override(activation_threads, "_WAIT_SECONDS", NEVER_SECONDS)
    override(settings, "PREVIEW_SECONDS", NEVER_SECONDS)
    override(settings, "BLOCKED_LOOP_SECONDS", NEVER_SECONDS)
    sys.setswitchinterval(NEVER_SECONDS)
    stop_clock("monotonic", 0.0)
