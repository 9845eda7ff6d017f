"""Derives the outcome of a run that has stored none, from its threads and the failures of its steps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._runs.fallback.names import node_title
from littlehorse._text.run_ids import run_name
from littlehorse.model import ERROR, EXCEPTION, INTERRUPT, NodeRun, ThreadRun, WfRun

_FAILED = (ERROR, EXCEPTION)


def derive_failure(outcome: RunOutcome, run: WfRun, nodes: Sequence[NodeRun]) -> None:
    """Sets the fields of a run that has FAILED, as far as `nodes` has its steps."""
    steps = _FailedSteps(run, nodes)
    path = list(steps.followed(lambda node: steps.failed_handler(node) or steps.failed_child(node)))
    if not path:
        return
    for node in path:
        id = node.id
        outcome.path.add(thread_run_number=id.thread_run_number, position=id.position, node_name=node.node_name)
    # The thread to rescue is the last in the chain of awaited threads that have failed with an ERROR.
    *_, waiting = steps.followed(lambda node: it if (it := steps.failed_child(node)) and it.status == ERROR else None)
    outcome.failed_thread = waiting.id.thread_run_number
    if waiting.wait_for_child_wf.HasField("child_wf_run_id"):
        outcome.child = run_name(waiting.wait_for_child_wf.child_wf_run_id)
    original, failure = outcome.original, path[-1].failures[-1]
    original.run, original.wf_spec = run_name(run.id), run.wf_spec_id.name
    original.step = node_title(path[-1].node_name, original.wf_spec)
    original.name, original.message = failure.failure_name, failure.message


def first_raise(message: str, steps: Iterable[NodeRun]) -> NodeRun | None:
    """Returns the first of these steps with the failure that an exit of a compiled WfSpec raises again."""
    same = (it for it in steps if any(failure.message == message for failure in it.failures))
    return next((it for it in same if not it.HasField("exit")), None)


class _FailedSteps:
    """The steps of a run that have a failure."""

    def __init__(self, run: WfRun, nodes: Iterable[NodeRun]) -> None:
        self._threads = {it.number: it for it in run.thread_runs if it.status in _FAILED}
        failed = (it for it in nodes if it.failures)
        self._nodes = sorted(failed, key=lambda it: (it.id.thread_run_number, -it.id.position))
        self._last = {it.id.thread_run_number: it for it in reversed(self._nodes)}

    def followed(self, next_thread: Callable[[NodeRun], ThreadRun | None]) -> Iterator[NodeRun]:
        """Yields the last failed step of thread 0, then that of each thread to which `next_thread` leads."""
        node = self._last.get(0)
        while node is not None:
            yield node
            # A branch of a compiled WfSpec may keep its failure in a variable, from which its parent raises it.
            earlier = [it for it in self._nodes if it.id.thread_run_number >= node.id.thread_run_number]
            if node.HasField("exit") and (first := first_raise(node.failures[-1].message, earlier)):
                yield (node := first)
            thread = next_thread(node)
            # A thread has a greater number than the one that has started it. This check prevents cycles.
            node = self._last.get(thread.number) if thread and thread.number > node.id.thread_run_number else None

    def failed_handler(self, node: NodeRun) -> ThreadRun | None:
        """Returns the handler of a step's failure, or of an interrupt of its thread, if it has failed itself."""
        number = node.id.thread_run_number
        rescued = self._threads[number].handled_failed_children if number in self._threads else ()
        for thread in reversed(self._threads.values()):
            served = thread.failure_being_handled
            is_of_step = (served.thread_run_number, served.node_run_position) == (number, node.id.position)
            is_interrupt = thread.type == INTERRUPT and thread.parent_thread_id == number
            if thread.number not in rescued and (
                is_interrupt or (thread.HasField("failure_being_handled") and is_of_step)
            ):
                return thread
        return None

    def failed_child(self, node: NodeRun) -> ThreadRun | None:
        """Returns the thread that has failed first, of those that a step has waited for."""
        awaited = {it.thread_run_number for it in node.wait_for_threads.threads}
        if node.HasField("exit") and node.failures[-1].failure_name == "CHILD_FAILURE":
            thread = self._threads.get(node.id.thread_run_number, ThreadRun())
            awaited = set(thread.child_thread_ids) - set(thread.handled_failed_children)
        failed = (it for it in self._threads.values() if it.number in awaited)
        return min(failed, key=lambda it: it.end_time.ToNanoseconds(), default=None)
