"""Lists of very many workflows."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import ListSchedulesResponse
from littlehorse._connection.admin.definition_owners_pb2 import ListOwnersResponse
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import workflows
from littlehorse._web.settings.address import ServerTarget
from littlehorse.model import WfSpec, WfSpecId, WfSpecIdList

WORKFLOWS = 1500


def test_the_list_reads_each_definition_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """A page that is open refreshes every few seconds, whatever the number of workflows."""
    client = ServerClient(ServerTarget("127.0.0.1:1"))
    read: list[str] = []

    def call(rpc: str, request: Any) -> Any:
        if rpc == "SearchWfSpec":
            return WfSpecIdList(results=[WfSpecId(name=f"w{number:04}") for number in range(WORKFLOWS)])
        if rpc == "ListOwners":
            return ListOwnersResponse()
        read.append(request.name)
        spec = WfSpec(id=request)
        spec.created_at.FromMilliseconds(int(request.name[1:]))
        return spec

    monkeypatch.setattr(client, "call", call)
    monkeypatch.setattr(client, "call_admin", lambda _rpc, _request: ListSchedulesResponse())
    monkeypatch.setattr(workflows, "run_counts", lambda _client, _days, **_options: [])
    for _ in range(2):
        listed = workflows.view(client, Query({}))["workflows"]
        assert [row["created"] for row in listed] == list(range(WORKFLOWS))
    assert len(read) == WORKFLOWS
