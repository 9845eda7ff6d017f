"""Pages of a search in reverse order have each result once, whatever the times of the results are."""

from __future__ import annotations

import random
import time

import pytest

from littlehorse._cli.commands.runs import reverse_search
from littlehorse._cli.errors import CliError
from littlehorse.model import SearchWfRunRequest, WfRunId, WfRunIdList


class Index:
    """Answers searches as 07/S-3, S-5 and S-7 specify. The id of a result begins with its time."""

    def __init__(self, times: list[int]) -> None:
        self.entries = sorted((ms, f"{ms}-{number:05}") for number, ms in enumerate(times))
        self.calls = 0

    def search(self, request: SearchWfRunRequest) -> WfRunIdList:
        """Returns a page, oldest first."""
        self.calls += 1
        first, last = request.earliest_start.ToMilliseconds(), request.latest_start.ToMilliseconds()
        ids = [id for ms, id in self.entries if first <= ms <= last]
        start = int(request.bookmark or 0)
        end = start + request.limit
        bookmark = b"%d" % end if end < len(ids) else None
        return WfRunIdList(results=[WfRunId(id=id) for id in ids[start:end]], bookmark=bookmark)


@pytest.mark.parametrize("seed", range(12))
def test_the_pages_are_the_reversed_search(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """With more results in one millisecond than a page has, with a server whose clock is ahead, and with a period."""
    monkeypatch.setattr(reverse_search, "_SIMULTANEOUS_PAGE", 4)
    chance, now = random.Random(seed), time.time_ns() // 1_000_000
    moments = [now + chance.choice((-1, 1)) * chance.randrange(10 ** chance.randrange(12)) for _ in range(9)]
    index = Index(chance.choices(moments, k=40))
    request, expected = SearchWfRunRequest(limit=chance.choice((1, 3, 8, 40))), index.entries
    if seed % 2:
        first, last = sorted(chance.sample(moments, 2))
        request.earliest_start.FromMilliseconds(first)
        request.latest_start.FromMilliseconds(last)
        expected = [entry for entry in expected if first <= entry[0] <= last]
    found: list[str] = []
    while True:
        page = reverse_search.newest_page(index.search, request)
        found += [id.id for id in page.results]
        if not page.HasField("bookmark"):
            break
        assert len(page.results) == request.limit
        assert len(found) < len(expected)
        request.bookmark = page.bookmark
    assert found == [id for _, id in reversed(expected)]


def test_the_calls_do_not_grow_with_the_results() -> None:
    """One for a short list. A bookmark of the server has no meaning here."""
    now = time.time_ns() // 1_000_000
    for count, calls_max in ((100, 1), (20_000, 70)):
        index = Index([now - 7 * number for number in range(count)])
        assert len(reverse_search.newest_page(index.search, SearchWfRunRequest()).results) == 100
        assert index.calls <= calls_max
    with pytest.raises(CliError, match="does not come from an earlier page"):
        reverse_search.newest_page(index.search, SearchWfRunRequest(bookmark=b"100"))
