"""Builds the node of a user task, for the WfSpec and for the arguments that an activation gives it."""

from __future__ import annotations

from collections.abc import Mapping

from littlehorse.durable.values.assignments import literal
from littlehorse.model import UTActionTrigger, VariableAssignment, VariableValue
from littlehorse.model.wf_spec_pb2 import Node


def user_task_node(texts: Mapping[str, VariableAssignment], delay: object) -> Node:
    """Returns the node for the options of `ask`: its texts as assignments, and `reassign_after`. Raises ValueError."""
    group = texts.get("group")
    successor = texts.get("reassign_to")
    node = Node(user_task={"user_id": texts.get("user"), "user_group": group, "notes": texts.get("notes")})
    if delay is None and successor is None:
        return node
    if not isinstance(delay, int) or (successor is None and group is None):
        raise ValueError("reassign_after is a number of seconds, and needs a new owner: pass reassign_to, or a group")
    hook = UTActionTrigger.UTHook.ON_TASK_ASSIGNED if successor is None else UTActionTrigger.UTHook.ON_ARRIVAL
    owner = {"user_id": successor, "user_group": group}
    node.user_task.actions.add(delay_seconds=literal(VariableValue(int=delay)), hook=hook, reassign=owner)
    return node
