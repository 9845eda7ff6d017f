"""Finds the variables that a function may read after each of its suspensions."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.names import own_nodes


def _reads(node: ast.AST) -> set[str]:
    names = {it.id for it in ast.walk(node) if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Load)}
    return names | {
        it.target.id for it in ast.walk(node) if isinstance(it, ast.AugAssign) and isinstance(it.target, ast.Name)
    }


def successors(statement: ast.AST) -> Iterator[int]:
    """Yields the blocks at which a statement of a block may continue."""
    for node in own_nodes(statement):
        if isinstance(node, ast.Return) and isinstance(node.value, ast.Tuple):
            kind, *operands = (getattr(each, "value", None) for each in node.value.elts)
            if kind != "return":
                yield int(operands[0 if kind == "jump" else 1] or 0)


def _live_before(statement: ast.AST, after: set[str], live: list[set[str]]) -> set[str]:
    jumps = {name for block in successors(statement) for name in live[block]}
    if isinstance(statement, ast.Assign):
        targets = [it for target in statement.targets for it in getattr(target, "elts", [target])]
        return after - {it.id for it in targets if isinstance(it, ast.Name)} | _reads(statement)
    return (set() if isinstance(statement, ast.Return) else after) | _reads(statement) | jumps


def find_live_variables(function: Blocks) -> None:
    """Sets `live` of all sites."""
    live: list[set[str]] = [set() for _ in function.blocks]
    # A `finally` block continues wherever something has left its `try`.
    leaving = {
        block
        for number, body in enumerate(function.blocks)
        for it in body
        for block in successors(it)
        if any(kind == "finally" for kind, _ in function.handlers_of.get(number, ()))
    }
    is_changed = True
    while is_changed:
        is_changed = False
        for number, block in reversed(list(enumerate(function.blocks))):
            handlers = [label for _, label in function.handlers_of.get(number, ()) if label is not None]
            names: set[str] = set()
            for statement in reversed(block):
                names = _live_before(statement, names, live)
                if isinstance(statement, ast.Return) and isinstance(statement.value, ast.Call):
                    names = names.union(*(live[each] for each in leaving))
            names = names.union(*(live[label] for label in handlers))
            is_changed |= names != live[number]
            live[number] = names
    for number, site in function.sites.items():
        site.live = frozenset(live[number] & {*function.locals, *function.temporaries})
