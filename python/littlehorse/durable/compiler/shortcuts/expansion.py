"""Rewrites the workflow function with fewer kinds of statements, and without calls of its helpers (03/E-1194).

Workers execute the result too, so it must mean the same as the source if the shortcuts can execute all of it.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import inspect
from typing import Any

from littlehorse.durable.compiler.freezing import Freezer, Unit
from littlehorse.durable.compiler.lowering.comprehensions import loops_of
from littlehorse.durable.compiler.lowering.templates import expression, statements
from littlehorse.durable.compiler.names import SCOPES, local_names, own_nodes, static_value, suspends
from littlehorse.durable.compiler.shortcuts.expressions import bound_arguments
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.sources import copied

_HELPERS_MAX = 200
"""Number of calls that are replaced. Helpers that call each other several times multiply."""

_ZIP = """\
REST, INDEX = SECOND, 0
for ITEM in FIRST:
    if INDEX >= LEN(REST): break
    A, B = ITEM, REST[INDEX]
    INDEX += 1
    BODY
"""


def _renamed(node: Any, names: dict[str, str]) -> Any:
    """Returns a copy of a tree, with the attributes of its nodes, in which some variables have other names."""
    other = copied(node)
    for each in (it for root in (other if isinstance(other, list) else [other]) for it in ast.walk(root)):
        if key := {ast.Name: "id", ast.ExceptHandler: "name", ast.MatchAs: "name"}.get(type(each)):
            vars(each)[key] = names.get(vars(each)[key], vars(each)[key])
    return other


class Expansion(ast.NodeTransformer):
    """Changes the tree of the workflow function. `variables` are the new ones; it leaves what it cannot rewrite."""

    def __init__(self, freezer: Freezer) -> None:
        self._freezer, self._main = freezer, freezer.main
        self.variables: list[str] = []
        self.moved: set[str] = set()
        """Those of them that take an object from a variable, or give it to one, which is then the only one in use."""
        self._callers, self._inlined = [self._main], list[Unit]()
        self._main.tree.body = self._block(self._main.tree.body)
        vars(self._main.tree)["lowers_all_"] = True
        errors = {each.name for each in own_nodes(*self._main.tree.body) if isinstance(each, ast.ExceptHandler)}
        self.variables = [name for name in self.variables if name not in errors]
        for unit in self._inlined:
            unit.tree.body = statements("pass", unit.tree)

    def _variable(self, name: str) -> str:
        self.variables.append(f"_{name.strip('_')}_{len(self.variables)}_")
        return self.variables[-1]

    def _result(self, *body: ast.stmt) -> str:
        name = self._variable("result")
        if not any(getattr(each, "finalbody", None) for each in own_nodes(*body)):  # it may change a returned object
            self.moved.add(name)
        return name

    def _global(self, value: Any, at: ast.AST) -> Any:
        entry = self._freezer.entry_of(value, None, self._main)
        self._freezer.finish()
        node = expression(self._freezer.bind(self._main, f"{value.__name__}__added", entry), at)
        vars(node)["static_"] = value
        return node

    def _block(self, body: list[Any]) -> list[Any]:
        return [it for each in map(self.visit, body) for it in (each if isinstance(each, list) else [each])]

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
            case ast.Assign() | ast.AnnAssign() | ast.Return() | ast.Expr() | ast.AugAssign(ast.Name()):
                body, node.value = self._hoisted(node.value)
                return body if isinstance(node, ast.Expr) else [*body, node]
            case ast.If(ast.UnaryOp(ast.Not()) as negation):
                body, negation.operand = self._hoisted(negation.operand)
                return [*body, node]
            case ast.If():
                body, node.test = self._hoisted(node.test)
                return [*body, node]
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

    def _hoisted(self, value: Any) -> tuple[list[Any], Any]:
        """Returns statements that compute a comprehension or call a helper, and the expression for the result."""
        match value:
            case ast.ListComp(_, loops) | ast.DictComp(_, _, loops) if not any(each.is_async for each in loops):
                targets = [it.id for each in loops for it in ast.walk(each.target) if isinstance(it, ast.Name)]
                inner, result = _renamed(value, {name: self._variable(name) for name in targets}), self._result()
                inner.generators[0].iter = loops[0].iter
                start = statements("R = []" if isinstance(inner, ast.ListComp) else "R = {}", value, R=result)
                key = self._variable("key") if isinstance(inner, ast.DictComp) else ""
                return start + loops_of(inner, _out_=result, _key_=key), expression(result, value)
            case ast.Await(ast.Call(callee) as call) if inspect.iscoroutinefunction(function := static_value(callee)):
                return self._call(function, call)
        raise Unsupported

    def _call(self, function: Any, call: ast.Call) -> tuple[list[Any], Any]:
        unit = next((it for it in self._freezer.units if it.value is function and it.tree), self._main)
        if unit in self._callers or len(self._inlined) > _HELPERS_MAX or unit.tree.args.vararg or unit.tree.args.kwarg:
            raise Unsupported
        has_scopes = any(isinstance(each, SCOPES) for each in own_nodes(*unit.tree.body))
        if has_scopes or unit.stored["namespace"] != self._main.stored["namespace"]:
            raise Unsupported
        given = bound_arguments(signature := inspect.signature(function), call)
        defaults = {it.name: it.default for it in signature.parameters.values() if it.name not in given}
        if not all(each is None or type(each) in (bool, int, float, str) for each in defaults.values()):
            raise Unsupported
        names, result = {name: self._variable(name) for name in local_names(unit.tree)}, self._result(*unit.tree.body)
        ordered = sorted(given.items(), key=lambda it: (it[1].lineno, it[1].col_offset))
        ordered += [(name, expression(repr(each), call)) for name, each in defaults.items()]
        arguments = [it for name, each in ordered for it in statements("P = V", call, P=names[name], V=each)]
        self._callers.append(unit)
        line, body = self._line, self._block(_renamed(unit.tree.body, names))
        for each in (it for it in own_nodes(*body) if isinstance(it, ast.Call)):  # for the source map
            vars(each)["callers_"] = (line, *getattr(each, "callers_", ()))
        self._inlined.append(self._callers.pop())
        loop = statements("while True:\n BODY\n return", call, BODY=body)[0]
        vars(_Returns(result).generic_visit(loop))["is_helper_"] = True
        return [*arguments, loop], expression(result, call)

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


class _Returns(ast.NodeTransformer):
    """Turns the `return` statements of a helper into jumps out of the loop that was put around its body."""

    def __init__(self, result: str) -> None:
        self._result, self._loops = result, 0

    def visit(self, node: Any) -> Any:
        if isinstance(node, ast.Return):
            replacement = statements("R = V; break", node, R=self._result, V=node.value or expression("None", node))
            vars(replacement[1])["inner_loops_"] = self._loops
            return replacement
        if not isinstance(node, (ast.For, ast.While)):
            return self.generic_visit(node)
        orelse, node.orelse = node.orelse, []
        self._loops += 1
        self.generic_visit(node)
        self._loops -= 1
        node.orelse = self.generic_visit(ast.Module(orelse, [])).body  # type: ignore[attr-defined]
        return node
