"""Rewrites the workflow function with fewer kinds of statements, and without calls of its helpers (03/E-1194).

Workers execute the result too, so it must mean the same as the source if the shortcuts can execute all of it.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
from typing import Any

from littlehorse.durable.compiler.freezing import Freezer
from littlehorse.durable.compiler.lowering.templates import expression, statements
from littlehorse.durable.compiler.names import SCOPES, own_nodes, static_value, suspends
from littlehorse.durable.compiler.shortcuts.hoisting import Hoisting
from littlehorse.durable.compiler.shortcuts.terms import Unsupported

_ZIP = """\
REST, INDEX = SECOND, 0
for ITEM in FIRST:
    if INDEX >= LEN(REST): break
    A, B = ITEM, REST[INDEX]
    INDEX += 1
    BODY
"""


class Expansion(Hoisting):
    """Changes the tree of the workflow function. It leaves what it cannot rewrite."""

    def __init__(self, freezer: Freezer) -> None:
        super().__init__(freezer)
        self._main.tree.body = self._block(self._main.tree.body)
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
            return self._block(self._replacement(node))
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
                length = self._global(len, node)
                return statements(_ZIP, node, FIRST=first, SECOND=second, A=a, B=b, LEN=length, BODY=body, **names)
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
