"""Says which steps a rerun would execute again."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from littlehorse._runs.fallback.names import is_internal, node_title
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, NodeRun

_WORK = ("task", "run_child_wf", "user_task", "throw_event")
"""The kinds of nodes whose effects others can see."""


def repeated_steps(nodes: Sequence[NodeRun], thread: int, position: int) -> list[str]:
    """Returns the names of the nodes whose work has begun after a step, in that order, led by the step if it failed.

    Work that has failed or is still open counts, because it may have had its effect. A rerun from a failed step may
    keep some of the work of other branches (03/E-1414).
    """
    if (first := _node_at(nodes, thread, position)) is None:
        return []
    later = [node.node_name for node in _steps_after(first, nodes) if _kind(node) in _WORK]
    is_work = _kind(first) in (*_WORK, "wait_for_child_wf") and not is_internal(first.node_name)
    return [first.node_name, *later] if is_work and first.status in (ERROR, EXCEPTION) else later


def describe_repeats(nodes: Sequence[NodeRun], thread: int, position: int, *, has_failed: bool) -> list[str]:
    """Returns sentences about the work that a rerun from a step does again, and the answers that it needs again.

    A task that has failed or is still open counts too, because it may have had its effect. Only the rerun of a run that
    `has_failed` keeps any idempotency key (04/E-2410).
    """
    if (first := _node_at(nodes, thread, position)) is None:
        return []
    later = _steps_after(first, nodes)
    is_task = _kind(first) == "task" and not is_internal(first.node_name)
    keeps_keys = has_failed and is_task and first.status == ERROR
    retried = _unanswered_tasks(later, thread) if keeps_keys else set()
    work = [
        node.node_name
        for node in later
        if _kind(node) in ("task", "run_child_wf", "throw_event") and _order(node) not in retried
    ]
    answered = [node for node in (first, *later) if node.status == COMPLETED and not is_internal(node.node_name)]
    forms = [node.node_name for node in answered if _kind(node) == "user_task"]
    events = [node.node_name for node in answered if _kind(node) == "external_event"]
    sentences = []
    if is_task:
        key = "the same idempotency key unless its arguments change" if keeps_keys else "a new idempotency key"
        sentences.append(f"{node_title(first.node_name)} runs again, with {key}")
    if work:
        sentences.append(f"These later steps may run again, with new idempotency keys: {counted_titles(work)}")
    if forms:
        sentences.append(f"These forms must be answered again: {counted_titles(forms)}")
    if events:
        sentences.append(f"The rerun waits again for these events: {counted_titles(events)}")
    return sentences


def _node_at(nodes: Sequence[NodeRun], thread: int, position: int) -> NodeRun | None:
    return next((node for node in nodes if (node.id.thread_run_number, node.id.position) == (thread, position)), None)


def _steps_after(first: NodeRun, nodes: Sequence[NodeRun]) -> list[NodeRun]:
    """Returns the steps of the source that have begun after a node, in that order."""
    later = (node for node in nodes if _order(node) > _order(first) and not is_internal(node.node_name))
    return sorted(later, key=_order)


def _unanswered_tasks(steps: Sequence[NodeRun], own_thread: int) -> set[tuple[int, int, int]]:
    """Returns the `_order` of each task of another thread that keeps its key in a rerun from an error.

    That applies to the only task of a thread, if it has neither a result nor a business exception (04/E-2410).
    """
    tasks: dict[int, list[NodeRun]] = {}
    for node in steps:
        if _kind(node) == "task" and node.id.thread_run_number != own_thread:
            tasks.setdefault(node.id.thread_run_number, []).append(node)
    only_tasks = (of_thread[0] for of_thread in tasks.values() if len(of_thread) == 1)
    return {_order(node) for node in only_tasks if node.status not in (COMPLETED, EXCEPTION)}


def _kind(node: NodeRun) -> str | None:
    kind: str | None = node.WhichOneof("node_type")
    return kind


def _order(node: NodeRun) -> tuple[int, int, int]:
    return node.arrival_time.ToNanoseconds(), node.id.thread_run_number, node.id.position


def counted_titles(node_names: Iterable[str]) -> str:
    """Lists steps by their titles, such as `alert, charge (3 calls)`."""
    counts = Counter(map(node_title, node_names))
    return ", ".join(title if count == 1 else f"{title} ({count} calls)" for title, count in counts.items())
