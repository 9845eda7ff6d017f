"""Reads and stores objects that belong to no tenant, such as tenants and principals (08/T-7)."""

from __future__ import annotations

from typing import Any

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import not_found
from littlehorse._server.services import Services
from littlehorse.model import Principal, Tenant


def get[T: (Principal, Tenant)](services: Services, kind: Kind, name: str, message: type[T]) -> T:
    """Returns the object with this name. Raises NOT_FOUND."""
    stored = services.definitions.get(kind, CLUSTER_SCOPE, name)
    absent = not_found(f"Couldn't find specified {message.__name__} '{name}'.")
    return message.FromString(required(stored, absent).value)


def put[T: (Principal, Tenant)](
    services: Services, kind: Kind, message: T, before: StoredDefinition | None, change: MetadataChange[Any]
) -> None:
    """Adds the write of this object to a change. An object that exists (`before`) keeps the time of its creation."""
    if before is None:
        message.created_at.FromMilliseconds(services.clock_ms())
    else:
        message.created_at.CopyFrom(type(message).FromString(before.value).created_at)
    key = services.definitions.key(kind, CLUSTER_SCOPE, message.id.id)
    change.put(key, message.SerializeToString(deterministic=True), before)
