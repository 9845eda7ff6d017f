"""The loops of a graph are found, also within each other."""

from __future__ import annotations

from littlehorse._runs.calls.graph_loops import loops_of
from littlehorse.model import Edge, Node, ThreadSpec

# An outer loop from node 1 to 5, and within it a loop from 2 to 3.
EDGES = {"0-a": ["1-b"], "1-b": ["2-c"], "2-c": ["3-d"], "3-d": ["2-c", "4-e"], "4-e": ["5-f"], "5-f": ["1-b", "6-g"]}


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
