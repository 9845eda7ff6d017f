"""Defines what all paths of a function share: its variables, and the points at which shortcuts begin and end."""

from __future__ import annotations

import ast
from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from littlehorse.durable.compiler.lowering.blocks import Handlers
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE
from littlehorse.durable.compiler.shortcuts.conversions import Conversions
from littlehorse.durable.compiler.shortcuts.terms import NONE, Term
from littlehorse.durable.compiler.shortcuts.values import Holder, Loop, Value
from littlehorse.durable.compiler.spec.annotations import Annotation

HIDDEN = "_@"
"""Begins the names of the variables that shortcuts add to the WfSpec."""


@dataclass
class Locals:
    """What all paths know about the variables of the function."""

    stored: dict[str, str]
    """The names in the WfSpec, by those in the function."""
    annotations: dict[str, Annotation]
    """By which a worker reads them. Until they are settled, assignments add what the source does not show."""
    parameters: Set[str]
    masked: Set[str]
    unbound: Set[str]
    """Those that may be read before they have a value, which the server cannot tell from None."""
    captured: Set[str]
    """Those that inner functions use."""
    computed: Set[str]
    """The constants that a deployment computes. They may be secrets, and differ from those of a worker."""
    errors: Set[str]
    """The names in `except` clauses."""
    is_standalone: bool
    # These three are as in `Expansion`.
    moved: Set[str] = frozenset()
    iterations: Mapping[ast.AST, tuple[Annotation, ...]] = field(default_factory=dict)
    sums: Set[ast.AST] = frozenset()

    aliased: set[Holder] = field(default_factory=set)
    """Those whose objects may have another name or holder; with a dot, whose fields may. The server copies these, so
    they must not be changed."""
    loops: dict[ast.AST, Loop] = field(default_factory=dict)
    """By the expressions that they iterate over."""
    is_final: bool = False
    worker_defaults: tuple[str, ...] = ()
    """The parameters whose Variables may lack their values."""
    embedded: set[str] = field(default_factory=set)
    """The globals whose values a shortcut may contain."""
    embeds_mutable: bool = False
    """Whether it may contain a value that a program can change without assigning a global."""

    def annotation_of(self, name: str) -> Annotation:
        """Returns the annotation by which a worker reads a variable."""
        return self.annotations.get(name, UNKNOWN_TYPE)


class Cursor(NamedTuple):
    """The state of a loop."""

    loop: Loop
    next: Term
    end: Term


class Kept(NamedTuple):
    """Where the server has a temporary across an await: in a hidden variable, or in the variable that it copies."""

    name: str
    annotation: Annotation
    is_copy: bool


Slot = Loop | Kept | Value | None
"""How the server has a temporary at a point. A value is a constant, and None stands for one that only a worker has."""


class Action(NamedTuple):
    """What ends a block, as in `machine/frames.py`, apart from an await."""

    kind: Literal["jump", "raise", "return"]
    block: int = 0
    depth: int = 0
    """The number of `try` statements that stay open."""
    operand: Term = NONE
    """The exception or the result."""

    @property
    def shape(self) -> Action:
        """What is known of it at compile time."""
        return self._replace(operand=NONE)


@dataclass(eq=False)
class Point:
    """The start of a block. At those with a `node`, shortcuts begin and end."""

    pc: int
    slots: dict[str, Slot]
    """The temporaries that are in use."""
    node: str = ""
    handlers: Handlers = ()
    result: Callable[[Conversions], Value] | None = None
    """Returns the value of the await on a path, if the server has it."""
    actions: dict[int, set[Action]] = field(default_factory=dict)
    """The shapes of what each running handler may have interrupted, by its depth in `handlers`."""
