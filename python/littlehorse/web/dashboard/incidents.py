"""Turns the server's counts of failures into incidents: each failure once, and the share of a new version."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from littlehorse.connection.admin.admin_pb2 import CountWfRunsResponse, FailureCount
from littlehorse.model import ERROR
from littlehorse.runs.story.error_causes import OF_CHILD, cause_of, own_error

# Causes with a failure within this time come first, so that large old incidents do not hide a new one.
CURRENT_MS = 60 * 60 * 1000
# A cause is attributed to a version only if it began within this time after the deployment.
EFFECT_MS = 60 * 60 * 1000
# And only if at least this share of its failures are certain to be runs of that version or a later one.
_ATTRIBUTED_SHARE_MIN = 0.9
_CHILD_FAILURE = "CHILD_FAILURE"

Version = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Incident:
    """A cause of failures, and the failures of parent runs that only pass it on."""

    cause: FailureCount
    parents: list[FailureCount] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class VersionShare:
    """Of the `runs` of this version and later ones, `failed` failed at a step; at least as many, unless `is_exact`."""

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

    Parents stay an incident of their own if their children's cause is ambiguous or has fewer runs, for example because
    the children were deleted.
    """
    incidents = [Incident(cause) for cause in causes]
    by_text, by_root = defaultdict(list), defaultdict(list)
    for incident in incidents:
        if not _is_passed_on(incident.cause):
            by_text[_key(incident.cause)].append(incident)
            by_root[_root(incident.cause)].append(incident)
    kept = []
    for incident in incidents:
        cause = incident.cause
        origin = _origin(cause, by_text[_key(cause)], by_root[_root(cause)]) if _is_passed_on(cause) else None
        if origin is None:
            kept.append(incident)
        else:
            origin.parents.append(cause)
    return kept


def _is_passed_on(cause: FailureCount) -> bool:
    return cause.failure_name == _CHILD_FAILURE or cause.last_message.startswith(OF_CHILD)


def _key(cause: FailureCount) -> tuple[int, str]:
    """Returns the status, and the cause without the words that the server adds for each parent."""
    return cause.status, cause_of(own_error(cause.last_message))


def _root(cause: FailureCount) -> str:
    return cause.last_run.partition("_")[0]


def _origin(parents: FailureCount, same_text: list[Incident], same_root: list[Incident]) -> Incident | None:
    """Returns the incident of the children of these runs, if exactly one fits the best kind of evidence."""

    def is_below(incident: Incident) -> bool:
        return incident.cause.last_run.startswith(f"{parents.last_run}_")

    possible = [it for it in same_text if it.cause.runs >= parents.runs and it.cause.first_ms <= parents.first_ms]
    found = (
        [it for it in possible if is_below(it)]
        # The children's latest failure belongs to another parent, or to a run without one.
        or [it for it in possible if it.cause.last_ms >= parents.last_ms]
        # A parent fails later than its child if it waits for its other branches first. Its step names the child.
        or [it for it in possible if it.cause.wf_spec == parents.step]
        # A child that fails because of a thread for which it did not wait passes on no error text (03/E-430).
        or [
            it
            for it in same_root
            if is_below(it) and (it.cause.status, it.cause.runs) == (parents.status, parents.runs)
        ]
    )
    return found[0] if len(found) == 1 else None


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
    least = min(most, max(newer["ERROR"] - continuing, cause.runs - (older["ERROR"] - ended)))
    if least < _ATTRIBUTED_SHARE_MIN * cause.runs:
        return None
    has_other_causes = any(it.step == cause.step and it.last_ms >= deployed for it in others)
    return VersionShare(version, least, newer.total(), least == most and not has_other_causes)
