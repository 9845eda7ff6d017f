"""Finds the variables that a function may read after each of its suspensions.

    digest = hashlib.sha256(data)
    await store(digest.hexdigest())     # `digest` has no stored form, which is no error, because it is dead here

A migration also needs to know this: a new version may read a variable that the run has never assigned. It is the usual
backward data-flow analysis: a variable is live in a block if the block reads it, or if it is live in a successor and
the block does not assign it first.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import NamedTuple

from littlehorse.durable.analysis.names import own_nodes
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.lowering.blocks import Blocks


class _Effects(NamedTuple):
    """What one block does with variables."""

    reads: set[str]
    """The variables that the block reads before it assigns them."""
    exits: dict[int | None, set[str]]
    """For each block at which this block may continue, the variables that it has assigned by then.

    The key None stands for the end of a handler, which continues the action that the handler has interrupted.
    """


def successors(statement: ast.AST) -> Iterator[int]:
    """Yields the blocks at which a statement of a block may continue."""
    for node in own_nodes(statement):
        match node:
            case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(block)), _])):
                yield block
            case ast.Return(ast.Tuple([ast.Constant(), _, ast.Constant(int(block))])):  # a suspension
                yield block


def _reads(statement: ast.AST) -> set[str]:
    names = set()
    for node in walk(statement):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
            names.add(node.id)
        elif isinstance(node, ast.AugAssign) and isinstance(node.target, ast.Name):
            names.add(node.target.id)
    return names


def _assigned(statement: ast.Assign) -> Iterator[str]:
    for target in statement.targets:
        parts = target.elts if isinstance(target, (ast.Tuple, ast.List)) else [target]
        yield from (part.id for part in parts if isinstance(part, ast.Name))


def _effects(block: list[ast.stmt]) -> _Effects:
    effects = _Effects(set(), {})
    assigned: set[str] = set()
    for statement in block:
        effects.reads.update(_reads(statement) - assigned)
        match statement:
            case ast.If(ast.UnaryOp(_, ast.Compare(ast.NamedExpr(ast.Name(item))))):  # the head of a `for` statement
                assigned.add(item)
            case ast.If(ast.UnaryOp(ast.Not(), ast.Constant(True)), [ast.Return()], []):  # the head of `while True`
                continue
            case ast.Return(ast.Call()):  # the end of a handler
                effects.exits.setdefault(None, set(assigned))
        for successor in successors(statement):
            effects.exits.setdefault(successor, set(assigned))
        if isinstance(statement, ast.Return):
            break
        if isinstance(statement, ast.Assign):
            assigned.update(_assigned(statement))
    return effects


def _after_finally(function: Blocks, effects: list[_Effects]) -> set[int]:
    """Returns the blocks at which a `finally` block may continue: the targets of all jumps inside such a `try`."""
    blocks: set[int] = set()
    for number, handlers in function.handlers_of.items():
        if any(kind == "finally" for kind, _ in handlers):
            blocks.update(block for block in effects[number].exits if block is not None)
    return blocks - function.sites.keys()


def find_live_variables(function: Blocks) -> None:
    """Sets `live` of a function and of its sites."""
    effects = list(map(_effects, function.blocks))
    after_finally = _after_finally(function, effects)
    live = [set(block.reads) for block in effects]
    has_grown = True
    while has_grown:
        has_grown = False
        for number in reversed(range(len(effects))):
            count = len(live[number])
            for successor, assigned in effects[number].exits.items():
                for block in after_finally if successor is None else [successor]:
                    live[number] |= live[block] - assigned
            for _, handler in function.handlers_of.get(number, ()):  # any statement may raise
                if handler is not None:
                    live[number] |= live[handler]
            has_grown |= len(live[number]) > count
    function.live = live
    own_variables = {*function.locals, *function.temporaries}
    for number, site in function.sites.items():
        site.live = frozenset(live[number] & own_variables)
