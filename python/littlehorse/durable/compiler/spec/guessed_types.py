"""Guesses the types of the workflow function's variables. Clients parse searches and corrections by these."""

from __future__ import annotations

import ast
import asyncio
import inspect
from datetime import date, timedelta
from decimal import Decimal
from typing import Any, get_args, get_origin

from littlehorse.durable.compiler.syntax.names import UNKNOWN, own_nodes, static_value
from littlehorse.durable.compiler.syntax.trees import children
from littlehorse.values.converter.reflection import field_annotations, members_of

_CLASSES: dict[Any, Any] = {
    **dict.fromkeys((ast.List, ast.ListComp, ast.Set, ast.SetComp, ast.Tuple, sorted), list),
    **dict.fromkeys((ast.Compare, any, all, isinstance, "startswith", "endswith"), bool),
    **dict.fromkeys((len, round, "count", "find", "index", "days", "year", "month", "day"), int),
    **dict.fromkeys((ast.JoinedStr, "join", "lower", "upper", "strip", "title", "replace", "format", "isoformat"), str),
    "split": list,
    range: list[int],
}
"""The classes that nodes, built-in functions and names of attributes give."""

_OF_DECIMALS = ("copy_abs", "copy_negate", "normalize", "quantize", "scaleb", "to_integral_value")


def _item(annotation: Any) -> Any:
    arguments = [each for each in get_args(annotation) if each is not Ellipsis]
    return arguments[-1] if arguments else str if annotation is str else None


def _joined(*annotations: Any) -> Any:
    """Returns the widest of some types: a float or a Decimal rather than an int, and a date rather than a duration."""
    return min(annotations, key=lambda each: (each is None, each in (int, bool), each is timedelta), default=None)


def _guess(node: Any, known: dict[str, Any]) -> Any:
    if (value := static_value(node)) is not UNKNOWN:
        return None if value is None else type(value)
    match node:
        case ast.Name():
            return known.get(node.id)
        case ast.Await():
            return _guess(node.value, known)
        case ast.Attribute():
            owner = _guess(node.value, known)
            found = field_annotations(owner).get(node.attr) if isinstance(owner, type) else None
            member = getattr(owner, node.attr, None)
            return (
                members_of(found)[0] if found else _result(getattr(member, "fget", member)) or _CLASSES.get(node.attr)
            )
        case ast.Subscript():
            return (lambda it: it if isinstance(node.slice, ast.Slice) else _item(it))(_guess(node.value, known))
        case ast.Call():
            callee = static_value(node.func)
            if any(callee is each for each in (sum, min, max, abs)):
                return _joined(*(_item(it) or it for it in (_guess(each, known) for each in node.args)))
            if _keeps_decimal(node, known):
                return Decimal
            if isinstance(callee, type) or inspect.isbuiltin(callee):
                return _CLASSES.get(callee, callee if isinstance(callee, type) else None)
            return _guess(node.func, known) if callee is UNKNOWN else _result(callee)
        case ast.GeneratorExp() | ast.ListComp():
            items = {getattr(it.target, "id", ""): _item(_guess(it.iter, known)) for it in node.generators}
            return list[Decimal] if _guess(node.elt, known | items) is Decimal else _CLASSES.get(type(node))
        case ast.BinOp() | ast.AugAssign() | ast.BoolOp() | ast.UnaryOp() | ast.IfExp():
            operands = (it for it in children(node) if it is not getattr(node, "test", None))
            found, operator = _joined(*(_guess(each, known) for each in operands)), type(getattr(node, "op", None))
            return bool if operator is ast.Not else float if operator is ast.Div and found is int else found
    return _CLASSES.get(type(node))


def _keeps_decimal(call: ast.Call, known: dict[str, Any]) -> bool:
    """Returns whether a call rounds a Decimal, or changes its sign."""
    if static_value(call.func) is round and len(call.args) == 2:
        return _guess(call.args[0], known) is Decimal
    method = call.func
    return isinstance(method, ast.Attribute) and method.attr in _OF_DECIMALS and _guess(method.value, known) is Decimal


def _result(function: Any) -> Any:
    annotation = getattr(inspect.unwrap(getattr(function, "function", function)), "__annotations__", {}).get("return")
    named = {cls.__name__: cls for cls in (bool, int, float, str, date, list)}
    return named.get(annotation) if isinstance(annotation, str) else annotation and members_of(annotation)[0]


def _parts(node: Any) -> list[ast.expr]:
    """Returns the expressions that give the items of a tuple or of a `gather`."""
    match node:
        case ast.Await(ast.Call(callee, parts, [])) if static_value(callee) is asyncio.gather:
            return parts
    return node.elts if isinstance(node, ast.Tuple) else []


def guess_types(function: Any, annotations: dict[str, Any]) -> dict[str, Any]:
    """Returns the types of the variables of a function that is not yet lowered. It starts from `annotations`."""
    known = {name: members_of(each)[0] for name, each in annotations.items()}
    for node in own_nodes(*function.body):
        for target in getattr(node, "targets", None) or [getattr(node, "target", None)]:
            if isinstance(node, (ast.For, ast.AsyncFor)):
                items = _guess(node.iter, known)
                pairs = [(target, get_args(items)[0] if get_origin(items) is dict else _item(items))]
            elif isinstance(target, ast.Tuple) and (parts := _parts(getattr(node, "value", None))):
                pairs = [(name, _guess(each, known)) for name, each in zip(target.elts, parts, strict=False)]
            else:
                source = node if isinstance(node, ast.AugAssign) else getattr(node, "value", None)
                pairs = [(target, _guess(source, known) if target else None)]
            known |= {it.id: _joined(known.get(it.id), guess) for it, guess in pairs if isinstance(it, ast.Name)}
    return {name: each for name, each in known.items() if each is not None}
