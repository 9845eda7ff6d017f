"""Reads from the blocks of a lowered function what its `try` and `with` statements catch.

The handler of a `try` is a chain of blocks. Each tests one clause, and the last one passes the exception on:

    if not _rt_.is_caught(KeyError): return "jump", 7, 1

`with` and `except*` are lowered to one clause for `_rt_.BaseException`, whose first statement shows which of the two it
was.

Stored bundles have no table of the caught classes, so this module recognises the patterns that lowering generates.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping, Sequence

Blocks = Mapping[int, Sequence[ast.stmt]]


def blocks_of(dispatch: Sequence[ast.stmt]) -> dict[int, list[ast.stmt]]:
    """Returns the blocks in the body of a step, by their numbers."""
    blocks = {}
    for statement in dispatch:
        match statement:
            case ast.If(ast.Compare(ops=[ast.Eq()], comparators=[ast.Constant(int(number))])):
                blocks[number] = statement.body
            case ast.If():
                blocks |= blocks_of([*statement.body, *statement.orelse])
    return blocks


def except_handlers(blocks: Blocks) -> Iterator[int]:
    """Yields the numbers of the blocks at which the handlers of exceptions begin."""
    for block in blocks.values():
        for statement in block:
            match statement:
                case ast.AugAssign(value=ast.Tuple([ast.Tuple([ast.Constant("except"), ast.Constant(int(number))])])):
                    yield number


def catchers_of(blocks: Blocks, handler: int) -> list[ast.expr] | None:
    """Returns the classes in the clauses of a handler, or the exit method of a `with`; None for a bare `except`."""
    catchers: list[ast.expr] = []
    while True:
        match blocks[handler]:
            case [ast.Return(ast.Call(ast.Attribute(attr="resumed_action"))), *_]:
                return catchers
            case [
                ast.If(
                    ast.UnaryOp(operand=ast.Call(ast.Attribute(ast.Name("_rt_"), "is_caught"), [classes])),
                    [ast.Return(ast.Tuple([_, ast.Constant(int(handler)), _]))],
                ),
                first_statement,
                *_,
            ]:
                catchers += _catchers_of_clause(blocks, classes, first_statement)
            case _:
                return None


def _catchers_of_clause(blocks: Blocks, classes: ast.expr, first_statement: ast.stmt) -> list[ast.expr]:
    match classes, first_statement:
        case ast.Attribute(ast.Name("_rt_")), ast.Assign([ast.Name(manager)], ast.Constant(False)):
            number = int(manager.strip("_t"))  # the next hidden variable has the exit method
            return [ast.Name(f"_t{number + 1}_", ast.Load())]
        case ast.Attribute(ast.Name("_rt_")), ast.Assign([ast.Name(group)], ast.Call(ast.Attribute(attr="Star"))):
            return list(_matched_by(blocks, group))
    return [classes]


def _matched_by(blocks: Blocks, group: str) -> Iterator[ast.expr]:
    """Yields the classes of the `except*` clauses whose hidden variable is `group`."""
    tests = (statement.test for block in blocks.values() for statement in block if isinstance(statement, ast.If))
    for test in tests:
        match test.operand if isinstance(test, ast.UnaryOp) else test:
            case ast.Call(ast.Attribute(receiver, "match"), [classes]) if group in ast.unparse(receiver):
                yield classes
