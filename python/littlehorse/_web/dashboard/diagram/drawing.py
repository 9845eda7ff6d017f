"""Draws a thread with everything that it starts: threads, handlers and child runs.

Each item of the thread's flow (`flow.py`) becomes a block of shapes (`blocks.py`), and `layers.py` arranges these
blocks. The same code draws a workflow and a run. In a run, the thread's `Trail` says which items and links it has
taken; in the diagram of a workflow (`_is_plan`), everything counts as taken.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from littlehorse._runs.fallback.names import node_title
from littlehorse._web.dashboard.diagram import blocks
from littlehorse._web.dashboard.diagram.blocks import Block, Lane, Shape
from littlehorse._web.dashboard.diagram.counterparts import start_of
from littlehorse._web.dashboard.diagram.flow import STARTS, Item
from littlehorse._web.dashboard.diagram.lanes import draw_child
from littlehorse._web.dashboard.diagram.layers import Arrow, layered
from littlehorse._web.dashboard.diagram.scene import Place, Plan, card_name
from littlehorse._web.dashboard.diagram.started import StartedThreads
from littlehorse._web.dashboard.diagram.trail import Trail
from littlehorse._web.dashboard.diagram.words import failure_words, step_words
from littlehorse._web.dashboard.json_view import version
from littlehorse.model import NodeRun, ThreadRun


def draw_workflow(place: Place) -> Block | None:
    """Draws the first thread of a workflow or run; returns None if its version was deleted."""
    thread = None if place.progress is None else place.progress.thread(0)
    return _draw_thread(place, place.wf_spec.entrypoint_thread_name, thread, has_ends=True)


def _draw_thread(place: Place, name: str, thread: ThreadRun | None, has_ends: bool = False) -> Block | None:
    """Draws a ThreadSpec, or a thread in the version that it has: a run migrates thread by thread."""
    wf_spec = place.wf_spec if thread is None else place.scene.client.wf_spec(thread.wf_spec_id)
    plan = place.scene.plan(wf_spec, name if thread is None else thread.thread_spec_name)
    if plan is None:
        return None
    return _Drawing(replace(place, wf_spec=wf_spec, around=(*place.around, plan.name)), plan, thread).draw(has_ends)


def _only_continues(item: Item) -> bool:
    return len(item.links) == 1 and not item.links[0].label


class _PendingArrow(NamedTuple):
    """An arrow whose target may have no block yet."""

    source: int
    """The index of its block."""
    target: Item
    is_taken: bool
    is_failure: bool


class _Drawing:
    """One ThreadSpec at one place. In a run, `trail` is None if the thread has not been started."""

    def __init__(self, place: Place, plan: Plan, thread: ThreadRun | None) -> None:
        self._place, self._plan, self._nodes = place, plan, plan.spec.nodes
        self._trail = None
        if place.progress is not None and thread is not None:
            self._trail = Trail(place.scene.client, place.progress, thread, plan, place.is_handled)
        self._is_plan = place.progress is None
        self._threads = StartedThreads(place, plan, self._trail, _draw_thread)
        self._outcomes: list[Item] = []
        """The `return` statements that are drawn as ends of their own."""

    def draw(self, has_ends: bool) -> Block:
        """Draws the thread. Without `has_ends`, a start and an end that only continue the line are left out."""
        items = self._plan.items
        end = next((it for it in reversed(items) if it.kind == "end"), None)
        shown = list(items)
        before, others = self._removed_steps(), self._other_steps()
        # The start leaves the graph if it is not wanted, or if it belongs above the steps from before a migration.
        if (before or not has_ends) and _only_continues(items[0]) and self._is_plain(items[0]):
            shown.remove(items[0])
            before = [self._mark(items[0]), *before] if has_ends else before
        arriving = [it for it in shown if any(link.target is end for link in it.links)]
        if not has_ends and end and len(arriving) == 1 and _only_continues(arriving[0]) and self._is_plain(end):
            shown.remove(end)
            end = arriving[0]
        elif has_ends and end and self._is_plain(end):
            self._outcomes = [it for it in arriving if it.kind == "return"]
            if self._outcomes and self._outcomes == arriving:
                shown.remove(end)
                end = None
        block = blocks.stacked([*before, self._graph(shown, end)], is_taken=True)
        return blocks.with_margin(block, [*self._threads.draw_interrupts(), *others])

    def _is_plain(self, item: Item) -> bool:
        """Returns whether an item has not failed, and nothing is drawn beside it."""
        visits = self._visits(item)
        has_failed = any(it.failures for it in visits) or self._hidden_step(item) is not None
        return not has_failed and not self._plan.handlers(item.nodes[0])

    def _visits(self, item: Item) -> list[NodeRun]:
        return [] if self._trail is None else self._trail.visits(item.nodes)

    def _has_reached(self, item: Item) -> bool:
        return self._is_plan or (self._trail is not None and self._trail.has_reached(item))

    def _has_left(self, item: Item) -> bool:
        return self._is_plan or (self._trail is not None and self._trail.has_left(item))

    def _is_taken(self, source: Item, target: Item) -> bool:
        return self._is_plan if self._trail is None else self._trail.has_taken(source, target)

    def _graph(self, items: Sequence[Item], end: Item | None) -> Block:
        """Draws items with their links. A label is a block of its own on its link."""
        drawn: list[Block] = []
        index: dict[Item, int] = {}
        links: list[_PendingArrow] = []
        for item in items:
            index[item] = len(drawn)
            drawn.append(self._item(item))
            for link in item.links if item is not end and item not in self._outcomes else ():
                source, is_taken = index[item], self._is_taken(item, link.target)
                if link.label:
                    # The link is split in two at its label. An empty item stands for the label in `index`.
                    links.append(_PendingArrow(source, Item("point", []), is_taken, is_failure=False))
                    source = index[links[-1].target] = len(drawn)
                    has_share = self._is_plan and item.kind == "decision" and item.nodes
                    decision = card_name(self._plan.name, item.nodes[0]) if has_share else ""
                    drawn.append(blocks.label(link.label, is_taken, decision, self._plan.wf_spec.id.name))
                links.append(_PendingArrow(source, link.target, is_taken, link.is_failure))
        arrows = [Arrow(it.source, index[it.target], it.is_taken, it.is_failure) for it in links]
        return layered(drawn, arrows, None if end is None else index[end])

    def _item(self, item: Item) -> Block:
        if item.kind == "point":
            return Block()
        if item.kind == "loop":
            is_repeated = self._is_plan or any(
                self._is_taken(it, item.body[-1])
                for it in item.body
                if any(to.target is item.body[-1] for to in it.links)
            )
            body = blocks.repeated(self._graph(item.body, item.body[-1]), is_repeated)
            loop = blocks.frame({"kind": "loop", "title": item.title, "isTaken": self._has_reached(item)}, body)
            head = next((it for it in self._plan.flow if it.nodes == item.body[0].nodes and it.nodes), None)
            return loop if head is None else self._with_sides(head, loop, [])
        if item.kind == "parallel":
            return self._parallel(item)
        if item.kind == "leave":
            is_taken = self._has_reached(item)
            return blocks.pill({"shape": "pill", "kind": "leave", "title": item.title, "isTaken": is_taken})
        if item.kind != "step":
            return self._with_sides(item, self._mark(item), [])
        if self._nodes[item.nodes[0]].HasField("run_child_wf"):
            place, node = self._place.at(item.nodes[-1]), self._nodes[item.nodes[0]].run_child_wf
            visits = self._visits(item)
            starts = [it for it in visits if it.HasField("run_child_wf")]
            if self._trail is not None and starts and self._trail.failures.has_handled_child(starts[-1]):
                place = replace(place, is_handled=True)
            return self._with_sides(item, draw_child(place, self._step(item), node, visits, _draw_thread), [])
        # A start remains a plain step if `structure.py` could not pair it with a wait, for example because the wait is
        # not on all ways from here. Its threads are then drawn beside it.
        is_start = self._nodes[item.nodes[0]].WhichOneof("node") in STARTS
        lanes = [(lane, "flow") for lane in self._threads.draw_started(item)] if is_start else []
        return self._with_sides(item, blocks.card(self._step(item)), lanes)

    def _mark(self, item: Item) -> Block:
        """Draws an item that is no step: an end, a decision, or a statement about exceptions."""
        visits = self._visits(item)
        is_taken = self._has_reached(item if item.nodes else item.links[0].target)
        shape: Shape = {"shape": "pill", "kind": item.kind, "title": item.title, "isTaken": is_taken}
        if self._trail is not None and any(it.failures for it in visits):
            shape |= self._trail.state(visits) | {"key": self._place.at(item.nodes[0]).key}
            shape["title"] = item.title or failure_words(visits[-1])
        if not shape["title"]:
            return blocks.box(shape | {"shape": "dot"}, 14, 14)
        return blocks.pill(shape)

    def _step(self, item: Item) -> Shape:
        # Runs wait for a child at the second of its two nodes.
        name = item.nodes[-1]
        self._place.scene.steps += 1
        thread, node = self._plan.original(name)
        shape: Shape = {"shape": "card", "key": self._place.at(name).key, "thread": thread, "node": node}
        shape |= {"workflow": self._plan.wf_spec.id.name} | step_words(self._plan, item)
        if self._is_plan:
            # A wait for branches has no times of its own.
            return shape if shape["kind"] == "wait_for_threads" else shape | {"card": card_name(self._plan.name, name)}
        return shape | ({"status": ""} if self._trail is None else self._trail.state(self._visits(item)))

    def _with_sides(self, item: Item, block: Block, lanes: list[tuple[Lane, str]]) -> Block:
        """Adds the handlers of an item, and the code after it at which the thread stands or has failed."""
        lanes = [*lanes, *((lane, "failure") for lane in self._threads.draw_handlers(item))]
        hidden = self._hidden_step(item)
        if hidden is not None and self._trail is not None:
            frames = self._plan.program.frames_of(self._plan.name, hidden.node_name) if self._plan.program else ()
            line = frames[-1].text if frames else node_title(hidden.node_name)
            shape = {"shape": "card", "key": self._place.at(hidden.node_name).key, "kind": "code"}
            shape |= {"title": failure_words(hidden) if hidden.failures else line} | self._trail.state([hidden])
            lanes.append((Lane(blocks.card(shape), True, False), "failure" if hidden.failures else "flow"))
        return blocks.beside(block, lanes)

    def _hidden_step(self, item: Item) -> NodeRun | None:
        """Returns the step after an item that has no item itself, if the thread has failed or is busy there."""
        trail = self._trail
        if trail is None or trail.last is not item:
            return None
        step = trail.failures.cause or trail.steps[-1]
        is_notable = step is trail.failures.cause or (step.HasField("task") and not step.HasField("end_time"))
        return step if is_notable and not trail.visits([step.node_name]) else None

    def _parallel(self, item: Item) -> Block:
        lanes: list[Lane] = []
        for start in item.starts:
            node = self._nodes[start.nodes[0]]
            if not self._is_plain(start) or node.HasField("run_child_wf"):
                is_left = self._has_left(item.join or start)
                lanes.append(Lane(self._item(start), self._has_reached(start), is_left))
            else:
                lanes += self._threads.draw_started(start)
        if item.body:
            is_left = self._has_reached(item.body[-1])
            entry, *rest = item.body
            shown = rest if _only_continues(entry) else item.body
            lanes.append(Lane(self._graph(shown, item.body[-1]), self._has_left(item.starts[-1]), is_left))
        block = blocks.side_by_side(lanes)
        if item.join is None:
            return block
        join = self._with_sides(item.join, blocks.card(self._step(item.join)), [])
        return blocks.stacked([block, join], self._has_reached(item.join))

    def _removed_steps(self) -> list[Block]:
        """Draws the steps that the thread has executed before a migration, and that its present version lacks."""
        trail, present = self._trail, version(self._plan.wf_spec.id)
        removed = [visits for key, visits in trail.removed.items() if key[0] != present] if trail else []
        if trail is None or not removed:
            return []
        waits = [it.id.position for it in trail.steps if it.HasField("wait_for_threads")]
        drawn: list[Block] = []
        # Threads that were started without a wait between them have run in parallel.
        for (is_start, _), group in groupby(
            removed, lambda it: (start_of(it[0]) is not None, bisect(waits, it[0].id.position))
        ):
            if is_start:
                drawn.append(
                    blocks.side_by_side([lane for visits in group for lane in self._threads.draw_removed(visits)])
                )
            else:
                drawn += [self._removed_step(trail, visits) for visits in group]
        title = f"before the migration to {version(self._plan.wf_spec.id)}"
        shape = {"kind": "migration", "title": title, "isTaken": True}
        return [blocks.frame(shape, blocks.stacked(drawn, is_taken=True))]

    def _other_steps(self) -> list[Lane]:
        """Draws the steps of a resumable WfSpec whose place its source does not show."""
        trail, outline, present = self._trail, self._plan.outline, version(self._plan.wf_spec.id)
        cards = []
        if trail is not None:
            cards = [self._removed_step(trail, visits) for key, visits in trail.removed.items() if key[0] == present]
        elif outline is not None and self._is_plan and self._plan.name == outline.branches[0].name:
            shape = {"shape": "card", "workflow": self._plan.wf_spec.id.name, "thread": self._plan.name}
            cards = [
                blocks.card(
                    shape
                    | {"key": self._place.at(it).key, "card": card_name(self._plan.name, it)}
                    | {"node": it, "title": node_title(it), "kind": kind}
                )
                for it, kind in outline.unplaced()
            ]
        if not cards:
            return []
        frame = {"kind": "migration", "title": "other steps", "isTaken": True}
        return [Lane(blocks.frame(frame, blocks.stacked(cards, is_taken=True)), True, False)]

    def _removed_step(self, trail: Trail, visits: Sequence[NodeRun]) -> Block:
        key = version(visits[0].wf_spec_id), visits[0].node_name
        shape = {"shape": "card", "key": self._place.at(*key).key, "title": node_title(key[1])}
        card = blocks.card(shape | {"kind": visits[0].WhichOneof("node_type")} | trail.state(visits))
        return blocks.beside(card, [(it, "failure") for it in self._threads.draw_handlers_of(key, [], visits)])
