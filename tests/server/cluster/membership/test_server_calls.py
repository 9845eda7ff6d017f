"""What a server answers if a procedure that another server has called fails."""

import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server.cluster.membership.server_calls import ServerCalls
from littlehorse._server.errors import EngineStopped, RpcError


@pytest.mark.parametrize(
    ("error", "raised", "message"),
    [
        (EngineStopped(), RpcError, "UNAVAILABLE: The server is stopping"),
        (RuntimeError("a bug"), RuntimeError, "a bug"),
    ],
)
def test_a_stop_during_a_call_is_no_internal_error(error: Exception, raised: type[Exception], message: str) -> None:
    def fail(_request: Empty) -> Empty:
        raise error

    calls = ServerCalls()
    calls.offer(Empty, fail)
    with pytest.raises(raised, match=message):
        calls.handle("Empty", b"")
