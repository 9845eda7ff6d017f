"""Says which completed steps a rerun would execute again, with new idempotency keys."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from littlehorse.model import COMPLETED, NodeRun
from littlehorse.runs.fallback.names import is_internal, node_title

_WORK = ("task", "run_child_wf", "user_task", "throw_event")
"""The kinds of nodes whose effects others can see."""


def repeated_steps(nodes: Sequence[NodeRun], thread: int, position: int) -> list[str]:
    """Returns the names of the nodes whose work has begun after a step, and has completed, in that order.

    A rerun from a failed step may keep some of those in other branches (03/E-1414).
    """
    by_place = {(node.id.thread_run_number, node.id.position): node for node in nodes}
    if (first := by_place.get((thread, position))) is None:
        return []
    work = (node for node in nodes if node.status == COMPLETED and node.WhichOneof("node_type") in _WORK)
    later = (node for node in work if _order(node) > _order(first))
    names = (node.node_name for node in sorted(later, key=_order))
    return [name for name in names if not name.startswith("@") and not is_internal(name)]


def _order(node: NodeRun) -> tuple[int, int, int]:
    return node.arrival_time.ToNanoseconds(), node.id.thread_run_number, node.id.position


def counted_titles(node_names: Iterable[str]) -> str:
    """Lists steps by their titles, such as `alert, charge (3 calls)`."""
    counts = Counter(map(node_title, node_names))
    return ", ".join(title if count == 1 else f"{title} ({count} calls)" for title, count in counts.items())
