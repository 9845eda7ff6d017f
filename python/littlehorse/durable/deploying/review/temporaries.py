"""Puts the values that lowering keeps in hidden variables back into the statements that use them.

    _t1_ = fee()
    _v_ = await charge()            total = fee() + await charge()
    total = _t1_ + _v_

No rule drops an expression that could have an effect. If no rule applies, the hidden variable stays visible.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import partial

from littlehorse.durable.analysis.names import Comprehension, Definition, own_nodes
from littlehorse.durable.analysis.trees import replace_children
from littlehorse.durable.compiler.lowering.statements import ASYNC_WITH_TEMPLATE, WITH_TEMPLATE
from littlehorse.durable.compiler.syntax.templates import statements

Body = list[ast.stmt]
Holes = dict[str, ast.AST | Body]

_HIDDEN = re.compile(r"_v_|_t\d+_")
_HIDDEN_HOLES = ("T", "ITEM", "MANAGER", "EXIT", "VALUE")
_NEXT = "(ITEM := _rt_.next(T, _rt_.END)) is not _rt_.END"
_ASYNC_NEXT = "(ITEM := await _rt_.Awaiting(T.__anext__(), StopAsyncIteration, _rt_.END)) is not _rt_.END"

_RULES = [
    (ast.parse(lowered).body, written)
    for lowered, written in (
        (WITH_TEMPLATE.replace("BODY", "X = VALUE; BODY"), "with E as X: BODY"),
        (WITH_TEMPLATE, "with E: BODY"),
        (ASYNC_WITH_TEMPLATE.replace("BODY", "X = VALUE; BODY"), "async with E as X: BODY"),
        (ASYNC_WITH_TEMPLATE, "async with E: BODY"),
        (f"T = E\nwhile {_NEXT}: X = ITEM; BODY\nelse: ELSE", "for X in E: BODY\nelse: ELSE"),
        (
            f"T = E\ntry:\n while {_NEXT}: X = ITEM; BODY\n else: ELSE\nfinally: T.close()",
            "for X in E: BODY\nelse: ELSE",
        ),
        (f"T = E\nwhile {_ASYNC_NEXT}: X = ITEM; BODY\nelse: ELSE", "async for X in E: BODY\nelse: ELSE"),
        ("if C: T = A\nelse: T = B", "T = A if C else B"),
        ("T = A\nif T: T = B", "T = A and B"),
        ("T = A\nif not T: T = B", "T = A or B"),
    )
]
"""Pairs of the statements that lowering produces and the source that they stand for.

A name in capitals is a *hole*: a placeholder that matches any expression, or for BODY and ELSE, any statements.
"""
_NAMED_CLAUSE = ast.parse("N = _rt_.exception()\ntry: BODY\nfinally: N = None; del N").body
_STAR_HANDLER = ast.parse("T = _rt_.Star(); T.finish()").body
_STAR_CLAUSE = ast.parse("if T.match(C):\n try: BODY\n except _rt_.BaseException: T.add_raised()").body
_STAR_PART = ast.parse("T.raise_part()").body


def folded(body: Body) -> Body:
    """Returns statements with as few hidden variables as possible. Their nested bodies must already be folded."""
    body = [node for node in body if not isinstance(node, ast.Pass)]
    while True:
        count = len(body)
        for index in reversed(range(count)):
            body[index:] = _folded_start(body[index:], is_first=index == 0)
        if len(body) == count:
            return body


def except_clause(caught: ast.expr | None, body: Body) -> ast.ExceptHandler:
    """Returns a clause, with `as` if its body only names the exception."""
    holes: Holes = {}
    if caught is not None and _fits(_NAMED_CLAUSE, body, holes):
        match holes["N"], holes["BODY"]:
            case ast.Name(name), list(inner):
                return ast.ExceptHandler(caught, name, inner)
    return ast.ExceptHandler(caught, None, body)


def try_statement(body: Body, clauses: list[ast.ExceptHandler], orelse: Body) -> ast.Try | ast.TryStar:
    """Returns a `try` statement; with `except*` if its only clause distributes a group."""
    holes: Holes = {}
    match clauses:
        case [ast.ExceptHandler(ast.Attribute(ast.Name("_rt_"), "BaseException"), None, [first, *parts, last])]:
            starred = [clause for part in parts if (clause := _star_clause(part, holes))]
            if starred and len(starred) == len(parts) and _fits(_STAR_HANDLER, [first, last], holes):
                return ast.TryStar(body, starred, orelse, [])
    return ast.Try(body, clauses, orelse, [])


def _star_clause(node: ast.stmt, holes: Holes) -> ast.ExceptHandler | None:
    if _fits(_STAR_CLAUSE, [node], holes):
        match holes.pop("C"), holes["BODY"]:
            case ast.expr() as caught, [
                ast.Try(raising, [ast.ExceptHandler(ast.expr() as anything, name, body)], [], [])
            ]:
                if _fits(_STAR_PART, raising, holes) and ast.unparse(anything) == "_rt_.BaseException":
                    return ast.ExceptHandler(caught, name, body)
    return None


def _folded_start(body: Body, is_first: bool) -> Body:
    """Applies a rule to the first statements."""
    for lowered, written in _RULES:
        holes: Holes = {}
        if _fits(lowered, body[: len(lowered)], holes):
            return [*statements(written, body[0], **holes), *body[len(lowered) :]]
    match body:
        case [ast.Assign([ast.Name(name)], ast.Constant(None)), *rest] if _HIDDEN.fullmatch(name) and not is_first:
            if not _reads(name, rest):
                return rest
        case [ast.Assign([ast.Name(name)], old), ast.AugAssign() as update, ast.Assign([target], new), *rest]:
            is_updated = ast.unparse(update.target) == name == ast.unparse(new)
            if _HIDDEN.fullmatch(name) and is_updated and ast.unparse(old) == ast.unparse(target):
                replace_children(update, {update.target: target})
                return [update, *rest]
        case [ast.Expr(ast.Attribute(ast.Name(name)) as method), user, *rest] if _HIDDEN.fullmatch(name):
            if any(ast.dump(part) == ast.dump(method) for _, part in _evaluated_once(user)):
                return [user, *rest]  # lowering looks a method up before the arguments, only to fail early
    return _inlined(body)


def _inlined(body: Body) -> Body:
    """Moves the value of a hidden variable into the next statement, if nothing else reads it."""
    match body:
        case [ast.Assign([ast.Name(name)], value), user, *_] if _HIDDEN.fullmatch(name):
            reads = _reads(name, body[1:])
            for parent, part in _evaluated_once(user):
                if [part] == reads:
                    replace_children(parent, {part: value})
                    return body[1:]
    return body


def _reads(name: str, body: Body) -> list[ast.AST]:
    """Returns the uses of a variable, up to its next assignment."""
    uses: list[ast.AST] = []
    for node in body:
        match node:
            case ast.Assign([ast.Name(target)], value) if target == name:
                return uses + _mentions(name, value)
        uses += _mentions(name, node)
    return uses


def _mentions(name: str, node: ast.AST) -> list[ast.AST]:
    return [part for part in own_nodes(node) if isinstance(part, ast.Name) and part.id == name]


def _evaluated_once(node: ast.AST) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Yields each expression that a statement evaluates exactly once, as a pair of its parent and itself.

    Only such an expression can be replaced by the value of a hidden variable without repeating or skipping an effect.
    """
    parts = list(ast.iter_child_nodes(node))
    if isinstance(node, (ast.While, ast.Assert, Definition)):
        parts = []
    elif isinstance(node, ast.BoolOp):
        parts = [node.values[0]]
    elif isinstance(node, ast.IfExp):
        parts = [node.test]
    elif isinstance(node, ast.Compare):
        parts = [node.left, node.comparators[0]]
    elif isinstance(node, Comprehension):
        parts = [node.generators[0]]
    elif isinstance(node, ast.comprehension):
        parts = [node.iter]
    for part in parts:
        is_target = isinstance(part, ast.Name) and not isinstance(part.ctx, ast.Load)
        if not (is_target or isinstance(part, (ast.stmt, ast.ExceptHandler, ast.match_case))):
            yield node, part
            yield from _evaluated_once(part)


def _fits(pattern: object, found: object, holes: Holes) -> bool:
    """Returns whether a tree matches a pattern, and records in `holes` what each hole has matched."""
    match pattern, found:
        case [*fixed, ast.Expr(ast.Name("BODY" | "ELSE" as hole))], list(nodes):
            holes[hole] = nodes[len(fixed) :]
            return _fits(fixed, nodes[: len(fixed)], holes)
        case list(expected), list(nodes):
            return len(expected) == len(nodes) and all(map(partial(_fits, holes=holes), expected, nodes))
        case ast.Name(hole), ast.expr() as node if hole.isupper():
            if hole in _HIDDEN_HOLES and not (isinstance(node, ast.Name) and _HIDDEN.fullmatch(node.id)):
                return False
            first = holes.setdefault(hole, node)
            return first is node or (isinstance(first, ast.Name) and first.id == ast.unparse(node))
        case ast.AST() as tree, _ if type(tree) is type(found):
            return all(_fits(part, getattr(found, name, None), holes) for name, part in ast.iter_fields(tree))
    return pattern == found
