"""Holds the blocks of a function while they are built.

`Blocks` is the base class of the builder. Its subclasses `Expressions` and `Statements` add the rules for lowering.
"""

from __future__ import annotations

import ast
import copy
from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from littlehorse.durable.analysis.names import NamedFunction, declared_names, local_names
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_value
from littlehorse.durable.compiler.syntax.templates import Filling, expression, statements
from littlehorse.durable.format.functions import FrameKind, Handler

Handlers = tuple[Handler, ...]
"""The open `try` statements, as in `Frame.blocks`."""

_NESTED_FIELDS = ("body", "orelse", "handlers", "finalbody", "cases")


class NumberedCallSite(Protocol):
    """The call site of a call that starts an operation."""

    @property
    def number(self) -> int:
        """Its number in the workflow."""

    @property
    def kind(self) -> str | None:
        """The kind of the operation, as in `format/nodes.py`."""


@dataclass(frozen=True)
class LoweringOptions:
    """What lowering must know from earlier passes. The defaults are those of `library/`."""

    refuse: Callable[[str, int], None]
    """Records why a line cannot be deployed."""
    call_sites: Mapping[ast.AST, NumberedCallSite] = field(default_factory=dict)
    """The call sites, by the nodes of their calls."""
    main: ast.AST | None = None
    """The workflow function, whose variables a correction can replace."""
    closures: Set[ast.AST] = frozenset()
    """The coroutine functions inside the workflow function, which a correction reaches too."""
    is_standalone: bool = False
    """Whether shortcuts are to execute the whole workflow function, so that each of its branches must be a block."""
    outer_breaks: Mapping[ast.AST, int] = field(default_factory=dict)
    """The `break` statements that replace the `return` of an inlined helper, with the number of loops to skip."""


@dataclass
class Site:
    """An `await` or `yield` at which a function waits. The next block gets the result as `_v_`.

    `StoredSite` in `format/functions.py` explains `again`, `after`, `replaced` and `live`.
    """

    operand: ast.expr
    statement: ast.stmt
    handlers: Handlers
    temporaries: tuple[str, ...]
    """The first lines of the statements whose hidden variables are in use."""
    is_await: bool
    line: int
    text: str
    """The expression as it was written, by which a migration finds its counterpart."""
    calls: list[int]
    """The call sites of the operations that the operand calls."""
    is_operation: bool
    """Whether the operand itself is such a call."""
    is_correctable: bool = False
    """Whether a correction of what the statement reads must reach the await, or else fail the run."""
    again: int | None = None
    after: int | None = None
    replaced: tuple[str, ...] = ()
    live: frozenset[str] = frozenset()


class OpenLoop(NamedTuple):
    """A lowered loop around the current statement."""

    continue_block: int
    break_block: int
    depth: int
    """The number of the `try` statements around it."""


def _first_line(statement: ast.stmt) -> str:
    head = copy.copy(statement)
    for name in _NESTED_FIELDS:
        if hasattr(head, name):
            setattr(head, name, [])
    return ast.unparse(head).partition("\n")[0]


class Blocks:
    """The blocks of one function. A block ends with a `return` of an action of `machine/frames.py`."""

    def __init__(self, node: NamedFunction, kind: FrameKind, options: LoweringOptions) -> None:
        self.node = node
        self.kind = kind
        self.is_main = node is options.main
        self.locals = local_names(node)
        self.nonlocals = sorted(declared_names(node, ast.Nonlocal))
        self.temporaries: set[str] = set()
        """The hidden variables of the function, such as `_t1_`."""
        self.blocks: list[list[ast.stmt]] = [[]]
        self.handlers_of: dict[int, Handlers] = {0: ()}
        """The `try` statements that are open at some point of each block."""
        self.sites: dict[int, Site] = {}
        """The sites, each by the number of the block that continues after it."""
        self.live: list[set[str]] = []
        """For each block, the variables whose values at its start may still be read."""

        self._options = options
        self._statement: ast.stmt = node
        """The statement of the source that is being lowered."""
        self._current = 0
        """The block that is being built."""
        self._handlers: Handlers = ()
        self._loops: list[OpenLoop] = []
        self._temporaries_in_use: list[str] = []
        """For each hidden variable in use, the first line of the statement that needs it."""

    def _emit(self, template: str, **fillings: Filling) -> None:
        """Appends statements that do not suspend."""
        self.blocks[self._current] += statements(template, self._statement, **fillings)
        known = self.handlers_of.get(self._current, ())
        self.handlers_of[self._current] = (*known, *(handler for handler in self._handlers if handler not in known))

    def _new_block(self) -> int:
        """Adds an empty block, and returns its number."""
        self.blocks.append([])
        return len(self.blocks) - 1

    def _goto(self, block: int, depth: int | None = None) -> str:
        """Returns the text of a jump, which leaves all but `depth` of the open `try` statements."""
        return f"return 'jump', {block}, {len(self._handlers) if depth is None else depth}"

    def _jump(self, block: int, then: int, depth: int | None = None) -> None:
        """Ends the current block with a jump, and goes on to build the block `then`."""
        self._emit(self._goto(block, depth))
        self._current = then

    def _continue_in(self, block: int) -> None:
        """Ends the current block with a jump to `block`, and goes on to build `block`."""
        self._jump(block, then=block)

    def _temporary(self) -> str:
        """Returns a hidden variable, which is cleared after the current statement."""
        self._temporaries_in_use.append("" if self._statement is self.node else _first_line(self._statement))
        name = temporary_name(len(self._temporaries_in_use))
        self.temporaries.add(name)
        return name

    def _keep(self, value: ast.expr) -> ast.expr:
        """Evaluates an expression into a hidden variable now, and returns an expression that reads the variable.

        Literals and global functions need no variable, and are returned unchanged.
        """
        if isinstance(value, ast.Constant) or (is_resolved(value) and callable(static_value(value))):
            return value
        name = self._temporary()
        self._emit("T = V", T=name, V=value)
        return expression(name, self._statement)


def temporary_name(number: int) -> str:
    """Returns the name of a hidden variable. They are numbered from 1, in the order in which they come into use."""
    return f"_t{number}_"
