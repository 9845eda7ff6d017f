"""Finds the steps of a ThreadSpec, and those that follow a step."""

from __future__ import annotations

from collections.abc import Container

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.fallback.names import is_internal, node_number
from littlehorse.model import Node, ThreadSpec

_NO_STEPS = ("entrypoint", "exit", "nop")


def steps_of(thread: ThreadSpec) -> list[str]:
    """Returns the nodes other than ENTRYPOINT, EXIT, NOP and internal ones, in the order of the program."""
    names = nodes_in_order(thread)
    return [it for it in names if thread.nodes[it].WhichOneof("node") not in _NO_STEPS and not is_internal(it)]


def nodes_in_order(thread: ThreadSpec) -> list[str]:
    """Returns the names of all nodes in the order of the program. The first node of a loop is its start.

    Builders and resumable WfSpecs number their nodes in this order. Compiled ones are ordered along the edges.
    """
    # Names without a number come last.
    names = sorted(thread.nodes, key=lambda name: (1 << 31 if (number := node_number(name)) is None else number, name))
    if ACTIVATION_NODE in thread.nodes or not any(map(is_internal, names)):
        return names
    # A depth-first search; the reverse of the order in which it finishes nodes follows the edges.
    finished: list[str] = []
    seen: set[str] = set()
    pending = [(name, False) for name in names if thread.nodes[name].HasField("entrypoint")]
    while pending:
        name, is_left = pending.pop()
        if is_left:
            finished.append(name)
        elif name not in seen:
            seen.add(name)
            pending += [(name, True), *((edge.sink_node_name, False) for edge in thread.nodes[name].outgoing_edges)]
    return [*reversed(finished), *(name for name in names if name not in seen)]


def drawn_edges(node: Node) -> list[str]:
    """Returns the nodes that can follow one of a resumable WfSpec in the source. Its other edges are shortcuts.

    An edge that exists only for drawing has a literal bool as its condition.
    """
    edges = (it for it in node.outgoing_edges if it.sink_node_name != ACTIVATION_NODE)
    is_start = node.HasField("run_child_wf")
    return [it.sink_node_name for it in edges if is_start or it.condition.literal_value.HasField("bool")]


def steps_after(thread: ThreadSpec, start: str) -> list[str]:
    """Returns the steps that may follow a node in the source, in the order of the program."""
    found: set[str] = set()
    pending = [start]
    while pending:
        node = thread.nodes[pending.pop()]
        is_drawn = ACTIVATION_NODE in thread.nodes
        sinks = drawn_edges(node) if is_drawn else [edge.sink_node_name for edge in node.outgoing_edges]
        pending += set(sinks) - found
        found.update(sinks)
    return [step for step in steps_of(thread) if step in found]


def reachable(thread: ThreadSpec, start: str, ends: Container[str] = ()) -> set[str]:
    """Returns the nodes that a thread can reach from `start` without leaving one of `ends`."""
    found, pending = {start}, [start]
    while pending:
        if (node := pending.pop()) not in ends:
            sinks = {edge.sink_node_name for edge in thread.nodes[node].outgoing_edges} - found
            found |= sinks
            pending += sinks
    return found


def next_steps(thread: ThreadSpec, start: str, steps: Container[str]) -> list[str]:
    """Returns the first of these steps on each path from `start`, which may be one of them."""
    return sorted(node for node in reachable(thread, start, steps) if node in steps)
