"""Returns the pages of a search newest first, although the contract's searches return the oldest first (07/S-5).

A period whose results fit into the page is read and reversed. Any other is divided in two, and its later part is
searched first. So a page takes one call if there are few results, and otherwise a few dozen, however many there are.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from typing import Any

from littlehorse._cli.errors import CliError

_LIMIT_DEFAULT = 100
"""The page size for a limit of 0 (07/S-2)."""
_SIMULTANEOUS_PAGE = 10_000
"""The page size for the results of one millisecond, which must all be read. A fan-out has thousands."""
_LAST_MS = 253_402_300_799_999
"""The end of the year 9999, the latest time that a request can name."""
_AGES_MS = (60_000, -60_000, 3_600_000, 86_400_000, 30 * 86_400_000)
"""Periods are first divided at these ages, because the newest results are usually recent."""
_BOOKMARK = re.compile(rb"before (\d{1,14}) (\d{1,9})")
"""The millisecond at which the next page begins, and how many of its results earlier pages had."""

Call = Callable[[Any], Any]


def newest_page(call: Call, request: Any) -> Any:
    """Returns the response to a search with a period, in reverse order. Raises CliError for a foreign bookmark."""
    first = max(request.earliest_start.ToMilliseconds(), 0)
    last = request.latest_start.ToMilliseconds() if request.HasField("latest_start") else _LAST_MS
    shown = 0
    if request.bookmark:
        position = _BOOKMARK.fullmatch(request.bookmark)
        if position is None:
            raise CliError("--bookmark does not come from an earlier page of this command.", exit_code=2)
        last, shown = int(position[1]), int(position[2])
    limit, now = request.limit or _LIMIT_DEFAULT, time.time_ns() // 1_000_000
    # The latest period is at the end of the list.
    periods = [(first, last - 1), (last, last)] if shown else [(first, last)]
    results: list[Any] = []
    bookmark = None
    while periods and bookmark is None:
        start, end = periods.pop()
        room = limit - len(results)
        page = call(_within(request, start, end, room or 1))
        if not room:
            # The page is full. This call has only checked whether there is a next page.
            bookmark = b"before %d 0" % end if page.results else None
        elif start == end:
            # One millisecond cannot be divided, so all its results are read, and those of earlier pages are skipped.
            skipped = shown if end == last else 0
            simultaneous = list(_all_results(call, _within(request, start, end, _SIMULTANEOUS_PAGE), page))[::-1][
                skipped:
            ]
            results += simultaneous[:room]
            bookmark = b"before %d %d" % (end, skipped + room) if len(simultaneous) > room else None
        elif page.HasField("bookmark"):
            middle = next((now - age for age in _AGES_MS if start <= now - age < end), (start + end) // 2)
            periods += [(start, middle), (middle + 1, end)]
        else:
            results += reversed(page.results)
    return type(page)(results=results, bookmark=bookmark)


def _within(request: Any, start_ms: int, end_ms: int, limit: int) -> Any:
    """Returns the request for the first page of a period, which includes both ends."""
    narrowed = type(request)()
    narrowed.CopyFrom(request)
    narrowed.ClearField("bookmark")
    narrowed.earliest_start.FromMilliseconds(start_ms)
    narrowed.latest_start.FromMilliseconds(end_ms)
    narrowed.limit = limit
    return narrowed


def _all_results(call: Call, request: Any, page: Any) -> Iterator[Any]:
    """Yields the results of this page and of all that follow."""
    yield from page.results
    while page.HasField("bookmark"):
        request.bookmark = page.bookmark
        page = call(request)
        yield from page.results
