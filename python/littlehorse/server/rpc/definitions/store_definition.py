"""Stores new definitions that passed the static checks, provided that the definitions they depend on are unchanged."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeVar

from google.protobuf.message import Message

from littlehorse.model import StructDefId, TypeDefinition, VariableValue
from littlehorse.server.definitions import Kind, MetadataChange
from littlehorse.server.errors import Code, RpcError
from littlehorse.server.internal.cluster_pb2 import SERVER_REMOVED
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


def require_upgraded_members(services: Services, machine_version: int, refusal: str) -> None:
    """Raises FAILED_PRECONDITION, beginning with `refusal`, while a server has an earlier machine version."""
    members = {} if services.cluster is None else services.cluster.members.all()
    for number, entry in members.items():
        if entry.state != SERVER_REMOVED and entry.machine_version < machine_version:
            text = f"{refusal} yet: server {number} runs an earlier release. Upgrade all servers first."
            raise RpcError(Code.FAILED_PRECONDITION, text)


def expect_struct_defs(services: Services, tenant: str, definition: Message, change: MetadataChange[Any]) -> None:
    """Makes a change valid only while the StructDefs that the definition is pinned to exist (02/G-2)."""
    for pinned in struct_defs_in(definition):
        seen = services.definitions.get(Kind.STRUCT_DEF, tenant, pinned.name, pinned.version)
        if seen is None:
            change.is_stale = True
        else:
            change.expects.setdefault(seen.key, seen.version)


def struct_defs_in(message: Message) -> Iterator[StructDefId]:
    """Returns the StructDefs that types inside a message refer to, at any depth."""
    return (type_def.struct_def_id for type_def in types_in(message) if type_def.HasField("struct_def_id"))


def types_in(message: Message) -> Iterator[TypeDefinition]:
    """Yields the types inside a message, at any depth, and itself if it is one.

    Types in default values are excluded: they are not declared types, and their StructDefs are not pinned to a version.
    """
    if isinstance(message, VariableValue):
        return
    if isinstance(message, TypeDefinition):
        yield message
    for descriptor, value in message.ListFields():
        if descriptor.message_type is None:
            continue
        if descriptor.message_type.GetOptions().map_entry:
            children = [child for child in value.values() if isinstance(child, Message)]
        elif isinstance(value, Message):
            children = [value]
        else:
            children = list(value)
        for child in children:
            yield from types_in(child)
