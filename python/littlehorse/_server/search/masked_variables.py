"""Restricts searches by the value of a masked variable, which would reveal the value by trial and error (07/V-8).

Such a search needs the right to change the workflow, which is enough to reveal the value anyway. A variable that is
masked only in the runs in which it has got a masked value (01/MSK-4) can be searched by every caller, but these runs do
not match.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import lru_cache
from typing import NamedTuple

from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import SpecRecord
from littlehorse._server.permissions import has_grant
from littlehorse._server.search.definition_lookup import struct_defs_in, types_in
from littlehorse._server.search.run_index import RunIndex
from littlehorse.model import PutWfSpecRequest, StructDef, TypeDefinition, WfSpec
from littlehorse.shard.scan import FORMAT

# Number of stored WfSpecs whose declarations are cached.
SPECS_CACHED = 512


def require_unmasked_access(
    services: DataServices, call: Call, index: RunIndex, wf_spec_name: str, variables: Collection[str]
) -> Collection[str]:
    """Raises PERMISSION_DENIED if one of these variables is masked in any version and the caller may not read it.

    Returns the variables that must not match in runs in which they are masked.
    """
    if not variables or has_grant(services, call, "PutWfSpec", PutWfSpecRequest(name=wf_spec_name)):
        return ()
    for name, type_def in _declared(index, wf_spec_name):
        if name in variables and _is_masked(services, call, type_def):
            raise RpcError(
                Code.PERMISSION_DENIED,
                f"Missing permissions: '{name}' is masked, and a search by its value needs WRITE_METADATA over "
                f"ACL_WORKFLOW in the tenant {call.tenant}",
            )
    return variables


def _declared(index: RunIndex, wf_spec_name: str) -> Iterator[tuple[str, TypeDefinition]]:
    """Yields the variables of all versions of a WfSpec, including deleted ones, and of its ancestors."""
    names, seen = [wf_spec_name], {wf_spec_name}
    for name in names:
        # Every shard stores every WfSpec, and removes deleted ones at different times.
        for shard in index.shards:
            for stored in index.wf_specs(shard, name):
                found, parent, variables = _read(stored)
                if found != name:
                    continue
                yield from variables
                if parent and parent not in seen:
                    seen.add(parent)
                    names.append(parent)


class _StoredWorkflow(NamedTuple):
    """The variables of a version with their types, and the name of its parent workflow."""

    name: str
    parent: str
    variables: list[tuple[str, TypeDefinition]]


@lru_cache(maxsize=SPECS_CACHED)
def _read(stored: bytes) -> _StoredWorkflow:
    """Reads a stored WfSpec: its name, that of its parent, and its variables with their types."""
    wf_spec = WfSpec.FromString(SpecRecord.FromString(stored.removeprefix(FORMAT)).wf_spec)
    variables = [
        (variable.var_def.name, variable.var_def.type_def)
        for thread in wf_spec.thread_specs.values()
        for variable in thread.variable_defs
    ]
    return _StoredWorkflow(wf_spec.id.name, wf_spec.parent_wf_spec.wf_spec_name, variables)


def _is_masked(services: DataServices, call: Call, type_def: TypeDefinition) -> bool:
    """Returns whether any part of values of this type is masked."""
    if any(part.masked for part in types_in(type_def)):
        return True
    for id in struct_defs_in(type_def):
        stored = services.definitions.get(Kind.STRUCT_DEF, call.tenant, id.name, id.version)
        if stored is None:
            # The StructDef has been deleted, so its fields are unknown and must be assumed to be masked.
            return True
        fields = StructDef.FromString(stored.value).struct_def.fields.values()
        if any(_is_masked(services, call, field.field_type) for field in fields):
            return True
    return False
