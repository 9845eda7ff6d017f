"""Lowers attributes, items and slices."""

from __future__ import annotations

import ast
import dataclasses
import difflib
import functools
import inspect
from enum import EnumType, Flag
from typing import Any

from littlehorse.durable.compiler.expression import Expr, call, literal
from littlehorse.durable.compiler.lower import aliases, exceptions, hooks, results
from littlehorse.durable.compiler.lower.conversion import constant, declared_type, guarded
from littlehorse.durable.compiler.lower.expressions import global_value
from littlehorse.durable.compiler.lower.jumps import throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import apply, key_text
from littlehorse.durable.compiler.lower.steps import Operation, builtin, compute
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, UNKNOWN, Value, plain
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.values.annotations import class_of, fields_of, type_of_value
from littlehorse.durable.values.types import (
    ANY,
    DYNAMIC,
    NEVER,
    SEQUENCES,
    STR,
    Kind,
    Type,
    container,
    fits,
    has_kind,
    item_type,
    join,
)
from littlehorse.worker.task_definition import resolved_signature

INDEXES = (Kind.BOOL, Kind.INT, Kind.JSON)
"""The kinds of values that the server takes as an index."""


def require_present(code: Lowering, value: Value, name: str) -> Value:
    """Raises Python's error for an attribute of None, and returns the value for the other cases."""
    if value.type.is_optional or value.type.kind is Kind.NONE:
        error = AttributeError(f"'NoneType' object has no attribute '{name}'")
        throw_unless(code, call("not", call("is_none", value.expr)), error)
    return value._replace(type=value.type.present)


def missing(code: Lowering, owner: Any, name: str, node: ast.AST) -> CompileError:
    """Returns the refusal of an attribute of a class or an object."""
    title = getattr(owner, "__name__", type(owner).__name__)
    if hasattr(owner, name):
        return code.refusal(f"a workflow cannot use {title}.{name} like this: move it into a function or a task", node)
    names = [*dir(owner), *getattr(owner, "__annotations__", ())]
    similar = difflib.get_close_matches(name, [each for each in names if not each.startswith("_")], 1)
    return code.refusal(f"{title} has no attribute {name}" + "".join(f": write {each}" for each in similar), node)


@hooks.expression(ast.Attribute)
def _attribute(code: Lowering, node: ast.Attribute) -> Value:
    root: ast.expr = node
    while isinstance(root, ast.Attribute):
        root = root.value
    if isinstance(root, ast.Name) and code.static(node) is not UNKNOWN:
        return global_value(code, node, root)
    match node:
        case ast.Attribute(attr="__name__", value=ast.Call(func=function, args=[subject])) if (
            code.static(function) is type
        ):
            return _class_name(code, code.value(subject), node)
        case ast.Attribute(attr="__name__", value=ast.Attribute(attr="__class__", value=subject)):
            return _class_name(code, code.value(subject), node)
    return attribute(code, code.value(node.value), node.attr, node)


def _class_name(code: Lowering, value: Value, node: ast.AST) -> Value:
    if value.type.kind is not Kind.ERROR or value.type.is_optional:
        return apply(code, "operator.class_name", [value], STR)
    qualified = Value(call("getitem", exceptions.field(value.expr, "classes"), literal(0)), STR)
    parts = compute(code, Operation("method", "rpartition"), [qualified, plain(".")], Type(Kind.TUPLE, (STR,)))
    return Value(call("getitem", parts.expr, literal(2)), STR)


def attribute(code: Lowering, owner: Value, name: str, node: ast.AST) -> Value:
    """Returns an attribute of a value."""
    if owner.type.kind is Kind.STATIC:
        if not hasattr(owner.static, name):
            raise missing(code, owner.static, name, node)
        return constant(code, getattr(owner.static, name), is_global=True)
    owner = require_present(code, owner, name)
    kind, cls = owner.type.kind, class_of(owner.type)
    if kind is Kind.NEVER:
        return NO_VALUE
    if kind is Kind.ERROR:
        return exceptions.attribute(code, owner, name)
    if kind is Kind.RECORD and fields_of(cls).get(name, ANY) != ANY:
        default = default_of(code, cls, name)
        read = (
            call("get", owner.expr, literal(name), default.expr)
            if default
            else call("getitem", owner.expr, literal(name))
        )
        return aliases.part_of(owner, read._replace(may_fail=owner.expr.may_fail), fields_of(cls)[name])
    if kind is Kind.ROW and name in getattr(cls, "_fields", ()):
        return item(code, owner, plain(cls._fields.index(name)))
    if kind is Kind.ENUM and name in ("name", "value") and not issubclass(cls, Flag):
        names = literal({str(member.value): member.name for member in cls})
        expr = owner.expr if name == "value" else call("getitem", names, call("str", owner.expr))
        return Value(expr, _attribute_type(code, owner.type, name) or ANY)
    type = _attribute_type(code, owner.type, name)
    if type is None or name.startswith("__"):
        raise missing(code, cls or owner.type, name, node)
    is_property = isinstance(inspect.getattr_static(cls, name, None), (property, functools.cached_property))
    title = name if is_property and kind is not Kind.TEXT else ""
    return aliases.part_of(owner, compute(code, Operation("attribute", name, title), [owner], type).expr, type)


def _attribute_type(code: Lowering, owner: Type, name: str) -> Type | None:
    """Returns the type of an attribute that a step reads; None if the values have no such data."""
    if owner.kind in DYNAMIC:
        return ANY
    if owner.kind is Kind.UNION:
        found = [type for member in owner.args if (type := _attribute_type(code, member, name))]
        return join(*found) if found else None
    if owner.kind is Kind.RECORD and name in fields_of(owner.cls):
        return fields_of(owner.cls)[name]
    if owner.kind is Kind.ENUM and name in ("name", "value"):
        values = (type_of_value(getattr(member, name)) for member in owner.cls)
        return join(*values, NONE_VALUE.type if issubclass(owner.cls, Flag) and name == "name" else NEVER)
    if owner.kind is Kind.TEXT or owner.cls is None or owner.kind is Kind.FUNCTION:
        return results.of_attribute(owner, name)
    found = inspect.getattr_static(owner.cls, name, UNKNOWN)
    if isinstance(found, (property, functools.cached_property)):
        getter: Any = found.fget if isinstance(found, property) else found.func
        return declared_type(code, resolved_signature(getter).return_annotation, f"the result of {name}")
    value = constant(code, found)
    return None if value.type.kind is Kind.STATIC or aliases.mutable_parts(value.type) else value.type


def default_of(code: Lowering, cls: Any, name: str) -> Value | None:
    """Returns the default of a field, if it is the same in every instance."""
    if dataclasses.is_dataclass(cls):
        field: Any = cls.__dataclass_fields__[name]
        has_value = field.default is not dataclasses.MISSING
    else:
        field = cls.model_fields[name]
        has_value = not field.is_required() and field.default_factory is None
    if not has_value and field.default_factory not in (list, dict, set, tuple):
        return None
    value = constant(code, field.default if has_value else field.default_factory(), is_global=has_value)
    return None if value.type.kind is Kind.STATIC else value


@hooks.expression(ast.Subscript)
def _subscript(code: Lowering, node: ast.Subscript) -> Value:
    if isinstance(node.slice, ast.Slice):
        return _slice(code, *code.values([node.value, *bounds(node.slice)]))
    return item(code, *code.values([node.value, node.slice]))


def bounds(node: ast.Slice) -> list[ast.expr]:
    """Returns start, stop and step."""
    return [each or ast.copy_location(ast.Constant(None), node) for each in (node.lower, node.upper, node.step)]


def server_key(whole: Type, key: Value) -> Expr | None:
    """Returns the key or the index by which the server finds an item; None if only a step can."""
    if whole.kind is Kind.DICT:
        takes_text = whole.args[0] == STR and key.type.kind in (Kind.STR, Kind.JSON)
        return key.expr if takes_text else key_text(whole, key)
    is_index = key.type.kind in INDEXES and whole.kind in (*SEQUENCES, Kind.STR, Kind.JSON)
    return key.expr if is_index or (whole.kind is Kind.JSON and key.type.kind is Kind.STR) else None


def item(code: Lowering, whole: Value, key: Value) -> Value:
    """Returns `whole[key]`."""
    type = whole.type
    result = type.args[1] if type.kind is Kind.DICT else ANY if type.kind is Kind.RECORD else item_type(type) or NEVER
    is_fixed = type.kind is Kind.ROW and isinstance(key.static, int) and -len(type.args) <= key.static < len(type.args)
    if is_fixed:
        result = type.args[key.static]
    found = server_key(type, key)
    if type.kind is Kind.STATIC and isinstance(whole.static, EnumType):  # `Color["RED"]`
        return compute(code, builtin("operator.getitem"), [whole, key], Type(Kind.ENUM, cls=whole.static))
    if found is None or (type.kind is Kind.ROW and not is_fixed and not is_uniform(type)):
        return aliases.part_of(whole, compute(code, builtin("operator.getitem"), [whole, key], result).expr, result)
    fast = aliases.part_of(whole, call("getitem", whole.expr, found), result)
    if is_fixed and not type.is_optional:
        return fast._replace(expr=fast.expr._replace(may_fail=whole.expr.may_fail))
    if has_kind(type, Kind.ERROR) and type.kind in (Kind.LIST, Kind.TUPLE, Kind.DICT) and not type.is_optional:
        # No step takes exceptions, and an empty container raises the same error for the key.
        whole, result = constant(code, {Kind.LIST: [], Kind.TUPLE: (), Kind.DICT: {}}[type.kind]), NEVER
    return guarded(code, fast, lambda: compute(code, builtin("operator.getitem"), [whole, key], result))


def is_uniform(row: Type) -> bool:
    """Returns whether all positions of a tuple have the stored form of one type."""
    common = join(*row.args)
    return all(fits(each, common) for each in row.args)


def _slice(code: Lowering, whole: Value, start: Value, stop: Value, step: Value) -> Value:
    type, operands = whole.type.present, [whole, start, stop, step]
    result = container(Kind.TUPLE, join(*type.args)) if type.kind is Kind.ROW else type
    if type.kind not in (*SEQUENCES, Kind.STR, Kind.TEXT, Kind.NEVER, *DYNAMIC):
        result = ANY

    def by_step() -> Value:
        return compute(code, builtin("operator.slice"), operands, result)

    kinds = {start.type.kind, stop.type.kind} - {Kind.NONE}
    is_simple = (
        type.kind in (Kind.LIST, Kind.TUPLE, Kind.STR, Kind.JSON) and kinds <= set(INDEXES) and step.static is None
    )
    expr = call("slice", whole.expr, start.expr, stop.expr) if is_simple else by_step().expr
    value = aliases.built(code.path.state, [aliases.items_of(whole)], expr, result)
    return guarded(code, value, by_step) if is_simple and (whole.type.may_be_none or Kind.JSON in kinds) else value
