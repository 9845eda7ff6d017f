"""Tests the client of administrative RPCs with a server that has only the path of older releases."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToDict
from google.protobuf.struct_pb2 import Struct
from google.protobuf.wrappers_pb2 import BytesValue

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import AdminClient

STRUCT_PATH = "/littlehorse.admin.Admin/"


def reply_of(**fields: Any) -> Struct:
    """Returns a reply of an older release."""
    reply = Struct()
    reply.update(fields)
    return reply


REPLIES = {
    "Join": reply_of(server=2, cluster="0a", copy_of="", run_shards=4),
    "CopyForMember": reply_of(files={"0/CURRENT": 16}),
    "PieceOfCopy": BytesValue(value=b"\0\xff"),
    "RemoveServer": Struct(),
    # Without the clock and with a field that this release does not have.
    "ClusterStatus": reply_of(
        server=1, cluster="0a", weather="fine", shards=[{"shard": "0", "leader": 1, "voters": [1]}],
        servers=[{"number": "1", "cluster": "AAE=", "state": "SERVER_MEMBER", "rules": 7}],
    ),
}  # fmt: skip


@dataclass
class OldServer(grpc.GenericRpcHandler):
    """Serves the path of older releases, and records the calls."""

    paths: list[str] = field(default_factory=list)
    requests: list[dict[str, Any]] = field(default_factory=list)

    def service(self, call: grpc.HandlerCallDetails) -> Any:
        """Returns the handler of a path; None = UNIMPLEMENTED."""
        self.paths.append(call.method)
        reply = REPLIES.get(call.method.removeprefix(STRUCT_PATH))

        def handle(request: Struct, _context: grpc.ServicerContext) -> Any:
            self.requests.append(MessageToDict(request))
            return reply

        serialize: Callable[[Any], bytes] = lambda message: message.SerializeToString()  # noqa: E731
        return None if reply is None else grpc.unary_unary_rpc_method_handler(handle, Struct.FromString, serialize)


@pytest.fixture
def old_server() -> Iterator[tuple[OldServer, AdminClient]]:
    """A server of an older release, and a client of it."""
    handler, server = OldServer(), grpc.server(ThreadPoolExecutor(2))
    server.add_generic_rpc_handlers([handler])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        yield handler, AdminClient(channel)
    server.stop(None).wait()


def test_a_server_joins_one_of_an_older_release(old_server: tuple[OldServer, AdminClient]) -> None:
    """The old path gets the keys that its release knows, and is tried first after it has worked once."""
    server, client = old_server
    request = admin.JoinRequest(contacted_address="127.0.0.1:2023", release="0.2", machine_version=9)
    assert client.call("Join", request, 10) == admin.JoinResponse(server=2, cluster="0a", run_shards=4)
    copy = client.call("CopyForMember", admin.CopyForMemberRequest(server=2, with_log=True), 10)
    assert copy.files == {"0/CURRENT": 16}
    chunk = client.call("PieceOfCopy", admin.PieceOfCopyRequest(server=2, name="0/CURRENT", offset=3), 10)
    assert chunk.value == b"\0\xff"
    client.call("RemoveServer", admin.RemoveServerRequest(server=2), 10)
    assert server.requests == [
        {"called": "127.0.0.1:2023", "release": "0.2", "rules": 9},
        {"server": 2, "with_log": True},
        {"server": 2, "name": "0/CURRENT", "offset": 3},
        {"server": 2},
    ]
    rpcs = ("Join", "CopyForMember", "PieceOfCopy", "RemoveServer")
    assert server.paths == ["/lhadmin.Admin/Join", *(f"{STRUCT_PATH}{rpc}" for rpc in rpcs)]


def test_replies_of_other_releases(old_server: tuple[OldServer, AdminClient]) -> None:
    """Unknown fields are ignored, and missing ones have their default value."""
    status = old_server[1].call("ClusterStatus", admin.ClusterStatusRequest(), 10)
    shard = admin.ShardStatus(shard="0", leader=1, voters=[1])
    member = admin.ClusterServer(number=1, cluster=b"\0\1", state="SERVER_MEMBER", machine_version=7)
    assert status == admin.ClusterStatusResponse(server=1, cluster="0a", shards=[shard], servers=[member])


def test_errors(old_server: tuple[OldServer, AdminClient]) -> None:
    """An RPC that the server lacks at both paths is UNIMPLEMENTED; a request of another RPC is not sent."""
    server, client = old_server
    with pytest.raises(grpc.RpcError) as error:
        client.call("ListRepairs", admin.ListRepairsRequest(), 10)
    assert error.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert len(server.paths) == 2
    with pytest.raises(TypeError, match="the request of Join is a JoinRequest, not a BackupRequest"):
        client.call("Join", admin.BackupRequest(), 10)
    assert len(server.paths) == 2
