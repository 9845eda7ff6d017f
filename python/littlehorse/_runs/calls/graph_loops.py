"""Finds the loops of a ThreadSpec: groups of nodes from which a thread can return to the first of them."""

from __future__ import annotations

from collections.abc import Hashable

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.step_order import drawn_edges, nodes_in_order
from littlehorse.model import ThreadSpec

# Names of the first nodes of all loops around a node, the outermost first. A loop contains its first node.
LoopsOfNodes = dict[str, tuple[str, ...]]


def loops_of(spec: ThreadSpec) -> LoopsOfNodes:
    """Returns the loops around each node."""
    edges = {name: [edge.sink_node_name for edge in node.outgoing_edges] for name, node in spec.nodes.items()}
    if ACTIVATION_NODE in spec.nodes:
        edges = {name: drawn_edges(node) for name, node in spec.nodes.items()}
    order = nodes_in_order(spec)
    found: LoopsOfNodes = dict.fromkeys(order, ())
    _add_loops(edges, order, found)
    return found


def _add_loops(edges: dict[str, list[str]], nodes: list[str], found: LoopsOfNodes) -> None:
    """Adds the loops among these nodes, then those within each loop."""
    known = set(nodes)
    for group in cycles({name: [to for to in edges[name] if to in known] for name in nodes}):
        members = [name for name in nodes if name in group]
        start = members[0]
        for name in members:
            found[name] = (*found[name], start)
        # Without the way back to the start, only the inner loops remain.
        _add_loops({name: [to for to in edges[name] if to != start] for name in members}, members, found)


def cycles[T: Hashable](edges: dict[T, list[T]]) -> list[set[T]]:
    """Returns the strongly connected components that contain a cycle (Tarjan's algorithm, without recursion)."""
    indexes: dict[T, int] = {}
    lows: dict[T, int] = {}
    path: list[T] = []
    on_path: set[T] = set()
    found: list[set[T]] = []
    for root in edges:
        if root in indexes:
            continue
        work = [(root, iter(edges[root]))]
        indexes[root] = lows[root] = len(indexes)
        path.append(root)
        on_path.add(root)
        while work:
            name, following = work[-1]
            to = next(following, None)
            if to is None:
                work.pop()
                if work:
                    lows[work[-1][0]] = min(lows[work[-1][0]], lows[name])
                if lows[name] == indexes[name]:
                    start = path.index(name)
                    group = set(path[start:])
                    del path[start:]
                    on_path -= group
                    if len(group) > 1 or name in edges[name]:
                        found.append(group)
            elif to not in indexes:
                indexes[to] = lows[to] = len(indexes)
                path.append(to)
                on_path.add(to)
                work.append((to, iter(edges[to])))
            elif to in on_path:
                lows[name] = min(lows[name], indexes[to])
    return found
