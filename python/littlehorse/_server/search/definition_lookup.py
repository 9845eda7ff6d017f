"""Finds WfSpecs by version, and the types that a definition contains."""

from __future__ import annotations

from collections.abc import Iterator

from google.protobuf.message import Message

from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import invalid
from littlehorse.model import (
    SearchVariableRequest,
    SearchWfRunRequest,
    StructDefId,
    TypeDefinition,
    VariableValue,
    WfSpec,
)


def resolve(services: DataServices, call: Call, name: str, major: int | None, revision: int | None) -> WfSpec | None:
    """Returns the WfSpec for a name, optionally with major version and revision; None if there is none (02/V-7)."""
    if major is not None and revision is not None:
        stored = services.definitions.get(Kind.WF_SPEC, call.tenant, name, major, revision)
    else:
        stored = services.definitions.latest(Kind.WF_SPEC, call.tenant, name, major)
    return None if stored is None else WfSpec.FromString(stored.value)


def requested_wf_spec(services: DataServices, call: Call, search: SearchWfRunRequest | SearchVariableRequest) -> WfSpec:
    """Returns the WfSpec that a search names. Raises INVALID_ARGUMENT if there is none."""
    major = search.wf_spec_major_version if search.HasField("wf_spec_major_version") else None
    revision = search.wf_spec_revision if search.HasField("wf_spec_revision") else None
    if (wf_spec := resolve(services, call, search.wf_spec_name, major, revision)) is None:
        raise invalid(f"Couldn't find wfSpec '{search.wf_spec_name}' in the version given.")
    return wf_spec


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
