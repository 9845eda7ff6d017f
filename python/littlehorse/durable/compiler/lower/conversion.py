"""Converts values: constants to their stored form, stored values to other types, and to and from tasks."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any

from littlehorse.definitions.spec_extensions import FUNCTION_TAG
from littlehorse.durable.compat.encoding import TAG
from littlehorse.durable.compat.operations import require_utc
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, parsed, variable
from littlehorse.durable.compiler.lower import aliases
from littlehorse.durable.compiler.lower.flow import Callee, Path
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import Frame
from littlehorse.durable.compiler.lower.steps import builtin, compute
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, UNKNOWN, Share, Value, plain
from littlehorse.durable.compiler.parse.records import constructor_may_change, reads_unset_fields
from littlehorse.durable.values.annotations import class_of, classes_in, type_of, type_of_value
from littlehorse.durable.values.losses import Unstorable, not_json
from littlehorse.durable.values.types import (
    ANY,
    JSON,
    NONE,
    SEQUENCES,
    SETS,
    STATIC,
    Kind,
    Type,
    fits,
    has_kind,
    is_plain,
    join,
)
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.values.converter import UnsupportedAnnotation, codec_for
from littlehorse.values.converter.json_values import is_pydantic_model, json_text
from littlehorse.values.converter.unions import WRAPPER, UnionCodec

_TAG_KEY = literal(TAG)
"""The key under which a value of the type ANY names its type. Its identity distinguishes it from the user's keys."""


def constant(code: Lowering, thing: Any, is_global: bool = False) -> Value:
    """Returns the value of an object. It is STATIC if a run cannot store it."""
    for find_type in (type_of_value, lambda thing: ANY):
        try:
            type = find_type(thing)
            data = code.encoding.encode(thing, type)
            if not isinstance(data, float):
                json_text(data)
        except (ValueError, RecursionError):
            continue
        if not inspect.isclass(thing):
            shares = {Share(aliases.GLOBAL, type, True)} if is_global and aliases.mutable_parts(type) else ()
            return Value(literal(data), type, frozenset(shares), not is_global, thing)
    return Value(NULL, STATIC, static=thing)


def storable(code: Lowering, value: Value) -> Value:
    """Returns a value that a variable or a container can hold."""
    if value.type.kind is not Kind.STATIC:
        return value
    if not callable(value.static):
        what = (
            "an integer of more than 64 bits"
            if isinstance(value.static, int)
            else f"this {type(value.static).__name__}"
        )
        raise code.refusal(f"a run cannot store {what}: use it in a task")
    return function_value(code, value.static, None, [], {})


def function_value(
    code: Lowering, target: Any, frame: Frame | None, arguments: Sequence[Value], keywords: Mapping[str, Value]
) -> Value:
    """Returns a function with bound arguments as a value. Its tag is its text, which edits of other code preserve."""
    key = (id(target) if frame is None and not inspect.ismethod(target) else target, frame, len(arguments), *keywords)
    if key not in code.facts.tags:
        is_lambda = isinstance(target, ast.Lambda)
        name = ast.unparse(target) if is_lambda else getattr(target, "name", getattr(target, "__name__", "function"))
        tag = text = f"{FUNCTION_TAG}{name}>"
        while tag in code.facts.callees:
            tag = f"{text} #{code.numbered(f'tag {text}') + 1}"
        code.facts.tags[key] = tag
        code.facts.callees[tag] = Callee(target, frame, tuple(keywords))
    tag, bound = code.facts.tags[key], [storable(code, each) for each in (*arguments, *keywords.values())]
    type = Type(Kind.FUNCTION, (Type(Kind.CASE, tuple(each.type for each in bound), tag),))
    expr = call("list", literal(tag), *(each.expr for each in bound)) if bound else literal([tag])
    return aliases.built(code.path.state, bound, expr, type)


def convert(code: Lowering, value: Value, target: Type) -> Value:
    """Returns the same value in the stored form of a type that includes it."""
    if fits(value.type, target):
        return value._replace(type=target)
    if has_kind(value.type, Kind.ERROR, Kind.FUNCTION):
        raise code.refusal("a function or an exception cannot share a variable or a container with other types")
    if target.kind is Kind.ANY:
        tagged = call("dict", _TAG_KEY, call("list", literal(code.encoding.describe(value.type)), value.expr))
        expr = _unless_none(value.expr, tagged) if value.type.may_be_none else tagged
    else:
        expr = compute(code, builtin("operator.same"), [value], target).expr
    return Value(expr, target, value.shares, value.is_new)


def _unless_none(expr: Expr, otherwise: Expr) -> Expr:
    return call("if", call("is_none", expr), NULL, otherwise)


def merge(code: Lowering, outcomes: Sequence[tuple[Path, Value]], content: str = "value") -> Value:
    """Continues where several places meet, and returns the value of the one from which a run comes."""
    reached = [(path, value) for path, value in outcomes if path.edges]
    code.path = Path()
    if len(reached) <= 1 or all(value.type == NONE for _, value in reached):
        code.join(*(path for path, _ in reached))
        return NONE_VALUE if len(reached) > 1 else reached[0][1] if reached else NO_VALUE
    values = [storable(code, value) for _, value in reached]
    type = join(*(value.type for value in values))
    name, ends = code.temporary(content, type), []
    for (path, _), value in zip(reached, values, strict=True):
        code.path = path
        code.assign(name, convert(code, value, type).expr)
        aliases.assign(code.path.state, name, value)
        ends.append(code.take())
    code.join(*ends)
    return aliases.of_variable(name, variable(name), type)._replace(is_new=all(value.is_new for value in values))


def guarded(code: Lowering, fast: Value, slow: Callable[[], Value]) -> Value:
    """Returns `fast` where the server can evaluate it. Otherwise `slow` adds a step, which has Python's exception."""
    declined = code.branch(call("ok", fast.expr))
    evaluated = code.switch(declined)
    computed = fast._replace(expr=slow().expr)
    return merge(code, [(evaluated, fast._replace(expr=fast.expr._replace(may_fail=False))), (code.take(), computed)])


def _is_accepted(source: Type, target: Type, at_boundary: bool) -> bool:
    """Returns whether a value can be used unchanged where a type is declared, trusting the program as Python does."""
    if fits(source, target) or (source.kind is Kind.JSON and (at_boundary or is_plain(target))):
        return True
    if source.kind is Kind.UNION:
        return any(fits(member, target) for member in source.args)
    if at_boundary and target.kind is Kind.JSON:
        return not has_kind(source, Kind.ANY, Kind.ERROR, Kind.FUNCTION)
    if at_boundary and source.kind is Kind.ENUM and target.kind in (Kind.STR, Kind.INT):
        return issubclass(source.cls, class_of(target))
    if at_boundary and target.kind is Kind.LIST and source.kind in (*SEQUENCES, *SETS):
        return all(_is_accepted(each, target.args[0], True) for each in source.args)
    if (source.kind, source.cls, len(source.args)) != (target.kind, target.cls, len(target.args)):
        return False
    return all(_is_accepted(*pair, at_boundary) for pair in zip(source.args, target.args, strict=True))


def as_declared(code: Lowering, value: Value, target: Type, what: str, at_boundary: bool = False) -> Value:
    """Returns a value for a field, a parameter or a result that has an annotation. `what` names it in a refusal."""
    value = storable(code, value)
    if _is_accepted(value.type, target, at_boundary):
        return value._replace(type=target)
    if not has_kind(value.type, Kind.ANY, Kind.JSON):
        raise code.refusal(
            f"{what} is declared as {target}, but gets {value.type}: convert the value, or change the annotation"
        )
    operation = "operator.same"
    if at_boundary and target.cls is Decimal:
        operation = "operator.decimal"  # the sum of no Decimals is an int
    elif at_boundary and has_kind(target, Kind.JSON) and is_plain(target):
        operation = "operator.json"
    return value._replace(expr=compute(code, builtin(operation), [value], target).expr, type=target)


def declared_type(code: Lowering, annotation: Any, what: str) -> Type:
    """Returns the type of an annotation. `what` names its place in a refusal."""
    if annotation is inspect.Signature.empty:
        raise code.refusal(f"{what} has no annotation: add one")
    if isinstance(annotation, str):
        raise code.refusal(f"{what} has the type {annotation}, which its module does not define at run time: import it")
    try:
        return type_of(annotation)
    except (UnsupportedAnnotation, Unstorable) as error:
        raise code.refusal(f"{what}: {error}") from error


def require_no_unset_fields(code: Lowering, function: Any, arguments: Iterable[Value], node: ast.AST) -> None:
    """Refuses a call of a function that asks its argument which fields were given. A stored model has them all."""
    if reads_unset_fields(function) and any(map(is_pydantic_model, classes_in(*(each.type for each in arguments)))):
        raise code.refusal(
            f"{function.__name__} asks which fields of a model were set, but a run stores them all: "
            "use exclude_defaults or exclude_none, or pass a dict",
            node,
        )


def _is_wrapped(annotation: Any) -> bool:
    codec = codec_for(annotation)
    return isinstance(codec, UnionCodec) and not codec.stands_alone


def _require_json_under_any(code: Lowering, value: Value, target: Type, what: str) -> Value:
    """Returns a value that has only JSON data where `target` has Any. Where only the value shows more, a step fails."""
    parts = [(value.type, target)]
    if is_plain(target) and has_kind(target, Kind.JSON):
        parts += [(each, JSON) for each in _types_in_display(code, value.expr)]
    if changed := next((each for pair in parts for each in _changed_by_any(*pair)), None):
        raise code.refusal(f"{what} is declared as {target}, but {not_json(changed.present)}")
    if has_kind(value.type, Kind.ANY) and has_kind(target, Kind.JSON) and not fits(value.type, target):
        return value._replace(expr=compute(code, builtin("operator.same"), [value], target).expr, type=target)
    return value


def _changed_by_any(source: Type, target: Type) -> Iterator[Type]:
    """Yields the parts of a type that are known not to be JSON data, and whose place is declared as Any."""
    if target.kind is not Kind.JSON:
        targets = target.args * len(source.args) if target.kind in (Kind.LIST, Kind.TUPLE) else target.args
        for pair in zip(source.args, targets, strict=False) if Kind.UNION not in (source.kind, target.kind) else ():
            yield from _changed_by_any(*pair)
    elif source.kind is Kind.LIST or (source.kind is Kind.DICT and source.args[0].kind in (Kind.STR, Kind.NEVER)):
        yield from _changed_by_any(source.args[-1], JSON)
    elif source.kind is not Kind.ANY and not is_plain(source):
        yield source


def _types_in_display(code: Lowering, expr: Expr) -> Iterator[Type]:
    """Yields the types of the items of a list or a dict display that mixes types, which their stored form names."""
    if expr.op == "dict" and expr.args and expr.args[0] is _TAG_KEY:
        yield code.encoding.read_types(expr.args[1].args[0].data)[0]
    for each in expr.args if expr.op in ("list", "dict") else ():
        yield from _types_in_display(code, each)


def _require_utc_timestamps(code: Lowering, value: Value, what: str) -> None:
    """Checks a datetime, or a container of them, that becomes a TIMESTAMP. Raises Unstorable for a constant."""
    if value.static is not UNKNOWN:
        require_utc(value.static, what)
        return
    is_utc = literal(False)
    if value.type.cls is datetime:
        text = call("json", value.expr)
        for end in ("+00:00", "Z"):
            has_end = call("eq", call("slice", text, literal(-len(end)), NULL), literal(end))
            is_utc = call("if", has_end, literal(True), is_utc)
        is_utc = call("if", call("is_none", value.expr), literal(True), is_utc)
    checked = code.switch(code.branch(is_utc))
    compute(code, builtin("operator.utc"), [value, plain(what)], None)
    code.join(checked)


def to_contract(
    code: Lowering, value: Value, annotation: Any, what: str, is_result: bool = False, is_data: bool = False
) -> Expr:
    """Returns a value as an input, which the server converts to native containers, or as the result of a run.

    A result has no declared type, so a datetime stays a text with its time zone. With `is_data`, the receiver is no
    Python function that the workflow calls: it gets the JSON form of any value, and a datetime as an instant.
    """
    target, value = declared_type(code, annotation, what), storable(code, value)
    value = value if is_data else _require_json_under_any(code, value, target, what)
    expr = as_declared(code, value, target, what, at_boundary=True).expr
    if any(map(constructor_may_change, classes_in(target))):  # the receiver calls it again
        expr = compute(code, builtin("operator.passed"), [Value(expr, target)], target).expr
    if not (is_data or is_result) and has_timestamps(annotation):
        _require_utc_timestamps(code, Value(expr, target, static=value.static), what)
    if annotation is not None and _is_wrapped(annotation):
        return _unless_none(expr, call("dict", literal(WRAPPER), expr))
    if target.cls is bytes or (target.cls is datetime and not is_result):
        return parsed(expr, VariableType.BYTES if target.cls is bytes else VariableType.TIMESTAMP)
    if target.kind is Kind.FLOAT and not (is_result or isinstance(value.static, float)):
        return _unless_none(expr, call("float", expr))  # the server does not convert the input of a child run
    if value.type.kind is Kind.BOOL and target.kind in (Kind.INT, Kind.FLOAT):
        return _unless_none(expr, call("int", expr))
    return call("json", expr) if target.args and value.type.present != target.present else expr


def from_contract(code: Lowering, expr: Expr, annotation: Any, what: str) -> Value:
    """Returns the value of an input, or of the output of a node."""
    type = declared_type(code, annotation, what)
    if type == NONE:
        return NONE_VALUE
    if _is_wrapped(annotation):
        unwrapped = call("get", expr, literal(WRAPPER), expr)
        expr = call("if", call("ok", unwrapped), unwrapped, expr)._replace(may_fail=False)
    return Value(expr, type)


def has_timestamps(annotation: Any) -> bool:
    """Returns whether the datetimes of an annotation are TIMESTAMPs in the contract, which have no time zone."""
    return annotation not in (None, Any, object) and _has_timestamps(codec_for(annotation).definition)


def _has_timestamps(definition: TypeDefinition) -> bool:
    if definition.HasField("inline_array_def"):
        return _has_timestamps(definition.inline_array_def.array_type)
    if definition.HasField("inline_map_def"):
        return any(map(_has_timestamps, (definition.inline_map_def.key_type, definition.inline_map_def.value_type)))
    return definition.primitive_type == VariableType.TIMESTAMP
