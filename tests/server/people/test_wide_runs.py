"""The inbox reads the forms of one run in linear time."""

from __future__ import annotations

import sys
from typing import Any

from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.store_views import open_stores
from littlehorse.model import ASSIGNED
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
