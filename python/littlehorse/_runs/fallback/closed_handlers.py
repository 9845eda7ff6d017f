"""Finds out whether a run has closed the handler of a request for good, with `finish_handlers()` (03/E-6404).

The server keeps such a request, because a later handler may take it, also after `continue_as_new`. Only the arrows of
the version's diagram say whether one can still follow. In doubt, the handler does not count as closed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, RENEWING
from littlehorse.model.wf_spec_pb2 import Node

_CLOSING_SUFFIX = "-finish-handlers-WAIT_FOR_CONDITION"


def may_close_handlers(nodes: Mapping[str, Node]) -> bool:
    """Returns whether the code of the version with these nodes calls `finish_handlers()`."""
    return any(name.endswith(_CLOSING_SUFFIX) for name in nodes)


def is_closed(nodes: Mapping[str, Node], event: str, main: str, others: Collection[str]) -> bool:
    """Returns whether no handler will take an event any more.

    `main` is the node at which the workflow function waits, and `others` are the nodes of the other threads.
    """
    closing = [name for name in nodes if name.endswith(_CLOSING_SUFFIX)]
    if main not in _reachable(nodes, closing) or ACTIVATION_NODE in others:
        return False
    return not any(_may_take(nodes[name], event) for name in _reachable(nodes, [main, *others]))


def _reachable(nodes: Mapping[str, Node], starts: Iterable[str]) -> set[str]:
    """Returns the `starts` and the nodes that the code can reach from them."""
    reached: set[str] = set()
    pending = list(starts)
    while pending:
        name = pending.pop()
        if name in nodes and name not in reached and name != ACTIVATION_NODE:
            reached.add(name)
            pending += (edge.sink_node_name for edge in nodes[name].outgoing_edges)
    return reached


def _may_take(node: Node, event: str) -> bool:
    is_renewal = any(mark.specific_failure == RENEWING for mark in node.failure_handlers)
    return is_renewal or node.external_event.external_event_def_id.name == event
