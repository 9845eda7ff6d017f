"""The test clock as any gRPC client calls it: by path, with standard messages (docs/spec/11-interfaces.md)."""

from datetime import timedelta

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

pytestmark = pytest.mark.once

DAY_S = 24 * 60 * 60


def call(server: ServerProcess, method: str, request: Message, **metadata: str) -> Timestamp:
    """Calls `/littlehorse.testing.Clock/METHOD`."""
    headers = [(name.replace("_", "-"), value) for name, value in metadata.items()]
    with grpc.insecure_channel(server.address) as channel:
        rpc = channel.unary_unary(
            f"/littlehorse.testing.Clock/{method}",
            request_serializer=type(request).SerializeToString,
            response_deserializer=Timestamp.FromString,
        )
        return rpc(request, metadata=headers)


@pytest.fixture
def movable(fresh_server: ServerProcess) -> ServerProcess:
    """A server that was started with a movable clock."""
    fresh_server.arguments = ("--movable-clock",)
    fresh_server.start()
    return fresh_server


def refused(server: ServerProcess, method: str, request: Message, **metadata: str) -> tuple[grpc.StatusCode, str]:
    """Returns status and message of a call that fails."""
    with pytest.raises(grpc.RpcError) as caught:
        call(server, method, request, **metadata)
    return caught.value.code(), caught.value.details()


def test_a_clock_is_moved_only_if_the_server_lets(server: ServerProcess) -> None:
    """The clock of a server without the flag cannot be moved."""
    code, text = refused(server, "Skip", Duration(seconds=1))
    assert (code, "--movable-clock" in text) == (grpc.StatusCode.FAILED_PRECONDITION, True)


def test_bad_requests_are_refused(movable: ServerProcess) -> None:
    """Each message names the mistake."""
    bad = [
        refused(movable, "Skip", Duration(seconds=-1)),
        refused(movable, "SkipTo", Timestamp(seconds=1)),
        refused(movable, "Skip", Duration(seconds=1), patience_ms="soon"),
    ]
    assert {code for code, _ in bad} == {grpc.StatusCode.INVALID_ARGUMENT}
    assert [text.split()[0] for _, text in bad] == ["The", "The", "patience-ms"]
    assert refused(movable, "GoBack", Empty())[0] == grpc.StatusCode.UNIMPLEMENTED


def test_a_moved_clock_stays_with_its_data(movable: ServerProcess, loop_thread: EventLoopThread) -> None:
    """A sleep that began after the clock was moved ends on time after a restart; without the flag no server starts."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.sleep(DAY_S)

    with Client(movable.address, loop_thread, "moved") as client:
        moved = call(movable, "Skip", Duration(seconds=300 * DAY_S))
        run = client.start(client.deploy("nap", entrypoint))
        movable.kill()
        movable.arguments = ()
        with pytest.raises(AssertionError, match="start with --movable-clock"):
            movable.start()
        movable.arguments = ("--movable-clock",)
        movable.start()
        eventually(client.is_reached, "the connection is renewed after the restart")
        now = call(movable, "Now", Empty())
        assert timedelta(0) <= now.ToDatetime() - moved.ToDatetime() < timedelta(hours=1)
        call(movable, "Skip", Duration(seconds=DAY_S))
        client.wait(run)
