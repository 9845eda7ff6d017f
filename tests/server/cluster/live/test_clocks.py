"""A cluster with a wrong clock on one server: time continues whichever server leads, and operators are informed."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse.model import RunWfRequest, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak import specs
from tests.faults.wrong_clock import WrongClock
from tests.server.cluster.live.servers import cluster
from tests.support.driver import eventually

HOUR_S = 3600


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.skipif(WrongClock.compiler() is None, reason="needs a C compiler")
def test_time_goes_on_when_a_server_with_a_wrong_clock_leads(tmp_path: Path) -> None:
    """The clock is an hour behind, then an hour ahead. Each server leads in turn, and runs start in order."""
    with cluster(tmp_path) as servers:
        wrong = servers.servers[2]
        clock = WrongClock(wrong, tmp_path, str(WrongClock.compiler()))
        clock.set_ahead(-HOUR_S)
        servers.start_first()
        servers.grow()
        number = servers.number(2)
        with grpc.insecure_channel(servers.servers[0].address) as channel:
            stub = LittleHorseStub(channel)
            stub.PutWfSpec(specs.wf_spec("nothing", lambda thread: None))
            began: list[int] = []
            for ahead, side in ((-HOUR_S, "behind"), (HOUR_S, "ahead of")):
                clock.set_ahead(ahead)
                warning = f"The clock of server {number} is 3,600 s {side} those of the other servers"
                eventually(lambda warning=warning: warning in servers.command(wrong, "status"), "operators are warned")
                for at in (0, 2, 1, 2, 0):
                    if servers.leader() != at:
                        servers.command(wrong, "transfer", "0", "--to", servers.number(at))
                    run = f"run-{len(began)}"
                    stub.RunWf(RunWfRequest(wf_spec_name="nothing", id=run))
                    began.append(stub.GetWfRun(WfRunId(id=run)).start_time.ToMilliseconds())
        assert began == sorted(began)
        assert began[-1] - began[0] < HOUR_S * 1000, "nor has it gone ahead"
