"""Adds up the numbers of runs that the run shards maintain (07/C-1).

The cost does not depend on the number of runs. Changes of the last second may be missing (07/C-4).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse.server.data_services import DataServices
from littlehorse.server.internal.record_pb2 import RunCounts
from littlehorse.server.search.store_views import open_stores
from littlehorse.shard.scan import FORMAT


@dataclass(frozen=True, slots=True)
class DailyCounts:
    """Counts of one shard for the runs of a WfSpec version that started on a day (UTC, in days since the epoch)."""

    wf_spec: str
    major_version: int
    revision: int
    day: int
    counts: RunCounts


def counts_of(services: DataServices, tenant: str, wf_spec: str | None = None) -> Iterator[DailyCounts]:
    """Yields the counts of all WfSpecs of a tenant, or of all versions of one; a shard's in order of version and
    day."""
    prefix = services.keys.counts_prefix(tenant, wf_spec)
    with open_stores(services, is_exact=False) as views:
        for view in views.values():
            # Names are text without the byte 0xFF, and keys of a single WfSpec continue with twelve bytes.
            for key, value in view.scan(prefix, prefix + b"\xff" * 13):
                yield DailyCounts(
                    *services.keys.parse_counts_key(key), RunCounts.FromString(value.removeprefix(FORMAT))
                )
