"""Divides an operation on all entries of an index into several calls, without storing anything.

The bookmark of such a pass has the time at which it began and the next entry, so any server can continue it.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping

from littlehorse._server.errors import invalid
from littlehorse._server.jobs.bulk_jobs import RUNS_PER_STEP, STEP_TIMEOUT_MS
from littlehorse._server.search.paging import bad_page_is_invalid
from littlehorse._server.search.run_index import RunIndex
from littlehorse._server.services import Services
from littlehorse.shard.scan import TIME, FoundEntry, Position, TimeRange, decode_position, encode_position


def next_entries(
    index: RunIndex, prefix: bytes, bookmark: bytes, now_ms: int, most: int
) -> tuple[list[FoundEntry], bytes]:
    """Returns the next entries that are older than the pass, and a bookmark if more follow."""
    began_ms, start = _progress(bookmark, now_ms)
    entries = list(itertools.islice(index.entries([prefix], TimeRange(latest_ms=began_ms), start), most + 1))
    if len(entries) <= most:
        return entries, b""
    return entries[:most], TIME.pack(began_ms) + encode_position(entries[most].position)


def _progress(bookmark: bytes, now_ms: int) -> tuple[int, Position | None]:
    """Returns the time at which the pass began, and its next entry."""
    if not bookmark:
        return now_ms, None
    if len(bookmark) <= TIME.size:
        raise invalid("The bookmark does not come from a call of this kind.")
    with bad_page_is_invalid():
        return min(TIME.unpack_from(bookmark)[0], now_ms), decode_position(bookmark[TIME.size :])


def propose_all(services: Services, by_shard: Mapping[int, list[bytes]]) -> int:
    """Sends serialized commands to their shards, and returns how many were accepted."""
    accepted = 0
    for shard, commands in by_shard.items():
        for first in range(0, len(commands), RUNS_PER_STEP):
            rejections = services.engine.propose(shard, commands[first : first + RUNS_PER_STEP], STEP_TIMEOUT_MS)
            accepted += rejections.count(None)
    return accepted
