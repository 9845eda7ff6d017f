"""Defines the control-flow graph that lowering builds and `emit` writes as a WfSpec."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from littlehorse.durable.compiler.expression import Expr
from littlehorse.durable.compiler.parse.source import Source
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.model import wf_spec_pb2
from littlehorse.model.wf_spec_pb2 import InterruptDef, ThreadVarDef


class Line(NamedTuple):
    """The lines of a statement in a function."""

    source: Source
    first: int
    last: int


@dataclass(eq=False)
class Edge:
    """A transition. Its assignments happen in order, if its condition is the first of its node that holds."""

    origin: Node
    condition: Expr | None = None
    assignments: list[tuple[str, Expr]] = field(default_factory=list)
    sink: Node | None = None


@dataclass(eq=False)
class Node:
    """A node. `message` has its kind and its handlers, `lines` the stack of calls that leads to it, outermost first."""

    name: str
    message: wf_spec_pb2.Node
    lines: tuple[Line, ...]
    label: str = ""
    """The word that people see; empty for a node that the user did not write as a step."""
    edges: list[Edge] = field(default_factory=list)

    def add_edge(self, condition: Expr | None = None) -> Edge:
        """Adds an edge that has no sink yet."""
        self.edges.append(Edge(self, condition))
        return self.edges[-1]


@dataclass(eq=False)
class Thread:
    """A ThreadSpec. Its first node is the entrypoint."""

    name: str
    label: str = ""
    nodes: list[Node] = field(default_factory=list)
    variables: dict[str, ThreadVarDef] = field(default_factory=dict)
    interrupts: list[InterruptDef] = field(default_factory=list)
    is_one_call: bool = False
    """Whether it is a branch that only awaits a task or a child run."""


@dataclass
class Graph:
    """A workflow, with what it needs. Its first thread is the entrypoint."""

    threads: list[Thread] = field(default_factory=list)
    visible: dict[str, tuple[str, Source]] = field(default_factory=dict)
    """The variables that people see: the name in Python and the function, by the stored name."""
    tasks: list[TaskDefinition[..., Any]] = field(default_factory=list)
    step_tasks: set[str] = field(default_factory=set)
    """The TaskDefs of the steps that evaluate expressions."""
    children: list[WorkflowDefinition[..., Any]] = field(default_factory=list)
    definitions: list[Any] = field(default_factory=list)
    """Requests that register events and forms."""
