"""Rewrites the workflow function with fewer kinds of statements, and without calls of its helpers (03/E-1194).

Workers execute the result too, so it must mean the same as the source if the shortcuts can execute all of it.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
from typing import Any

from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.shortcuts.hoisting import Hoisting
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.syntax.names import (
    SCOPES,
    bound_names,
    own_nodes,
    parameter_names,
    static_value,
    suspends,
)
from littlehorse.durable.compiler.syntax.templates import expression, statements
from littlehorse.durable.compiler.syntax.trees import walk

_ZIP = """\
REST, INDEX = SECOND, 0
for ITEM in FIRST:
    if INDEX >= LEN(REST): break
    A, B = ITEM, OTHER
    INDEX += 1
    BODY
"""
_REVERSED = """\
INDEX = LEN(REST)
while 0 < INDEX and INDEX <= LEN(REST):
    INDEX -= 1
    T = ITEM
    BODY
"""


def _item(items: str, index: str, at: ast.AST, *kinds: Any) -> Any:
    """Returns `items[index]`, which shortcuts evaluate only for the kinds of values that iterate like that."""
    node = expression("A[B]", at, A=items, B=index)
    vars(node)["kinds_"] = kinds
    return node


def _is_idle_deletion(function: Any, at: int) -> bool:
    """Returns whether a statement of a function only deletes a variable that has a value and is not used again."""
    match function.body[at]:
        case ast.Delete([ast.Name(name)]):
            assigned = bound_names(it for it in function.body[:at] if isinstance(it, ast.Assign))
            uses = [it for it in walk(function) if isinstance(it, ast.Name) and it.id == name]
            others = [it for it in uses if isinstance(it.ctx, ast.Del) or it.lineno >= function.body[at].lineno]
            return name in (*assigned, *parameter_names(function.args)) and len(others) == 1
    return False


class Expansion(Hoisting):
    """Changes the tree of the workflow function. It leaves what it cannot rewrite."""

    def __init__(self, freezer: Freezer) -> None:
        super().__init__(freezer)
        body = [it for at, it in enumerate(self._main.tree.body) if not _is_idle_deletion(self._main.tree, at)]
        self._main.tree.body = self.visit_all(body or statements("pass", self._main.tree))
        vars(self._main.tree)["lowers_all_"] = True
        errors = {each.name for each in own_nodes(*self._main.tree.body) if isinstance(each, ast.ExceptHandler)}
        self.variables = [name for name in self.variables if name not in errors]
        for unit in self._inlined:
            unit.tree.body = statements("pass", unit.tree)

    def _global(self, value: Any, at: ast.AST) -> Any:
        entry = self._freezer.entry_of(value, None, self._main)
        self._freezer.finish()
        node = expression(self._freezer.bind(self._main, f"{value.__name__}__added", entry), at)
        vars(node)["static_"] = value
        return node

    def visit(self, node: Any) -> Any:
        """Returns what replaces a statement."""
        if isinstance(node, (*SCOPES, ast.expr)) or hasattr(node, "is_helper_"):
            return node
        self._line = getattr(node, "lineno", 0)
        with contextlib.suppress(Unsupported):
            return self.visit_all(self._replacement(node))
        return self.generic_visit(node)

    def _replacement(self, node: Any) -> list[Any]:
        match node:
            case ast.Assign() | ast.AnnAssign() | ast.Return() | ast.Expr() | ast.AugAssign(ast.Name()) if node.value:
                body, node.value = self.hoisted(node.value)
                return [*body, node]
            case ast.If():
                body, node.test = self.hoisted(node.test)
                return [*body, node]
            case ast.While(test, body, []):
                first, test = self.hoisted(test)
                return statements("while True:\n FIRST\n if not C: break\n BODY", node, FIRST=first, C=test, BODY=body)
            case ast.For(ast.Tuple([number, item]), ast.Call(callee, [source, *start], []), body) if (
                static_value(callee) is enumerate and len(start) < 2
            ):
                count, each = self._variable("count"), self._variable("item")
                node.target, node.iter = statements("T = 0", node, T=each)[0].targets[0], source
                node.body = statements("A, B = N, T; N += 1", node, A=number, B=item, N=count, T=each) + body
                return [*statements("N = S", node, N=count, S=[*start, expression("0", node)][0]), node]
            case ast.For(ast.Tuple([a, b]), ast.Call(callee, [first, second], keywords), body, []) if (
                static_value(callee) is zip
                and not suspends(first)
                and all(static_value(each.value) is False for each in keywords)
            ):
                names = {key: self._variable(key.lower()) for key in ("REST", "INDEX", "ITEM")}
                names["OTHER"] = _item(names["REST"], names["INDEX"], node, list, str, Any)
                length = self._global(len, node)
                return statements(_ZIP, node, FIRST=first, SECOND=second, A=a, B=b, LEN=length, BODY=body, **names)
            case ast.For(_, ast.Call(callee, [source], []), _, []) if static_value(callee) is reversed:
                return self._backwards(node, source)
            case ast.For():
                body, node.iter = self.hoisted(node.iter)
                return [*body, node]
            case ast.With([ast.withitem(ast.Call(callee, classes, []), None)], body) if (
                static_value(callee) is contextlib.suppress
            ):
                caught = ast.copy_location(ast.Tuple(classes, ast.Load()), node)
                return statements("try: BODY\nexcept C: pass", node, BODY=body, C=caught)
            case ast.AsyncWith([ast.withitem(ast.Call(callee, [seconds], []), None)], [only]) if (
                static_value(callee) is asyncio.timeout
                and isinstance(wait := getattr(only, "value", None), ast.Await)
                and not suspends(wait.value, seconds)
            ):
                function = self._global(asyncio.wait_for, node)
                wait.value = expression("F(V, S)", node, F=function, V=wait.value, S=seconds)
                return [only]
            case ast.Assert(test, text):
                error = self._global(AssertionError, node)
                return statements("if not C: raise E" + "(M)" * bool(text), node, C=test, E=error, M=text)
            case ast.Match(subject, cases):
                return self._choices(self._variable("subject"), subject, cases)
        raise Unsupported

    def _backwards(self, loop: ast.For, source: Any) -> list[Any]:
        """Reads a variable in place if the loop leaves it bound, since a list with two names cannot be changed."""
        is_kept = type(source) is ast.Name and not (source.id in bound_names([loop]) or hasattr(source, "static_"))
        rest, index = source.id if is_kept else self._variable("rest"), self._variable("index")
        parts = {"T": loop.target, "ITEM": _item(rest, index, loop, list, str), "LEN": self._global(len, loop)}
        start = [] if is_kept else statements("REST = S", loop, REST=rest, S=source)
        return start + statements(_REVERSED, loop, REST=rest, INDEX=index, BODY=loop.body, **parts)

    def _choices(self, name: str, subject: Any, cases: list[ast.match_case]) -> list[Any]:
        rest: list[Any] = []
        for case in reversed(cases):
            test = self._test(name, case.pattern)
            test = expression("A and B", case.pattern, A=test, B=case.guard) if case.guard else test
            rest = [ast.copy_location(ast.If(test, case.body, rest), case.pattern)]
        return statements("N = S", subject, N=name, S=subject) + rest

    def _test(self, name: str, pattern: Any) -> Any:
        match pattern:
            case ast.MatchValue(value):
                return expression("N == V", pattern, N=name, V=value)
            case ast.MatchSingleton(None):
                return expression("N is None", pattern, N=name)
            case ast.MatchAs(None, None):
                return expression("True", pattern)
            case ast.MatchOr(patterns):
                return ast.copy_location(ast.BoolOp(ast.Or(), [self._test(name, it) for it in patterns]), pattern)
        raise Unsupported
