"""A real server measures the load of a shard and of its slots, and splits it when it is busy."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse._server.cluster.placement.slot_plan import SLOTS, owners_of
from littlehorse._server.cluster.resharding import shard_needs, slot_mover
from littlehorse._server.engine import keys
from littlehorse._server.rpc.identity import DEFAULT_TENANT
from littlehorse._server.server import Server
from littlehorse._server.settings.config import from_arguments
from littlehorse.model import ExternalEventDefId, PutExternalEventDefRequest, PutExternalEventRequest, WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.support.driver import DEADLINE_SECONDS, eventually

# Each is a log entry, so that five of them are sampled.
EVENTS = 65


def test_a_busy_shard_gives_away_one_of_its_two_busy_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both are in the half of the slots that would stay in a split by size."""
    monkeypatch.setattr(slot_mover, "CHECK_SECONDS", 0.0)
    monkeypatch.setattr(shard_needs, "BUSY_SECONDS", 0.0)
    runs = {keys.shard_of(DEFAULT_TENANT, f"run-{number}", SLOTS): f"run-{number}" for number in range(20)}
    slots = sorted(runs)[:2]
    assert slots[1] < SLOTS / 2
    arguments = ["--data-dir", str(tmp_path / "data"), "--listen", "127.0.0.1:0", "--shards", "1", "--threads", "2"]
    server = Server(from_arguments(arguments, "test"))
    address = server.start()
    try:
        assert server._replicas.own_report().threads == 2
        with grpc.insecure_channel(address) as channel:
            stub, event = LittleHorseStub(channel), ExternalEventDefId(name="tick")
            stub.PutExternalEventDef(PutExternalEventDefRequest(name=event.name), timeout=DEADLINE_SECONDS)
            for slot in slots:
                request = PutExternalEventRequest(wf_run_id=WfRunId(id=runs[slot]), external_event_def_id=event)
                for _ in range(EVENTS):
                    stub.PutExternalEvent(request, timeout=DEADLINE_SECONDS)
        assert sorted(server._replicas.slot_load(0)) == slots
        load = server._replicas.own_report().loads[0]
        assert load > 0
        assert len(server._replicas.run_stores) == 1
        monkeypatch.setattr(shard_needs, "BUSY_LOAD", load / 100)
        eventually(lambda: len(server._cluster.slots()) == 2, "another shard has slots")
        owners = owners_of(server._cluster.slot_table())
        assert {owners[slot] for slot in slots} == {0, 1}
    finally:
        assert server.stop() is None
