"""Turns the server's counts of failures into incidents: each failure once, and the share of a new version."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from littlehorse._connection.admin.admin_pb2 import CountWfRunsResponse, FailureCount
from littlehorse.model import ERROR

# Causes with a failure within this time come first, so that large old incidents do not hide a new one.
CURRENT_MS = 60 * 60 * 1000
# A cause is attributed to a version only if it began within this time after the deployment.
EFFECT_MS = 60 * 60 * 1000
# And only if at least this share of its failures are certain to be runs of that version or a later one.
_ATTRIBUTED_SHARE_MIN = 0.9

Version = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Incident:
    """A cause of failures, and the failures of parent runs that only pass it on."""

    cause: FailureCount
    parents: list[FailureCount] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class VersionShare:
    """Of the `runs` of this and later versions, `failed` failed at a step. That is a minimum unless `is_exact`."""

    version: Version
    failed: int
    runs: int
    is_exact: bool


def ranked(causes: Sequence[FailureCount], now_ms: int) -> list[FailureCount]:
    """Returns the current causes before the older ones, each with the most runs first."""
    return sorted(causes, key=lambda cause: (not is_current(cause, now_ms), -cause.runs, -cause.last_ms))


def is_current(cause: FailureCount, now_ms: int) -> bool:
    """Returns whether a run has recently failed with this cause."""
    return cause.last_ms >= now_ms - CURRENT_MS


def incidents_of(causes: Sequence[FailureCount]) -> list[Incident]:
    """Joins the failures of parent runs with those of their children, and keeps the order.

    Parents stay an incident of their own if their children's cause has fewer runs, for example because the children
    were deleted.
    """
    incidents = [Incident(cause) for cause in causes]
    by_id = {it.cause.cause_id: it for it in incidents if it.cause.cause_id}
    kept = []
    for incident in incidents:
        origin = by_id.get(incident.cause.original_cause_id)
        if origin is None or origin is incident or origin.cause.runs < incident.cause.runs:
            kept.append(incident)
        else:
            origin.parents.append(incident.cause)
    return kept


def version_share(
    cause: FailureCount, counted: CountWfRunsResponse, first_day_ms: int, created_ms: Callable[[Version], int]
) -> VersionShare | None:
    """Returns how many runs failed at the step of a cause since the deployment at which it began; None without one.

    The server counts causes without versions, and versions without causes. So the number is the lower bound that
    follows from both. `counted` has all runs that started since `first_day_ms`.
    """
    runs: defaultdict[Version, Counter[str]] = defaultdict(Counter)
    for part in (*counted.counts, *counted.late_failures):
        if part.wf_spec == cause.wf_spec:
            runs[part.major_version, part.revision].update(part.runs)
    version = next((it for it in sorted(runs, reverse=True) if created_ms(it) <= cause.first_ms), None)
    if version is None or counted.failures_left_out:
        return None
    deployed = created_ms(version)
    older = sum((counts for it, counts in runs.items() if it < version), Counter[str]())
    newer = sum((counts for it, counts in runs.items() if it >= version), Counter[str]())
    if deployed < first_day_ms or cause.first_ms - deployed >= EFFECT_MS or not older["COMPLETED"]:
        return None
    others = [it for it in counted.failures if it.wf_spec == cause.wf_spec and it.status == ERROR and it != cause]
    # Causes that ended before the deployment belong to older versions. The other ones may belong to any.
    ended = sum(it.runs for it in others if it.last_ms < deployed)
    continuing = sum(it.runs for it in others) - ended
    most = min(cause.runs, newer["ERROR"])
    # Two lower bounds: the failures of newer versions that no other cause can explain, and the failures of this cause
    # that older versions cannot account for.
    least = min(most, max(newer["ERROR"] - continuing, cause.runs - (older["ERROR"] - ended)))
    if least < _ATTRIBUTED_SHARE_MIN * cause.runs:
        return None
    has_other_causes = any(it.step == cause.step and it.last_ms >= deployed for it in others)
    return VersionShare(version, least, newer.total(), least == most and not has_other_causes)
