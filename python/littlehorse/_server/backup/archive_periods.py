"""Finds the periods for which an archive has every shard. In a cluster, each part has only some of them.

A copy of a store covers its shard from the time of the copy to the end of the log that continues it. A moment can be
restored if the metadata and every run shard that existed then are covered.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from littlehorse._server.backup.archive_files import Part, StoresCopy
from littlehorse._server.engine_port import METADATA_SHARD

Period = tuple[int, int]
"""Its first and its last millisecond."""


def complete_periods(copies: Sequence[tuple[Part, StoresCopy]]) -> list[Period]:
    """Returns the periods whose moments can be restored, the earliest first. Raises OSError and CopyError."""
    by_cluster = defaultdict(list)
    for part, copy in copies:
        by_cluster[part.manifest.cluster].append((part, copy))
    return sorted(period for own in by_cluster.values() for period in _periods_of_cluster(own))


def _periods_of_cluster(copies: Sequence[tuple[Part, StoresCopy]]) -> list[Period]:
    covered: dict[int, list[Period]] = defaultdict(list)
    created_ms: dict[int, int] = {}
    seen_ms: dict[int, int] = {}
    for part, copy in sorted(copies, key=lambda it: it[1].first_ms):
        for position in part.shards_of(copy):
            shard = METADATA_SHARD if position == part.manifest.run_shards else position
            covered[shard].append((copy.first_ms, min(part.end_ms(copy, position), part.manifest.last_ms)))
        if copy.empty_shard is not None:
            created_ms.setdefault(copy.empty_shard, copy.first_ms)
        else:
            seen_ms = dict.fromkeys(range(part.copied_run_shards(copy)), copy.first_ms) | seen_ms
    periods = _union(covered[METADATA_SHARD])
    # A shard is needed from its creation on or, if that is unknown, from the first copy made while it existed.
    for shard, needed_from_ms in (seen_ms | created_ms).items():
        periods = _intersection(periods, _union([(0, needed_from_ms - 1), *covered[shard]]))
    return periods


def _union(periods: Iterable[Period]) -> list[Period]:
    merged: list[Period] = []
    for first, last in sorted(it for it in periods if it[0] <= it[1]):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return merged


def _intersection(some: list[Period], others: list[Period]) -> list[Period]:
    return _union((max(one[0], other[0]), min(one[1], other[1])) for one in some for other in others)
