"""Stores the types that a version of a Python workflow gives to its events, and reads them (05/E-6402).

All workflows that receive an event share its ExternalEventDef. A version whose schemas have `event_types` ignores the
type in that definition. The table has the name of a primitive type for each event that has one, and None for each event
whose content the workflow reads without an annotation.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse.model import ExternalEventDef, PutExternalEventDefRequest, TypeDefinition, VariableType, WfSpec

EVENT_TYPES = "event_types"

EventTypes = dict[str, str | None]


def event_types(requests: Iterable[PutExternalEventDefRequest], untyped: Collection[str]) -> EventTypes:
    """Returns the table for a workflow that registers these events, and reads the `untyped` ones as they come."""
    types: EventTypes = dict.fromkeys(untyped)
    for request in requests:
        if request.HasField("content_type"):
            types[request.name] = VariableType.Name(request.content_type.return_type.primitive_type)
    return dict(sorted(types.items()))


def own_event_types(version: WfSpec) -> EventTypes | None:
    """Returns the table of a version; None if the version uses the shared types."""
    types: EventTypes | None = schemas_of(version).get(EVENT_TYPES)
    return types


def reads_untyped(version: WfSpec, event: str) -> bool:
    """Returns whether a version reads the content of an event exactly as it was sent."""
    return (own_event_types(version) or {}).get(event, "") is None


def with_own_type(shared: ExternalEventDef, types: EventTypes | None) -> ExternalEventDef:
    """Returns the definition of an event as it applies to a version with this table."""
    if types is None or not shared.HasField("type_information"):
        return shared
    own = ExternalEventDef(id=shared.id)
    if name := types.get(shared.id.name):
        own.type_information.return_type.CopyFrom(TypeDefinition(primitive_type=name))
    return own
