"""The tree of a run has its calls as the program has nested them (03/E-2601), and people see a few of its rows."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import Any

import pytest

from littlehorse._connection.reads import Call
from littlehorse._runs.calls import reader
from littlehorse._runs.calls.build import call_tree, fetch_definition
from littlehorse._runs.calls.folding import Gap, gap_summary, shown_rows, summary
from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.reader import RunReader, read_run
from littlehorse._text.run_ids import run_id_of
from littlehorse.client import Client
from tests.runs.calls import shapes
from tests.runs.calls.conftest import ended, tree_of, waiting
from tests.web.dashboard.conftest import Browser


def outline(row: CallNode) -> str:
    """Returns a row with all below it, such as `gather[work(1) work(2)]`. A loop has only its keyword."""
    if row.kind == "step":
        return f"{row.name}({row.arguments.partition('=')[2]})"
    return f"{row.name.split()[0]}[{' '.join(map(outline, row.children))}]"


def test_a_paged_import_has_true_counts(client: Client) -> None:
    """One loop with a group for each page, although two threads execute the items of a page in turn."""
    [loop] = tree_of(client, ended(client.start(shapes.paged))).children
    assert (loop.name, summary(loop)) == ("while items := await fetch(page)", "3 × fetch, 6 × work")
    assert outline(loop) == (
        "while[fetch(0) each[work(0) work(1) work(2)] fetch(1) each[work(10) work(11) work(12)] fetch(2)]"
    )


def test_each_call_of_a_helper_has_its_own_steps(client: Client) -> None:
    """The call paths of these steps are equal, or name no caller."""
    assert list(map(outline, tree_of(client, ended(client.start(shapes.nested))).children)) == [
        "for[count_to[for[work(0) work(1)]] count_to[for[work(0)]]]",
        "gather[start_all[gather[work(1)]] start_all[gather[work(2) work(3) work(4)]]]",
        "async[pages[for[fetch(0)]] work(3) pages[for[fetch(1)]] work(3)]",
        "local[work(9)]",
    ]


def test_without_traces_each_step_is_under_a_helper_of_the_right_name(client: Client) -> None:
    """Workers of earlier releases report none."""
    run = ended(client.start(shapes.nested))

    def fetch(call: Call) -> CallNode:
        records = read_run(call, run_id_of(run.id))
        for step in records.steps.values():
            step.call_trace = None
        return call_tree(records, partial(fetch_definition, call)).root

    def paths(root: CallNode) -> Counter[tuple[str, ...]]:
        steps = (row for row in root.walk() if row.kind == "step")
        return Counter((outline(row), *(above.name for above in row.ancestors())) for row in steps)

    assert paths(client._connection.fetch_with(fetch)) == paths(tree_of(client, run))


def test_rows_say_what_has_failed_and_what_waits(client: Client) -> None:
    """A failure is handled unless it has ended the run. After a rescue, both executions of the step have a row."""
    run = waiting(client.start(shapes.careless))

    def states() -> list[tuple[str, str, bool]]:
        rows = tree_of(client, run).walk()
        return [(row.name, row.status, row.is_handled) for row in rows if row.status != "COMPLETED"]

    handled = [("work", "ERROR", True), ("refuse", "ERROR", True)]
    assert states() == [("careless", "RUNNING", True), *handled, ("go", "WAITING", True)]
    run.send_event("go", 0)
    ended(run)
    assert states() == [("careless", "ERROR", False), *handled, ("work", "ERROR", False)]
    run.rescue()
    ended(run)
    assert [outline(row) for row in tree_of(client, run).children[-3:]] == ["work(-1)", "rescue[]", "work(-1)"]


def test_a_folded_fan_out_keeps_its_failure_visible(client: Client, browser: Browser) -> None:
    """The page selects that row, and the gaps have the true number of the others."""
    run = ended(client.start(shapes.fan, 40, 20))
    shown = list(shown_rows(tree_of(client, run)))
    texts = [gap_summary(row) if isinstance(row, Gap) else row.row.arguments for row in shown[2:]]
    assert texts == [
        "number=0",
        "number=1",
        "number=2",
        "17 × work",
        "number=-1",
        "17 × work",
        "number=38",
        "number=39",
    ]
    page = browser.view("calls", id=run.id)
    assert (page["steps"], page["chosen"]["error"]) == (40, "ValueError: -1 is negative")
    assert "asyncio.gather" in page["chosen"]["source"]["text"]
    found = browser.view("calls", id=run.id, find="NUMBER=30")["rows"]
    assert [row["arguments"] for row in found if row.get("isMatch")] == ["number=30"]


def test_the_diagram_has_reached_what_the_tree_has(client: Client, browser: Browser) -> None:
    """Also a helper that has no thread, because it only awaits a `gather`."""
    boxes = browser.view("diagram", id=ended(client.start(shapes.nested)).id)["shapes"]
    cards = [(box["title"], box["status"]) for box in boxes if box.get("node")]
    assert Counter(title for title, _ in cards)["gather"] == 3
    assert not [card for card in cards if card[1] != "COMPLETED"], cards


def test_the_diagram_counts_each_round_of_a_gather_once(client: Client, browser: Browser) -> None:
    """It has two branches, and its thread stays at one node."""
    boxes = browser.view("diagram", id=ended(client.start(shapes.rounds)).id)["shapes"]
    assert [box["visits"] for box in boxes if box.get("title") == "gather"] == [2]


def test_the_diagram_has_each_call_that_a_thread_executes_in_turn(client: Client, browser: Browser) -> None:
    """Also the call after a failure that was handled."""
    boxes = browser.view("diagram", id=ended(client.start(shapes.mapped)).id)["shapes"]
    assert sum(box.get("title", "").startswith("tolerate, item") for box in boxes) == 3


def test_the_http_api_has_every_row(client: Client, browser: Browser) -> None:
    """Each after its parent."""
    run = ended(client.start(shapes.fan, 40))
    response = browser.request("GET", f"/v1/runs/{run.id}/calls").json
    root, group, *steps = response["calls"]
    assert (response["input"], group["parent"]) == ({"count": 40, "failing": -1}, root["id"])
    assert [(step["parent"], step["result"]) for step in steps] == [(group["id"], str(n)) for n in range(40)]


def test_an_update_reads_only_the_pages_that_may_have_changed(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has the same records as a new reader. Once the run has ended, it reads nothing."""
    monkeypatch.setattr(reader, "PAGE_SIZE", 2)
    run = waiting(client.start(shapes.careless))
    id = run_id_of(run.id)

    def follow(call: Call) -> None:
        calls = Counter[str]()

        def counted(rpc: str, request: Any) -> Any:
            calls[rpc] += 1
            return call(rpc, request)

        def advance() -> int:
            calls.clear()
            following.advance(counted, call("GetWfRun", id))
            return calls.total()

        following = RunReader(call("GetWfRun", id))
        assert advance() > advance() > 0
        run.send_event("go", 1)
        ended(run)
        advance()
        fresh = read_run(call, id)
        assert following.records.in_order() == fresh.in_order()
        assert following.records.tasks == fresh.tasks
        assert advance() == 0

    client._connection.fetch_with(follow)
