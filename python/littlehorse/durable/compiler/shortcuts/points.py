"""Defines what all paths of a function share: its variables, and the points at which shortcuts begin and end.

A *path* is one way through the code from a point to the next, and becomes one edge. A *temporary* is a local variable
that lowering has added, and a *hidden variable* is a variable of the WfSpec that the source does not have.
"""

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
    """The names of the variables in the WfSpec, by their Python names."""
    annotations: dict[str, Annotation]
    """The annotations by which a worker reads the variables. Until `is_final`, assignments add missing ones."""
    parameters: Set[str]
    masked: Set[str]
    unbound: Set[str]
    """The variables that may be read before they have a value. The server cannot tell that state from None."""
    captured: Set[str]
    """The variables that inner functions use."""
    computed: Set[str]
    """The constants that a deployment computes. They may be secrets, and differ from those of a worker."""
    errors: Set[str]
    """The variables that `except ... as` binds."""
    is_standalone: bool
    # These three are as in `Expansion`.
    moved: Set[str] = frozenset()
    iterations: Mapping[ast.AST, tuple[Annotation, ...]] = field(default_factory=dict)
    sums: Set[ast.AST] = frozenset()

    aliased: set[Holder] = field(default_factory=set)
    """The variables whose objects may also be reached in another way. `NAME.` stands for the fields of a variable.

    The server has separate copies of such an object, so a shortcut must not change it.
    """
    loops: dict[ast.AST, Loop] = field(default_factory=dict)
    """The `for` loops, by the expressions that they iterate over."""
    is_final: bool = False
    left_to_worker: tuple[str, ...] = ()
    """The variables whose values the server may lack, as when a worker supplies their defaults or validates them."""
    embedded: set[str] = field(default_factory=set)
    """The globals whose values a shortcut may contain."""
    embeds_mutable: bool = False
    """Whether a shortcut may contain a value that a program can change without assigning a global."""

    def annotation_of(self, name: str) -> Annotation:
        """Returns the annotation by which a worker reads a variable."""
        return self.annotations.get(name, UNKNOWN_TYPE)


class Cursor(NamedTuple):
    """The state of a loop on a path: the next number and the stop of a range, or the next index and the list."""

    loop: Loop
    next: Term
    end: Term


class Kept(NamedTuple):
    """Where the server keeps a temporary across an await.

    `name` is a hidden variable or, if `is_copy`, a variable of the function that has the same value.
    """

    name: str
    annotation: Annotation
    is_copy: bool


Slot = Loop | Kept | Value | None
"""How the server keeps a temporary. A `Value` needs no variable, and None means that only a worker has it."""


class Action(NamedTuple):
    """A way to end a block other than an await, as in `machine/frames.py`."""

    kind: Literal["jump", "raise", "return"]
    block: int = 0
    depth: int = 0
    """The number of `try` statements that stay open."""
    operand: Term = NONE
    """The exception or the result."""

    @property
    def shape(self) -> Action:
        """The action without its operand, which is the part that is known at compile time."""
        return self._replace(operand=NONE)


@dataclass(eq=False)
class Point:
    """The start of a block. Shortcuts begin and end only at the points that have a `node`."""

    pc: int
    slots: dict[str, Slot]
    """The temporaries that are in use."""
    node: str = ""
    handlers: Handlers = ()
    result: Callable[[Conversions], Value] | None = None
    """Returns the value of the await on a path, if the server has it."""
    actions: dict[int, set[Action]] = field(default_factory=dict)
    """The shapes of the actions that each running handler may have interrupted, by its index in `handlers`."""
