"""A call that a sick server answers late, or never, has one effect and shows nothing outdated."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.reads import ignoring
from littlehorse.model import LHStatus, LittleHorseStub, RunWfRequest, SearchWfRunRequest, StopWfRunRequest, WfRunId
from littlehorse.workflow import Workflow
from tests.server.cluster.live.growth.calls import REPEATED
from tests.server.cluster.live.servers import Cluster, cluster
from tests.server.cluster.live.sick.disks import control_disks, delay
from tests.support.driver import DEADLINE_SECONDS, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

START, RUN = RunWfRequest(wf_spec_name="nap", id="order"), WfRunId(id="order")
Scene = tuple[Cluster, list[LittleHorseStub]]


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """Three servers, and a client of each."""
    with cluster(tmp_path) as servers, ExitStack() as channels:
        control_disks(servers, tmp_path)
        servers.start_first()
        servers.grow()
        stubs = [LittleHorseStub(channels.enter_context(grpc.insecure_channel(it.address))) for it in servers.servers]
        stubs[0].PutWfSpec(Workflow("nap", lambda thread: thread.sleep(3600)).compile(), timeout=DEADLINE_SECONDS)
        yield servers, stubs


def response_to(rpc: Any, request: Any) -> Any:
    """Repeats a call until a server answers it."""

    def respond() -> list[Any]:
        with ignoring(*REPEATED):
            return [rpc(request, timeout=DEADLINE_SECONDS)]
        return []

    return eventually(respond, "a server answers")[0]


def test_a_start_takes_effect_once_after_its_deadline(scene: Scene) -> None:
    """No disk confirms the start before its caller has given up."""
    servers, stubs = scene
    leader = servers.leader()
    for at in range(3):
        delay(servers, at, 3600)
    with pytest.raises(grpc.RpcError) as late:
        stubs[leader].RunWf(START, timeout=2)
    for at in range(3):
        delay(servers, at, 0)
    assert late.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    for stub in stubs:
        with pytest.raises(grpc.RpcError) as repeated:
            response_to(stub.RunWf, START)
        assert repeated.value.code() is grpc.StatusCode.ALREADY_EXISTS
        assert list(response_to(stub.SearchWfRun, SearchWfRunRequest(wf_spec_name="nap")).results) == [RUN]


def test_a_leader_that_was_paused_shows_no_old_state(scene: Scene) -> None:
    """The reads wait in its socket, so they compete with the news of the election."""
    servers, stubs = scene
    leader = servers.leader()
    response_to(stubs[leader].RunWf, START)
    paused = servers.servers[leader].process
    paused.send_signal(signal.SIGSTOP)
    response_to(stubs[leader - 1].StopWfRun, StopWfRunRequest(wf_run_id=RUN))
    reads = [stubs[leader].GetWfRun.future(RUN, timeout=DEADLINE_SECONDS) for _ in range(20)]
    paused.send_signal(signal.SIGCONT)
    runs = [read.result() for read in reads if read.code() not in REPEATED]
    assert {run.status for run in (*runs, response_to(stubs[leader].GetWfRun, RUN))} == {LHStatus.HALTED}
