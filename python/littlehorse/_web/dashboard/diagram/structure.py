"""Finds the loops and the parallel work of a flow, and makes one item of each. What remains has no cycles.

`layers.py` can only lay out a graph without cycles. So each cycle of the flow (`flow.py`) is replaced by a `loop` item,
and the items from the start of a thread to the wait for it by a `parallel` item. The replaced items become the `body`
of the new item, and are structured in the same way. A body begins and ends at an invisible item of the kind `point`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from littlehorse._runs.calls.graph_loops import cycles
from littlehorse._web.dashboard.diagram.flow import (
    OTHERWISE,
    STARTS,
    Item,
    Link,
    awaited_starts,
    in_order,
    merged,
    predecessors,
)
from littlehorse.model import ThreadSpec

# Parallel work within more levels of other parallel work is drawn beside the step that starts it.
_NESTING_MAX = 8
_OUTSIDE_LOOPS = ("except", "return")


def structured(flow: list[Item], spec: ThreadSpec) -> list[Item]:
    """Returns the outermost items of a flow, in order."""
    return _Structure(spec).of(flow[0], None, 0)


class _Structure:
    """The starts and the waits of one thread."""

    def __init__(self, spec: ThreadSpec) -> None:
        self._spec = spec
        self._awaited = awaited_starts(spec)

    def of(self, start: Item, closing: tuple[Item, Item] | None, depth: int) -> list[Item]:
        """Structures the flow from `start`.

        Within parallel work, `closing` has the `point` at which the body ends, and the item that waits after the body.
        """
        items = in_order(start)
        for group in cycles({it: [link.target for link in it.links] for it in items}):
            self._fold_loop(in_order(start), group, depth)
        items = in_order(start)
        for first in [it for it in items if self._is_start(it)] if depth < _NESTING_MAX else ():
            if first in items and self._fold_parallel(items, first, closing, depth):
                items = in_order(start)
        return items

    def _is_start(self, item: Item) -> bool:
        is_single = item.kind == "step" and len(item.nodes) == 1
        return is_single and self._spec.nodes[item.nodes[0]].WhichOneof("node") in STARTS

    def _fold_loop(self, items: list[Item], group: set[Item], depth: int) -> None:
        """Replaces a cycle of items by one `loop` item, whose title is the loop's test if it has one."""
        head = next(it for it in items if it in group)
        inner, outer = ([it for it in head.links if (it.target in group) == side] for side in (True, False))
        is_test = (
            head.kind == "decision" and (len(inner) == 1 or (head.is_kept and bool(head.title))) and len(outer) <= 1
        )
        if is_test and outer:
            # Steps before a `break` or a `return` belong to the body, although they never lead to another round.
            before, after = predecessors(items), set(in_order(outer[0].target))
            for item in items:
                if item not in after and before[item] and before[item] <= group and item.kind not in _OUTSIDE_LOOPS:
                    group.add(item)
        members = [it for it in items if it in group]
        loop = Item("loop", [node for it in members for node in it.nodes], "repeat")
        again = Item("point", head.nodes)
        entry = Item(
            "point", head.nodes if is_test else [], links=[Link(it.target) for it in inner] if is_test else [Link(head)]
        )
        if is_test:
            loop.title = head.title or _condition(inner[0], outer)
            loop.links = [Link(it.target, is_failure=it.is_failure) for it in outer]
        drawn = [it for it in members if it is not head or not is_test]
        leaving = [link for it in drawn for link in it.links if link.target not in group]
        loop.links = merged([*loop.links, *(Link(it.target, is_failure=it.is_failure) for it in leaving)])
        has_choice = sum(not it.is_failure for it in loop.links) > 1
        for item in (entry, *drawn):
            item.links = [it for it in item.links if it.target in group or not it.is_failure]
            for link in item.links:
                if link.target not in group:
                    title = f"leave for {_name(link.target)}" if has_choice else "leave the loop"
                    link.target = Item("leave", link.target.nodes, title)
                elif link.target is head and (is_test or item is not entry):
                    link.target = again
        for link in (link for it in items if it not in group for link in it.links if link.target in group):
            if link.target is not head:
                link.label = f"{link.label} (at {_name(link.target)})".lstrip()
            link.target = loop
        loop.body = _ending_at(self.of(entry, None, depth), again)

    def _fold_parallel(self, items: list[Item], first: Item, closing: tuple[Item, Item] | None, depth: int) -> bool:
        """Replaces the items from a start to its wait by one; returns False if other links lead into or out of them."""
        join_of = self._joins(items, closing)
        join, before = join_of(first), predecessors(items)
        while True:
            between = None if join is None else _between(first, join, before)
            if join is None or between is None:
                return False
            # Lanes that begin before the join and end after it move the join.
            later = [found for it in between if self._is_start(it) and (found := join_of(it)) and found.kind == "step"]
            last = max([join, *later], key=items.index)
            if last is join:
                break
            join = last
        starts = [first]
        while len(links := starts[-1].links) == 1 and self._is_start(following := links[0].target):
            if join_of(following) is not join or links[0].label:
                break
            starts.append(following)
        is_own = join.kind == "step"
        inside = [it for it in items if it in between and it not in starts]
        members = [*starts, *inside, *([join] if is_own else [])]
        work = Item("parallel", [node for it in members for node in it.nodes], starts=starts)
        failures = [
            it for item in (*starts, *inside) for it in item.links if it.is_failure and it.target not in between
        ]
        work.join, work.links = (join, merged([*join.links, *failures])) if is_own else (None, [Link(join), *failures])
        entry, last = Item("point", starts[-1].nodes, links=starts[-1].links), Item("point", join.nodes)
        for item in (entry, *inside):
            kept = [it for it in item.links if it.target in between or not it.is_failure]
            item.links = [Link(last, it.label) if it.target is join else it for it in kept]
        for link in (link for it in before[first] for link in it.links if link.target is first):
            link.target = work
        outer = closing[1] if closing and join is closing[0] else join
        work.body = _ending_at(self.of(entry, (last, outer), depth + 1), last) if inside else []
        return True

    def _joins(self, items: list[Item], closing: tuple[Item, Item] | None) -> Callable[[Item], Item | None]:
        """Returns a function that finds the last item that waits for what a step starts."""
        waits = {start: it for it in items if it.kind == "step" for start in self._awaited.get(it.nodes[0], ())}
        last = next((it for it in reversed(items) if it.kind == "end"), None) if items[0].kind == "start" else None
        if closing is not None and closing[0] in items:
            waits |= dict.fromkeys(self._awaited.get(closing[1].nodes[0], ()), closing[0])
            last = closing[0] if closing[1].kind == "end" else None
        awaited = set().union(*self._awaited.values())

        def join_of(start: Item) -> Item | None:
            name = start.nodes[0]
            # The end of a thread waits for its threads, but not for its child runs.
            is_left_to_end = name not in awaited and not self._spec.nodes[name].HasField("run_child_wf")
            return last if is_left_to_end else waits.get(name)

        return join_of


def _between(first: Item, join: Item, before: dict[Item, set[Item]]) -> set[Item] | None:
    """Returns the items after `first` and before `join`; None unless every way to them and to `join` passes `first`."""
    leading, pending = {join}, [join]
    while pending:
        found = before[pending.pop()] - leading
        leading |= found
        pending += found - {first}
    between: set[Item] = set()
    pending = [first]
    while pending:
        found = {it.target for it in pending.pop().links if not it.is_failure or it.target in leading} - between
        between |= found
        pending += found - {join}
    inside = (between - {join}) | {first}
    return between - {join} if join in between and all(before[it] <= inside for it in between) else None


def _ending_at(items: Collection[Item], last: Item) -> list[Item]:
    return [*(it for it in items if it is not last), last]


def _condition(enter: Link, leave: list[Link]) -> str:
    if enter.label not in ("", OTHERWISE):
        return f"while {enter.label}"
    return f"until {leave[0].label}" if leave and leave[0].label else "repeat"


def _name(item: Item) -> str:
    return item.title or ("the end" if item.kind == "end" else "the next decision")
