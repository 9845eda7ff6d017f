"""Represents a generated program as a tree of typed pieces of text, and lists the smaller trees for shrinking."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

BLOCK, STATEMENT, CLAUSE, MODULE = "block", "statement", "clause", "module"
NUMBER = "NUMBER"
"""Part of the name of each function, which is replaced so that many programs fit in one module."""


@dataclass(frozen=True)
class Node:
    """A piece of a program."""

    kind: str
    """The type of an expression, BLOCK, STATEMENT, MODULE, or CLAUSE for a part that may be left out."""
    parts: tuple[str | Node, ...]

    def __str__(self) -> str:
        if self.kind == BLOCK:
            return "\n" + textwrap.indent("\n".join(map(str, self.parts)) or "pass", "    ")
        return "".join(map(str, self.parts))

    def descendants(self) -> Iterator[Node]:
        """Yields all nodes below this one."""
        for part in self.parts:
            if isinstance(part, Node):
                yield part
                yield from part.descendants()


def statement(*parts: str | Node) -> Node:
    return Node(STATEMENT, parts)


def block(*statements: Node) -> Node:
    return Node(BLOCK, statements)


def clause(*parts: str | Node) -> Node:
    return Node(CLAUSE, parts)


def reductions(node: Node, simplest: Mapping[str, str]) -> Iterator[Node]:
    """Yields the trees that differ from this one by one simplification. Not all of them are valid programs.

    Args:
        node: The tree.
        simplest: The simplest expression of each type.
    """
    if node.kind in simplest:
        yield Node(node.kind, (simplest[node.kind],))
        yield from (inner for inner in node.descendants() if inner.kind == node.kind)
    for index, part in enumerate(node.parts):
        if isinstance(part, str):
            continue
        before, after = node.parts[:index], node.parts[index + 1 :]
        if part.kind in (STATEMENT, CLAUSE):
            yield Node(node.kind, before + after)
        if part.kind == STATEMENT:
            for inner in part.descendants():
                if inner.kind == BLOCK:
                    yield Node(node.kind, before + inner.parts + after)
        for smaller in reductions(part, simplest):
            yield Node(node.kind, (*before, smaller, *after))
