"""Holds the blocks of a function while they are built."""

from __future__ import annotations

import ast
import copy
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from littlehorse.durable.compiler.syntax.names import local_names, own_nodes
from littlehorse.durable.compiler.syntax.templates import expression, statements

Handlers = tuple[tuple[str, int | None], ...]


@dataclass
class Site:
    """A place at which a function is suspended. Its block begins with the result in `_v_`."""

    operand: ast.expr
    statement: ast.stmt
    handlers: Handlers
    """The open `try` statements, as in `Frame.blocks`."""
    temporaries: tuple[str, ...]
    """The first lines of the statements whose hidden variables are in use."""
    is_await: bool
    line: int
    text: str
    """The expression as it was written, by which a migration finds its counterpart."""
    calls: list[int]
    """The places of the operations that the operand calls."""
    is_operation: bool
    again: int | None = None
    """The block that evaluates the statement again, if that has no effect."""
    is_correctable: bool = False
    """Whether a correction of what the statement reads must reach the await, or else fail the run."""
    after: int | None = None
    """The block after the statement, if that only assigns the result or ignores it."""
    replaced: tuple[str, ...] = ()
    """The variables that such a statement assigns without reading them."""
    live: frozenset[str] = frozenset()
    """The variables that may be read later."""


def _head(statement: Any) -> str:
    """Returns the first line of a statement."""
    head = copy.copy(statement)
    vars(head).update(
        (name, []) for name in ("body", "orelse", "handlers", "finalbody", "cases") if hasattr(head, name)
    )
    return ast.unparse(head).partition("\n")[0]


class Blocks:
    """The blocks of one function. A block ends with a `return` of an action of `machine/frames.py`."""

    def __init__(self, node: Any, refuse: Callable[[str, Any], None], is_main: bool) -> None:
        self.node, self.refuse, self.is_main = node, refuse, is_main
        self.locals = local_names(node)
        self.generators = {vars(it)["name"] for it in own_nodes(*node.body) if getattr(it, "kind_", "") == "Generator"}
        """The names of its inner generator functions."""
        self.blocks: list[list[ast.stmt]] = [[]]
        self.handlers_of: dict[int, Handlers] = {0: ()}
        """The `try` statements that are open at some point of each block."""
        self.sites: dict[int, Site] = {}
        """By the block that follows."""
        self.live: list[set[str]] = []
        """The variables that may be read from the start of each block on."""
        self.temporaries: set[str] = set()
        self.at: Any = node
        self.current = 0
        self.open: Handlers = ()
        self.loops: list[tuple[int, int, int]] = []
        """The blocks for `continue` and `break`, and the number of open `try` statements."""
        self.in_use: list[str] = []

    def emit(self, template: str, **parts: Any) -> None:
        """Appends statements that do not suspend."""
        self.blocks[self.current] += statements(template, self.at, **parts)
        self.handlers_of[self.current] = (
            *self.handlers_of.get(self.current, ()),
            *(it for it in self.open if it not in self.handlers_of.get(self.current, ())),
        )

    def labels(self, count: int) -> range:
        """Adds empty blocks."""
        self.blocks += [[] for _ in range(count)]
        return range(len(self.blocks) - count, len(self.blocks))

    def goto(self, label: int, depth: int | None = None) -> str:
        """Returns the text of a jump, which leaves all but `depth` of the open `try` statements."""
        return f"return 'jump', {label}, {len(self.open) if depth is None else depth}"

    def jump(self, label: int, then: int, depth: int | None = None) -> None:
        """Ends the current block with a jump, and continues to build another one."""
        self.emit(self.goto(label, depth))
        self.current = then

    def temporary(self) -> str:
        """Returns a hidden variable, which is cleared after the current statement."""
        self.in_use.append(_head(self.at) if self.at is not self.node else "")
        self.temporaries.add(name := f"_t{len(self.in_use)}_")
        return name

    def keep(self, value: ast.expr) -> Any:
        """Evaluates an expression now, and returns one for its value."""
        if isinstance(value, ast.Constant) or (hasattr(value, "static_") and callable(vars(value)["static_"])):
            return value
        self.emit("T = V", T=(name := self.temporary()), V=value)
        return expression(name, self.at)
