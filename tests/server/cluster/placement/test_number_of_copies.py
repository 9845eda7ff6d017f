"""The number of copies belongs to the cluster, not to the flags of its servers."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse, SetCopiesRequest
from littlehorse._connection.admin.client import AdminClient
from tests.server.cluster.live.servers import JOIN_SECONDS
from tests.support.driver import ServerProcess, eventually


def test_only_the_command_changes_the_number(tmp_path: Path) -> None:
    """A flag that disagrees gets a warning, also after a restart."""
    server = ServerProcess(tmp_path / "data", "--copies", "3")
    server.start_seconds = JOIN_SECONDS

    def status() -> ClusterStatusResponse:
        with grpc.insecure_channel(server.address) as channel:
            reply: ClusterStatusResponse = AdminClient(channel).call(
                "ClusterStatus", ClusterStatusRequest(), JOIN_SECONDS
            )
            return reply

    try:
        server.start()
        eventually(lambda: status().copies == 3, "the number is stored", JOIN_SECONDS)
        assert not status().replica_problems
        with grpc.insecure_channel(server.address) as channel:
            with pytest.raises(grpc.RpcError, match="3 or 5 copies, not 4"):
                AdminClient(channel).call("SetCopies", SetCopiesRequest(copies=4), JOIN_SECONDS)
            AdminClient(channel).call("SetCopies", SetCopiesRequest(copies=5), JOIN_SECONDS)
        server.terminate()
        server.start()
        eventually(lambda: status().copies == 5, "the number has survived", JOIN_SECONDS)
        [warning] = status().replica_problems
        assert warning.startswith("--copies 3 is not applied, because the cluster keeps 5 copies")
    finally:
        server.kill()
