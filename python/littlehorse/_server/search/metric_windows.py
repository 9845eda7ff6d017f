"""Reads metric windows: counts and latencies of one minute, added up over the run shards (07 section 6).

The shards retain windows for 14 days. The window of the current minute is at most a second old (07/M-4).
"""

from __future__ import annotations

import itertools
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from littlehorse._server.data_services import DataServices
from littlehorse._server.internal.record_pb2 import CurrentMinute
from littlehorse._server.search.store_views import open_stores
from littlehorse.model import QUOTA_USAGE_METRIC, TASK_METRIC, WORKFLOW_METRIC, MetricWindow, MetricWindowId
from littlehorse.shard.scan import FORMAT, View

MINUTE_MS = 60_000
MINUTE_FORMAT = struct.Struct(">I")


@dataclass(frozen=True, slots=True)
class MetricSubject:
    """Subject of metric windows: a WfSpec or TaskDef, by name and version; without a name, the whole tenant (07/M-2).

    Without `numbers`, it stands for all versions of a WfSpec, each with windows of its own. A quota has the name of its
    Principal; without a name it is that of the tenant, and there is no window for all quotas (07/Q-11).
    """

    kind: int
    name: str = ""
    numbers: tuple[int, ...] = ()

    @property
    def is_single_version(self) -> bool:
        """False for a WfSpec with all its versions."""
        return self.kind != WORKFLOW_METRIC or not self.name or bool(self.numbers)

    def matches(self, id: MetricWindowId) -> bool:
        """Returns whether a window of a single shard belongs to the subject."""
        if self.kind == QUOTA_USAGE_METRIC:
            return bool(id.metric_type == self.kind and id.quota_id.principal.id == self.name)
        if id.metric_type != self.kind or not self.name:
            return bool(id.metric_type == self.kind)
        if self.kind != WORKFLOW_METRIC:
            return bool(id.task_def_id.name == self.name)
        versions = (id.wf_spec_id.major_version, id.wf_spec_id.revision)
        return bool(id.wf_spec_id.name == self.name) and self.numbers in ((), versions)


def windows(
    services: DataServices, tenant: str, subject: MetricSubject, earliest_ms: int, latest_ms: int
) -> list[MetricWindow]:
    """Returns the windows that began in this period, both ends included, by time and version.

    Minutes without events have no window.
    """
    minutes = _minutes(services, tenant, earliest_ms, latest_ms)
    sums: dict[tuple[int, int, int], MetricWindow] = {}
    if not minutes:
        return []
    with open_stores(services, is_exact=False) as views:
        for view in views.values():
            stored = _stored_windows(services, view, tenant, subject, minutes)
            current = (
                window for window in _current_windows(services, view, tenant, minutes) if subject.matches(window.id)
            )
            for window in itertools.chain(stored, current):
                if not subject.name:
                    window.id.ClearField("wf_spec_id")
                    window.id.ClearField("task_def_id")
                key = (_minute(window), window.id.wf_spec_id.major_version, window.id.wf_spec_id.revision)
                _add(sums.setdefault(key, MetricWindow(id=window.id)), window)
    return [window for _, window in sorted(sums.items(), key=lambda item: item[0])]


def task_sums(
    services: DataServices, tenant: str, task_defs: Iterable[str], earliest_ms: int, latest_ms: int
) -> dict[str, MetricWindow]:
    """Returns the sum of the `windows` of each of these TaskDefs by name; reads every shard once."""
    minutes = _minutes(services, tenant, earliest_ms, latest_ms)
    sums = {name: MetricWindow() for name in task_defs}
    if not minutes:
        return sums
    with open_stores(services, is_exact=False) as views:
        for view in views.values():
            for name, total in sums.items():
                for window in _stored_windows(services, view, tenant, MetricSubject(TASK_METRIC, name), minutes):
                    _add(total, window)
            for window in _current_windows(services, view, tenant, minutes):
                if window.id.metric_type == TASK_METRIC and window.id.task_def_id.name in sums:
                    _add(sums[window.id.task_def_id.name], window)
    return sums


def _minutes(services: DataServices, tenant: str, earliest_ms: int, latest_ms: int) -> range:
    """Returns the minutes that began in this period and are still retained."""
    _, retained_minutes = services.keys.metrics_prefix(tenant, WORKFLOW_METRIC, "", [])
    earliest = max(-(-earliest_ms // MINUTE_MS), services.clock_ms() // MINUTE_MS - retained_minutes + 1)
    return range(earliest, latest_ms // MINUTE_MS + 1)


def _minute(window: MetricWindow) -> int:
    return int(window.id.window_start.ToMilliseconds() // MINUTE_MS)


def _stored_windows(
    services: DataServices, view: View, tenant: str, subject: MetricSubject, minutes: range
) -> Iterator[MetricWindow]:
    """Yields the windows of past minutes in a shard."""
    prefix, retained_minutes = services.keys.metrics_prefix(tenant, subject.kind, subject.name, list(subject.numbers))
    for first, last in _key_ranges(minutes[0], minutes[-1], retained_minutes, is_one=subject.is_single_version):
        for _, value in view.scan(prefix + first, prefix + last):
            window = MetricWindow.FromString(value.removeprefix(FORMAT))
            if _minute(window) in minutes:
                yield window


def _current_windows(services: DataServices, view: View, tenant: str, minutes: range) -> Iterator[MetricWindow]:
    """Yields the windows of the current minute in a shard, of all subjects."""
    current = view.get(services.keys.current_minute_key())
    for entry in CurrentMinute.FromString(current.removeprefix(FORMAT)).windows if current else ():
        if entry.window.id.tenant_id.id == tenant and _minute(entry.window) in minutes:
            yield entry.window


def _key_ranges(earliest: int, latest: int, retained_minutes: int, *, is_one: bool) -> list[tuple[bytes, bytes]]:
    """Returns the ranges of keys behind the prefix for these minutes.

    A key has its minute modulo `retained_minutes`, so a period may wrap around and need two ranges. Without `is_one`,
    the prefix covers several versions of a WfSpec, and all keys below it are read.
    """
    first, last = earliest % retained_minutes, latest % retained_minutes
    if not is_one or latest - earliest >= retained_minutes - 1:
        return [(b"", b"\xff" * 17)]
    if first <= last:
        return [(MINUTE_FORMAT.pack(first), MINUTE_FORMAT.pack(last + 1))]
    return [
        (MINUTE_FORMAT.pack(first), MINUTE_FORMAT.pack(retained_minutes)),
        (MINUTE_FORMAT.pack(0), MINUTE_FORMAT.pack(last + 1)),
    ]


def _add(total: MetricWindow, part: MetricWindow) -> None:
    """Adds the counters of `part`; a counter without events does not affect the minimum latency (07/M-6)."""
    kind = part.WhichOneof("metric")
    if kind is None:
        return
    of_total, of_part = getattr(total, kind), getattr(part, kind)
    if kind == "quota_usage":
        of_total.requests_observed += of_part.requests_observed
        of_total.requests_throttled += of_part.requests_throttled
        of_total.total_throttle_time_ms += of_part.total_throttle_time_ms
        return
    for field in of_part.DESCRIPTOR.fields:
        timing, other = getattr(of_total, field.name), getattr(of_part, field.name)
        timing.SetInParent()
        if other.count:
            shortest = min(timing.min_latency_ms, other.min_latency_ms) if timing.count else other.min_latency_ms
            timing.min_latency_ms = shortest
            timing.max_latency_ms = max(timing.max_latency_ms, other.max_latency_ms)
            timing.total_latency_ms += other.total_latency_ms
            timing.count += other.count
