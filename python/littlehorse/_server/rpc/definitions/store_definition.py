"""Checks, stores and deletes definitions. A definition is stored only while its dependencies are unchanged."""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, deletion, required
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.deployment_history import forget_deployments
from littlehorse._server.search.definition_lookup import struct_defs_in
from littlehorse._server.services import Services

MACHINE_VERSION_MIN = 22
"""That of the previous release, which is the only one that this release can share a cluster with."""

# The entries that are deleted with a definition.
_PARTS = {Kind.TASK_DEF: (Kind.TASK_DEF_SCHEMA,), Kind.WF_SPEC: (Kind.WF_SPEC_SOURCE, Kind.WF_SPEC_CODE)}
_DEPLOYED = {Kind.TASK_DEF: "task", Kind.WF_SPEC: "workflow"}


def check(services: Services, call: Call, rpc: str, request: Message) -> bytes:
    """Returns the serialized result of the static checks of a request. Raises RpcError."""
    return services.engine.check(rpc, call.tenant, request.SerializeToString(), services.clock_ms())


def delete_definition(services: Services, call: Call, kind: Kind, name: str, *numbers: int, absent: RpcError) -> Empty:
    """Deletes a definition with its parts. Raises `absent` if there is none."""

    def evaluate() -> MetadataChange[Empty]:
        change = deletion(required(services.definitions.get(kind, call.tenant, name, *numbers), absent))
        for part in _PARTS.get(kind, ()):
            if (stored := services.definitions.get(part, call.tenant, name, *numbers)) is not None:
                change.delete(stored)
            else:
                change.expects[services.definitions.key(part, call.tenant, name, *numbers)] = 0
        if kind in _DEPLOYED:
            versions = services.definitions.versions(kind, call.tenant, name)
            if others := [version for version in versions if version.key not in change.expects]:
                # Otherwise two concurrent deletions could each leave the history to the other.
                kept = next((version for version in others if version.numbers > numbers), others[0])
                change.expects[kept.key] = kept.version
            else:
                forget_deployments(services, call, _DEPLOYED[kind], name, change)
        return change

    return deploy(services, evaluate)


def store_once[Definition: Message](
    services: Services, tenant: str, key: bytes, definition: Definition
) -> MetadataChange[Definition]:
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
    if earlier := services.earlier_members(machine_version):
        raise RpcError(code, f"{refusal} yet: server {earlier[0]} runs an earlier release. Upgrade all servers first.")


def expect_struct_defs(services: Services, tenant: str, definition: Message, change: MetadataChange[Any]) -> None:
    """Makes a change valid only while the StructDefs that the definition is pinned to exist (02/G-2)."""
    for pinned in struct_defs_in(definition):
        seen = services.definitions.get(Kind.STRUCT_DEF, tenant, pinned.name, pinned.version)
        if seen is None:
            change.is_stale = True
        else:
            change.expects.setdefault(seen.key, seen.version)
