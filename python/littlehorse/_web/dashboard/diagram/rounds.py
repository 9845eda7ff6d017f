"""Finds the steps in loops that a thread has not executed in the latest round.

A round is one iteration of a loop. The diagram shows the latest visit of each step, so a step that only an earlier
round has executed is marked as such. A new round has certainly begun between two steps if every way from the first to
the second passes the head of the loop.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import pairwise

from littlehorse._web.dashboard.diagram.flow import Item
from littlehorse._web.dashboard.diagram.scene import Plan
from littlehorse.model import NodeRun


def of_earlier_rounds(plan: Plan, visits: Sequence[tuple[Item, NodeRun]]) -> set[str]:
    """Returns the nodes after whose latest visit a loop around them must have begun another round with a step.

    `visits` has the steps of a thread in order. A Python workflow records no rounds, so the order has to prove them.
    """
    is_way = cache(lambda source, target, head: _is_way(plan, source, target, head))
    # The same step after its failure may be a repetition within the round, as by a rescue.
    moves = [
        (source, target, at)
        for at, ((source, step), (target, _)) in enumerate(pairwise(visits), 1)
        if source is not target or (not step.failures and step.node_name == source.nodes[-1])
    ]
    latest = {item: at for at, (item, _) in enumerate(visits)}
    found: set[str] = set()
    for loop in _loops(plan.items):
        nodes, head = set(loop.nodes), loop.nodes[0]
        starts = (
            at
            for source, target, at in reversed(moves)
            if target.nodes[0] in nodes and is_way(source, target, None) and not is_way(source, target, head)
        )
        start = next(starts, 0)
        found.update(node for item, at in latest.items() if at < start for node in item.nodes if node in nodes)
    return found


def _loops(items: Sequence[Item]) -> Iterator[Item]:
    for item in items:
        if item.kind == "loop":
            yield item
        yield from _loops(item.body)


def _is_way(plan: Plan, source: Item, target: Item, without: str | None) -> bool:
    """Returns whether a step can be the next one after another, on a way that does not pass the node `without`."""
    pending, seen = [source], set[Item]()
    while pending:
        for item in {it for it, _ in plan.ways[pending.pop()] if without not in it.nodes} - seen:
            if item is target:
                return True
            seen.add(item)
            if item.kind != "step":
                pending.append(item)
    return False
