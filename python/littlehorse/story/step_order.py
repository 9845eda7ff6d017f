"""Finds the steps of a ThreadSpec, and those that follow a step."""

from __future__ import annotations

import re
from collections.abc import Container

from littlehorse.model import ThreadSpec

_NO_STEPS = ("entrypoint", "exit", "nop")
_NUMBER = re.compile(r"\d+(?=-)")


def steps_of(thread: ThreadSpec) -> list[str]:
    """Returns the names of the nodes other than ENTRYPOINT, EXIT and NOP, in the order of the program."""
    names = [name for name, node in thread.nodes.items() if node.WhichOneof("node") not in _NO_STEPS]
    return sorted(names, key=lambda name: (int(found[0]) if (found := _NUMBER.match(name)) else 0, name))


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
