"""Represents nodes and interrupts of a thread while it is built."""

from __future__ import annotations

import sys
from enum import Enum
from types import FrameType
from typing import Any, cast

from littlehorse._connection.admin.admin_pb2 import SourceNode
from littlehorse._definitions.workflow_source import shown_path
from littlehorse.model.common_wfspec_pb2 import TaskNode
from littlehorse.model.object_id_pb2 import ExternalEventDefId
from littlehorse.model.wf_spec_pb2 import (
    Edge,
    EntrypointNode,
    ExitNode,
    ExternalEventNode,
    FailureHandlerDef,
    InterruptDef,
    Node,
    NopNode,
    RunChildWfNode,
    SleepNode,
    StartMultipleThreadsNode,
    StartThreadNode,
    ThrowEventNode,
    UserTaskNode,
    WaitForChildWfNode,
    WaitForConditionNode,
    WaitForThreadsNode,
)
from littlehorse.workflow.expressions import to_json

NodeType = (
    TaskNode
    | EntrypointNode
    | ExitNode
    | ExternalEventNode
    | SleepNode
    | StartThreadNode
    | WaitForThreadsNode
    | NopNode
    | UserTaskNode
    | StartMultipleThreadsNode
    | ThrowEventNode
    | RunChildWfNode
    | WaitForChildWfNode
    | WaitForConditionNode
)


class NodeCase(Enum):
    """The kind of a node. The lower-case name is the corresponding field of `Node`."""

    ENTRYPOINT = "ENTRYPOINT"
    EXIT = "EXIT"
    TASK = "TASK"
    EXTERNAL_EVENT = "EXTERNAL_EVENT"
    START_THREAD = "START_THREAD"
    WAIT_FOR_THREADS = "WAIT_FOR_THREADS"
    NOP = "NOP"
    SLEEP = "SLEEP"
    USER_TASK = "USER_TASK"
    START_MULTIPLE_THREADS = "START_MULTIPLE_THREADS"
    THROW_EVENT = "THROW_EVENT"
    RUN_CHILD_WF = "RUN_CHILD_WF"
    WAIT_FOR_CHILD_WF = "WAIT_FOR_CHILD_WF"
    WAIT_FOR_CONDITION = "WAIT_FOR_CONDITION"

    @classmethod
    def from_node(cls, node: NodeType) -> NodeCase:
        """Returns the kind of a node message; raises TypeError for other objects."""
        case = _CASE_OF_MESSAGE.get(type(node))
        if case is None:
            raise TypeError("Unrecognized node type")
        return case


_CASE_OF_MESSAGE = {type(getattr(Node(), case.value.lower())): case for case in NodeCase}


def _place_in_program() -> tuple[str, int] | None:
    """Returns the file and the line from which a thread's function has called this package; None if it has not."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and str(frame.f_globals.get("__name__")).startswith("littlehorse."):
        frame = None if frame.f_code.co_qualname == "WorkflowThread.__init__" else frame.f_back
    return frame and (frame.f_code.co_filename, frame.f_lineno)


class WorkflowNode:
    """A node of a thread with its current edges and failure handlers."""

    def __init__(self, name: str, node_case: NodeCase, sub_node: NodeType, title: str = "nop") -> None:
        self.name = name
        self.title = title
        self.place = _place_in_program()
        self.node_case = node_case
        self.sub_node = sub_node
        self.outgoing_edges: list[Edge] = []
        self.failure_handlers: list[FailureHandlerDef] = []

    def __str__(self) -> str:
        return to_json(self.compile())

    def edge_to(self, sink_node_name: str) -> Edge:
        """Returns the first edge to that node; raises ValueError if there is none."""
        for edge in self.outgoing_edges:
            if edge.sink_node_name == sink_node_name:
                return edge
        raise ValueError(f"No edge from {self.name} to {sink_node_name}")

    def compile(self) -> Node:
        """Converts the node to a message of the contract."""
        sub_node: dict[str, Any] = {self.node_case.value.lower(): self.sub_node}
        return Node(outgoing_edges=self.outgoing_edges, failure_handlers=self.failure_handlers, **sub_node)

    def information(self) -> SourceNode:
        """Returns what people see of the node (03/E-1470). A NOP node that no line has added is internal."""
        file, line = self.place or ("", 0)
        is_hidden = self.node_case is NodeCase.NOP and not line
        return SourceNode(
            label=self.title, role=SourceNode.OPERATION, is_hidden=is_hidden, file=file and shown_path(file), line=line
        )

    def user_task(self) -> UserTaskNode:
        """Returns the message of a USER_TASK node."""
        return cast(UserTaskNode, self.sub_node)


class WorkflowInterruption:
    """An external event that halts a thread while another thread handles it."""

    def __init__(self, name: str, thread_name: str) -> None:
        self.name = name
        self.thread_name = thread_name

    def __str__(self) -> str:
        return to_json(self.compile())

    def compile(self) -> InterruptDef:
        """Converts the interrupt to a message of the contract."""
        return InterruptDef(
            external_event_def_id=ExternalEventDefId(name=self.name), handler_spec_name=self.thread_name
        )
