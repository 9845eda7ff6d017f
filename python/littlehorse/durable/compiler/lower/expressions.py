"""Lowers constants, names, displays of containers, and f-strings."""

from __future__ import annotations

import ast
from collections.abc import Sequence
from enum import StrEnum

from littlehorse.durable.compiler.expression import Expr, call, literal
from littlehorse.durable.compiler.lower import aliases, exceptions, hooks, variables
from littlehorse.durable.compiler.lower.conversion import constant, convert, guarded, storable
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import apply, binary, key_text, require_order
from littlehorse.durable.compiler.lower.scopes import Variable
from littlehorse.durable.compiler.lower.value import UNKNOWN, Known, Value, known
from littlehorse.durable.compiler.parse.changes import changed_globals
from littlehorse.durable.values.types import ANY, SCALARS, STR, Kind, container, join


@hooks.expression(Known)
def _known(code: Lowering, node: Known) -> Value:
    return node.value


@hooks.expression(ast.Constant)
def _constant(code: Lowering, node: ast.Constant) -> Value:
    return constant(code, node.value)


@hooks.expression(ast.Name)
def _name(code: Lowering, node: ast.Name) -> Value:
    found = code.frame.find(node.id)
    if isinstance(found, Variable):
        return variables.read(code, found, node)
    return found or global_value(code, node, node)


def global_value(code: Lowering, node: ast.expr, root: ast.Name) -> Value:
    """Returns the value that a global name, or a dotted name that begins with it, has at the deployment."""
    value = constant(code, code.static(node), is_global=True)
    if value.type.kind is not Kind.STATIC and root.id in changed_globals(code.frame.source.module):
        raise code.refusal(
            f"the program changes {root.id}, but a run would have its value from the deployment: use it in a task", node
        )
    return value


@hooks.expression(ast.Yield, ast.YieldFrom, ast.GeneratorExp)
def _generator(code: Lowering, node: ast.expr) -> Value:
    raise code.refusal("a run cannot store a generator: build a list, or iterate over it directly", node)


def sequence(code: Lowering, kind: Kind, items: Sequence[Value]) -> Value:
    """Returns a new list or tuple."""
    items = [storable(code, each) for each in items]
    types = [each.type for each in items]
    type = container(kind, *types) if kind is Kind.ROW else container(kind, join(*types))
    if type == ANY:  # nested too deep
        type = container(kind, *[ANY] * (len(items) if kind is Kind.ROW else 1))
    items = [convert(code, each, type.args[at if kind is Kind.ROW else 0]) for at, each in enumerate(items)]
    return aliases.built(code.path.state, items, built("list", [each.expr for each in items]), type)


def built(function: str, parts: Sequence[Expr]) -> Expr:
    """Returns the call of "list" or "dict", or its result if all parts are literals."""
    data = [each.data for each in parts]
    if any(each.op != "literal" or (isinstance(each.data, float) and each.data - each.data != 0) for each in parts):
        return call(function, *parts)
    return literal(data if function == "list" else dict(zip(data[::2], data[1::2], strict=True)))


def builtin_call(code: Lowering, function: object, at: ast.expr, *arguments: ast.expr) -> Value:
    """Lowers the call of a built-in function, whatever its name means in the workflow."""
    return code.value(ast.copy_location(ast.Call(known(constant(code, function), at), list(arguments), []), at))


@hooks.expression(ast.List, ast.Tuple, ast.Set)
def _display(code: Lowering, node: ast.List | ast.Tuple | ast.Set) -> Value:
    if not any(isinstance(each, ast.Starred) for each in node.elts):
        items = code.values(node.elts)
        if isinstance(node, ast.Tuple):
            return sequence(code, Kind.ROW, items)
        is_fixed = all(each.static is not UNKNOWN and each.type.kind in (*SCALARS, Kind.ENUM) for each in items)
        if isinstance(node, ast.Set) and is_fixed:
            return constant(code, {each.static for each in items})._replace(static=UNKNOWN)
        whole = sequence(code, Kind.LIST, items)
    else:
        whole = sequence(code, Kind.LIST, [])
        for each in node.elts:
            whole = code.hold(whole)
            if isinstance(each, ast.Starred):
                part = builtin_call(code, list, each, each.value)
            else:
                part = sequence(code, Kind.LIST, [code.value(each)])
            whole = binary(code, "add", whole, part)
    if isinstance(node, ast.List):
        return whole
    return builtin_call(code, tuple if isinstance(node, ast.Tuple) else set, node, known(whole, node))


def mapping(code: Lowering, keys: Sequence[Value], items: Sequence[Value], at: ast.expr) -> Value:
    """Returns a new dict."""
    items = [storable(code, each) for each in items]
    type = container(Kind.DICT, join(*(each.type for each in keys)), join(*(each.type for each in items)))
    texts = [key_text(type, key) for key in keys] if type.kind is Kind.DICT else [None]
    if None in texts:
        pairs = [sequence(code, Kind.ROW, pair) for pair in zip(keys, items, strict=True)]
        return builtin_call(code, dict, at, known(sequence(code, Kind.LIST, pairs), at))
    items = [convert(code, each, type.args[1]) for each in items]
    parts = [part for text, item in zip(texts, items, strict=True) for part in (text, item.expr) if part]
    return aliases.built(code.path.state, items, built("dict", parts), type)


@hooks.expression(ast.Dict)
def _dict(code: Lowering, node: ast.Dict) -> Value:
    values = iter(code.values([each for pair in zip(node.keys, node.values, strict=True) for each in pair if each]))
    whole: Value | None = None
    keys: list[Value] = []
    items: list[Value] = []
    for key in node.keys:
        if key is not None:
            keys.append(next(values))
            items.append(next(values))
            continue
        before = mapping(code, keys, items, node)
        before = before if whole is None else binary(code, "or_", whole, before) if keys else whole
        whole, keys, items = binary(code, "or_", before, next(values)), [], []
    last = mapping(code, keys, items, node)
    return last if whole is None else binary(code, "or_", whole, last) if keys else whole


def text_of(code: Lowering, value: Value, function: str = "str") -> Value:
    """Returns `str(value)`, or the result of "format" or "repr"."""
    type = value.type
    if function in ("str", "format"):
        if type.kind is Kind.ERROR:
            text = exceptions.field(value.expr, "text")
            return Value(call("if", value.expr, text, literal("None")) if type.is_optional else text, STR)
        is_str_enum = (
            type.kind is Kind.ENUM and type.cls.__str__ is StrEnum.__str__ and type.cls.__format__ is str.__format__
        )
        if type.kind in SCALARS or is_str_enum:
            return value if type == STR else Value(call("str", value.expr)._replace(may_fail=value.expr.may_fail), STR)
        if type.kind is Kind.JSON:
            return guarded(code, Value(call("str", value.expr), STR), lambda: apply(code, function, [value], STR))
    require_order(code, value)
    return apply(code, function, [value], STR)


@hooks.expression(ast.FormattedValue)
def _formatted(code: Lowering, node: ast.FormattedValue) -> Value:
    value, *specification = code.values([node.value, *([node.format_spec] if node.format_spec else [])])
    if node.conversion >= 0:
        value = text_of(code, value, {"s": "str", "r": "repr", "a": "ascii"}[chr(node.conversion)])
    return apply(code, "format", [value, *specification], STR) if specification else text_of(code, value, "format")


@hooks.expression(ast.JoinedStr)
def _joined(code: Lowering, node: ast.JoinedStr) -> Value:
    parts = code.values(node.values)
    if all(isinstance(each.static, str) for each in parts):
        return constant(code, "".join(each.static for each in parts))
    exprs = [inner for each in parts for inner in (each.expr.args if each.expr.op == "str" else (each.expr,))]
    return Value(call("str", *exprs)._replace(may_fail=any(each.may_fail for each in exprs)), STR)
