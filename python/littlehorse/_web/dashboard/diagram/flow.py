"""Reduces a ThreadSpec to its flow: the steps, the decisions that matter, and the links between them.

A ThreadSpec has many nodes that mean nothing to people, such as the NOP at which the two sides of an `if` meet. The
flow is a smaller graph of `Item`s, each of which stands for one or more nodes:

    nodes:  entrypoint → NOP → run child → wait for child → NOP → exit
    flow:   start → step (both nodes of the child run) → end

`structure.py` then folds the loops and the parallel work of a flow into single items.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Literal

from google.protobuf.message import Message

from littlehorse._runs.calls.graph_loops import cycles
from littlehorse._web.dashboard.expressions import condition_of
from littlehorse._web.dashboard.graph import title_of
from littlehorse.model import Node, ThreadSpec

OTHERWISE = "otherwise"
STARTS = ("start_thread", "start_multiple_threads", "run_child_wf")
Kind = Literal["start", "end", "step", "decision", "except", "raise", "return", "loop", "parallel", "point", "leave"]


@dataclass(slots=True)
class Link:
    """A way to the next item. `label` is its condition."""

    target: Item
    label: str = ""
    is_failure: bool = False


@dataclass(eq=False, slots=True)
class Item:
    """One or more nodes that are drawn as one.

    `structure.py` adds four kinds. A `loop` and a `parallel` contain other items. A `point` is an invisible item at
    which their body begins or ends, and a `leave` marks a way out of a loop. Both of these have the nodes of the item
    that they stand for, so that a run reaches them together with that item.
    """

    kind: Kind
    nodes: list[str]
    title: str = ""
    links: list[Link] = field(default_factory=list)
    is_kept: bool = False
    """Whether a decision is drawn even if all its links lead to the same item."""
    body: list[Item] = field(default_factory=list)
    """The body of a loop, or the thread's own steps between `starts` and `join`. It begins and ends at a `point`."""
    starts: list[Item] = field(default_factory=list)
    """In a `parallel`, the steps that start the threads or child runs that are drawn side by side."""
    join: Item | None = None
    """In a `parallel`, the step that waits for these threads or child runs."""


def plain_flow(spec: ThreadSpec) -> list[Item]:
    """Returns the flow of a thread that is not compiled from Python, in order."""
    items = {name: _item(name, node) for name, node in spec.nodes.items()}
    for name, node in spec.nodes.items():
        conditions = [condition_of(edge) for edge in node.outgoing_edges]
        items[name].links = [
            Link(items[edge.sink_node_name], condition or (OTHERWISE if any(conditions) else ""))
            for edge, condition in zip(node.outgoing_edges, conditions, strict=True)
        ]
    for item in items.values():
        _test_once(item)
    return simplified(next(it for it in items.values() if it.kind == "start"), spec)


def _item(name: str, node: Node) -> Item:
    kind = node.WhichOneof("node") or "nop"
    if kind == "exit" and node.exit.HasField("failure_def"):
        return Item("raise", [name], f"fail: {node.exit.failure_def.failure_name}")
    if kind == "nop":
        return Item("decision", [name], is_kept=bool(node.failure_handlers))
    if kind in ("entrypoint", "exit"):
        return Item("end" if kind == "exit" else "start", [name])
    return Item("step", [name], title_of(name, kind, node))


def _test_once(head: Item) -> None:
    """Rewrites a builder's `do_while`, which tests its condition before and after its body, to have one test.

    The first test then leads straight out of the loop, and the second only leads back to the first.
    """
    if head.kind != "decision" or len(head.links) != 2:
        return
    enter, skip = head.links
    tail = skip.target
    back = [it for it in tail.links if it.target is head and it.label == enter.label]
    onward = [it for it in tail.links if it.target is not head]
    if tail.kind == "decision" and len(back) == len(onward) == 1:
        skip.target, tail.links = onward[0].target, [Link(head)]


def in_order(start: Item) -> list[Item]:
    """Returns the items that `start` leads to. A link leads to a later item, unless it closes a loop."""
    finished: list[Item] = []
    seen: set[Item] = set()
    # This is the reverse postorder of a depth-first search. True marks an item whose successors have all been visited.
    pending = [(start, False)]
    while pending:
        item, is_left = pending.pop()
        if is_left:
            finished.append(item)
        elif item not in seen:
            seen.add(item)
            pending += [(item, True), *((link.target, False) for link in item.links)]
    return finished[::-1]


def predecessors(items: Iterable[Item]) -> dict[Item, set[Item]]:
    """Returns the items that have a link to each item."""
    found: dict[Item, set[Item]] = defaultdict(set)
    for item in items:
        for link in item.links:
            found[link.target].add(item)
    return found


def merged(links: Iterable[Link]) -> list[Link]:
    """Returns one link for each target. A link without an alternative needs no label."""
    by_target: dict[Item, list[Link]] = defaultdict(list)
    for link in links:
        by_target[link.target].append(link)
    found = []
    for target, same in by_target.items():
        labels = list(dict.fromkeys(it.label for it in same if not it.is_failure))
        label = next((it for it in ("", OTHERWISE) if it in labels), " or ".join(labels))
        found.append(Link(target, label, not labels))
    regular = [it for it in found if not it.is_failure]
    if len(regular) == 1 and regular[0].label in (OTHERWISE, "yes", "no"):
        regular[0].label = ""
    return found


def simplified(start: Item, spec: ThreadSpec) -> list[Item]:
    """Returns the flow without decisions that change no step. A child run that is awaited at once is one item."""
    while True:
        items = in_order(start)
        for item in items:
            item.links = merged(item.links)
        shortcuts = _shortcuts(items)
        if not shortcuts:
            break
        for link in (link for item in items for link in item.links):
            link.target = shortcuts.get(link.target, link.target)
    before = predecessors(items)
    for item in items:
        regular = [it.target for it in item.links if not it.is_failure]
        if item.kind == "step" and len(regular) == 1 and before[regular[0]] == {item}:
            wait = regular[0]
            if wait.nodes and spec.nodes[wait.nodes[0]].wait_for_child_wf.child_wf_run_source_node == item.nodes[0]:
                item.nodes += wait.nodes
                item.links = merged([*wait.links, *(it for it in item.links if it.is_failure)])
    return in_order(start)


def _shortcuts(items: list[Item]) -> dict[Item, Item]:
    """Finds the decisions, and cycles of decisions, that have only one way out. Maps each to where that way leads.

    Links can bypass such a decision. This is unrelated to the shortcuts of Python workflows.
    """
    idle = [it for it in items if it.kind == "decision" and not it.is_kept]
    known = set(idle)
    groups = cycles({it: [link.target for link in it.links if link.target in known] for it in idle})
    group_of = {member: group for group in groups for member in group}
    found: dict[Item, Item] = {}
    for item in reversed(idle):
        for group in ({item}, group_of.get(item, set())):
            ways = {found.get(link.target, link.target) for it in group for link in it.links} - group
            if len(ways) == 1 and item not in found:
                found |= dict.fromkeys(group, ways.pop())
    # If a target is itself bypassed, its decision is left to the next iteration of the loop in `simplified`.
    return {item: target for item, target in found.items() if target not in found}


def awaited_starts(spec: ThreadSpec) -> dict[str, set[str]]:
    """Returns the nodes that start the threads or the run that each waiting node waits for."""
    found = {
        name: {node.wait_for_child_wf.child_wf_run_source_node}
        for name, node in spec.nodes.items()
        if node.HasField("wait_for_child_wf")
    }
    waits = {name: node.wait_for_threads for name, node in spec.nodes.items() if node.HasField("wait_for_threads")}
    writes = defaultdict(list)
    for name, node in spec.nodes.items() if waits else ():
        for mutation in (it for edge in node.outgoing_edges for it in edge.variable_mutations):
            writes[mutation.lhs_name].append((name, mutation))
    for name, wait in waits.items():
        # A wait names its threads through variables, so their assignments are followed back to the starting nodes.
        seen = set(_references(wait))
        pending = list(seen)
        while pending:
            kind, referred = pending.pop()
            for origin, mutation in writes[referred] if kind == "variable_name" else ():
                read = {("node_name", origin)} if mutation.HasField("node_output") else set(_references(mutation))
                pending += read - seen
                seen |= read
        found[name] = {referred for kind, referred in seen if kind == "node_name"}
    return found


def _references(message: Message) -> Iterator[tuple[str, str]]:
    """Yields the variables and the outputs of nodes that a message reads."""
    for described, value in message.ListFields():
        if described.name in ("variable_name", "node_name"):
            yield described.name, value
        elif described.message_type is not None and described.name != "literal_value":
            for part in [value] if isinstance(value, Message) else value:
                if isinstance(part, Message):
                    yield from _references(part)
