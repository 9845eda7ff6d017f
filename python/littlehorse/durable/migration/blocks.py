"""Reads the control flow graph of a lowered function from its stored tree: its numbered blocks and their successors."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator

_HANDLERS = ("except", "finally")
_SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)


def nodes_in_scope(nodes: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Yields nodes and their descendants, without the parts of inner functions and classes."""
    for node in nodes:
        yield node
        if not isinstance(node, _SCOPES):
            yield from nodes_in_scope(ast.iter_child_nodes(node))


class Blocks:
    """The blocks of a step. `statements` has their bodies by their numbers."""

    def __init__(self, step: ast.FunctionDef) -> None:
        self.statements: dict[int, list[ast.stmt]] = {}
        self._successors: dict[int, set[int]] = {}
        self._handlers: dict[int, set[int]] = {}
        for node in nodes_in_scope(step.body):
            match node:
                case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"), [ast.Eq()], [ast.Constant(int(block))])):
                    self._add(block, node.body)

    def _add(self, block: int, body: list[ast.stmt]) -> None:
        self.statements[block] = body
        self._successors[block] = set()
        self._handlers[block] = set()
        for node in nodes_in_scope(body):
            match node:
                case ast.Tuple([ast.Constant(kind), ast.Constant(int(target))]) if kind in _HANDLERS:
                    self._handlers[block].add(target)
                case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(target)), _])):
                    self._successors[block].add(target)
                case ast.Return(ast.Tuple([ast.Constant(), _, ast.Constant(int(target))])):  # an await or a yield
                    self._successors[block].add(target)

    def _reached(self, start: int, unfinished: int | None = None) -> set[int]:
        """Returns the blocks that may follow `start`, if the block `unfinished` is left only by an exception."""
        reached = set[int]()
        pending = [start]
        while pending:
            block = pending.pop()
            following = self._handlers[block] | (set() if block == unfinished else self._successors[block])
            pending += following - reached
            reached |= following
        return reached

    def starting_with(self, block: int) -> set[int]:
        """Returns a block and those that may follow it, apart from the handlers that are already open there."""
        return {block} | self._reached(block)

    def always_precedes(self, first: int, second: int) -> bool:
        """Returns whether every path to the block `second` executes the block `first` to its end."""
        return second in self._reached(0) and second not in self._reached(0, unfinished=first)

    def may_precede(self, block: int) -> list[int]:
        """Returns the blocks that a call may have executed before it reaches `block`."""
        # An exception may leave any block of a `try` statement, but only the first one names the handler.
        handlers = {handler for handlers in self._handlers.values() for handler in handlers}
        if any(handler == block or block in self._reached(handler) for handler in handlers):
            return list(self.statements)
        return [earlier for earlier in self.statements if block in self._reached(earlier)]
