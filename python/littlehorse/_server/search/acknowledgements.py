"""Reads which causes of failures operators have marked as known."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from littlehorse._runs.fallback.messages import earlier_cause
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.search.failure_counts import Cause, CauseCount
from littlehorse._server.search.run_index import Index, RunIndex
from littlehorse._server.search.store_views import open_stores
from littlehorse.model import COMPLETED, TASK_SUCCESS
from littlehorse.shard.scan import TimeRange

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
    found = stored_acknowledgement(cause, known)
    is_same_outage = found is not None and first_ms <= found.at_ms and last_ms <= found.at_ms + _COVERED_MS
    return found if is_same_outage else None


def covered_causes(
    services: DataServices, tenant: str, causes: Mapping[Cause, CauseCount], unreadable: Collection[int] = ()
) -> dict[Cause, Acknowledgement]:
    """Returns the causes of failed runs that an acknowledgement covers. Raises as `open_stores`.

    Beyond `acknowledgement_of`, a failure that follows a recovery belongs to a new outage (07/E-7902).
    """
    known = acknowledged(services, tenant)
    covered = {
        cause: found
        for cause, count in causes.items()
        if (found := acknowledgement_of(cause, known, first_ms=count.first_ms, last_ms=count.last.ended_ms))
    }
    if continued := [cause for cause, found in covered.items() if causes[cause].last.ended_ms > found.at_ms]:
        with open_stores(services, is_exact=False, without=unreadable) as views:
            index = RunIndex(services, tenant, views)
            for cause in continued:
                between = TimeRange(covered[cause].at_ms, causes[cause].last.ended_ms - 1)
                if _has_recovered(services, index, cause, between):
                    del covered[cause]
    return covered


def _has_recovered(services: DataServices, index: RunIndex, cause: Cause, times: TimeRange) -> bool:
    """Returns whether a call of the step that began at these times has succeeded; a run, if the step is no task."""
    if cause.step and services.definitions.get(Kind.TASK_DEF, index.tenant, cause.step) is not None:
        prefix = index.prefix(Index.TASK_RUN, cause.step, str(TASK_SUCCESS))
    else:
        prefix = index.prefix(Index.WF_RUN, cause.wf_spec, str(COMPLETED))
    return next(index.entries([prefix], times), None) is not None


def stored_acknowledgement(cause: Cause, known: dict[Cause, Acknowledgement]) -> Acknowledgement | None:
    """Returns the acknowledgement of a cause, even if it has ended."""
    return next((known[variant] for variant in variants_of(cause) if variant in known), None)


def acknowledged(services: DataServices, tenant: str) -> dict[Cause, Acknowledgement]:
    """Returns the acknowledged causes of a tenant."""
    found = {}
    for stored in services.definitions.all(Kind.ACKNOWLEDGEMENT, tenant):
        fields = json.loads(stored.value)
        at_ms, principal = fields.pop("at_ms"), fields.pop("principal")
        found[Cause(**fields)] = Acknowledgement(at_ms, principal)
    return found
