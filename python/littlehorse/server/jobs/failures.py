"""Finds where and why a WfRun has failed, and which thread has to be rescued."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from littlehorse.model import ERROR, EXCEPTION, LHErrorType, NodeRun, ThreadRun, WfRun, WfRunId
from littlehorse.runs.story import RunData, describe_run
from littlehorse.runs.story.error_causes import has_pasted_cause, node_title
from littlehorse.runs.story.resumable.step_context import context_of
from littlehorse.runs.story.root_failure import root_failure
from littlehorse.runs.story.tracebacks import reason_of, whole_reason_of
from littlehorse.text.run_ids import run_name

# A WfRun and the NodeRuns of its row. The last one of each thread is its current one.
RunWithNodes = tuple[WfRun, list[NodeRun]]
# Limit for failures that originate in child runs of child runs.
DEPTH_MAX = 10
# Number of characters of an error by which it is recognised in the failure of a parent, which may have cut it.
_QUOTE_LENGTH = 500


@dataclass(slots=True)
class FailurePoint:
    """Where a run failed: its ids joined with `_`, its ThreadRun, the node, the name of the failure and its error."""

    run: str
    thread: int
    node: str
    failure: str
    text: str = ""

    @property
    def cause(self) -> tuple[str, str]:
        """Node and failure, which are equal for runs that failed for the same reason."""
        return self.node, self.failure

    @property
    def describe(self) -> str:
        """Description for people."""
        return f"{self.text or self.failure} at {node_title(self.node)}"


def failure_of(wf_run: WfRun, nodes: list[NodeRun]) -> FailurePoint | None:
    """Returns where a run failed: the original failure, not that of the parent threads that waited for it
    (03/E-735)."""
    if wf_run.status not in (ERROR, EXCEPTION):
        return None
    by_thread = {node.id.thread_run_number: node for node in nodes}
    number = 0
    while True:
        node = by_thread.get(number)
        if node is None or not node.failures:
            return None
        failed = [
            thread.number
            for thread in wf_run.thread_runs
            if thread.HasField("parent_thread_id") and thread.parent_thread_id == number and thread.status == ERROR
        ]
        last = node.failures[-1]
        # An EXIT node that raises a failure again may have children whose errors were handled (03/E-1003).
        is_own = node.HasField("exit") and last.failure_name != "CHILD_FAILURE"
        if node.WhichOneof("node_type") not in ("wait_for_threads", "exit") or not failed or is_own:
            name = context_of(node).origin.node_name or node.node_name
            return FailurePoint(run_name(wf_run.id), number, name, last.failure_name, reason_of(last.message))
        number = failed[0]


def failed_step(wf_run: WfRun, nodes: list[NodeRun]) -> str:
    """Returns the step that lists show for a failed run. A Python workflow may have raised its failure again later."""
    root = root_failure(describe_run(RunData(wf_run, nodes=nodes)))
    return "" if root is None else root.title


def has_failed_with(cause: str, failure: FailurePoint, row: RunWithNodes) -> bool:
    """Returns whether a run has a cause. That of a failed handler, which lists show, counts too."""
    wf_run, nodes = row
    failures = [it for node in nodes for it in node.failures]
    names = (name for it in nodes if it.failures for name in (it.node_name, context_of(it).origin.node_name) if name)
    labels = {node_title(name, wf_run.wf_spec_id.name) for name in names} | {it.failure_name for it in failures}
    if failure.failure == "CHILD_FAILURE":
        # The traceback ends with the name of the child's failure, which its parent does not know.
        labels.update(LHErrorType.keys())

    def matches(reason: str) -> bool:
        wholes = (whole_reason_of(it.message) for it in failures if reason_of(it.message) == reason)
        return any(has_pasted_cause(text, labels, cause) for text in {reason, *wholes})

    if matches(failure.text):
        return True
    root = root_failure(describe_run(RunData(wf_run, nodes=nodes)))
    return root is not None and matches(root.text)


def rescue_target(
    failure: FailurePoint,
    row: RunWithNodes,
    find: Callable[[WfRunId], RunWithNodes | None],
    children: Callable[[WfRunId], Iterable[WfRunId]],
) -> tuple[WfRunId, int]:
    """Returns the run and thread to rescue: those of a child run if it failed there. Its parent is rescued with it
    (03/E-736).

    `find` returns other runs of the tree, and `children` the child runs of one.
    """
    thread = failure.thread
    for _ in range(DEPTH_MAX):
        node = next((node for node in row[1][::-1] if node.id.thread_run_number == thread and node.failures), None)
        if node is None:
            break
        origin = context_of(node).origin
        place = (origin.thread_run_number, origin.position, origin.node_name)
        node = next((it for it in row[1] if (it.id.thread_run_number, it.id.position, it.node_name) == place), node)
        if node.HasField("exit") and node.failures[-1].failure_name == "CHILD_FAILURE":
            inner = _raised_again(node, filter(None, map(find, children(row[0].id))))
        else:
            child = _child_of(node)
            inner = None if child is None else find(child)
        its_failure = None if inner is None or inner[0].status != ERROR else failure_of(*inner)
        if inner is None or its_failure is None:
            break
        row, thread = inner, its_failure.thread
    return row[0].id, thread


def is_stopped(thread: ThreadRun) -> bool:
    """Returns whether a client has stopped a thread. It may still wait for the end of a task."""
    return any(reason.HasField("manual_halt") for reason in thread.halt_reasons)


def _raised_again(exit: NodeRun, children: Iterable[RunWithNodes]) -> RunWithNodes | None:
    """Returns the child run whose error an EXIT node raises again (03/E-1003).

    Of the children that its thread has started, it is the latest one whose error the failure quotes.
    """
    found: dict[int, RunWithNodes] = {}
    for child, nodes in children:
        start = child.parent_trigger.triggering_node_run
        is_own = start.position > 0 and start.thread_run_number == exit.id.thread_run_number
        errors = (node.failures[-1].message for node in nodes if node.id.thread_run_number == 0 and node.failures)
        is_quoted = any(error[:_QUOTE_LENGTH] in exit.failures[-1].message for error in errors)
        if child.status == ERROR and is_own and is_quoted:
            found[start.position] = child, nodes
    return found[max(found)] if found else None


def _child_of(node: NodeRun) -> WfRunId | None:
    waits = node.wait_for_child_wf
    return waits.child_wf_run_id if waits.HasField("child_wf_run_id") else None
