"""Reads which causes of failures operators have marked as known."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

from littlehorse._runs.fallback.messages import earlier_cause
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.search.failure_counts import Cause

_COVERED_MS = 24 * 60 * 60 * 1000
"""Failures up to this long after an acknowledgement belong to its outage. A longer outage is reported once a day."""


@dataclass(frozen=True, slots=True)
class Acknowledgement:
    """When a cause was acknowledged, and by which principal."""

    at_ms: int
    principal: str


def variants_of(cause: Cause) -> list[Cause]:
    """Returns the forms in which a cause may have been acknowledged, the present one first."""
    return list(dict.fromkeys([cause, replace(cause, cause=earlier_cause(cause.cause))]))


def acknowledgement_of(
    cause: Cause, known: dict[Cause, Acknowledgement], *, first_ms: int, last_ms: int
) -> Acknowledgement | None:
    """Returns the acknowledgement that covers the runs of a cause, which have failed between these times.

    It ends with its outage: when the runs that had failed before it are repaired or gone, or when a run fails more than
    a day after it (07/E-7902). `known` is the result of `acknowledged`.
    """
    found = next((known[variant] for variant in variants_of(cause) if variant in known), None)
    is_same_outage = found is not None and first_ms <= found.at_ms and last_ms <= found.at_ms + _COVERED_MS
    return found if is_same_outage else None


def acknowledged(services: DataServices, tenant: str) -> dict[Cause, Acknowledgement]:
    """Returns the acknowledged causes of a tenant."""
    found = {}
    for stored in services.definitions.all(Kind.ACKNOWLEDGEMENT, tenant):
        fields = json.loads(stored.value)
        at_ms, principal = fields.pop("at_ms"), fields.pop("principal")
        found[Cause(**fields)] = Acknowledgement(at_ms, principal)
    return found
