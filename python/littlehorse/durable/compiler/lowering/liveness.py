"""Finds the variables that a function may read after each of its suspensions."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.syntax.names import own_nodes
from littlehorse.durable.compiler.syntax.trees import walk


def _reads(statement: ast.AST) -> set[str]:
    names = set()
    for node in walk(statement):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
            names.add(node.id)
        elif isinstance(node, ast.AugAssign) and isinstance(node.target, ast.Name):
            names.add(node.target.id)
    return names


def successors(statement: ast.AST) -> Iterator[int]:
    """Yields the blocks at which a statement of a block may continue."""
    for node in own_nodes(statement):
        if isinstance(node, ast.Return) and isinstance(node.value, ast.Tuple):
            kind, *operands = (getattr(each, "value", None) for each in node.value.elts)
            if kind != "return":
                yield int(operands[0 if kind == "jump" else 1] or 0)


def _flow(block: list[ast.stmt]) -> tuple[set[str], dict[int | None, set[str]]]:
    """Returns what a block reads before assigning it, and what it has assigned when it continues at each other one.

    None stands for the end of a handler, which continues the action that it has interrupted.
    """
    read, assigned, exits = set[str](), set[str](), dict[int | None, set[str]]()
    for statement in block:
        read |= _reads(statement) - assigned
        match statement:
            case ast.If(ast.UnaryOp(_, ast.Compare(ast.NamedExpr(ast.Name(item))))):  # the head of a `for` statement
                assigned.add(item)
            case ast.If(ast.UnaryOp(ast.Not(), ast.Constant(True)), [ast.Return()], []):  # that of `while True`
                continue
        is_handler_end = isinstance(statement, ast.Return) and isinstance(statement.value, ast.Call)
        for label in (None,) if is_handler_end else successors(statement):
            exits.setdefault(label, set(assigned))
        if isinstance(statement, ast.Return):
            break
        if isinstance(statement, ast.Assign):
            targets = [it for target in statement.targets for it in getattr(target, "elts", [target])]
            assigned |= {it.id for it in targets if isinstance(it, ast.Name)}
    return read, exits


def find_live_variables(function: Blocks) -> None:
    """Sets `live` of all sites."""
    flows = list(map(_flow, function.blocks))
    leaving = {  # a `finally` block continues wherever something has left its `try`
        label
        for number, handlers in function.handlers_of.items()
        if any(kind == "finally" for kind, _ in handlers)
        for label in flows[number][1]
        if label is not None and label not in function.sites
    }
    live = function.live = [set(read) for read, _ in flows]
    size = -1
    while size < (size := sum(map(len, live))):
        for number, (_, exits) in reversed(list(enumerate(flows))):
            for label, assigned in exits.items():
                live[number] |= (
                    set().union(*(live[each] for each in (leaving if label is None else [label]))) - assigned
                )
            live[number].update(*(live[it] for _, it in function.handlers_of.get(number, ()) if it is not None))
    for number, site in function.sites.items():
        site.live = frozenset(live[number] & {*function.locals, *function.temporaries})
