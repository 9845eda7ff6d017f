"""Erased values leave the files of servers that no longer store their shard."""

from __future__ import annotations

import secrets
from pathlib import Path

import grpc
import pytest

from littlehorse.model import RunWfRequest, VariableValue
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.data_dirs import files_with
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, cluster
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
COPIES = 3


def start_runs(server: ServerProcess, number: int) -> dict[str, bytes]:
    """Starts runs with a random value each; returns the values by the ids of the runs."""
    values = {f"run-{at}": secrets.token_hex(16) for at in range(number)}
    with grpc.insecure_channel(server.address, options=CHANNEL_OPTIONS) as channel:
        stub = LittleHorseStub(channel)
        stub.PutWfSpec(specs.wf_spec("greet", lambda thread: thread.declare_str("customer") and None))
        for id, value in values.items():
            request = RunWfRequest(wf_spec_name="greet", id=id, variables={"customer": VariableValue(str=value)})
            stub.RunWf(request, timeout=DEADLINE_SECONDS)
    return {id: value.encode() for id, value in values.items()}


def erase(servers: Cluster, server: ServerProcess, ids: list[str]) -> None:
    """Erases runs; repeats the call while shards change their leaders."""

    def is_erased() -> bool:
        try:
            servers.call_admin(server, "EraseWfRuns", wf_runs=[{"id": id} for id in ids])
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
            return False
        return True

    eventually(is_erased, "the runs are erased", JOIN_SECONDS)


def lacks_a_shard(server: ServerProcess) -> bool:
    """Returns whether the server has no replica of some run shard."""
    return any((server.data_dir / "shards").glob("*.remote"))


def test_a_server_without_run_shards_erases_after_its_return(tmp_path: Path) -> None:
    """07/T-10: it was down during the erasure, and had been killed while it copied a shard or deleted one."""
    with cluster(tmp_path, COPIES + 1, copies=COPIES) as servers:
        # The last server brings a third zone, so one of the first two gives up its replica.
        for server, zone in zip(servers.servers, "aabc", strict=True):
            server.arguments += ("--zone", zone)
        servers.start_first()
        values = start_runs(servers.servers[0], 1)
        for server in servers.servers[1:]:
            servers.join(server)
            eventually(lambda server=server: not lacks_a_shard(server), "it has the shard", JOIN_SECONDS)
        former = servers.servers[:2]
        spare = eventually(lambda: list(filter(lacks_a_shard, former)), "one has no shard", JOIN_SECONDS)[0]
        spare.kill()
        for name in ("0.copy", "0"):
            remains = spare.data_dir / "shards" / name
            remains.mkdir(exist_ok=True)
            (remains / "000099.sst").write_bytes(values["run-0"])
        erase(servers, next(server for server in servers.servers if server is not spare), list(values))
        spare.start()
        eventually(
            lambda: "erased data has been removed from the files" in spare.log(),
            "it has compacted its log",
            JOIN_SECONDS,
        )
        eventually(lambda: not files_with(values["run-0"], tmp_path), "the value has left all files", JOIN_SECONDS)
