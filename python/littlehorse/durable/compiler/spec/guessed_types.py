"""Guesses the types of the workflow function's variables. Clients parse searches and corrections by these.

    total = 0                           int
    for line in order.lines:            Line, from the annotation of the field
        total += line.price * 2         Decimal, which is wider than int

No value is converted by a guess, so a wrong one breaks no run. None stands for an unknown type.
"""

from __future__ import annotations

import ast
import asyncio
import inspect
from collections.abc import Iterable, Mapping
from datetime import date, timedelta
from decimal import Decimal
from typing import get_args, get_origin

from littlehorse._values.converter.reflection import field_annotations, members_of
from littlehorse.durable.analysis.names import NamedFunction, own_nodes, targets_of
from littlehorse.durable.analysis.trees import children
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value

_Types = Mapping[str, Annotation]

_CLASSES: dict[object, Annotation] = {
    **dict.fromkeys((ast.List, ast.ListComp, ast.Set, ast.SetComp, ast.Tuple, sorted), list),
    **dict.fromkeys((ast.Compare, any, all, isinstance, "startswith", "endswith"), bool),
    **dict.fromkeys((len, round, "count", "find", "index", "days", "year", "month", "day"), int),
    **dict.fromkeys((ast.JoinedStr, "join", "lower", "upper", "strip", "title", "replace", "format", "isoformat"), str),
    "split": list,
    range: list[int],
}
"""The type of the result, by the class of a syntax node, by a built-in function, or by the name of an attribute."""

_CLASSES_BY_NAME = {cls.__name__: cls for cls in (bool, int, float, str, date, list)}
_DECIMAL_METHODS = ("copy_abs", "copy_negate", "normalize", "quantize", "scaleb", "to_integral_value")


def guess_types(function: NamedFunction, annotations: _Types) -> dict[str, Annotation]:
    """Returns the types of the variables of a function that is not yet lowered. It starts from `annotations`."""
    known: dict[str, Annotation] = {name: members_of(annotation)[0] for name, annotation in annotations.items()}
    for node in own_nodes(*function.body):
        for target in targets_of(node):
            guesses = [(part.id, guess) for part, guess in _assigned(node, target, known) if isinstance(part, ast.Name)]
            known |= {name: _widest([known.get(name), guess]) for name, guess in guesses}
    return {name: guess for name, guess in known.items() if guess is not None}


def _assigned(node: ast.AST, target: ast.expr, known: _Types) -> list[tuple[ast.expr, Annotation]]:
    """Returns the type that a statement gives its target, or each variable of a tuple target."""
    if isinstance(node, (ast.For, ast.AsyncFor)):
        items = _guess(node.iter, known)
        return [(target, get_args(items)[0] if get_origin(items) is dict else _item(items))]
    if isinstance(node, ast.AugAssign):
        return [(target, _guess(node, known))]
    if not isinstance(node, (ast.Assign, ast.AnnAssign, ast.NamedExpr)) or node.value is None:
        return []
    if isinstance(target, ast.Tuple):
        return [(part, _guess(value, known)) for part, value in zip(target.elts, _parts(node.value), strict=False)]
    return [(target, _guess(node.value, known))]


def _parts(node: ast.expr) -> list[ast.expr]:
    """Returns the expressions that give the items of a tuple or of a `gather`."""
    match node:
        case ast.Await(ast.Call(callee, parts, [])) if static_value(callee) is asyncio.gather:
            return parts
        case ast.Tuple(parts):
            return parts
    return []


def _item(annotation: Annotation) -> Annotation:
    """Returns the type of the items of a container or a text."""
    arguments = [argument for argument in get_args(annotation) if argument is not Ellipsis]
    if arguments:
        return arguments[-1]
    return str if annotation is str else None


def _widest(annotations: Iterable[Annotation]) -> Annotation:
    """Returns the widest of some types: a float or a Decimal rather than an int, and a date rather than a duration."""
    return min(annotations, key=lambda cls: (cls is None, cls in (int, bool), cls is timedelta), default=None)


def _guess(node: ast.AST, known: _Types) -> Annotation:
    value = static_value(node)
    if value is not UNKNOWN:
        return None if value is None else type(value)
    match node:
        case ast.Name():
            return known.get(node.id)
        case ast.Await():
            return _guess(node.value, known)
        case ast.Attribute():
            return _guess_attribute(_guess(node.value, known), node.attr)
        case ast.Subscript():
            container = _guess(node.value, known)
            return container if isinstance(node.slice, ast.Slice) else _item(container)
        case ast.Call():
            return _guess_call(node, known)
        case ast.GeneratorExp() | ast.ListComp():
            loops = [loop for loop in node.generators if isinstance(loop.target, ast.Name)]
            items = {ast.unparse(loop.target): _item(_guess(loop.iter, known)) for loop in loops}
            if _guess(node.elt, {**known, **items}) is Decimal:
                return list[Decimal]
        case ast.IfExp():
            return _widest([_guess(node.body, known), _guess(node.orelse, known)])
        case ast.UnaryOp(op=ast.Not()):
            return bool
        case ast.BinOp() | ast.AugAssign() | ast.BoolOp() | ast.UnaryOp():
            widest = _widest(_guess(operand, known) for operand in children(node))
            return float if isinstance(node.op, ast.Div) and widest is int else widest
    return _CLASSES.get(type(node))


def _guess_attribute(owner: Annotation, name: str) -> Annotation:
    """Returns the type of a field or a property, or the result of a method."""
    field = field_annotations(owner).get(name) if isinstance(owner, type) else None
    if field:
        return members_of(field)[0]
    member = getattr(owner, name, None)
    return _result(getattr(member, "fget", member)) or _CLASSES.get(name)


def _guess_call(call: ast.Call, known: _Types) -> Annotation:
    callee = static_value(call.func)
    if any(callee is function for function in (sum, min, max, abs)):
        arguments = (_guess(argument, known) for argument in call.args)
        return _widest(_item(argument) or argument for argument in arguments)
    if _keeps_decimal(call, known):
        return Decimal
    if isinstance(callee, type):
        return _CLASSES.get(callee, callee)
    if inspect.isbuiltin(callee):
        return _CLASSES.get(callee)
    return _guess(call.func, known) if callee is UNKNOWN else _result(callee)


def _keeps_decimal(call: ast.Call, known: _Types) -> bool:
    """Returns whether a call rounds a Decimal, or changes its sign."""
    if static_value(call.func) is round and len(call.args) == 2:
        return _guess(call.args[0], known) is Decimal
    method = call.func
    if not isinstance(method, ast.Attribute) or method.attr not in _DECIMAL_METHODS:
        return False
    return _guess(method.value, known) is Decimal


def _result(callee: object) -> Annotation:
    """Returns the annotation of the result of a function or a task."""
    function = inspect.unwrap(getattr(callee, "function", callee))  # type: ignore[arg-type]
    annotation = getattr(function, "__annotations__", {}).get("return")
    if isinstance(annotation, str):
        return _CLASSES_BY_NAME.get(annotation)
    return members_of(annotation)[0] if annotation else None
