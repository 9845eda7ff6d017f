"""Draws the boxes that contain other threads: the lanes of threads and handlers, and child runs.

A lane is the frame of one ThreadSpec. If a loop or a fan-out has started many threads of it, the lane shows one thread
at a time, with counts by status and a pager that leads to the other threads.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.outcome import FAILED
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.diagram import blocks
from littlehorse._web.dashboard.diagram.blocks import Block, Lane, Shape
from littlehorse._web.dashboard.diagram.progress import ENDED, QUEUED, shown_status
from littlehorse._web.dashboard.diagram.scene import Place
from littlehorse.model import GetLatestWfSpecRequest, LHStatus, NodeRun, RunChildWfNode, ThreadRun, WfRun, WfSpec

# Beyond these limits, threads and child runs stay closed until the viewer opens them.
_OPEN_STEPS_MAX = 1000
_OPEN_DEPTH_MAX = 8
# Nothing is opened at a greater depth, which keeps the recursion within Python's limit.
_DEPTH_MAX = 24
# The order in which the threads of one lane are shown.
_URGENCY = ("ERROR", "EXCEPTION", "HALTING", "HALTED", "RUNNING", "STARTING", "COMPLETED", ENDED, QUEUED)
# The room in a header for a status, for a status with two buttons, for two counts, and for a pager's other parts.
_STATUS_WIDTH, _BUTTONS_WIDTH, _COUNTS_WIDTH, _PAGER_WIDTH = 112, 170, 288, 204

DrawThread = Callable[[Place, str, ThreadRun | None], Block | None]
"""Draws a ThreadSpec by its name, with the steps of a thread if there is one."""


@dataclass(frozen=True, slots=True)
class Threads:
    """The threads of the ThreadSpec `name` that share a lane. `labels` has what each is called, by its number."""

    name: str
    title: str
    kind: str
    labels: dict[int, str]
    passed: set[int]
    """The threads after which the run has continued, so that their failures count as handled."""
    rounds: Mapping[int, int]
    """The round of a loop that has started each item of a fan-out. Any other thread is a round of its own."""
    may_hide_failure: bool
    """Whether one of these threads may have completed with its exception as its output."""


def draw_lane(place: Place, threads: Threads, draw: DrawThread) -> Lane:
    """Draws a ThreadSpec in a frame, with the most urgent of its threads, or the one that the viewer has picked."""
    progress, labels = place.progress, threads.labels
    statuses = {} if progress is None else progress.statuses(list(labels), threads.may_hide_failure)
    order = sorted(labels, key=lambda it: _rank(threads, it, statuses[it]))
    picker = place.at("picked").key
    number = next((it for it in (*place.selected, place.scene.choices.get(picker), *order[:1]) if it in labels), None)
    thread = None if progress is None or number is None else progress.thread(number)
    plan = place.scene.plan_of(thread) if thread else place.scene.plan(place.wf_spec, threads.name)
    is_entered = progress is None or bool(labels)
    shape: Shape = {"key": place.key, "kind": threads.kind, "title": threads.title, "isTaken": is_entered}
    if progress is not None:
        shape["status"] = (
            "" if thread is None else QUEUED if statuses[thread.number] == QUEUED else shown_status(thread)
        )
        shape["isHandled"] = shape["status"] in FAILED and number in threads.passed

    is_recursive = threads.name in place.around and thread is None
    has_room = len(place.around) < _OPEN_DEPTH_MAX and place.scene.steps < _OPEN_STEPS_MAX
    is_open_anyway = number in place.selected or shape.get("status") in FAILED or (has_room and not is_recursive)
    may_open = len(place.around) < _DEPTH_MAX
    is_open = may_open and (is_open_anyway or place.is_open(False))
    shape |= {"isOpen": is_open} if may_open and not is_open_anyway else {}
    content = draw(replace(place, is_handled=number in threads.passed), threads.name, thread) if is_open else None

    if content is None:
        shape |= {"shape": "card", "kind": "recursion" if is_recursive else "thread"}
        if progress is not None and thread is not None and shape["status"] != QUEUED:
            step = {"thread": progress.recorded_number(thread), "positions": [thread.current_node_position]}
            shape["place"] = {"run": run_name(progress.run.id)} | step
        block = blocks.card(shape)
    elif number is not None and len(labels) > 1:
        at = order.index(number)
        pager = {
            "key": picker,
            "title": labels[number],
            "previous": order[at - 1],
            "next": order[(at + 1) % len(order)],
        }
        counts = _counts(order, statuses, threads.passed)
        width = max(_COUNTS_WIDTH, _PAGER_WIDTH + blocks.text_width(max(labels.values(), key=len), 0))
        block = blocks.frame(shape | {"counts": counts, "pager": pager}, content, 2 + (len(counts) + 1) // 2, width)
    elif threads.kind == "thread" and is_open_anyway and plan is not None and plan.is_only_step(threads.title):
        block = content
    else:
        block = blocks.frame(shape, content, 1, blocks.text_width(threads.title, _STATUS_WIDTH if progress else 0))
    return Lane(block, is_entered, progress is None or any(it in ("COMPLETED", ENDED) for it in statuses.values()))


def _rank(threads: Threads, number: int, status: str) -> tuple[int, ...]:
    """Returns the place of a thread in its lane. Failed ones come first, and among them those that are not handled."""
    is_passed, urgency = number in threads.passed, _URGENCY.index(status)
    # Of the rounds of a loop, the latest one comes first, as for a step, unless an earlier one is still at work.
    age = -threads.rounds.get(number, number)
    return status not in FAILED, is_passed, *((age, urgency) if is_passed else (urgency, age)), number


def _counts(order: Sequence[int], statuses: dict[int, str], passed: set[int]) -> list[Shape]:
    """Returns the number of threads with each status, the first of them, and whether all are handled failures."""
    counted = Counter(statuses.values())
    firsts = {statuses[it]: it for it in reversed(order)}
    return [
        {"status": it, "count": counted[it], "first": firsts[it], "isHandled": it in FAILED and firsts[it] in passed}
        for it in _URGENCY
        if counted[it]
    ]


def draw_child(place: Place, step: Shape, node: RunChildWfNode, visits: Sequence[NodeRun], draw: DrawThread) -> Block:
    """Draws the step of a child run: closed as a card, or open as a frame. A failed child is open at first."""
    run, wf_spec = _child_of(place, node, visits)
    if wf_spec is None or not wf_spec.thread_specs or len(place.around) >= _DEPTH_MAX:
        return blocks.card(step)
    shape: Shape = step | {"child": {"workflow": wf_spec.id.name, "run": None if run is None else run_name(run.id)}}
    if run is not None:
        took = run.end_time.ToMilliseconds() - run.start_time.ToMilliseconds() if run.HasField("end_time") else None
        shape |= {"title": wf_spec.id.name, "took": took}
        # The step may have failed by a timeout, while its child still runs.
        shape |= {} if step["status"] in FAILED else {"status": LHStatus.Name(run.status)}
        shape["isHandled"] = shape["status"] in FAILED and (place.is_handled or step.get("isHandled", False))
    content = None
    if place.is_open(shape.get("status") in FAILED and place.scene.steps < _OPEN_STEPS_MAX):
        progress = None if run is None else place.scene.progress(run)
        inside = replace(place, wf_spec=wf_spec, progress=progress, selected=frozenset())
        content = draw(inside, wf_spec.entrypoint_thread_name, None if progress is None else progress.thread(0))
    if content is None:
        return blocks.card(shape | {"isOpen": False})
    block = blocks.frame(shape | {"isOpen": True}, content, 1, blocks.text_width(shape["title"], _BUTTONS_WIDTH))
    # The parent continues after a child that it does not wait for, or whose failure it handles.
    block.has_exit = True
    return block


def _child_of(place: Place, node: RunChildWfNode, visits: Sequence[NodeRun]) -> tuple[WfRun | None, WfSpec | None]:
    """Returns the latest child run of a step and its version; in the diagram of a workflow, the version alone."""
    client = place.scene.client
    if place.progress is None:
        request = GetLatestWfSpecRequest(name=node.wf_spec_name, major_version=node.major_version)
        return None, client.find(RPC.GetLatestWfSpec, request, PERMISSION_DENIED) if node.wf_spec_name else None
    ids = [it.run_child_wf.child_wf_run_id for it in visits if it.run_child_wf.HasField("child_wf_run_id")]
    run: WfRun | None = client.find(RPC.GetWfRun, ids[-1], PERMISSION_DENIED) if ids else None
    return run, None if run is None else client.wf_spec(run.wf_spec_id)
