"""Makes a debugger stop once at a line with an `await`, although that line is spread over up to three blocks.

    if _f_.pc == 0: return "jump", 1, 0                 # moved
    if _f_.pc == 1: return "await", charge(order), 2
    if _f_.pc == 2: pass; receipt = _v_                 # moved

The statements that only lead to the await, or store its result, move to the line of the function. A debugger then sees
the line of the await only once. None of these statements can raise, so tracebacks stay as they are.
"""

from __future__ import annotations

import ast

from littlehorse.durable.format.functions import STEP_NAME

_Blocks = dict[object, ast.If]


def stop_once_per_line(tree: ast.AST) -> None:
    """Changes the lines in the lowered functions of a tree."""
    for step in ast.walk(tree):
        if isinstance(step, ast.FunctionDef) and step.name == STEP_NAME:
            blocks = _blocks_in(step.body)
            for statement, line in _repetitions(blocks):
                for node in ast.walk(statement):
                    if hasattr(node, "lineno"):
                        vars(node).update(lineno=line, end_lineno=line)


def _blocks_in(statements: list[ast.stmt]) -> _Blocks:
    """Returns the blocks of a step function by their numbers."""
    blocks: _Blocks = {}
    for statement in statements:
        match statement:
            case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"), [ast.Eq()], [ast.Constant(number)])):
                blocks[number] = statement
            case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"))):
                blocks |= _blocks_in(statement.body + statement.orelse)
    return blocks


def _repetitions(blocks: _Blocks) -> list[tuple[ast.stmt, int]]:
    """Returns the statements to move, each with the line of its function."""
    found: list[tuple[ast.stmt, int]] = []
    for block in blocks.values():
        for statement in block.body:
            match statement:
                case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(target), _])) if target in blocks:
                    if blocks[target].body[0].lineno == statement.lineno:
                        found.append((statement, block.lineno))
                case ast.Return(ast.Tuple([ast.Constant("await"), _, ast.Constant(target)])) if target in blocks:
                    resumed = blocks[target].body
                    same_line = (later for later in resumed if later.lineno == resumed[0].lineno)
                    found += [(later, block.lineno) for later in same_line if _only_passes_result(later)]
    return found


def _only_passes_result(statement: ast.stmt) -> bool:
    match statement:
        case ast.Pass() | ast.Expr(ast.Name("_v_")) | ast.Assign([ast.Name()], ast.Name("_v_")):
            return True
        case ast.Expr(ast.Call(ast.Attribute(ast.Name("_f_"), "pin"))):
            return True
        case ast.Return(ast.Tuple([ast.Constant("jump"), *_])):
            return True
    return False
