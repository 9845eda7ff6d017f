"""Lowers calls of built-in functions and of the functions of the standard library that built-in steps execute."""

from __future__ import annotations

import ast
import copy
import dataclasses
import random
import typing
from collections.abc import Mapping
from enum import EnumType
from typing import Any

from littlehorse.durable.compat.operations import IMPURE, PURE
from littlehorse.durable.compiler.expression import call, literal, variable
from littlehorse.durable.compiler.lower import aliases, exceptions, hooks, loops, patterns, places, results
from littlehorse.durable.compiler.lower.conversion import constant, merge
from littlehorse.durable.compiler.lower.expressions import mapping, sequence, text_of
from littlehorse.durable.compiler.lower.flow import Body, Catch, Path
from littlehorse.durable.compiler.lower.functions import Arguments, arguments_of
from littlehorse.durable.compiler.lower.jumps import innermost, throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import apply, evaluate, require_order, truth
from littlehorse.durable.compiler.lower.steps import builtin, compute, compute_change
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, UNKNOWN, Value, known, plain
from littlehorse.durable.values.annotations import fields_of
from littlehorse.durable.values.types import (
    ANY,
    BOOL,
    FLOAT,
    INT,
    JSON,
    NUMBERS,
    SCALARS,
    SEQUENCES,
    SETS,
    STR,
    Kind,
    Type,
    container,
    is_plain,
    list_of,
)

_NAMES = {function: name for name, function in (PURE | IMPURE).items()}

_ORDER_FREE = ("set", "frozenset", "sorted", "min", "max", "sum", "len", "math.fsum", "math.prod", "isinstance", "bool")
_TAKE_ITERABLES = (
    "set",
    "frozenset",
    "sorted",
    "min",
    "max",
    "sum",
    "tuple",
    "dict",
    "dict.fromkeys",
    "math.fsum",
    "math.prod",
)
_TAKE_ITERABLES_PREFIXES = ("statistics.", "random.choice", "random.sample")
_COPY_ITEMS = ("sorted", "tuple", "set", "frozenset", "dict", "random.sample")


def name_of(function: Any) -> str | None:
    """Returns the name of the operation for a function; None if it has none."""
    return _NAMES.get(function) if type(function).__hash__ is not None else None


def arguments_with_lists(code: Lowering, node: ast.Call, any_order: bool) -> Arguments:
    """Lowers the arguments of a function that reads all items of its first one, which may be an iterator."""
    first = node.args[0] if node.args else None
    if first is not None and (loops.is_iterator(code, first) or isinstance(code.static(first), EnumType)):
        items = new_list(code, first, any_order and not loops.has_await(first))
        node = ast.copy_location(ast.Call(node.func, [known(items, first), *node.args[1:]], node.keywords), node)
    arguments = arguments_of(code, node)
    if arguments.positional and not any_order and arguments.positional[0].type.kind in SETS:
        require_order(code, arguments.positional[0])
    return arguments


def new_list(code: Lowering, node: ast.expr, any_order: bool = False) -> Value:
    """Returns `list(node)`."""
    items = loops.listed(code, node, any_order)
    return aliases.built(code.path.state, [aliases.items_of(items)], items.expr, items.type)


def printable(code: Lowering, value: Value) -> Value:
    """Returns the text in place of an exception, for a function that only prints its argument."""
    return text_of(code, value) if value.type.kind is Kind.ERROR else value


def call_function(code: Lowering, name: str, node: ast.Call) -> Value:
    """Lowers a call of one of the functions of `durable.compat.operations`."""
    if name in ("sorted", "min", "max") and any(each.arg == "key" for each in node.keywords):
        return by_key(code, name, node)
    takes_iterable = name in _TAKE_ITERABLES or name.startswith(_TAKE_ITERABLES_PREFIXES)
    is_single = len(node.args) == 1 or name not in ("min", "max")
    arguments = (
        arguments_with_lists(code, node, name in _ORDER_FREE)
        if takes_iterable and is_single
        else arguments_of(code, node)
    )
    if not code.path.edges:
        return NO_VALUE
    positional, keywords = arguments
    if name == "print":
        positional = [printable(code, each) for each in positional]
    elif name in ("repr", "ascii", "format", "str") and positional:
        require_order(code, positional[0])
    if name == "dict" and not positional:
        return keyword_dict(code, keywords)
    result = results.of_function(name, positional, keywords)
    is_fixed = positional and all(each.static is not UNKNOWN for each in positional) and name not in ("len", "str")
    if not keywords and not is_fixed and (fast := _on_server(code, name, positional, result, node)) is not None:
        return fast
    value = apply(code, name, positional, result, keywords)
    is_scalar = name in ("round", "pow") or (not is_single and any(it.type.kind in SCALARS for it in positional))
    if is_scalar and all(is_plain(it.type) for it in positional):  # a list cannot be compared with a number or a text
        return value._replace(shares=frozenset())
    if name in _COPY_ITEMS and value.static is UNKNOWN:
        return aliases.built(
            code.path.state, [*map(aliases.items_of, positional), *keywords.values()], value.expr, result
        )
    return aliases.with_repetitions(value) if name in ("dict.fromkeys", "random.choices", "sum") else value


def keyword_dict(code: Lowering, keywords: Mapping[str, Value]) -> Value:
    """Returns `dict(**keywords)`."""
    return mapping(code, [plain(name) for name in keywords], list(keywords.values()), ast.Constant(None))


def _on_server(code: Lowering, name: str, arguments: list[Value], result: Type, node: ast.Call) -> Value | None:
    types = [each.type for each in arguments]
    match name, arguments:
        case "str", [value]:
            return text_of(code, value)
        case "bool", [value]:
            return Value(truth(code, value), BOOL)
        case "len", [value] if value.type.kind in (*SEQUENCES, *SETS, Kind.DICT, Kind.STR, Kind.JSON):
            return evaluate(code, name, arguments, Value(call("len", value.expr), INT), False)
        case "abs" | "int" | "float", [value] if value.type.kind in (*NUMBERS, Kind.JSON):
            may_raise = name == "int" and value.type.kind is Kind.FLOAT
            return evaluate(code, name, arguments, Value(call(name, value.expr), result), may_raise)
        case "min" | "max", [first, second] if all(each in (BOOL, INT, FLOAT) for each in types) or types == [STR, STR]:
            pair = (second.expr, first.expr) if name == "min" else (first.expr, second.expr)
            return Value(call("if", call("lt", *pair), second.expr, first.expr), result)
        case "set" | "frozenset" | "tuple", []:
            return Value(literal([]), result)
        case "tuple", [value] if value.type.kind is Kind.LIST and not value.type.is_optional and result != ANY:
            return aliases.built(code.path.state, [aliases.items_of(value)], value.expr, result)
        case "sum", [value] if value.type in (list_of(INT), list_of(BOOL)):
            return _add_up(code, value, node)
        case "dict", [value] if result.kind is Kind.DICT and value.type == list_of(
            container(Kind.ROW, STR, result.args[1])
        ):
            return aliases.built(code.path.state, [aliases.items_of(value)], call("pairs", value.expr), result)
    return None


def _add_up(code: Lowering, items: Value, node: ast.Call) -> Value:
    """Returns a sum of integers. That of floats needs a step, because its rounding depends on Python's version."""
    name = code.temporary("sum", INT)
    code.assign(name, literal(0))
    loops.iterate(code, known(items, node), lambda item: code.assign(name, call("add", variable(name), item.expr)))
    return Value(variable(name), INT)


def by_key(code: Lowering, name: str, node: ast.Call) -> Value:
    """Lowers "sorted", "min" or "max" with a key. The workflow computes the keys, and a step compares them."""
    source = node.args[0] if len(node.args) == 1 else ast.copy_location(ast.List(node.args, ast.Load()), node)
    items = code.hold(new_list(code, source), "items")
    keywords = arguments_of(code, ast.copy_location(ast.Call(node.func, [], node.keywords), node)).keywords
    keywords = {keyword: code.hold(value) for keyword, value in keywords.items()}
    function, keys = keywords.pop("key"), items
    if function.static is not None:
        mapped = ast.Call(known(constant(code, map), node), [known(function, node), known(items, node)], [])
        keys = loops.listed(code, ast.copy_location(mapped, node))
    result = results.of_function(name, [items], keywords)
    value = compute(code, builtin(f"{name}.by"), [items, keys], result, keywords)
    if name == "sorted":
        return aliases.built(code.path.state, [aliases.items_of(items)], value.expr, result)
    return aliases.derived([aliases.items_of(items), *keywords.values()], value.expr, result)


def _only_argument(code: Lowering, node: ast.Call, count: int = 1) -> ast.expr:
    if not 1 <= len(node.args) <= count or node.keywords or isinstance(node.args[0], ast.Starred):
        raise code.refusal("the function cannot take these arguments in a workflow: move the call into a task", node)
    return node.args[0]


@hooks.called(list)
def _list(code: Lowering, node: ast.Call) -> Value:
    return new_list(code, _only_argument(code, node)) if node.args or node.keywords else sequence(code, Kind.LIST, [])


@hooks.called(any, all)
def _any_or_all(code: Lowering, node: ast.Call) -> Value:
    is_any, decided = code.static(node.func) is any, list[Path]()

    def consume(item: Value) -> None:
        false = code.branch(truth(code, item))
        decided.append(code.switch(false) if is_any else false)

    source = _only_argument(code, node)
    loops.iterate(code, source, consume, any_order=not loops.has_await(source))
    return merge(code, [(code.take(), plain(not is_any)), *((path, plain(is_any)) for path in decided)])


@hooks.called(next)
def _next(code: Lowering, node: ast.Call) -> Value:
    source, found = _only_argument(code, node, 2), list[tuple[Path, Value]]()
    if isinstance(source, ast.Call) and code.static(source.func) is iter:
        source = _only_argument(code, source)
    elif not loops.is_iterator(code, source):
        raise code.refusal("a run cannot store an iterator: pass a generator expression or iter(...) to next()", node)
    # StopIteration becomes a RuntimeError when it leaves a coroutine.
    leaves_at_once = isinstance(code.frame.tree, ast.AsyncFunctionDef) and innermost(code, Catch) < innermost(
        code, Body
    )
    if len(node.args) == 1 and not leaves_at_once:
        raise code.refusal("a workflow cannot catch StopIteration: pass a default to next()", node)
    default = code.hold(code.value(node.args[1])) if len(node.args) > 1 else NO_VALUE

    def consume(item: Value) -> None:
        item = code.hold(item, "item")
        found.append((code.take(), item))

    loops.iterate(code, source, consume)
    throw_unless(code, literal(len(node.args) > 1), RuntimeError("coroutine raised StopIteration"))
    return merge(code, [*found, (code.take(), default)])


@hooks.called(isinstance)
def _isinstance(code: Lowering, node: ast.Call) -> Value:
    value = code.value(_only_argument(code, node, 2))
    return Value(patterns.is_instance(code, value, exceptions.classes_of(code, node.args[-1])), BOOL)


@hooks.called(typing.cast)
def _cast(code: Lowering, node: ast.Call) -> Value:
    _only_argument(code, node, 2)
    return code.value(node.args[-1])


@hooks.called(copy.copy, copy.deepcopy)
def _copy(code: Lowering, node: ast.Call) -> Value:
    value = code.value(_only_argument(code, node))
    shares = aliases.expand(code.path.state, value.shares)
    if code.static(node.func) is copy.deepcopy:
        return Value(value.expr, value.type, frozenset(each for each in shares if each.name == aliases.REPEATED))
    return aliases.built(code.path.state, [aliases.items_of(value)], value.expr, value.type)


@hooks.called(dataclasses.replace)
def _replace(code: Lowering, node: ast.Call) -> Value:
    positional, keywords = arguments_of(code, node)
    if not code.path.edges or (positional and positional[0].type.kind is Kind.NEVER):
        return NO_VALUE
    if len(positional) != 1 or not dataclasses.is_dataclass(positional[0].type.cls):
        raise code.refusal("replace() needs a dataclass whose class is known: call its constructor", node)
    record, cls = code.hold(positional[0]), positional[0].type.cls
    kept = (field.name for field in dataclasses.fields(cls) if field.init and field.name not in keywords)
    named = [
        ast.keyword(name, ast.copy_location(ast.Attribute(known(record, node), name, ast.Load()), node))
        for name in kept
    ]
    named += [ast.keyword(name, known(value, node)) for name, value in keywords.items()]
    return code.value(ast.copy_location(ast.Call(known(constant(code, cls), node), [], named), node))


@hooks.called(dataclasses.asdict)
def _asdict(code: Lowering, node: ast.Call) -> Value:
    record = code.value(_only_argument(code, node))
    is_flat = record.type.kind is Kind.RECORD and all(map(is_plain, fields_of(record.type.cls).values()))
    type = container(Kind.DICT, STR, JSON if is_flat else ANY)
    return Value(compute(code, builtin("operator.asdict"), [record], type).expr, type)


@hooks.called(random.shuffle)
def _shuffle(code: Lowering, node: ast.Call) -> Value:
    place = places.settle(code, _only_argument(code, node))
    items = code.value(place)
    changed = compute_change(code, builtin("random.shuffle"), [items], None, None, (0, items.type))[1]
    places.change(code, place, [items.type], changed)
    return NONE_VALUE
