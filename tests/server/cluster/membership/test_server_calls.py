"""What a server answers if a procedure that another server has called fails."""

import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse.server.cluster.membership.server_calls import ServerCalls
from littlehorse.server.errors import RpcError


@pytest.mark.parametrize(
    ("text", "raised", "message"),
    [("the engine is not running", RpcError, "UNAVAILABLE: The server is stopping"), ("a bug", RuntimeError, "a bug")],
)
def test_a_stop_during_a_call_is_no_internal_error(text: str, raised: type[Exception], message: str) -> None:
    def fail(_request: Empty) -> Empty:
        raise RuntimeError(text)

    calls = ServerCalls()
    calls.offer(Empty, fail)
    with pytest.raises(raised, match=message):
        calls.handle("Empty", b"")
