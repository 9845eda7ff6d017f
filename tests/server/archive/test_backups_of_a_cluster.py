"""The shards in a backup fit each other, although the replicas of a server lag behind by different amounts."""

from __future__ import annotations

import contextlib
import itertools
import threading
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._server.backup.restore.single import restore
from littlehorse.model import (
    CorrelatedEventConfig,
    ExternalEventDefId,
    LHStatus,
    LittleHorseStub,
    PutCorrelatedEventRequest,
    PutExternalEventDefRequest,
    RunWfRequest,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import WorkflowThread
from tests.faults.soak import specs
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.servers import cluster
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

EVENT = "paid"
DELAY_SECONDS = 0.4
LATER_RUNS = 20


def _waits(thread: WorkflowThread) -> None:
    """The key differs from the id, so that half of the runs send a message to the other shard."""
    thread.wait_for_event(EVENT, correlation_id=thread.declare_str("key"))


def _start(stub: LittleHorseStub, run: str) -> None:
    request = RunWfRequest(wf_spec_name="waits", id=run, variables={"key": VariableValue(str=f"key-of-{run}")})
    stub.RunWf(request, timeout=DEADLINE_SECONDS)


@contextlib.contextmanager
def _starting_runs(stub: LittleHorseStub) -> Iterator[list[str]]:
    """Starts runs during the block; yields the ids of those that are acknowledged."""
    started: list[str] = []
    is_over = threading.Event()

    def start_runs() -> None:
        for number in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            # An election on a busy machine may fail a call. Such a run does not count.
            with contextlib.suppress(grpc.RpcError):
                _start(stub, f"early-{number}")
                started.append(f"early-{number}")

    thread = threading.Thread(target=start_runs)
    thread.start()
    try:
        yield started
    finally:
        is_over.set()
        thread.join()


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_no_message_between_shards_is_lost(tmp_path: Path) -> None:
    """The third server gets the entries of shard 0 later than those of shard 1, which result from them. After a restore
    of its backup, events reach the runs from before the backup, and new ones."""
    with contextlib.closing(Links(seed=1)) as links, cluster(tmp_path, shards=2, links=links) as servers:
        servers.start_first()
        servers.grow()
        for at, shard in enumerate("01"):
            if servers.leader(shard) != at:
                servers.command(servers.servers[at], "transfer", shard, "--to", servers.number(at))
        with grpc.insecure_channel(servers.servers[0].address) as channel:
            stub = LittleHorseStub(channel)
            config = CorrelatedEventConfig()
            stub.PutExternalEventDef(PutExternalEventDefRequest(name=EVENT, correlated_event_config=config))
            stub.PutWfSpec(specs.wf_spec("waits", _waits))
            links.slow(DELAY_SECONDS, (servers.number(0), servers.number(2)))
            with _starting_runs(stub) as started:
                eventually(lambda: len(started) > LATER_RUNS, "runs are started")
                runs = list(started)
                servers.call_admin(servers.servers[2], "Backup", directory=str(tmp_path / "backup"))
    restore(tmp_path / "backup", tmp_path / "restored")
    alone = ServerProcess(tmp_path / "restored", "--dashboard", "off", "--health", "off")
    try:
        with grpc.insecure_channel(alone.start()) as channel:
            stub = LittleHorseStub(channel)
            for number in range(LATER_RUNS):
                runs.append(f"late-{number}")
                _start(stub, runs[-1])
            for run in runs:
                event = ExternalEventDefId(name=EVENT)
                stub.PutCorrelatedEvent(PutCorrelatedEventRequest(key=f"key-of-{run}", external_event_def_id=event))
            for run in runs:
                id = WfRunId(id=run)
                eventually(lambda id=id: stub.GetWfRun(id).status == LHStatus.COMPLETED, f"{run} gets its event")
    finally:
        alone.kill()
