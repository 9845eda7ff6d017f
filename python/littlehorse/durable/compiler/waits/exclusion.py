"""Marks the nodes at which no other thread may run (03/E-1009): asyncio switches tasks only at an `await`.

A step that computes is no `await`. It lets other threads run only where they cannot tell it from a slower task, so
that the branches of a large fan-out need not take turns for it.
"""

from __future__ import annotations

from littlehorse.definitions.spec_extensions import EXCLUSIVE
from littlehorse.durable.compiler.graph import Node, Thread
from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.model import wf_spec_pb2

_STARTING = ("start_thread", "start_multiple_threads")
_IMMEDIATE = (*_STARTING, "throw_event", "run_child_wf")


def exclusive(message: wf_spec_pb2.Node) -> wf_spec_pb2.Node:
    """Marks a node, and returns it."""
    message.failure_handlers.add(specific_failure=EXCLUSIVE)
    return message


@hooks.finished
def _mark_nodes(code: Lowering) -> None:
    if len(code.graph.threads) == 1:
        return
    variables = (each for frame in code.facts.frames.values() for each in frame.variables.values() if each.is_shared)
    shares_changes = bool(code.signals) or any(len(each.types) > 1 or not each.is_fixed for each in variables)
    for thread in code.graph.threads:
        steps = {node for node in thread.nodes if node.message.task.task_def_id.name in code.graph.step_tasks}
        marked = steps if shares_changes else _noticeable(thread, steps)
        for node in thread.nodes:
            if node in marked or _kind(node) in _IMMEDIATE:
                exclusive(node.message)


def _kind(node: Node) -> str:
    return str(node.message.WhichOneof("node"))


def _noticeable(thread: Thread, steps: set[Node]) -> set[Node]:
    """Returns the computing steps whose duration could change what a run does, even if threads share no variable.

    The others convert the arguments of a branch that is one task or child run, or follow such a call with nothing in
    between that reaches another thread.
    """
    if thread.is_one_call:
        return set()
    if any(_kind(node) in _STARTING for node in thread.nodes):  # its branches read its variables
        return steps
    calls = {node for node in thread.nodes if _kind(node) in ("task", "wait_for_child_wf")} - steps
    own = calls | steps | {node for node in thread.nodes if _kind(node) == "nop"}
    pending = [
        edge
        for node in thread.nodes
        for edge in node.edges
        if node not in own or any(name not in thread.variables for name, _ in edge.assignments)
    ]
    reached: set[Node] = set()
    while pending:
        sink = pending.pop().sink
        if sink is not None and sink not in calls and sink not in reached:
            reached.add(sink)
            pending += sink.edges
    return steps & reached
