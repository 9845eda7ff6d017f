"""Moves the parts of expressions that need statements before their statement: comprehensions and calls of helpers."""

from __future__ import annotations

import ast
import asyncio
import contextlib
import inspect
from typing import Any

from littlehorse.durable import primitives
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.lowering.comprehensions import inside_loops, loops_of
from littlehorse.durable.compiler.shortcuts.expressions import bound_arguments
from littlehorse.durable.compiler.shortcuts.terms import Unsupported
from littlehorse.durable.compiler.syntax.names import (
    SCOPES,
    local_names,
    loop_variables,
    names_in,
    own_nodes,
    static_value,
    suspends,
)
from littlehorse.durable.compiler.syntax.templates import expression, statements
from littlehorse.durable.compiler.syntax.trees import Transformer, copied, operands, walk, with_replaced

_HELPERS_MAX = 200
"""Number of calls that are replaced. Helpers that call each other several times multiply."""

_EAGER: dict[type, int | None] = {ast.BoolOp: 1, ast.IfExp: 1, ast.Compare: 2} | dict.fromkeys((
    ast.Await, ast.Call, ast.keyword, ast.BinOp, ast.UnaryOp, ast.Attribute, ast.Subscript, ast.List, ast.Tuple,
    ast.JoinedStr, ast.FormattedValue,
))  # fmt: skip
"""The number of parts that an expression evaluates in any case, from left to right; None for all."""

_REDUCTIONS = {
    id(sum): ("R = 0", "R += V"),
    id(any): ("R = False", "if V: R = True; break"),
    id(all): ("R = True", "if not V: R = False; break"),
}

Hoisted = tuple[list[Any], Any]
"""Statements, and the expression that remains after them."""


def _renamed(node: Any, names: dict[str, str]) -> Any:
    """Returns a copy of a tree, with the attributes of its nodes, in which some variables have other names."""
    other = copied(node)
    for each in (it for root in (other if isinstance(other, list) else [other]) for it in walk(root)):
        if key := {ast.Name: "id", ast.ExceptHandler: "name", ast.MatchAs: "name"}.get(type(each)):
            vars(each)[key] = names.get(vars(each)[key], vars(each)[key])
    return other


class Hoisting(Transformer):
    """The part of the expansion that handles expressions. `variables` are the new ones."""

    def __init__(self, freezer: Freezer) -> None:
        self._freezer, self._main, self._line = freezer, freezer.main, 0
        self.variables: list[str] = []
        self.moved: set[str] = set()
        """Those of them that take an object from a variable, or give it to one, which is then the only one in use."""
        self._callers, self._inlined = [self._main], list[Unit]()

    def _variable(self, name: str) -> str:
        self.variables.append(f"_{name.strip('_')}_{len(self.variables)}_")
        return self.variables[-1]

    def _result(self, *body: ast.stmt) -> str:
        name = self._variable("result")
        if not any(getattr(each, "finalbody", None) for each in own_nodes(*body)):  # it may change a returned object
            self.moved.add(name)
        return name

    def hoisted(self, node: Any, is_first: bool = True) -> Hoisted:
        """Takes the first such part out of an expression, unless an await precedes it. Raises Unsupported."""
        with contextlib.suppress(Unsupported):
            return self._whole(node, is_first)
        callee = static_value(getattr(node, "func", None))
        for at, child in enumerate(operands(node)[: 0 if callee is primitives.each else _EAGER.get(type(node), 0)]):
            with contextlib.suppress(Unsupported):
                body, rest = self.hoisted(child, is_first and not at)
                return body, with_replaced(node, {child: rest})
            if suspends(child):
                break
        raise Unsupported

    def _whole(self, node: Any, is_first: bool) -> Hoisted:
        match node:
            case ast.NamedExpr(ast.Name(name), value) if is_first:
                return statements("N = V", node, N=name, V=value), expression(name, node)
            case ast.ListComp() | ast.DictComp():
                inner, result = self._own_variables(node), self._result()
                start = statements("R = []" if isinstance(inner, ast.ListComp) else "R = {}", node, R=result)
                key = self._variable("key") if isinstance(inner, ast.DictComp) else ""
                return start + loops_of(inner, _out_=result, _key_=key), expression(result, node)
            case ast.Call(callee, [items], []) if templates := _REDUCTIONS.get(id(static_value(callee))):
                items = items if isinstance(items, ast.GeneratorExp) else expression("(x for x in I)", node, I=items)
                if len(items.generators) > 1 or suspends(items.elt, *items.generators[0].ifs):
                    raise Unsupported
                inner, result = self._own_variables(items), self._variable("result")
                start, step = (statements(each, node, R=result, V=inner.elt) for each in templates)
                vars(step[0])["is_sum_"] = static_value(callee) is sum
                return start + inside_loops(inner, step), expression(result, node)
            case ast.Call(f, [ast.Starred(calls)], []) | ast.Call(f, [calls], [_]) if (
                static_value(f) is asyncio.gather or static_value(f) is primitives.each
            ):
                return self._arguments(calls), node
            case ast.Await(ast.Call(callee) as call) if inspect.iscoroutinefunction(function := static_value(callee)):
                return self._call(function, call)
        raise Unsupported

    def _own_variables(self, node: Any) -> Any:
        """Returns a copy of a comprehension whose variables are new ones of the function."""
        if any(each.is_async for each in node.generators):
            raise Unsupported
        inner = _renamed(node, {name: self._variable(name) for name in loop_variables(node)})
        inner.generators[0].iter = node.generators[0].iter
        return inner

    def _arguments(self, calls: Any) -> list[Any]:
        """Has a fan-out take the one argument that varies from a list, unless its threads can compute that."""
        if not isinstance(calls, (ast.ListComp, ast.GeneratorExp)) or not isinstance(calls.elt, ast.Call):
            raise Unsupported
        loops, arguments = calls.generators, calls.elt.args
        parts = [*arguments, *calls.elt.keywords]
        varying = [each for each in parts if set(names_in([each])) & set(loop_variables(calls))]
        is_simple = all(isinstance(each, (ast.Name, ast.Attribute)) for each in (loops[0].iter, *varying))
        if len(varying) != 1 or varying[0] not in arguments or (is_simple and len(loops) == 1 and not loops[0].ifs):
            raise Unsupported
        listed, name = ast.copy_location(ast.ListComp(varying[0], loops), calls), self._variable("arguments")
        plain = expression("[ITEM for ITEM in N]", calls, N=name, ITEM="_item_")
        arguments[arguments.index(varying[0])], calls.generators = plain.elt, plain.generators
        return statements("N = V", calls, N=name, V=listed)

    def _call(self, function: Any, call: ast.Call) -> Hoisted:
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
        line, body = self._line, self.visit_all(_renamed(unit.tree.body, names))
        for each in (it for it in own_nodes(*body) if isinstance(it, ast.Call)):  # for the source map
            vars(each)["callers_"] = (line, *getattr(each, "callers_", ()))
        self._inlined.append(self._callers.pop())
        loop = statements("while True:\n BODY\n return", call, BODY=body)[0]
        vars(_Returns(result).generic_visit(loop))["is_helper_"] = True
        return [*arguments, loop], expression(result, call)


class _Returns(Transformer):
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
        self._loops += 1
        node.body = self.visit_all(node.body)
        self._loops -= 1
        node.orelse = self.visit_all(node.orelse)
        return node
