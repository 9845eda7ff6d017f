"""Lowers calls of methods, and the steps that call the user's own functions."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Sequence
from typing import Any, Self

from littlehorse.durable.compat.attributes import MODEL_METHODS
from littlehorse.durable.compiler.expression import call, literal
from littlehorse.durable.compiler.lower import access, aliases, hooks, library, loops, places, results
from littlehorse.durable.compiler.lower.conversion import (
    constant,
    convert,
    declared_type,
    guarded,
    merge,
    require_no_unset_fields,
    storable,
)
from littlehorse.durable.compiler.lower.functions import Arguments, arguments_of, bind, call_helper
from littlehorse.durable.compiler.lower.jumps import throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import contains, require_order
from littlehorse.durable.compiler.lower.steps import Operation, compute, compute_change
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, Value, known
from littlehorse.durable.compiler.parse.changes import CHANGING_METHODS, changed_parameters
from littlehorse.durable.compiler.parse.names import has_effects
from littlehorse.durable.values.annotations import class_of
from littlehorse.durable.values.types import ANY, DYNAMIC, JSON, STR, Kind, Type, container, fits, join
from littlehorse.worker.task_definition import resolved_signature

_TAKE_ITERABLES = (
    "join",
    "extend",
    "update",
    "union",
    "intersection",
    "difference",
    "issubset",
    "issuperset",
    "isdisjoint",
)


def call_method(code: Lowering, node: ast.Call, method: ast.Attribute, is_awaited: bool) -> Value:
    """Lowers `receiver.name(...)`."""
    name = method.attr
    is_place = isinstance(method.value, (ast.Name, ast.Attribute, ast.Subscript))
    may_change = name in CHANGING_METHODS or (is_place and has_effects(method.value))
    place = places.settle(code, method.value) if may_change else method.value
    receiver = access.require_present(code, code.value(place), name)
    kind, cls = receiver.type.kind, class_of(receiver.type)
    if kind is Kind.NEVER:
        return NO_VALUE
    if not is_awaited and (lower := hooks.method.find(kind)):
        return lower(code, receiver, node)
    function = inspect.getattr_static(cls, name, None) if receiver.type.cls and kind is not Kind.TEXT else None
    if isinstance(function, (staticmethod, classmethod)):
        direct = ast.copy_location(
            ast.Call(known(constant(code, getattr(cls, name)), node), node.args, node.keywords), node
        )
        return code.value(ast.copy_location(ast.Await(direct), node) if is_awaited else direct)
    if kind is not Kind.ERROR and inspect.isfunction(function) and function.__module__ != "collections":
        own = place if is_place or may_change else known(receiver, node)
        return _call_own(code, node, function, own, receiver.type, is_awaited)
    if is_awaited:
        raise code.refusal(f"a workflow cannot await {name}() of {receiver.type}: await it in a task", node)
    if name in loops.VIEWS and kind in (Kind.DICT, *DYNAMIC):
        raise code.refusal(f"a run cannot store the view {name}(): put list() around it", node)
    if name.startswith("__") or (kind not in (*DYNAMIC, Kind.UNION) and not hasattr(cls, name)) or kind is Kind.ERROR:
        raise access.missing(code, cls or receiver.type, name, node)
    if name not in CHANGING_METHODS and any(map(has_effects, [*node.args, *node.keywords])):
        receiver = code.hold(receiver)
    if name == "sort" and any(each.arg == "key" for each in node.keywords) and kind is Kind.LIST and not node.args:
        ordered = library.by_key(code, "sorted", ast.copy_location(ast.Call(method, [place], node.keywords), node))
        places.change(code, place, [receiver.type], ordered)
        return NONE_VALUE
    any_order = kind is Kind.SET or kind is Kind.FROZENSET
    arguments = (
        library.arguments_with_lists(code, node, any_order) if name in _TAKE_ITERABLES else arguments_of(code, node)
    )
    if not code.path.edges:
        return NO_VALUE
    if name in CHANGING_METHODS and kind in (Kind.LIST, Kind.DICT, Kind.SET, *DYNAMIC):
        receiver = code.value(place)  # the arguments may have changed it
        return _change(code, place, receiver._replace(type=receiver.type.present), name, arguments, node)
    return _read(code, receiver, name, arguments, node)


def _result_type(code: Lowering, receiver: Value, name: str, arguments: Arguments, node: ast.Call) -> Type:
    result = ANY if receiver.type.kind is Kind.UNION else results.of_method(receiver.type, name, *arguments)
    if result is None:
        raise access.missing(code, class_of(receiver.type), name, node)
    return result


def _read(code: Lowering, receiver: Value, name: str, arguments: Arguments, node: ast.Call) -> Value:
    """Lowers a method of the standard library that changes nothing."""
    result, (positional, keywords) = _result_type(code, receiver, name, arguments, node), arguments
    if name in ("format", "format_map"):
        for each in (*positional, *keywords.values()):
            require_order(code, each)
        positional = [library.printable(code, each) for each in positional]

    def by_step() -> Value:
        return compute(code, Operation("method", name), [receiver, *positional], result, keywords)

    if name == "copy" and receiver.type.kind in (Kind.LIST, Kind.DICT, Kind.SET) and not (positional or keywords):
        return aliases.built(code.path.state, [aliases.items_of(receiver)], receiver.expr, result)
    if name != "get" or not 1 <= len(positional) <= 2 or keywords or receiver.type.kind not in (Kind.DICT, Kind.JSON):
        return by_step()
    key, default = access.server_key(receiver.type, positional[0]), storable(code, [*positional, NONE_VALUE][1])
    if key is None or not fits(receiver.type.args[1] if receiver.type.args else JSON, result):
        return by_step()
    expr = call("get", receiver.expr, key, convert(code, default, result).expr)
    fast = aliases.derived([aliases.items_of(receiver), default], expr, result)
    return guarded(code, fast, by_step) if receiver.type.kind is Kind.JSON or positional[0].type.may_be_none else fast


def _change(code: Lowering, place: ast.expr, receiver: Value, name: str, arguments: Arguments, node: ast.Call) -> Value:
    """Lowers a method that changes a list, a dict or a set."""
    positional, keywords = [storable(code, each) for each in arguments.positional], arguments.keywords
    type = results.after_method(receiver.type, name, positional, keywords)
    result = _result_type(code, receiver, name, Arguments(positional, keywords), node)
    added = [aliases.items_of(each) if name in _TAKE_ITERABLES else each for each in positional]
    if name in ("pop", "remove", "discard"):
        added = []
    on_server = (
        None if keywords or type.kind is not receiver.type.kind else _on_server(code, receiver, type, name, positional)
    )
    if on_server is None:
        value, changed = compute_change(
            code, Operation("method", name), [receiver, *positional], result, keywords, (0, type)
        )
        value = aliases.derived([aliases.items_of(receiver), *positional], value.expr, result)
    else:
        value, changed = on_server
    if name in ("pop", "popitem") and value.shares:  # the container no longer has the item, unless it had it twice
        shares = aliases.expand(code.path.state, value.shares)
        if isinstance(place, ast.Name) and all(share.name != aliases.REPEATED for share in shares):
            value = value._replace(shares=frozenset(share for share in shares if share.name != receiver.expr.data))
    if result == NONE_VALUE.type or code.unused is node:
        value = NONE_VALUE
    elif name != "setdefault":
        value = code.copy(value, "item")
    places.change(code, place, [receiver.type], changed, [*added, *keywords.values()])
    if name == "setdefault" and positional and code.unused is not node:
        return access.item(code, code.value(place), positional[0])
    return value


def _on_server(
    code: Lowering, receiver: Value, type: Type, name: str, arguments: list[Value]
) -> tuple[Value, Value] | None:
    """Returns the result and the changed receiver, which has the given type; None if this needs a step."""
    match receiver.type.kind, name, arguments:
        case Kind.LIST, "append", [item]:
            parts = convert(code, receiver, type), convert(code, item, type.args[0])
            return NONE_VALUE, Value(call("append", parts[0].expr, parts[1].expr), type)
        case Kind.LIST, "extend", [items] if items.type.kind is Kind.LIST and not items.type.is_optional:
            parts = convert(code, receiver, type), convert(code, items, type)
            return NONE_VALUE, Value(call("concat", parts[0].expr, parts[1].expr), type)
        case Kind.LIST | Kind.SET | Kind.DICT, "clear", []:
            return NONE_VALUE, Value(literal({} if type.kind is Kind.DICT else []), type)
        case Kind.LIST, "pop", _ if not arguments or (len(arguments) == 1 and repr(arguments[0].static) in ("0", "-1")):
            throw_unless(code, call("bool", receiver.expr), IndexError("pop from empty list"))
            index = arguments[0].static if arguments else -1
            rest = call("slice", receiver.expr, *map(literal, (1, None) if index == 0 else (None, -1)))
            return aliases.part_of(receiver, call("getitem", receiver.expr, literal(index)), type.args[0]), Value(
                rest, type
            )
        case Kind.SET, "add", [item] if item.type.kind in (Kind.STR, Kind.INT) and item.type == type.args[0]:
            expr = call(
                "if",
                call("contains", receiver.expr, item.expr),
                receiver.expr,
                call("append", receiver.expr, item.expr),
            )
            return NONE_VALUE, Value(expr, type)
        case Kind.DICT, "setdefault", [key, default] if fits(receiver.type, type):
            absent = code.branch(contains(code, receiver, key).expr)
            present = code.switch(absent)
            changed = places.with_item(code, receiver, key, default)
            return NONE_VALUE, merge(code, [(present, Value(receiver.expr, type)), (code.take(), changed)])
    return None


def _call_own(code: Lowering, node: ast.Call, function: Any, place: ast.expr, owner: Type, is_awaited: bool) -> Value:
    """Lowers a method that the class of a record or an enum defines or inherits."""
    name = function.__name__
    if is_awaited != inspect.iscoroutinefunction(function):
        raise code.refusal(f"{name} is {'not async: remove' if is_awaited else 'async: add'} `await`", node)
    if is_awaited:
        whole = ast.copy_location(ast.Call(node.func, [place, *node.args], node.keywords), node)
        return call_helper(code, function, arguments_of(code, whole), node)
    if not function.__module__.startswith("pydantic"):
        return call_user_code(code, Operation("method", name, name), function, [place, *node.args], node, owner)
    if name not in MODEL_METHODS or any(each.arg == "exclude_unset" for each in node.keywords):
        raise access.missing(code, owner.cls, name, node)
    whole = ast.copy_location(ast.Call(node.func, [place, *node.args], node.keywords), node)
    positional, keywords = arguments_of(code, whole)
    is_json = "mode" in keywords and keywords["mode"].static == "json"
    result = {"model_copy": owner, "model_dump_json": STR}.get(name) or container(
        Kind.DICT, STR, JSON if is_json else ANY
    )
    value = compute(code, Operation("method", name), positional, result, keywords)
    return value._replace(is_new=True) if name == "model_copy" else Value(value.expr, result)


def call_user_code(
    code: Lowering,
    operation: Operation,
    function: Any,
    nodes: Sequence[ast.expr],
    node: ast.Call,
    owner: Type | None = None,
) -> Value:
    """Lowers a step that calls a function of the user. If the function changes an argument, the step returns that."""
    title, is_used = operation.title, code.unused is not node
    try:
        signature: inspect.Signature | None = resolved_signature(function)
    except (TypeError, ValueError):  # a function that is written in C
        signature = None
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise code.refusal(f"a run cannot store the generator of {title}(): let it return a list", node)
    if getattr(function, "__module__", None) == "time" and title == "sleep":
        raise code.refusal("time.sleep() would occupy a worker: write `await asyncio.sleep(...)`", node)
    annotation = inspect.Signature.empty if signature is None else signature.return_annotation
    if annotation is inspect.Signature.empty and is_used:
        raise code.refusal(
            f"the result of {title}() has no annotation: add one, or call it in a function that has one", node
        )
    if annotation is Self:
        owner = owner or declared_type(code, getattr(function, "__self__", None), title)
    result = (
        (owner if annotation is Self else declared_type(code, annotation, f"the result of {title}"))
        if is_used
        else None
    )
    arguments = arguments_of(code, ast.copy_location(ast.Call(node.func, list(nodes), node.keywords), node))
    if not code.path.edges:
        return NO_VALUE
    if getattr(function, "__module__", "") == "logging":
        arguments = Arguments([library.printable(code, each) for each in arguments.positional], arguments.keywords)
    bound = {} if signature is None else bind(code, signature, arguments, title)
    values = [*arguments.positional, *arguments.keywords.values()]
    require_no_unset_fields(code, getattr(function, "__func__", function), values, node)
    names = changed_parameters(getattr(function, "__func__", function))
    changed = [name for name in bound if name in names and getattr(bound[name], "shares", None)]
    if not changed:
        return aliases.with_repetitions(compute(code, operation, arguments.positional, result, arguments.keywords))
    sources = [*nodes, *(each.value for each in node.keywords)]
    at = next(at for at, value in enumerate(values) if value is bound[changed[0]])
    if len(changed) > 1 or len(sources) != len(values) or has_effects(sources[at]):
        raise code.refusal(f"{title}() changes its argument {changed[-1]}: let it return the new value instead", node)
    before, declared = values[at].type, signature and signature.parameters[changed[0]].annotation
    after = (
        before
        if before.kind is Kind.RECORD
        else join(before, declared_type(code, declared, f"the parameter {changed[0]}"))
    )
    value, new = compute_change(code, operation, arguments.positional, result, arguments.keywords, (at, after))
    inner = aliases.mutable_parts(before) - ({before.present} if before.kind not in DYNAMIC else set())
    places.change(code, places.settle(code, sources[at]), [before, *inner], new, values[:at] + values[at + 1 :])
    return aliases.with_repetitions(aliases.derived([code.value(sources[at]), *values], value.expr, value.type))
