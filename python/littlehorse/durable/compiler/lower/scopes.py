"""Defines variables, and the frames that hold them: one for the workflow, each inlined call and each comprehension."""

from __future__ import annotations

import ast
from dataclasses import dataclass, field

from littlehorse.durable.compiler.lower.value import Value
from littlehorse.durable.compiler.parse.names import is_assigned_once, names_assigned_in_expressions
from littlehorse.durable.compiler.parse.source import Source
from littlehorse.durable.values.types import Type

Position = tuple[int, int, int | None, int | None]


def position_of(node: ast.AST) -> Position:
    """Returns what identifies a node in its file, also if the node is created again in each pass."""
    assert isinstance(node, (ast.expr, ast.stmt, ast.arg, ast.pattern, ast.excepthandler))
    return node.lineno, node.col_offset, node.end_lineno, node.end_col_offset


UNBOUND: Position = (0, 0, 0, 0)
"""Stands for the assignment of a variable that has no value."""


@dataclass(eq=False)
class Variable:
    """A local name of Python. `stored` is its name in the WfSpec."""

    name: str
    stored: str
    frame: Frame
    types: dict[Position, Type] = field(default_factory=dict)
    """For each assignment, the type in whose form it stores its value."""
    is_shared: bool = False
    """Whether several threads use it, so that a read may see any of its assignments."""
    has_flag: bool = False
    """Whether it may be read without a value, so that the variable `flag` records whether it has one."""

    @property
    def is_steady(self) -> bool:
        """Whether it keeps its object while an expression is evaluated."""
        return self.name not in names_assigned_in_expressions(self.frame.tree)

    @property
    def is_fixed(self) -> bool:
        """Whether it keeps its first object until its frame ends, whatever other threads do."""
        return is_assigned_once(self.frame.tree, self.name)

    @property
    def flag(self) -> str:
        """The name of the variable that is true while this one has a value."""
        return f"_{self.stored}-is-set"


@dataclass(eq=False)
class Frame:
    """The local names of a function or a comprehension. Frames and their variables last through all passes."""

    source: Source
    tree: ast.AST
    names: frozenset[str]
    thread: str
    prefix: str
    """The start of the stored names of its variables."""
    parent: Frame | None = None
    """The frame of the enclosing function."""
    caller: Frame | None = None
    variables: dict[str, Variable] = field(default_factory=dict)
    bindings: dict[str, Variable | Value] = field(default_factory=dict)
    """Names that stand for a variable of the caller, or for a constant, in the call that is being lowered."""

    def variable(self, name: str) -> Variable:
        """Returns the variable of one of `names`."""
        if name not in self.variables:
            self.variables[name] = Variable(name, self.prefix + name, self)
        return self.variables[name]

    def find(self, name: str) -> Variable | Value | None:
        """Returns what a name means here; None if it is global."""
        if name in self.names:
            return self.bindings.get(name) or self.variable(name)
        return None if self.parent is None else self.parent.find(name)

    def is_inside(self, other: Frame) -> bool:
        """Returns whether this frame ends no later than the other one."""
        return self is other or (self.caller is not None and self.caller.is_inside(other))
