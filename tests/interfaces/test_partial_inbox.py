"""A search that falls back to the inbox is complete, or fails (06/E-5321)."""

from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import SearchInboxResponse
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import ASSIGNED, SearchUserTaskRunRequest
from littlehorse.worker.transport import SessionError


def test_a_search_fails_while_a_shard_is_missing() -> None:
    def call(rpc: Any, request: Any) -> Any:
        if rpc == RPC.SearchUserTaskRun:
            raise SessionError(grpc.StatusCode.PERMISSION_DENIED, "only the inbox")
        return SearchInboxResponse(missing_shards=[2, 5])

    with pytest.raises(grpc.RpcError, match="shards 2, 5") as raised:
        with_inbox(call)(RPC.SearchUserTaskRun, SearchUserTaskRunRequest(status=ASSIGNED))
    assert raised.value.code() is grpc.StatusCode.UNAVAILABLE
