"""Nobody reads the pipe that is the log of a server."""

from __future__ import annotations

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import LittleHorseStub, RunWfRequest, ScheduleWfRequest
from littlehorse.workflow import Workflow
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

pytestmark = pytest.mark.slow

LINES = 1100
"""More than the engine queues."""


def test_the_engine_does_not_wait_for_its_log(tmp_path: Path) -> None:
    """03/E-1901: the shard logs each schedule whose start is refused. At the end, each line is written or counted."""
    os.mkfifo(pipe := tmp_path / "log")
    server = ServerProcess(tmp_path / "data", "--log-file", str(pipe))
    with contextlib.ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(8))
        stack.callback(server.kill)
        filler = stack.enter_context(open(os.open(pipe, os.O_RDWR | os.O_NONBLOCK), "wb", buffering=0))
        channel = stack.enter_context(grpc.insecure_channel(server.start()))
        stub, admin = LittleHorseStub(channel), AdminClient(channel)
        stub.PutWfSpec(Workflow("nap", lambda thread: thread.sleep(1)).compile())
        names = [f"schedule-{number}" for number in range(LINES)]
        target = ScheduleWfRequest(wf_spec_name="nap")

        def change(request: ChangeScheduleRequest) -> None:
            admin.call("ChangeSchedule", request, DEADLINE_SECONDS)

        list(threads.map(change, (ChangeScheduleRequest(id=id, target=target, every_ms=10**9) for id in names)))
        stub.PutWfSpec(Workflow("nap", lambda thread: thread.sleep(thread.declare_int("seconds").required())).compile())
        while filler.write(b"\n"):
            pass
        list(threads.map(change, (ChangeScheduleRequest(id=id, run_id=id) for id in names)))
        stub.RunWf(RunWfRequest(wf_spec_name="nap", major_version=0, revision=0), timeout=DEADLINE_SECONDS)

        reading = threads.submit(stack.enter_context(pipe.open()).read)
        filler.close()
        assert server.terminate() == 0
        log = reading.result(DEADLINE_SECONDS)
    dropped = sum(map(int, re.findall(r"so (\d+) lines were dropped", log)))
    assert dropped > 0
    assert log.count("could not start a WfRun") + dropped >= LINES
