"""Adds up the numbers of runs that the run shards maintain (07/C-1).

The cost does not depend on the number of runs. Changes of the last second may be missing (07/C-4).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache

from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import RunCounts
from littlehorse._server.search.store_views import open_stores
from littlehorse.shard.scan import FORMAT, View


@dataclass(frozen=True, slots=True)
class DailyCounts:
    """Counts of one shard for the runs of a WfSpec version that started on a day (UTC, in days since the epoch)."""

    wf_spec: str
    major_version: int
    revision: int
    day: int
    counts: RunCounts


def counts_of(
    services: DataServices, tenant: str, wf_spec: str | None = None, *, with_deleted: bool = False
) -> Iterator[DailyCounts]:
    """Yields the counts of all WfSpecs of a tenant, or of all versions of one; a shard's in order of version and day.

    With `with_deleted`, their `runs` include the deleted ones, as long as their WfSpec exists (07/E-8210).
    """

    @cache
    def has_deleted(name: str) -> bool:
        return with_deleted and services.definitions.latest(Kind.WF_SPEC, tenant, name) is not None

    with open_stores(services, is_exact=False) as views:
        yield from counts_in(services.keys, views.values(), tenant, wf_spec, has_deleted)


def counts_in(
    keys: KeyLayout,
    views: Iterable[View],
    tenant: str,
    wf_spec: str | None,
    has_deleted: Callable[[str], bool] = lambda _name: False,
) -> Iterator[DailyCounts]:
    """Like `counts_of`, for open stores. `has_deleted` selects the WfSpecs whose deleted runs count."""
    prefix = keys.counts_prefix(tenant, wf_spec)
    for view in views:
        # Names are text without the byte 0xFF, and keys of a single WfSpec continue with twelve bytes.
        for key, value in view.scan(prefix, prefix + b"\xff" * 13):
            started = keys.parse_counts_key(key)
            counts = RunCounts.FromString(value.removeprefix(FORMAT))
            for status, runs in counts.deleted.items() if counts.deleted and has_deleted(started.wf_spec) else ():
                counts.runs[status] += runs
            if counts.runs or counts.node_runs:
                yield DailyCounts(started.wf_spec, started.major_version, started.revision, started.day, counts)
