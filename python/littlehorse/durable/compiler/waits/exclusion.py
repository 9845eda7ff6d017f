"""Marks the nodes at which no other thread may run (03/E-1009): asyncio switches tasks only at an `await`."""

from __future__ import annotations

from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.model import wf_spec_pb2
from littlehorse.spec_extensions import EXCLUSIVE

_IMMEDIATE = ("start_thread", "start_multiple_threads", "throw_event", "run_child_wf")


def exclusive(message: wf_spec_pb2.Node) -> wf_spec_pb2.Node:
    """Marks a node, and returns it."""
    message.failure_handlers.add(specific_failure=EXCLUSIVE)
    return message


@hooks.finished
def _mark_nodes(code: Lowering) -> None:
    """Marks the nodes that are no `await`. Steps that compute stay concurrent unless threads share what changes."""
    if len(code.graph.threads) == 1:
        return
    variables = (each for frame in code.facts.frames.values() for each in frame.variables.values() if each.is_shared)
    shares_changes = bool(code.signals) or any(len(each.types) > 1 or not each.is_fixed for each in variables)
    for node in (each for thread in code.graph.threads for each in thread.nodes):
        computes = node.message.task.task_def_id.name in code.graph.step_tasks
        if node.message.WhichOneof("node") in _IMMEDIATE or (computes and shares_changes):
            exclusive(node.message)
