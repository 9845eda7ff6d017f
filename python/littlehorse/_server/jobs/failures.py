"""Says where a WfRun has failed, and whether it has a cause."""

from __future__ import annotations

from dataclasses import dataclass

from littlehorse._runs.fallback.messages import OF_CHILD, has_pasted_cause
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.fallback.tracebacks import whole_reason_of
from littlehorse._runs.story.outcome import message_of, outcome_of, root_failure
from littlehorse._server.search.run_index import RunWithNodes
from littlehorse._text.run_ids import run_name
from littlehorse.model import LHErrorType, NodeRun, ThreadRun, WfRun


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
    """Returns the step that a rescue would retry, with its failure; for a cancelled run, its last step."""
    outcome, root = outcome_of(wf_run, nodes), root_failure(wf_run, nodes)
    thread = outcome.failed_thread
    last = next((it for it in reversed(nodes) if it.id.thread_run_number == thread and it.failures), None)
    if not outcome.kind or last is None:
        return None
    # A workflow raises the failure of an earlier step again at an exit.
    node = outcome.path[-1].node_name if last.HasField("exit") and outcome.path else last.node_name
    failure = last.failures[-1]
    prefix = OF_CHILD if outcome.child and failure.failure_name == "CHILD_FAILURE" else ""
    text = failure.message if root is None else prefix + root.text
    return FailurePoint(run_name(wf_run.id), thread, node, failure.failure_name, text)


def has_failed_with(cause: str, row: RunWithNodes) -> bool:
    """Returns whether a run has the cause with this id, or an error that `pasted_cause` has turned into this text."""
    wf_run, nodes = row
    root = root_failure(wf_run, nodes)
    if root is not None and cause == root.cause_id:
        return True
    outcome = outcome_of(wf_run, nodes)
    threads = {0, outcome.failed_thread, *(it.thread_run_number for it in outcome.path)}
    failed = [it for it in nodes if it.failures and it.id.thread_run_number in threads]
    texts = {whole_reason_of(it.failures[-1].message) for it in failed}
    labels = {node_title(it.node_name, wf_run.wf_spec_id.name) for it in failed}
    labels |= {it.failures[-1].failure_name for it in failed}
    if root is not None:
        texts |= {root.text, root.cause, message_of(outcome)}
        # The traceback of a parent ends with the name of its child's failure.
        labels |= {root.title, *(LHErrorType.keys() if outcome.child else ())}
    return any(has_pasted_cause(text, labels, cause) for text in texts)


def is_stopped(thread: ThreadRun) -> bool:
    """Returns whether a client has stopped a thread. It may still wait for the end of a task."""
    return any(reason.HasField("manual_halt") for reason in thread.halt_reasons)
