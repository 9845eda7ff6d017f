"""Tests the JSON form of administrative messages, and requests with fields that no message has."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.struct_pb2 import Struct

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.admin_pb2 import ServerHealth
from littlehorse._connection.admin.struct_form import InvalidStruct, from_struct, to_struct
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import ServerEntry
from littlehorse._server.internal.record_pb2 import Changes
from littlehorse._server.rpc.table import ADMIN_TABLE
from tests.server.fakes import TENANT, FakeServer


def struct_of(**fields: Any) -> Struct:
    """Returns a Struct with these fields."""
    struct = Struct()
    struct.update(fields)
    return struct


@pytest.mark.parametrize("rpc", [rpc for rpc, entry in ADMIN_TABLE.items() if entry.is_strict])
def test_unknown_fields_are_rejected(rpc: str) -> None:
    """A misspelt filter is no missing filter, and neither is one of a newer release."""
    server = FakeServer()
    field_100 = b"\xa2\x06\x01a"
    with pytest.raises(RpcError, match=r"older release than the client.*\.100") as error:
        server.rpcs(rpc, field_100, TENANT, "anonymous")
    assert error.value.code == Code.INVALID_ARGUMENT


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"nodes": "charge"}, "There is no field 'nodes'; the fields are wf_spec, does, node"),
        ({"skips": "yes"}, "skips must be true or false"),
        ({"search": "status: ERROR"}, "search must be an object"),
        ({"search": {"colour": "red"}}, "search is not a SearchWfRunRequest"),
        ({"node": 3}, "node must be a text"),
    ],
)
def test_json_with_other_fields_is_rejected(fields: dict[str, Any], message: str) -> None:
    """The dashboard reads requests in this form, where a misspelt filter would repair all runs."""
    with pytest.raises(InvalidStruct, match=message):
        from_struct(struct_of(**fields), admin.CreateRepairRequest)


@pytest.mark.parametrize("number", [-1, 1.5, float("inf"), float("nan")])
def test_numbers_of_servers_are_whole(number: float) -> None:
    """Another server would be removed."""
    with pytest.raises(InvalidStruct, match="'server' must be a whole number"):
        from_struct(struct_of(server=number), admin.RemoveServerRequest)


def test_extreme_limits_stay_out_of_range() -> None:
    """The handler rejects them with its usual error."""
    assert from_struct(struct_of(limit=float("inf")), admin.ReadChangesRequest).limit == (1 << 63) - 1
    assert from_struct(struct_of(limit=-1e300), admin.ReadChangesRequest).limit < 0
    assert from_struct(struct_of(limit=float("nan")), admin.ReadChangesRequest).HasField("limit")
    assert not from_struct(struct_of(limit=None), admin.ReadChangesRequest).HasField("limit")


def test_a_transfer_names_the_new_leader() -> None:
    """A server that runs alone rejects a transfer, so this response has a test of its own."""
    assert to_struct(admin.TransferShardResponse(server=2)) == struct_of(server=2)


@pytest.mark.parametrize(
    ("stored", "sent"), [(ServerEntry, admin.ClusterServer), (Changes.Change, admin.Change)], ids=["server", "change"]
)
def test_copies_of_stored_messages_have_all_fields(stored: Any, sent: Any) -> None:
    """They are converted by their serialized form, which has numbers for names."""

    def fields(message: Any) -> list[tuple[int, str, int]]:
        return [(it.number, it.json_name, it.type) for it in message.DESCRIPTOR.fields]

    assert fields(stored) == fields(sent)
    for one, other in zip(stored.DESCRIPTOR.fields, sent.DESCRIPTOR.fields, strict=True):
        if one.enum_type is not None:
            assert [(it.number, it.name) for it in one.enum_type.values] == [
                (it.number, it.name) for it in other.enum_type.values
            ]


def test_a_number_as_the_key_of_a_map_becomes_text() -> None:
    """A Struct has no other keys."""
    health = ServerHealth(disk_problems={3: "it hangs"})
    assert dict(to_struct(health)["diskProblems"]) == {"3": "it hangs"}
    assert from_struct(to_struct(health), ServerHealth) == health
