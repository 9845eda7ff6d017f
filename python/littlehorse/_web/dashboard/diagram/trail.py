"""Finds the way that one ThreadRun has taken through the items of its flow."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.diagram.counterparts import Counterparts, is_drawn
from littlehorse._web.dashboard.diagram.failures import Failures
from littlehorse._web.dashboard.diagram.flow import Item
from littlehorse._web.dashboard.diagram.progress import Progress
from littlehorse._web.dashboard.diagram.rounds import of_earlier_rounds
from littlehorse._web.dashboard.diagram.scene import Plan
from littlehorse._web.dashboard.json_view import to_milliseconds, version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import HALTED, LHStatus, NodeRun, ThreadRun

# The viewer can choose among this many of the latest visits of a step. A visit is one execution of it.
_POSITIONS_MAX = 100

_Link = tuple[Item, Item]


@dataclass(frozen=True, slots=True)
class _Ways:
    """The links that are on every way between two steps, and the items that have a link on only some of these ways."""

    certain: list[_Link]
    undecided: set[Item]


class _Move(NamedTuple):
    """Two items that a thread has visited one after the other."""

    source: Item
    target: Item
    has_failed: bool
    """Whether the source has failed."""
    is_inferred: bool
    """Whether the way between them is unknown."""


class Trail:
    """The steps of a thread, by the nodes of the version that the thread has now.

    With `is_handled`, a thread or run above it has continued after its failure.
    """

    def __init__(
        self, client: ServerClient, progress: Progress, thread: ThreadRun, plan: Plan, is_handled: bool
    ) -> None:
        self._is_handled = is_handled
        self.progress, self.thread, self._plan = progress, thread, plan
        self.steps = progress.steps(thread)
        self.removed: dict[tuple[str, str], list[NodeRun]] = defaultdict(list)
        """The steps that the present version or its outline lacks, by their version and node."""
        self.last: Item | None = None
        """The latest item that the thread has reached."""
        self.undecided: set[Item] = set()
        """The items from which the thread may have taken a link that it has not recorded."""
        self._visits: dict[str, list[NodeRun]] = defaultdict(list)
        self._moves: dict[str, set[str]] = defaultdict(set)
        counterparts = Counterparts(client, plan)
        item_of = {node: item for item in plan.flow for node in item.nodes}
        moves: set[_Move] = set()
        has_failed = is_inferred = False
        in_order: list[tuple[Item, NodeRun]] = []
        for step in self.steps:
            name, is_earlier = counterparts.node_of(step), step.wf_spec_id != thread.wf_spec_id
            if name in item_of:
                self._visits[name].append(step)
                in_order.append((item_of[name], step))
                if self.last is not None and (self.last is not item_of[name] or name == self.last.nodes[0]):
                    moves.add(_Move(self.last, item_of[name], has_failed, is_inferred))
                self.last, has_failed = item_of[name], bool(step.failures)
                is_inferred = is_earlier or plan.is_python
            elif (is_earlier or plan.outline) and is_drawn(step):
                self.removed[version(step.wf_spec_id), step.node_name].append(step)
        self._reached = set(self._visits)
        missed = progress.missed_ends() if thread.number == 0 else set()
        for source, target, has_failed, is_inferred in moves:
            ways = _links_between(plan, source, target, has_failed, missed) if is_inferred else _Ways([], set())
            self.undecided |= ways.undecided
            for one, other in ways.certain or [(source, target)]:
                self._reached.update(one.nodes[:1], other.nodes[:1])
                for node in one.nodes:
                    self._moves[node].update(other.nodes)
        self._earlier = of_earlier_rounds(plan, [it for it in in_order if it[0].kind == "step"])
        self.failures = Failures(progress, thread, self.steps)

    def visits(self, nodes: Iterable[str]) -> list[NodeRun]:
        """Returns the steps at these nodes, in order."""
        return sorted((it for node in nodes for it in self._visits.get(node, ())), key=lambda it: it.id.position)

    def has_reached(self, item: Item) -> bool:
        """Returns whether the thread has been at an item."""
        return any(node in self._reached for node in item.nodes)

    def has_moved(self, sources: Iterable[str], targets: Iterable[str]) -> bool:
        """Returns whether the thread has gone straight from one of the sources to one of the targets."""
        wanted = set(targets)
        return any(not wanted.isdisjoint(self._moves.get(node, ())) for node in sources)

    def has_taken(self, source: Item, target: Item) -> bool:
        """Returns whether the thread has taken the link between two items."""
        # A heading such as "on any exception" has no node, and neither has the start of a loop without a test. The link
        # from such an item counts as taken if its target was reached.
        if not source.nodes:
            return self.has_reached(target)
        return self.has_moved(source.nodes, target.nodes or target.links[0].target.nodes)

    def has_left(self, item: Item) -> bool:
        """Returns whether the thread has gone on from an item."""
        return any(self._moves.get(node) for node in item.nodes)

    def place(self, visits: Sequence[NodeRun]) -> dict[str, Any]:
        """Returns the data with which the page selects one of these steps."""
        thread = visits[-1].id.thread_run_number
        positions = dict.fromkeys(
            it.id.position for it in visits[-_POSITIONS_MAX:] if it.id.thread_run_number == thread
        )
        return {"run": run_name(self.progress.run.id), "thread": thread, "positions": list(positions)}

    def state(self, visits: Sequence[NodeRun]) -> dict[str, Any]:
        """Describes the visits of a step by the latest one, or by the one that has ended the thread."""
        if not visits:
            return {"status": ""}
        shown = next((it for it in visits if it is self.failures.cause), visits[-1])
        if self._plan.is_listener and any(it.failure_name == "cancelled" for it in shown.failures):
            # The end of the workflow cancels the wait of an `@on` handler. That is not a failure.
            return {"status": "HALTED", "visits": len(visits), "place": self.place(visits)}
        is_open = not shown.HasField("end_time")
        status = "HALTED" if is_open and self.thread.status == HALTED else LHStatus.Name(shown.status)
        failures = sum(bool(it.failures) for it in visits)
        notes = [f"{failures:,} failed"] if failures and not shown.failures else []
        # A thread that has ended before a migration keeps its version.
        if shown.wf_spec_id != self.thread.wf_spec_id or shown.wf_spec_id != self.progress.run.wf_spec_id:
            notes.append(f"in {version(shown.wf_spec_id)}")
        if shown.wf_spec_id == self.thread.wf_spec_id and shown.node_name in self._earlier:
            notes.append("earlier round")
        if self.thread.status == HALTED and status != "HALTED" and not shown.failures and shown is self.steps[-1]:
            notes.append("then stopped")
        return {
            "status": status,
            "isHandled": self.failures.is_handled(shown) or (self._is_handled and bool(shown.failures)),
            "took": None if is_open else to_milliseconds(shown.end_time) - to_milliseconds(shown.arrival_time),
            "visits": sum(it.node_name == shown.node_name for it in visits),
            "isPartial": self.progress.is_partial(self.thread, self.steps),
            "note": ", ".join(notes),
            "place": self.place(visits),
        }


def _links_between(plan: Plan, source: Item, target: Item, has_failed: bool, missed: set[str]) -> _Ways:
    """Returns the links on the ways from one step to the next. None of them passes one of the `missed` nodes.

    A Python workflow does not record its decisions (03/E-1004), and those before a migration have no counterparts.
    """
    first = [it for it, is_failure in plan.ways[source] if is_failure == has_failed]

    def is_passable(item: Item) -> bool:
        return item.kind != "step" and missed.isdisjoint(item.nodes)

    def way(starts: list[Item], without: _Link | None = None) -> list[_Link]:
        pending, seen = [[(source, it)] for it in starts], set()
        for links in pending:
            item = links[-1][1]
            if links[-1] != without and item is target:
                return links
            if links[-1] != without and item not in seen and is_passable(item):
                seen.add(item)
                pending += [[*links, (item, it)] for it, _ in plan.ways[item]]
        return []

    starts = first if way(first) else [it for it, _ in plan.ways[source]]
    certain = [link for link in way(starts) if not way(starts, link)]
    undecided: set[Item] = set()
    pending, seen = [*starts], set()
    for item in pending:
        if item is not target and item not in seen and is_passable(item):
            seen.add(item)
            onward = [it for it, _ in plan.ways[item] if way([it])]
            undecided.update([item] if any((item, it) not in certain for it in onward) else [])
            pending += onward
    return _Ways(certain, undecided)
