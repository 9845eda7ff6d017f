"""Lowers assignments to names, fields and items, and changes of the objects in them.

A run cannot change an object. It assigns a changed copy to the variable through which Python reaches the object, and
`aliases.py` finds the other variables that would see the change.
"""

from __future__ import annotations

import ast
from collections.abc import Sequence
from typing import Any

from littlehorse.durable.compiler.expression import call, literal
from littlehorse.durable.compiler.lower import access, aliases, hooks, results, variables
from littlehorse.durable.compiler.lower.conversion import as_declared, convert, guarded, merge, storable
from littlehorse.durable.compiler.lower.flow import Change
from littlehorse.durable.compiler.lower.jumps import unbind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import NAMES, binary, require_order
from littlehorse.durable.compiler.lower.steps import Operation, builtin, compute, compute_change
from littlehorse.durable.compiler.lower.value import NONE_VALUE, Known, Value, known, plain
from littlehorse.durable.compiler.parse.names import has_effects
from littlehorse.durable.compiler.parse.records import validation_may_change
from littlehorse.durable.values.annotations import fields_of
from littlehorse.durable.values.types import (
    ANY,
    NEVER,
    STR,
    Kind,
    Type,
    container,
    has_kind,
    is_plain,
    item_type,
    join,
    list_of,
)
from littlehorse.values.converter.json_values import is_pydantic_model

_IN_PLACE = {"add": "iadd", "mul": "imul", "sub": "isub", "and_": "iand", "or_": "ior", "xor": "ixor"}
_IN_PLACE_FOR_JSON = ("add", "mul", "or_")
"""The operators that change a list or a dict. The others change only sets, which JSON does not have."""


def settle(code: Lowering, node: ast.expr) -> ast.expr:
    """Evaluates the parts of a place that have effects, and returns an equal place that can be read repeatedly."""
    match node:
        case ast.Name():
            return node
        case ast.Attribute(value=owner, attr=name):
            return ast.copy_location(ast.Attribute(settle(code, owner), name, ast.Load()), node)
        case ast.Subscript(value=whole, slice=key) if not isinstance(key, ast.Slice):
            whole = settle(code, whole)
            if has_effects(key) and not isinstance(whole, ast.Name):
                code.value(whole)  # its exception comes before the effects
            return ast.copy_location(
                ast.Subscript(whole, known(code.hold(code.value(key), "key"), key), ast.Load()), node
            )
        case ast.Call(func=ast.Attribute(value=whole, attr="setdefault"), args=[key, default], keywords=[]):
            place = settle(code, ast.copy_location(ast.Subscript(whole, key, ast.Load()), node))
            assert isinstance(place, ast.Subscript)
            method = ast.copy_location(ast.Attribute(place.value, "setdefault", ast.Load()), node)
            code.value(ast.copy_location(ast.Call(method, [place.slice, default], []), node))
            return place
    return known(code.copy(storable(code, code.value(node)), "value"), node)


def change(code: Lowering, place: ast.expr, before: Sequence[Type], after: Value, added: Sequence[Value] = ()) -> None:
    """Replaces the object at a settled place. `before` has the types of the changed objects, that of this one first."""
    root = place
    while isinstance(root, (ast.Attribute, ast.Subscript)):
        root = root.value
    variable = variables.local(code, root.id, root) if isinstance(root, ast.Name) else None
    name = variable.stored if variable else code.value(root).expr.data
    after = _replace(code, place, after)
    if not code.path.edges:
        return
    if variable is not None:
        after = variables.store(code, variable, after, place)
    else:
        code.assign(name, after.expr)
    state, reason = (
        code.path.state,
        f"through {ast.unparse(root) if variable else 'another value'} in line {place.lineno}",
    )
    for at, type in enumerate(before):
        made = Change(name, type.present, root is place and at == 0, reason)
        reached = aliases.reached_by(state, made)
        if aliases.GLOBAL in reached:
            raise code.refusal("this may change a global value or a default, which all runs would share: change a copy")
        if aliases.REPEATED in reached:
            raise code.refusal("this may change an object that its container has twice: build a new value instead")
        state.outdated |= dict.fromkeys(reached, reason)
        if variable and variable.is_shared and (made, code.thread.name) not in code.facts.shared_changes:
            code.facts.shared_changes[made, code.thread.name], code.facts.has_changed = None, True
    for part in added:
        if aliases.may_contain(state, part, Change(name, before[0].present, root is place, reason)):
            raise code.refusal("this may make an object contain itself, which a run cannot store: build a new value")
        aliases.add(state, name, after.type, part)


def _replace(code: Lowering, place: ast.expr, part: Value) -> Value:
    """Returns the value of the variable at the root of a place, with another value at the place."""
    if isinstance(place, (ast.Name, Known)):
        return part
    assert isinstance(place, (ast.Attribute, ast.Subscript))
    whole = code.value(place.value)
    whole = whole._replace(type=whole.type.present)
    if isinstance(place, ast.Attribute) and whole.type.kind is not Kind.ROW:
        return _replace(code, place.value, _with_field(code, whole, place.attr, part, place))
    key = (
        plain(whole.type.cls._fields.index(place.attr)) if isinstance(place, ast.Attribute) else code.value(place.slice)
    )
    if whole.type.kind is Kind.ROW and isinstance(key.static, int):
        types = list(whole.type.args)
        types[key.static] = types[key.static] if whole.type.cls else part.type
        part = as_declared(code, part, types[key.static], f"a field of {whole.type}")
        changed = Value(call("setitem", whole.expr, key.expr, part.expr), whole.type._replace(args=tuple(types)))
    elif whole.type.kind in (Kind.ROW, Kind.TUPLE):
        raise code.refusal("a run cannot change an object inside this tuple: use a list", place)
    else:
        changed = with_item(code, whole, key, part)
    return _replace(code, place.value, changed)


def _with_field(code: Lowering, record: Value, name: str, value: Value, node: ast.AST) -> Value:
    if record.type.kind is Kind.NEVER:
        return record
    if record.type.kind is not Kind.RECORD:
        raise code.refusal(f"a workflow cannot assign attributes of {record.type}: build a new value instead", node)
    if (field := fields_of(record.type.cls).get(name)) is None:
        raise access.missing(code, record.type.cls, name, node)
    if field == ANY:
        raise code.refusal(f"only pydantic can write {record.type}.{name}: use model_copy(update=...) instead", node)
    if validation_may_change(record.type.cls, name):
        raise code.refusal(
            f"a run validates {record.type} whenever it reads it, which may change {name}: build a new one instead",
            node,
        )
    value = as_declared(code, value, field, f"{record.type}.{name}")
    if is_pydantic_model(record.type.cls) and has_kind(field, Kind.UNION):  # a step checks which member pydantic reads
        update = Value(call("dict", literal(name), value.expr), Type(Kind.DICT, (STR, field)))
        copied = compute(code, Operation("method", "model_copy"), [record], record.type, {"update": update})
        return Value(copied.expr, record.type)
    return Value(call("setitem", record.expr, literal(name), value.expr), record.type)


def with_item(code: Lowering, whole: Value, key: Value, item: Value) -> Value:
    """Returns a container after `whole[key] = item`."""
    kind, type = whole.type.kind, whole.type
    if kind in (Kind.LIST, Kind.DICT):
        type = join(type, container(kind, *([key.type] if kind is Kind.DICT else []), item.type))
    elif kind is Kind.JSON and not (is_plain(item.type) and key.type.kind is Kind.STR):
        type = ANY

    def by_step() -> Value:
        return compute_change(code, builtin("operator.setitem"), [whole, key, item], None, None, (0, type))[1]

    found = access.server_key(type, key)
    if found is None or type.kind not in (Kind.LIST, Kind.DICT, Kind.JSON):
        return by_step()
    parts = convert(code, whole, type), convert(code, item, type.args[-1] if type.args else type)
    fast = Value(call("setitem", parts[0].expr, found, parts[1].expr), type.present)
    return (
        fast
        if kind is Kind.DICT and not type.is_optional and not key.type.may_be_none
        else guarded(code, fast, by_step)
    )


def assign(code: Lowering, target: ast.expr, value: Value) -> None:
    """Assigns a value to the target of an assignment or of a loop."""
    if isinstance(target, ast.Name):
        variables.write(code, variables.local(code, target.id, target), value, target)
    elif isinstance(target, (ast.Tuple, ast.List)):
        _unpack(code, target.elts, code.hold(value, "values"))
    elif code.path.edges:
        assert isinstance(target, (ast.Attribute, ast.Subscript))
        value = storable(code, value)
        value = code.hold(value) if has_effects(target) else value
        if isinstance(target, ast.Subscript) and isinstance(target.slice, ast.Slice):
            _change_slice(code, target.value, target.slice, [value])
        else:
            _assign_part(code, settle(code, target), value)


def _assign_part(code: Lowering, target: ast.expr, value: Value) -> None:
    assert isinstance(target, (ast.Attribute, ast.Subscript))
    whole = _owner(code, target.value)
    if isinstance(target, ast.Subscript):
        changed = with_item(code, whole, code.value(target.slice), value)
    else:
        whole = access.require_present(code, whole, target.attr)
        if whole.type.kind is Kind.RECORD and _guards_fields(whole.type.cls):
            raise code.refusal(f"{whole.type} is frozen or checks assignments: build a new one instead", target)
        changed = _with_field(code, whole, target.attr, value, target)
    change(code, target.value, [whole.type], changed, [value])


def _owner(code: Lowering, place: ast.expr) -> Value:
    whole = code.value(place)
    if whole.type.kind is Kind.STATIC:
        raise code.refusal("a run cannot change a global object: change it in a task", place)
    return whole


def _guards_fields(cls: Any) -> bool:
    if hasattr(cls, "model_config"):
        has_frozen_field = any(field.frozen for field in cls.model_fields.values())
        return aliases.is_frozen(cls) or has_frozen_field or bool(cls.model_config.get("validate_assignment"))
    return cls.__setattr__ is not object.__setattr__


def _change_slice(code: Lowering, node: ast.expr, part: ast.Slice, new: list[Value]) -> None:
    place = settle(code, node)
    bounds = code.values(access.bounds(part))
    whole = _owner(code, place)
    type = results.after_method(whole.type, "extend", new, {})
    changed = compute_change(code, builtin("operator.setslice"), [whole, *bounds, *new], None, None, (0, type))[1]
    change(code, place, [whole.type], changed, [aliases.items_of(each) for each in new])


def _unpack(code: Lowering, targets: Sequence[ast.expr], value: Value) -> None:
    star = next((at for at, each in enumerate(targets) if isinstance(each, ast.Starred)), None)
    if (
        value.type.kind is Kind.ROW
        and star is None
        and len(value.type.args) == len(targets)
        and not value.type.is_optional
    ):
        parts = [access.item(code, value, plain(at)) for at in range(len(targets))]
    else:
        require_order(code, value._replace(type=value.type._replace(args=())))
        item, after = item_type(value.type) or NEVER, len(targets) - (star or 0) - 1
        counts = [plain(len(targets)), NONE_VALUE] if star is None else [plain(star), plain(after)]
        size = call("len", value.expr)
        matches = call("eq", size, counts[0].expr) if star is None else call("le", literal(len(targets) - 1), size)
        is_sequence = value.type.kind in (Kind.LIST, Kind.TUPLE) and not value.type.is_optional
        unchecked = code.branch(matches if is_sequence else literal(False))
        checked = code.switch(unchecked)
        listed = compute(code, builtin("operator.unpack"), [value, *counts], list_of(item))
        items = merge(code, [(checked, value._replace(type=list_of(item))), (code.take(), listed)], "values")
        items = code.hold(items, "values")
        indexes = [at if star is None or at < star else at - len(targets) for at in range(len(targets))]
        parts = [aliases.part_of(items, call("getitem", items.expr, literal(at)), item) for at in indexes]
        if star is not None:
            rest = call("slice", items.expr, literal(star), literal(-after or None))
            parts[star] = aliases.built(code.path.state, [aliases.items_of(items)], rest, list_of(item))
    for target, part in zip(targets, parts, strict=True):
        assign(code, target.value if isinstance(target, ast.Starred) else target, part)


@hooks.statement(ast.AugAssign)
def _augmented(code: Lowering, node: ast.AugAssign) -> None:
    if isinstance(node.target, ast.Subscript) and isinstance(node.target.slice, ast.Slice):
        raise code.refusal("a workflow cannot do this with a slice: write `=` and the whole expression")
    place, name = settle(code, node.target), NAMES[node.op.__class__]
    current = code.value(place)
    if (
        current.type.kind is Kind.LIST
        and name == "add"
        and not current.type.is_optional
        and isinstance(place, ast.Name)
    ):
        method = ast.copy_location(ast.Attribute(place, "extend", ast.Load()), node.target)
        code.value(ast.copy_location(ast.Call(method, [node.value], []), node))
        return
    current = code.hold(current) if has_effects(node.value) else current
    operand = code.value(node.value)
    is_container = current.type.kind in (Kind.LIST, Kind.SET, Kind.DICT)
    may_be_container = (
        current.type.kind is Kind.ANY or (current.type.kind is Kind.JSON and name in _IN_PLACE_FOR_JSON)
    ) and (name == "mul" or item_type(operand.type) not in (None, NEVER))
    if name in _IN_PLACE and (is_container or may_be_container):
        type = results.of_operator(name, current, operand) if may_be_container else current.type
        if is_container and name != "mul":
            type = results.after_method(
                current.type, "update" if current.type.kind is Kind.DICT else "extend", [operand], {}
            )
        result = compute(code, builtin(f"operator.{_IN_PLACE[name]}"), [current, operand], type)
        added = aliases.with_repetitions(aliases.items_of(current)) if name == "mul" else aliases.items_of(operand)
        change(code, place, [current.type], result, [added])
    elif isinstance(place, ast.Name):
        assign(code, place, binary(code, name, current, operand))
    else:
        _assign_part(code, place, binary(code, name, current, operand))


@hooks.statement(ast.Delete)
def _delete(code: Lowering, node: ast.Delete) -> None:
    for target in node.targets:
        match target:
            case ast.Name(id=name):
                code.value(target)
                unbind(code, variables.local(code, name, target))
            case ast.Subscript(value=whole, slice=ast.Slice() as part):
                _change_slice(code, whole, part, [])
            case ast.Subscript():
                place = settle(code, target)
                assert isinstance(place, ast.Subscript)
                operands = [_owner(code, place.value), code.value(place.slice)]
                changes = (0, operands[0].type.present)
                changed = compute_change(code, builtin("operator.delitem"), operands, None, None, changes)[1]
                change(code, place.value, [operands[0].type], changed)
            case _:
                raise code.refusal("a workflow can delete only variables and items: assign None instead", target)
