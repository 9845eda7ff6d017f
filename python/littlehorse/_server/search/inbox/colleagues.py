"""Finds out whether a name is that of a member of a group (06/E-8282).

Only their tokens say to which groups users belong, so the server knows a member by the tasks that it has answered.
"""

from __future__ import annotations

import heapq
from itertools import islice

from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.run_index import Index
from littlehorse.model import DONE
from littlehorse.shard.scan import TimeRange

ANSWERS_MAX = 200
"""Number of a user's latest tasks that are examined. Each is decoded from the record of its run."""


def known_colleague(reader: TaskReader, cache: listing.SummaryCache, group: str, name: str) -> str:
    """Returns the name, in its own or another usual case, under which a task of the group was answered; else empty."""
    for spelling in dict.fromkeys((name, name.lower(), name.title(), name.upper())):
        prefixes = [reader.index.prefix(Index.USER_TASK_RUN, "user", spelling, str(DONE))]
        scans = (reader.index.entries_in(it, prefixes, TimeRange(), None, newest_first=True) for it in reader.views)
        latest = list(islice(heapq.merge(*scans, key=lambda it: it.position.time_ms, reverse=True), ANSWERS_MAX))
        if any(summary.group == group for _, summary in listing.summaries(reader, cache, latest)):
            return spelling
    return ""
