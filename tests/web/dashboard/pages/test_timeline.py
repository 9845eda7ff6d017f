"""The route of the timeline, which released programs may call: loops are folded, and a response has a bounded size."""

from __future__ import annotations

import pytest

from littlehorse._runs.calls import reader
from littlehorse._runs.calls.graph_loops import loops_of
from littlehorse._web.dashboard import run_calls
from littlehorse._web.dashboard.timeline import lanes
from littlehorse._web.dashboard.timeline.folding import Folding, Loop
from littlehorse._web.dashboard.timeline.recording import DONE, FAILED, Recording, ThreadTimes
from littlehorse.model import Edge, Node, ThreadSpec, WfRun, WfSpec
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser

# An outer loop from node 1 to 5, and within it a loop from 2 to 3.
EDGES = {"0-a": ["1-b"], "1-b": ["2-c"], "2-c": ["3-d"], "3-d": ["2-c", "4-e"], "4-e": ["5-f"], "5-f": ["1-b", "6-g"]}
ROUNDS = 12


def nested() -> ThreadSpec:
    """A thread with a loop in a loop."""
    spec = ThreadSpec()
    for name, sinks in (EDGES | {"6-g": []}).items():
        spec.nodes[name].CopyFrom(Node(outgoing_edges=[Edge(sink_node_name=sink) for sink in sinks]))
    return spec


def test_loops_in_loops_are_found() -> None:
    """A node has all loops around it, the outermost first."""
    outer, inner = ("1-b",), ("1-b", "2-c")
    assert loops_of(nested()) == {
        "0-a": (),
        "1-b": outer,
        "2-c": inner,
        "3-d": inner,
        "4-e": outer,
        "5-f": outer,
        "6-g": (),
    }


def test_rounds_are_folded_with_their_statistics() -> None:
    """Each round can be opened, and has the inner loop as one entry. A loop with a single round is not folded."""
    loops, names = loops_of(nested()), [*EDGES, "6-g"]
    times = ThreadTimes()
    visits = [0, *(1, 2, 3, 2, 3, 4, 5), *(1, 2, 3, 4, 5), *(1, 2, 3, 2, 3, 2, 3, 4, 5), 6]
    for position, node in enumerate(visits):
        # The second step takes 500 ms, all others 10 ms.
        start = 1000 + 10 * position + (490 if position > 1 else 0)
        times.put(position, node, start, start + 10, FAILED if position == 9 else DONE)
    folding = Folding(Recording(WfRun()), times, [tuple(map(names.index, loops[name])) for name in names])
    first, loop, last = folding.entries(0, len(visits))
    assert (first, last) == (0, 22)
    assert loop == Loop(1, 22, [1, 8, 13])
    found = folding.round_times(loop, 0)
    assert (found.median, found.longest, found.slowest, found.failed) == (90, 560, 1, 1)
    assert list(folding.entries(1, 8, 1)) == [1, Loop(2, 6, [2, 4]), 6, 7]
    assert list(folding.entries(8, 13, 1)) == [8, 9, 10, 11, 12]
    assert folding.loop_at(14) == (Loop(14, 20, [14, 16, 18]), 2)
    assert folding.loop_at(9) is None


def counting(shop: Client, rounds: int) -> str:
    """Runs a loop, then a thread and a child run at the same time; returns the id."""

    async def count(number: int) -> int:
        return number + 1

    task = shop.work("count", count)
    inner = shop.deploy("inner", lambda thread: thread.execute(task, 0) and None)

    def outer(thread: WorkflowThread) -> None:
        number = thread.declare_int("number", 0)
        thread.do_while(number.is_less_than(rounds), lambda body: number.assign(body.execute(task, number)))
        thread.spawn_thread(lambda side: side.execute(task, 1) and None, "at-the-side")
        thread.wait_for_child_wf(thread.run_wf(inner))

    return str(shop.run(shop.deploy("outer", outer)).id.id)


def test_a_long_run_is_read_in_portions(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first response has some steps, the later ones all."""
    monkeypatch.setattr(run_calls, "PORTION_SECONDS", 0)
    monkeypatch.setattr(reader, "PAGE_SIZE", 10)
    run = counting(shop, ROUNDS)
    first = browser.view("timeline", id=run)
    assert (first["isComplete"], first["steps"]) == (False, 10)
    eventually(lambda: browser.view("timeline", id=run, part="last")["isComplete"], "the last part is complete")


def test_short_steps_are_merged(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Steps that are too short to see are one item; in a smaller window, each is an item of its own."""
    monkeypatch.setattr(lanes, "_PARTS", 1)

    async def nothing() -> None:
        """Takes no time."""

    task = shop.work("nothing", nothing)

    def three(thread: WorkflowThread) -> None:
        for _ in range(3):
            thread.execute(task)

    run = shop.run(shop.deploy("three", three)).id.id
    [lane] = browser.view("timeline", id=run)["lanes"]
    [item] = lane["items"]
    assert item["steps"] == 3
    [lane] = browser.view("timeline", id=run, **{"from": str(item["from"]), "to": str(item["from"] + 1)})["lanes"]
    assert "node" in lane["items"][0]


def test_thousands_of_threads_are_few_bars() -> None:
    """Threads that follow each other in a lane are merged, but one that has failed keeps a bar of its own."""
    found = Recording(WfRun())
    found.keys = [("item", "1-count-TASK", "task")]
    for number in range(1, 5001):
        found.threads[number] = ThreadTimes()
        found.threads[number].put(0, 0, 10 * number, 10 * number + 9, FAILED if number == 3000 else DONE)
    [lane], left_out = lanes.Timeline(found, WfSpec(), lanes.Window(0, 50_010, 50_010)).lanes()
    assert (lane["threads"], left_out) == (5000, 0)
    assert [(item["thread"], item.get("steps")) for item in lane["items"]] == [(1, 2999), (3000, None), (3001, 2000)]


def test_a_zoom_unfolds_a_loop() -> None:
    """The whole loop is one bar, and so is its half. A window with a few rounds has their steps."""
    spec = WfSpec()
    spec.thread_specs["main"].nodes["1-count-TASK"].outgoing_edges.add(sink_node_name="1-count-TASK")
    found = Recording(WfRun())
    found.keys, found.threads[0] = [("main", "1-count-TASK", "task")], ThreadTimes()
    for position in range(1000):
        found.threads[0].put(position, 0, 1000 + 10 * position, 1010 + 10 * position, DONE)

    def items(start: int, end: int) -> list[tuple[int, int | None]]:
        [lane], _ = lanes.Timeline(found, spec, lanes.Window(start, end, 11_000)).lanes()
        return [(item["position"], item.get("rounds")) for item in lane["items"]]

    assert items(1000, 11_000) == items(6000, 11_000) == [(0, 1000)]
    assert items(6005, 6025) == [(500, None), (501, None), (502, None)]


def test_invalid_rounds_are_refused(browser: Browser) -> None:
    """With the reason."""
    response = browser.request("GET", "/api/view/timeline?id=order-4711&open=0-1")
    assert (response.status, response.json["error"]) == (400, "no round")
    assert browser.view("timeline", id="order-4711", open="0-1-5")["opened"] == []
