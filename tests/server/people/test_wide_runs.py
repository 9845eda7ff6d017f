"""The inbox reads the forms of one run, and all its pages, in linear time."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import SearchInboxRequest, SearchInboxResponse
from littlehorse._server.rpc.runs import inbox
from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.store_views import open_stores
from littlehorse._text.run_ids import run_name
from littlehorse.model import ASSIGNED
from littlehorse.shard.scan import FoundEntry
from tests.server.people.bank import Bank
from tests.server.people.loans import wide


def lines_to_list(bank: Bank, count: int) -> int:
    """Returns the lines of Python that summarise the forms of a run, each of which has a deadline of its own."""
    user, services, lines = bank.sign_in(f"clerk-of-{count}-"), bank.site.services, 0

    def trace(_frame: object, event: str, _argument: object) -> Any:
        nonlocal lines
        lines += event == "line"
        return trace

    bank.open_forms(bank.client.start(wide, user, count).id, count)
    with open_stores(services, is_exact=True) as views:
        reader = TaskReader(services, bank.tenant, views)
        entries, earlier = listing.entries(reader, ASSIGNED, "user", [user]), sys.gettrace()
        sys.settrace(trace)
        try:
            summaries = [summary for _, summary in listing.summaries(reader, listing.SummaryCache(), entries)]
        finally:
            sys.settrace(earlier)
    assert len({summary.due_ms for summary in summaries}) == count
    return lines


def test_ten_times_the_forms_of_a_run_cost_ten_times_as_much(bank: Bank) -> None:
    few, many = lines_to_list(bank, 10), lines_to_list(bank, 100)
    assert many < 11 * few, (few, many)


def pages_of(bank: Bank, user: str, name: str = "OPEN") -> Iterator[SearchInboxResponse]:
    request = SearchInboxRequest(list=name, limit=2)
    yield (page := bank.call(user, "SearchInbox", request))
    while page.bookmark:
        request.bookmark = page.bookmark
        yield (page := bank.call(user, "SearchInbox", request))


def forms_in(*pages: SearchInboxResponse) -> list[str]:
    ids = (it.task.id for page in pages for it in page.tasks)
    return [f"{run_name(id.wf_run_id)}/{id.user_task_guid}" for id in ids]


@pytest.fixture
def scans(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Gets the number of the entries of each lookup in the index. Lists of any length keep their order."""
    counts, entries = [], listing.entries

    def counted(*arguments: Any, **options: Any) -> Sequence[FoundEntry]:
        found = entries(*arguments, **options)
        counts.append(len(found))
        return found

    monkeypatch.setattr(listing, "entries", counted)
    monkeypatch.setattr(inbox, "EXACT_TASKS_MAX", 0)
    return counts


def test_only_three_pages_read_the_whole_list(bank: Bank, scans: list[int]) -> None:
    """06/U-95"""
    user = bank.sign_in("clerk")
    forms = bank.open_forms(bank.client.start(wide, user, 12).id, 12)
    for name in ("OPEN", "DONE"):
        whole = forms_in(bank.call(user, "SearchInbox", SearchInboxRequest(list=name)))
        scans.clear()
        pages = list(pages_of(bank, user, name))
        assert (forms_in(*pages), {it.matches for it in pages}) == (whole, {12})
        assert [it for it in scans if it] == [12, 12, 3, 3, 3, 12]
        for form in forms if name == "OPEN" else ():
            bank.change(user, form)


@pytest.mark.usefixtures("scans")
def test_a_kept_order_shows_no_form_that_has_left_the_list_and_ends_with_the_new_ones(bank: Bank) -> None:
    """06/U-95"""
    user, colleague = bank.sign_in("clerk"), bank.sign_in("colleague")
    bank.open_forms(bank.client.start(wide, user, 10).id, 10)
    forms, pages = forms_in(bank.call(user, "SearchInbox", SearchInboxRequest())), pages_of(bank, user)
    _, second = next(pages), next(pages)
    foreign = bank.call(colleague, "SearchInbox", SearchInboxRequest(limit=2, bookmark=second.bookmark))
    assert (foreign.matches, forms_in(foreign)) == (0, [])
    bank.client.user_task(forms[5]).assign(colleague)
    assert forms_in(next(pages)) == [forms[4], forms[6]]
    bank.site.skip(days=20)
    later = bank.start(wide, user, 1)
    assert forms_in(*pages) == [*forms[7:], later]
