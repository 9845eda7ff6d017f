"""Finds out whether a rescued run has got past the step that the rescue retries.

The row of a run cannot say that. A Python workflow fails at an EXIT node that raises the error of an earlier step again
(03/E-1003), so it leaves the failed node at once, and it may execute a `finally` clause if the step fails again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.fallback.names import is_branch
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import NodeRecord, RunRecord
from littlehorse._server.search.run_index import RunIndex
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, NodeRun, NodeRunId, ThreadRun, WfRunId

# Number of a thread's latest steps among which its rescue is searched. A thread that has executed more has moved on.
STEPS_MAX = 50
# Kinds of nodes at which a run may wait for days. A run that reaches one after an error has dealt with that error.
_LONG_WAITS = ("external_event", "user_task", "sleep", "wait_for_condition")


class RetriedSteps:
    """Reads the steps that the runs of a tenant have executed since their latest rescue."""

    def __init__(self, keys: KeyLayout, index: RunIndex) -> None:
        self._keys, self._tenant, self._index = keys, index.tenant, index

    def record(self, id: WfRunId) -> RunRecord:
        """Returns the record of a run; an empty one if there is none."""
        return RunRecord.FromString(self._read(self._keys.run_key(self._tenant, id.SerializeToString())))

    def is_open(self, id: WfRunId) -> bool:
        """Returns whether a retried step of a run, or of a child run that it waits for, has not succeeded yet."""
        run = self.record(id)
        if run.wf_run.status in (ERROR, EXCEPTION):
            return True  # a child run, whose parent has not failed with it yet
        inline = {(it.node_run.id.thread_run_number, it.node_run.id.position): it.node_run for it in run.nodes}

        def latest_first(thread: ThreadRun) -> Iterator[NodeRun]:
            for position in range(thread.current_node_position, -1, -1)[:STEPS_MAX]:
                node = inline.get((thread.number, position))
                yield node or self._spilled(NodeRunId(wf_run_id=id, thread_run_number=thread.number, position=position))

        def has_open_child(node: NodeRun) -> bool:
            if node.HasField("wait_for_child_wf"):
                return self.is_open(node.wait_for_child_wf.child_wf_run_id)
            awaited = {it.thread_run_number for it in node.wait_for_threads.threads}
            return any(it.number in awaited and it.status == ERROR for it in run.wf_run.thread_runs)

        threads = (it for it in run.wf_run.thread_runs if it.status not in (COMPLETED, ERROR, EXCEPTION))
        steps = ((_since_failure if is_branch(it) else _since_rescue)(latest_first(it)) for it in threads)
        return any(_is_open(it, has_open_child) for it in steps)

    def _spilled(self, id: NodeRunId) -> NodeRun:
        """Returns a NodeRun that has a record of its own; an empty one if there is none."""
        return NodeRecord.FromString(self._read(self._keys.node_key(self._tenant, id.SerializeToString()))).node_run

    def _read(self, key: bytes) -> bytes:
        return next(filter(None, (self._index.message(shard, key) for shard in self._index.shards)), b"")


def _since_rescue(latest_first: Iterable[NodeRun]) -> list[NodeRun]:
    """Returns the steps after the failure that has ended a thread, the retried step first; [] without a failure."""
    steps: list[NodeRun] = []
    for node in latest_first:
        if node.status in (ERROR, EXCEPTION) and node.failures and not node.failures[-1].was_properly_handled:
            return steps[::-1]
        steps.append(node)
    return []


def _since_failure(latest_first: Iterable[NodeRun]) -> list[NodeRun]:
    """Like `_since_rescue`, for a branch of a Python workflow, which enters the node of its failed operation again."""
    steps: list[NodeRun] = []
    for node in latest_first:
        if node.status == ERROR and steps and steps[-1].node_name == node.node_name:
            return steps[::-1]
        steps += [] if node.node_name == ACTIVATION_NODE else [node]
    return []


def _is_open(steps: list[NodeRun], has_open_child: Callable[[NodeRun], bool]) -> bool:
    """Returns whether the first of a thread's steps has not succeeded, and may still make the thread fail."""
    if not steps or any(it.node_name == steps[0].node_name and it.status == COMPLETED for it in steps):
        return False
    retried = steps[0]
    if retried.failures:
        return steps[-1].WhichOneof("node_type") not in _LONG_WAITS
    has_children = retried.HasField("wait_for_child_wf") or retried.HasField("wait_for_threads")
    return has_open_child(retried) if has_children else True
