"""Lowers truth values, arithmetic and comparisons: on the server where it has Python's result, else as steps."""

from __future__ import annotations

import ast
from collections.abc import Mapping, Sequence
from enum import Enum

from littlehorse.durable.compat.operations import IMPURE, OPERATIONS
from littlehorse.durable.compiler.expression import Expr, call, literal
from littlehorse.durable.compiler.lower import aliases, hooks, results
from littlehorse.durable.compiler.lower.conversion import constant, convert, guarded, merge
from littlehorse.durable.compiler.lower.flow import Path
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import builtin, compute
from littlehorse.durable.compiler.lower.value import NONE_VALUE, UNKNOWN, Value, known
from littlehorse.durable.compiler.parse.names import has_effects
from littlehorse.durable.values.types import (
    BOOL,
    NONE,
    NUMBERS,
    SCALARS,
    SEQUENCES,
    SETS,
    Kind,
    Type,
    has_kind,
    is_plain,
)

NAMES: dict[type[ast.AST], str] = {
    ast.Add: "add",
    ast.Sub: "sub",
    ast.Mult: "mul",
    ast.Div: "truediv",
    ast.FloorDiv: "floordiv",
    ast.Mod: "mod",
    ast.Pow: "pow",
    ast.LShift: "lshift",
    ast.RShift: "rshift",
    ast.MatMult: "matmul",
    ast.BitAnd: "and_",
    ast.BitOr: "or_",
    ast.BitXor: "xor",
    ast.USub: "neg",
    ast.UAdd: "pos",
    ast.Invert: "invert",
    ast.Eq: "eq",
    ast.NotEq: "ne",
    ast.Lt: "lt",
    ast.LtE: "le",
    ast.Gt: "gt",
    ast.GtE: "ge",
}
_DIVISIONS = ("truediv", "floordiv", "mod")
_GROWING = (
    "operator.pow",
    "operator.mul",
    "operator.lshift",
    "pow",
    "math.factorial",
    "math.comb",
    "math.perm",
    "bytes",
)
_FOLDED_MAX = 10_000
"""Largest number with which the compiler itself computes an operation whose result may be huge."""


def apply(
    code: Lowering,
    name: str,
    arguments: Sequence[Value],
    result: Type | None,
    keywords: Mapping[str, Value] | None = None,
) -> Value:
    """Returns the result of a built-in operation: a constant if its arguments are, else the output of a step."""
    values = [*arguments, *(keywords or {}).values()]
    is_huge = name in _GROWING and any(isinstance(it.static, int) and abs(it.static) > _FOLDED_MAX for it in values)
    is_fixed = all(it.static is not UNKNOWN and not it.shares for it in values)
    if is_fixed and name not in IMPURE and not is_huge:
        try:
            named = {key: each.static for key, each in (keywords or {}).items()}
            folded = constant(code, OPERATIONS[name](*(each.static for each in arguments), **named))
        except Exception:  # the step raises it in the run
            folded = None
        if folded is not None and folded.type.kind is not Kind.STATIC and not aliases.mutable_parts(folded.type):
            return folded
    return compute(code, builtin(name), arguments, result, keywords)


def evaluate(code: Lowering, name: str, operands: Sequence[Value], fast: Value, may_raise: bool) -> Value:
    """Returns what the server computes, with a step for the operands for which Python raises or does more."""
    if may_raise or any(each.type.may_be_none for each in operands):
        return guarded(code, fast, lambda: compute(code, builtin(name), operands, fast.type))
    return fast


# ---- truth


def is_always_true(type: Type) -> bool:
    """Returns whether all values of a type except None are true."""
    if type.kind in (Kind.RECORD, Kind.ERROR, Kind.TEXT, Kind.ENUM):
        bases = (base for base in type.cls.__mro__ if base is not Enum)
        return not any("__bool__" in vars(base) or "__len__" in vars(base) for base in bases)
    return type.kind is Kind.FUNCTION or (type.kind is Kind.UNION and all(map(is_always_true, type.args)))


def truth(code: Lowering, value: Value) -> Expr:
    """Returns `bool(value)`."""
    if value.static is not UNKNOWN:
        return literal(bool(value.static))
    if value.type == BOOL and value.expr.op not in ("variable", "output", "get", "getitem"):
        return value.expr
    if is_always_true(value.type):
        return call("not", call("is_none", value.expr))
    if value.type.kind in (*SCALARS, *SEQUENCES, *SETS, Kind.DICT, Kind.JSON):
        return call("bool", value.expr)
    return apply(code, "bool", [value], BOOL).expr


def test(code: Lowering, node: ast.expr) -> Path:
    """Continues where a condition is true, and returns the place where it is false."""
    match node:
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            false = test(code, operand)
            return code.switch(false)
        case ast.BoolOp(op=ast.And(), values=parts):
            falses = [test(code, part) for part in parts]
            true = code.take()
            code.join(*falses)
            return code.switch(true)
        case ast.BoolOp(values=parts):
            trues = []
            for part in parts:
                false = test(code, part)
                trues.append(code.switch(false))
            false = code.take()
            code.join(*trues)
            return false
    for lower in hooks.tested:
        if (otherwise := lower(code, node)) is not None:
            return otherwise
    return code.branch(truth(code, code.value(node)))


@hooks.expression(ast.BoolOp)
def _boolean(code: Lowering, node: ast.BoolOp) -> Value:
    outcomes = []
    for part in node.values[:-1]:
        value = code.value(part)
        value = value if value.expr.op == "variable" else code.hold(value)
        false = code.branch(truth(code, value))
        if isinstance(node.op, ast.Or):
            outcomes.append((code.switch(false), value._replace(type=value.type.present)))
        else:
            outcomes.append((false, NONE_VALUE if is_always_true(value.type) else value))
    last = code.value(node.values[-1])
    return merge(code, [*outcomes, (code.take(), last)])


@hooks.expression(ast.IfExp)
def _conditional(code: Lowering, node: ast.IfExp) -> Value:
    false = test(code, node.test)
    first = code.value(node.body)
    true = code.switch(false)
    second = code.value(node.orelse)
    return merge(code, [(true, first), (code.take(), second)])


# ---- arithmetic


@hooks.expression(ast.UnaryOp)
def _unary(code: Lowering, node: ast.UnaryOp) -> Value:
    value = code.value(node.operand)
    if isinstance(node.op, ast.Not):
        holds = truth(code, value)
        return constant(code, not holds.data) if holds.op == "literal" else Value(call("not", holds), BOOL)
    name = NAMES[type(node.op)]
    result = results.of_operator(name, value, value)
    if name == "neg" and value.type.kind in (*NUMBERS, Kind.JSON) and value.static is UNKNOWN:
        return evaluate(code, "operator.neg", [value], Value(call("neg", value.expr), result), False)
    return apply(code, f"operator.{name}", [value], result)


@hooks.expression(ast.BinOp)
def _binary(code: Lowering, node: ast.BinOp) -> Value:
    return binary(code, NAMES[type(node.op)], *code.values([node.left, node.right]))


def binary(code: Lowering, name: str, left: Value, right: Value) -> Value:
    """Returns the result of an arithmetic operator."""
    result, kinds = results.of_operator(name, left, right), {left.type.kind, right.type.kind}
    operation, is_fixed = f"operator.{name}", left.static is not UNKNOWN and right.static is not UNKNOWN
    if name == "add" and Kind.STR in kinds and kinds <= {Kind.STR, Kind.JSON} and not is_fixed:
        return evaluate(code, operation, [left, right], Value(call("concat", left.expr, right.expr), result), False)
    if (
        name == "add"
        and len(kinds) == 1
        and result.kind in SEQUENCES
        and not (left.type.is_optional or right.type.is_optional)
    ):
        if result.kind is not Kind.ROW:
            left = code.hold(convert(code, left, result))
            right = convert(code, right, result)
        parts = map(aliases.items_of, (left, right))
        return aliases.built(code.path.state, parts, call("concat", left.expr, right.expr), result)
    if name in ("add", "sub", "mul", *_DIVISIONS) and kinds <= {*NUMBERS, Kind.JSON}:
        may_be_zero = name in _DIVISIONS and (right.static is UNKNOWN or not right.static)
        fast = Value(call(name, left.expr, right.expr), result)
        if Kind.JSON in kinds and (name == "mul" or len(kinds) == 1):  # the result may be a list
            fast = aliases.with_repetitions(aliases.derived(map(aliases.items_of, (left, right)), fast.expr, result))
        if not is_fixed or any(isinstance(it.static, int) and abs(it.static) > _FOLDED_MAX for it in (left, right)):
            return evaluate(code, operation, [left, right], fast, may_be_zero)
    if name == "mod" and left.type.kind is Kind.STR:
        require_order(code, right)
    value = apply(code, operation, [left, right], result)
    if result.kind in (Kind.LIST, Kind.DICT, Kind.SET) and value.static is UNKNOWN:
        value = aliases.built(code.path.state, map(aliases.items_of, (left, right)), value.expr, result)
    return aliases.with_repetitions(value) if name == "mul" else value


def require_order(code: Lowering, value: Value) -> None:
    """Refuses a value that is or contains a set, for an operation whose result shows the order of its items."""
    if has_kind(value.type, *SETS):
        raise code.refusal("the order of a set differs between processes: use sorted()")


# ---- comparisons


def _compares_as_stored(first: Type, second: Type) -> bool:
    """Returns whether values of two types are equal exactly if their stored forms are."""
    if (is_plain(first) and is_plain(second)) or {first.kind, second.kind} & {Kind.NONE, Kind.NEVER}:
        return True
    if first.kind is Kind.ENUM:
        return first.cls is second.cls
    if {first.kind, second.kind} <= {Kind.ROW, Kind.TUPLE}:
        if first.kind is second.kind is Kind.ROW:
            return all(map(_compares_as_stored, first.args, second.args))
        return all(_compares_as_stored(one, other) for one in first.args for other in second.args)
    return first.kind is second.kind is Kind.LIST and _compares_as_stored(first.args[0], second.args[0])


def key_text(container: Type, key: Value) -> Expr | None:
    """Returns the text under which a dict stores a key; None if only a step can find the key."""
    stored = container.args[0] if container.kind is Kind.DICT else Type(Kind.STR)
    if key.type.may_be_none or stored not in (key.type, Type(Kind.NEVER)):
        return None
    if key.type.kind is Kind.STR:
        return key.expr
    if key.type.kind is Kind.ENUM and not any(isinstance(member.value, bool) for member in key.type.cls):
        return call("str", key.expr)
    return call("str", call("int", key.expr)) if key.type.kind is Kind.INT else None


def contains(code: Lowering, container: Value, item: Value) -> Value:
    """Returns `item in container`."""
    kind, sought = container.type.kind, None
    if kind is Kind.DICT:
        sought = key_text(container.type, item)
    elif kind in (Kind.STR, Kind.JSON):
        sought = item.expr if is_plain(item.type) else None
    elif kind in SEQUENCES or (kind in SETS and not aliases.mutable_parts(item.type)):
        sought = item.expr if all(_compares_as_stored(each, item.type) for each in container.type.args) else None
    if sought is None:
        return apply(code, "operator.contains", [container, item], BOOL)
    fast = Value(call("contains", container.expr, sought), BOOL)
    if container.type.may_be_none or (kind is Kind.STR and item.type != container.type):
        return guarded(code, fast, lambda: compute(code, builtin("operator.contains"), [container, item], BOOL))
    return fast


def _is(code: Lowering, left: Value, right: Value) -> Value:
    if Kind.STATIC in (left.type.kind, right.type.kind) and UNKNOWN not in (left.static, right.static):
        return constant(code, left.static is right.static)
    if NONE in (left.type, right.type):
        other = right if left.type == NONE else left
        return (
            Value(call("is_none", other.expr), BOOL)
            if other.static is UNKNOWN
            else constant(code, other.static is None)
        )
    kinds = {left.type.kind, right.type.kind}
    if Kind.NEVER in kinds or (left.type.present == right.type.present and kinds <= {Kind.BOOL, Kind.ENUM}):
        return Value(call("eq", left.expr, right.expr), BOOL)
    if kinds & {Kind.BOOL, Kind.ENUM}:
        return apply(code, "operator.is_", [left, right], BOOL)
    raise code.refusal("a run keeps values, not objects, so `is` works only with None, True, False and enums: use ==")


def compare(code: Lowering, operator: ast.cmpop, left: Value, right: Value) -> Value:
    """Returns the result of one comparison."""
    if isinstance(operator, (ast.Is, ast.IsNot, ast.In, ast.NotIn)):
        value = _is(code, left, right) if isinstance(operator, (ast.Is, ast.IsNot)) else contains(code, right, left)
        is_negated = isinstance(operator, (ast.IsNot, ast.NotIn))
        if is_negated and value.static is not UNKNOWN:
            return constant(code, not value.static)
        return Value(call("not", value.expr), BOOL) if is_negated else value
    name, kinds = NAMES[type(operator)], {left.type.kind, right.type.kind}
    if left.static is UNKNOWN or right.static is UNKNOWN:
        if name in ("eq", "ne") and Kind.STATIC not in kinds and _compares_as_stored(left.type, right.type):
            equal = call("eq", left.expr, right.expr)
            return Value(equal if name == "eq" else call("not", equal), BOOL)
        if name not in ("eq", "ne") and (kinds <= {*NUMBERS, Kind.JSON} or kinds <= {Kind.STR, Kind.JSON}):
            first, second = (left, right) if name in ("lt", "le") else (right, left)
            fast = Value(call("lt" if name in ("lt", "gt") else "le", first.expr, second.expr), BOOL)
            return evaluate(code, f"operator.{name}", [left, right], fast, False)
    return apply(code, f"operator.{name}", [left, right], BOOL)


@hooks.expression(ast.Compare)
def _compare(code: Lowering, node: ast.Compare) -> Value:
    left, outcomes = code.value(node.left), []
    for at, (operator, operand) in enumerate(zip(node.ops, node.comparators, strict=True), 1):
        left = code.hold(left) if has_effects(operand) else left
        if isinstance(operator, (ast.In, ast.NotIn)) and at == len(node.ops):
            operand = _searchable(code, operand)
        right = code.value(operand)
        result = compare(code, operator, left, right)
        if at < len(node.ops):
            outcomes.append((code.branch(truth(code, result)), constant(code, False)))
        left = right
    return merge(code, [*outcomes, (code.take(), result)])


def _searchable(code: Lowering, node: ast.expr) -> ast.expr:
    """Returns the right side of `in`, with a list in place of a range or of a view of a dict."""
    match node:
        case ast.Call(func=ast.Attribute(value=whole, attr="keys"), args=[]):
            return whole
        case ast.Call(func=function) if (
            getattr(function, "attr", "") in ("values", "items") or code.static(function) is range
        ):
            return ast.copy_location(ast.Call(known(constant(code, list), node), [node], []), node)
    return node
