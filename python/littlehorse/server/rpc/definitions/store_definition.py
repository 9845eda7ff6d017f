"""Stores new definitions that passed the static checks, provided that the definitions they depend on are unchanged."""

from __future__ import annotations

from typing import Any, TypeVar

from google.protobuf.message import Message

from littlehorse.server.definitions import Kind, MetadataChange
from littlehorse.server.errors import Code, RpcError
from littlehorse.server.internal.cluster_pb2 import SERVER_REMOVED
from littlehorse.server.search.definition_lookup import struct_defs_in
from littlehorse.server.services import Services

Definition = TypeVar("Definition", bound=Message)


def store_once(services: Services, tenant: str, key: bytes, definition: Definition) -> MetadataChange[Definition]:
    """Returns the change that stores `definition` under `key`; empty if exactly that is stored already (02/G-3).

    The checks return either the stored object or a new one, so the key must be unused when a new one is written, and
    the StructDefs that its types are pinned to must still exist (02/G-2).
    """
    entry = services.engine.meta_get(key)
    change = MetadataChange(definition)
    if entry is not None and type(definition).FromString(entry[1]) == definition:
        return change
    change.put(key, definition.SerializeToString(deterministic=True), seen=None)
    expect_struct_defs(services, tenant, definition, change)
    return change


def require_upgraded_members(
    services: Services, machine_version: int, refusal: str, code: Code = Code.FAILED_PRECONDITION
) -> None:
    """Raises RpcError, beginning with `refusal`, while a server has an earlier machine version."""
    members = {} if services.cluster is None else services.cluster.members.all()
    for number, entry in members.items():
        if entry.state != SERVER_REMOVED and entry.machine_version < machine_version:
            text = f"{refusal} yet: server {number} runs an earlier release. Upgrade all servers first."
            raise RpcError(code, text)


def expect_struct_defs(services: Services, tenant: str, definition: Message, change: MetadataChange[Any]) -> None:
    """Makes a change valid only while the StructDefs that the definition is pinned to exist (02/G-2)."""
    for pinned in struct_defs_in(definition):
        seen = services.definitions.get(Kind.STRUCT_DEF, tenant, pinned.name, pinned.version)
        if seen is None:
            change.is_stale = True
        else:
            change.expects.setdefault(seen.key, seen.version)
