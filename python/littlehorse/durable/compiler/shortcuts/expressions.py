"""Evaluates expressions symbolically.

    f"{order.name}: {total / 2}"        str(get(order, "name"), ": ", truediv(total, 2))

The result is a term that the server can evaluate. Each method handles the expressions for which the server has an exact
equivalent, and raises Unsupported for all others. The order of evaluation decides the order of the conditions, and is
therefore part of the WfSpec.

A *path* is one way through the code from an await to the next. It collects the *conditions* under which the server
computes the same as Python (`conversions.py`). `values.py` explains the origin of a value.

`evaluate` tries four groups in turn: a constant (`known`), an object that exists already (`_reached`), a new or chosen
object (`_built`), and the result of an operator or a built-in function (`_computed`). `_reached` and `_built` return
None for an expression outside their group. Evaluating is not free of side effects: `require` and the conversions add
conditions to the path, and `only_if` limits them to the case in which Python would evaluate the operand.
"""

from __future__ import annotations

import abc
import ast
import contextlib
import dataclasses
import enum
import inspect
from collections.abc import Callable, Sequence
from decimal import Decimal
from types import GenericAlias
from typing import get_args, get_origin

from littlehorse._values.classes import has_declared_fields, is_pydantic_model
from littlehorse._values.converter.json_values import to_json_value
from littlehorse._values.converter.reflection import field_annotations
from littlehorse._values.schemas import is_default_left_to_reader
from littlehorse._values.schemas.settings import stores_settings
from littlehorse.durable.compiler.shortcuts import exceptions
from littlehorse.durable.compiler.shortcuts.annotations import (
    TEXTS,
    UNKNOWN_SCALAR,
    UNKNOWN_TYPE,
    default_of,
    dict_of,
    is_json,
    item_of,
    list_of,
    plain,
)
from littlehorse.durable.compiler.shortcuts.conversions import Conversions
from littlehorse.durable.compiler.shortcuts.points import Locals
from littlehorse.durable.compiler.shortcuts.terms import (
    NONE,
    SCALARS,
    Term,
    Unsupported,
    all_of,
    bounded,
    constant,
    is_present,
    negated,
    term,
    unless_none,
)
from littlehorse.durable.compiler.shortcuts.values import CONTAINING, SHARED, Value, built, common_annotation
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value

_ARITHMETIC: dict[type, str] = {
    ast.Add: "add", ast.Sub: "sub", ast.Mult: "mul", ast.Div: "truediv", ast.FloorDiv: "floordiv", ast.Mod: "mod",
}  # fmt: skip
_BUILT_INS = {id(function): function.__name__ for function in (len, str, bool, abs, int, float, min, max, isinstance)}


class Expressions(Conversions, abc.ABC):
    """The expressions of one path."""

    def __init__(self, variables: Locals) -> None:
        super().__init__(variables.is_standalone)
        self.variables = variables

    @abc.abstractmethod
    def read(self, name: str) -> Value:
        """Returns a variable of the function."""

    def known(self, node: ast.expr) -> object:
        """Returns the value of a constant that may be written into the WfSpec, or UNKNOWN for any other expression.

        A constant that was computed at import may be a secret, or differ on a worker. It therefore counts only in a
        standalone workflow. Each global that is returned is recorded in `Locals.embedded`.
        """
        value = static_value(node)
        is_computed = isinstance(node, ast.Name) and node.id in self.variables.computed
        is_frozen = isinstance(node, (ast.Constant, ast.Name)) or isinstance(value, enum.Enum)
        if value is UNKNOWN or (not self.is_standalone and (is_computed or not is_frozen)):
            return UNKNOWN
        is_attribute = isinstance(node, ast.Attribute) and node.attr not in getattr(type(value), "__members__", ())
        if is_attribute or (isinstance(node, ast.Name) and _is_mutable(value)):
            if not (stores_settings.get() or self.is_standalone):  # a worker compares it with its own (03/E-3312)
                return UNKNOWN
            self.variables.embeds_mutable = True
        if isinstance(node, ast.Name):
            self.variables.embedded.add(node.id)
        return value

    def evaluate(self, node: ast.expr, expected: Annotation = UNKNOWN_TYPE) -> Value:
        """Returns the symbolic value of an expression. A list or dict display takes its item type from `expected`."""
        known = self.known(node)
        if type(known) in (list, dict):
            return Value(bounded(constant(known)), plain(type(known)), SHARED)
        if known is not UNKNOWN:
            return Value(constant(to_json_value(known) if type(known) in TEXTS else known), plain(type(known)))
        value = self._reached(node) or self._built(node, expected) or self._computed(node)
        return value._replace(term=bounded(value.term))

    def passed(self, node: ast.expr, annotation: Annotation, accepts_int: bool = False) -> Value:
        """Evaluates an expression, and converts its value to the encoding of an annotation."""
        return self.converted(self.evaluate(node, self.retained_as(annotation)), annotation, accepts_int)

    def test(self, node: ast.expr) -> Term:
        """Returns the term for the truth value of an expression."""
        if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
            return negated(self.test(node.operand))
        if isinstance(node, ast.BoolOp):
            return self._short_circuit(node, self.test)
        value = self.evaluate(node)
        if value.term.is_constant and value.annotation in SCALARS:
            return constant(bool(value.term.value))
        if value.annotation in (*SCALARS, UNKNOWN_TYPE) or get_origin(value.annotation):
            return value.term if isinstance(node, ast.Compare) else term("bool", value.term)
        if not field_annotations(value.annotation) or {"__bool__", "__len__"} & set(dir(value.annotation)):
            raise Unsupported
        return is_present(value.term)

    def text(self, node: ast.expr) -> Term:
        """Returns the term for an expression, under the condition that its value is a str."""
        text = self.passed(node, str).term
        if text == NONE or not (text.is_constant or text.function == "str"):
            self.require(is_present(text))
        return text

    def mapping(self, node: ast.expr) -> Value:
        """Returns the value of an expression. Raises Unsupported unless it is a dict."""
        value = self.evaluate(node)
        if get_origin(value.annotation) is not dict:
            raise Unsupported
        return value

    def items(self, node: ast.expr) -> Value:
        """Returns the items that iterating over an expression gives, as a list."""
        known = self.known(node)
        if type(known) is list or type(known) is tuple:
            return Value(bounded(constant(list(known))), list_of(UNKNOWN_TYPE))
        view = "keys"
        match node:
            case ast.Call(ast.Attribute(holder, "keys" | "values" | "items" as view), [], []):
                value = self.mapping(holder)
            case ast.Tuple(elements):
                value = self.evaluate(ast.List(elements, ast.Load()))
            case ast.Subscript(holder, ast.Slice(step=None) as bounds) if self._is_tuple(holder):
                value = self._slice(holder, bounds)
            case _:
                value = self.evaluate(node)
        if get_origin(value.annotation) is list:
            return value
        if value.annotation is str and self.is_standalone:
            return Value(term("array", value.term), list_of(str))
        if get_origin(value.annotation) is not dict or not self.is_standalone:
            raise Unsupported
        pair = get_args(value.annotation)
        item = {"keys": str, "values": pair[1], "items": GenericAlias(tuple, pair)}[view]
        return Value(term(view, value.term), list_of(item), (CONTAINING, *value.holders))

    def _scalar(self, node: ast.expr) -> Term:
        return self.scalar(self.evaluate(node)).term

    def _printable(self, node: ast.expr) -> Term:
        """Returns a scalar term for which `str` gives the same text as for the expression."""
        value = self.evaluate(node)
        return exceptions.field(value.term, "text") if value.annotation is BaseException else self.scalar(value).term

    def _container(self, node: ast.expr) -> Value:
        """Returns the value of an expression. Raises Unsupported unless it may have a length and items."""
        value = self.items(node) if self._is_tuple(node) else self.evaluate(node)
        if value.annotation not in (str, UNKNOWN_TYPE) and not get_origin(value.annotation):
            raise Unsupported
        return value

    def _is_tuple(self, node: ast.expr) -> bool:
        """Returns whether an expression is a tuple. The server has no tuples, so a shortcut may only use its items."""
        if isinstance(node, ast.Subscript) and isinstance(node.slice, ast.Slice):
            return self._is_tuple(node.value)
        return isinstance(node, ast.Tuple) or type(self.known(node)) is tuple

    def _slice(self, holder: ast.expr, bounds: ast.Slice) -> Value:
        """Returns a slice without a step. The slice of a tuple is a list."""
        container = self._container(holder)
        terms = [bound and self.passed(bound, int).term for bound in (bounds.lower, bounds.upper)]
        origin = (CONTAINING,) if container.origin else ()
        return Value(term("slice", container.json, *terms), container.annotation, origin)

    def _short_circuit(self, node: ast.BoolOp, evaluate: Callable[[ast.expr], Term]) -> Term:
        result = evaluate(node.values[0])
        for operand in node.values[1:]:
            continues = term("bool" if isinstance(node.op, ast.And) else "not", result)
            with self.only_if(continues):
                result = bounded(term("if", continues, evaluate(operand), result))
        return result

    def _reached(self, node: ast.expr) -> Value | None:
        """Evaluates a variable, an attribute, a subscript or a call of `get`. Returns None for other expressions."""
        match node:
            case ast.Name(name):
                return self.read(name)
            case ast.Attribute(holder, name):
                return self._attribute(self.evaluate(holder), name)
            case ast.Subscript(ast.Name() as row, ast.Constant(int(index))) if self.unpacked(self.evaluate(row)):
                parts = self.unpacked(self.evaluate(row))
                return parts[index] if index < len(parts) else None
            case ast.Subscript(holder, key) if not isinstance(key, ast.Slice):
                container = self._container(holder)
                kind = get_origin(container.annotation) or container.annotation
                if node in self.variables.iterations and kind not in self.variables.iterations[node]:
                    raise Unsupported
                item = term("getitem", container.term, self._scalar(key))
                return self.part(item, item_of(container.annotation), container.origin and SHARED)
            case ast.Call(ast.Attribute(holder, "get"), [key, *default], []) if len(default) < 2:
                mapping = self.mapping(holder)
                annotation = item_of(mapping.annotation)
                otherwise = self.passed(default[0] if default else ast.Constant(None), annotation)
                return self.part(term("get", mapping.term, self._scalar(key), otherwise.term), annotation, SHARED)
        return None

    def _attribute(self, owner: Value, name: str) -> Value:
        cls = owner.annotation
        if cls is BaseException:
            return exceptions.attribute(self, owner.term, name)
        if isinstance(cls, enum.EnumType) and name == "value":
            self.require(is_present(owner.term))
            return Value(owner.term, UNKNOWN_TYPE)
        if isinstance(cls, enum.EnumType) and name == "name" and self.is_standalone:
            return Value(term("getitem", _names_by_value(cls), term("str", owner.term)), str)
        fields = field_annotations(cls)
        member = getattr(cls, name, None)
        is_property = hasattr(member, "__get__") and not inspect.ismemberdescriptor(member)
        if name not in fields or is_property:
            raise Unsupported
        # Pydantic also converts the fields of a dataclass inside a model, which the server cannot do.
        if is_pydantic_model(cls) and _has_dataclass(fields[name]):
            raise Unsupported
        try:
            stored = term("get", owner.term, name, default_of(cls, name))
        except Unsupported:
            # The field may be missing, and only a worker can supply its default.
            if self.is_standalone and is_default_left_to_reader(cls, name):
                raise
            stored = term("getitem", owner.term, name)
        field = self.part(stored, fields[name], owner.origin and (*owner.origin, name), accepts_int=True)
        if field.annotation is float and is_pydantic_model(cls):  # reading it converts an int
            return field._replace(term=unless_none(stored, term("float", stored)))
        return field

    def _built(self, node: ast.expr, expected: Annotation) -> Value | None:
        """Evaluates a display, a constructor, a slice or a conditional expression. Returns None for other nodes."""
        match node:
            case ast.List(elements):
                annotation, items = self._display(elements, expected, list)
                return built(constant([item.term for item in items]), list_of(annotation), *items)
            case ast.Dict(keys, elements) if None not in keys:
                annotation, items = self._display(elements, expected, dict)
                texts = [self.text(key) for key in keys if key is not None]
                pairs = [part for key, item in zip(texts, items, strict=True) for part in (key, item.term)]
                return built(term("dict", *pairs), dict_of(annotation), *items)
            case ast.Call():
                return self._constructed(node)
            case ast.Subscript(holder, ast.Slice(step=None) as bounds):
                if self._is_tuple(holder):  # the server would make its slice a list
                    raise Unsupported
                return self._slice(holder, bounds)
            case ast.IfExp():
                return self._choice(node, expected)
        return None

    def _constructed(self, call: ast.Call) -> Value | None:
        callee = static_value(call.func)
        if isinstance(callee, type) and field_annotations(callee):
            plain(callee)  # raises unless its constructor only assigns the fields
            return self._record(callee, call)
        if callee is dataclasses.replace and len(call.args) == 1 and self.is_standalone:
            return self._replaced(self.evaluate(call.args[0]), call.keywords)
        match call:
            case ast.Call(_, [ast.Constant(str() | int() as number)], []) if callee is Decimal:
                with contextlib.suppress(ArithmeticError):  # a worker raises it
                    return Value(constant(to_json_value(Decimal(number))), Decimal)
        return None

    def _choice(self, node: ast.IfExp, expected: Annotation) -> Value:
        """Evaluates `a if test else b`. The conditions of each operand apply only if that operand is chosen."""
        holds = self.test(node.test)
        with self.only_if(holds):
            first = self.evaluate(node.body, expected)
        with self.only_if(negated(holds)):
            second = self.evaluate(node.orelse, expected)
        annotation = common_annotation([first, second])
        if annotation is UNKNOWN_TYPE:
            return Value(term("if", holds, self.scalar(first).term, self.scalar(second).term), UNKNOWN_SCALAR)
        if first.is_shared or second.is_shared:
            raise Unsupported
        return Value(term("if", holds, first.term, second.term), annotation)

    def _display(self, elements: list[ast.expr], expected: Annotation, cls: type) -> tuple[Annotation, list[Value]]:
        """Returns the item annotation and the item values of a list or dict display."""
        annotation = item_of(expected) if get_origin(expected) is cls else UNKNOWN_TYPE
        values = [self.evaluate(element, annotation) for element in elements]
        if annotation is UNKNOWN_TYPE and self.is_standalone:
            annotation = plain(common_annotation(values))
        return annotation, [self.converted(value, annotation) for value in values]

    def _record(self, cls: type, call: ast.Call) -> Value:
        if is_pydantic_model(cls) or not dataclasses.is_dataclass(cls):
            raise Unsupported
        fields = field_annotations(cls)
        given = bound_arguments(inspect.signature(cls), call)
        parts = {name: self.passed(node, plain(fields[name]), accepts_int=True) for name, node in given.items()}
        names = [field.name for field in dataclasses.fields(cls)]
        data = {name: parts[name].term if name in parts else default_of(cls, name) for name in names}
        return built(constant(data), cls, *parts.values())

    def _replaced(self, record: Value, changes: list[ast.keyword]) -> Value:
        """Returns the result of `dataclasses.replace`."""
        fields = field_annotations(record.annotation)
        if not changes or not dataclasses.is_dataclass(record.annotation):
            raise Unsupported
        if not all(change.arg in fields for change in changes):
            raise Unsupported
        changed = record.term
        parts = [record]
        for change in changes:
            part = self.passed(change.value, plain(fields[str(change.arg)]), accepts_int=True)
            parts.append(part)
            changed = term("setitem", changed, change.arg, part.term)
        return built(changed, record.annotation, *parts)

    def _computed(self, node: ast.expr) -> Value:
        """Returns the result of an operator or a built-in function."""
        match node:
            case ast.BinOp(left, operator, right) if type(operator) in _ARITHMETIC:
                return self._arithmetic(_ARITHMETIC[type(operator)], left, right)
            case ast.UnaryOp(ast.USub(), ast.Constant(int() | float() as number)):
                return Value(constant(-number), type(-number))
            case ast.UnaryOp(ast.USub(), operand):
                value = self.scalar(self.evaluate(operand))
                return value._replace(term=term("neg", value.term))
            case ast.UnaryOp(ast.Not()):
                return Value(self.test(node), bool)
            case ast.BoolOp():
                return Value(self._short_circuit(node, self._scalar), UNKNOWN_SCALAR)
            case ast.Compare(left, operators, others):
                return Value(all_of(list(map(self._comparison, [left, *others], operators, others))), bool)
            case ast.JoinedStr(parts):
                return Value(term("str", *map(self._scalar, parts)), str)
            # -1 means that the f-string has no conversion such as `!r` here, and None that it has no format.
            case ast.FormattedValue(inner, -1, None):
                return Value(self._printable(inner), UNKNOWN_SCALAR)
            case ast.Call(callee, arguments, []) if id(static_value(callee)) in _BUILT_INS:
                return self._built_in(_BUILT_INS[id(static_value(callee))], arguments)
        raise Unsupported

    def _arithmetic(self, function: str, left: ast.expr, right: ast.expr) -> Value:
        first = self.evaluate(left)
        if function == "add" and get_origin(first.annotation) is list:
            second = self.passed(right, first.annotation)
            return built(term("concat", first.json, second.term), first.annotation, first, second)
        first = self.scalar(first)
        second = self.scalar(self.evaluate(right))
        classes = first.annotation, second.annotation
        if function == "add" and str in classes:
            return Value(term("concat", first.term, second.term), str)
        is_float = float in classes or function == "truediv"
        return Value(term(function, first.term, second.term), float if is_float else int)

    def _built_in(self, name: str, arguments: Sequence[ast.expr]) -> Value:
        match name, arguments:
            case "len", [whole]:
                return Value(term("len", self._container(whole).term), int)
            case "str", [node]:
                return Value(term("str", self._printable(node)), str)
            case "bool", [node]:
                return Value(term("bool", self.test(node)), bool)
            case "abs" | "int" | "float", [node]:
                number = self.evaluate(node)
                if number.annotation in (bool, int, float):
                    return Value(term(name, number.term), {"int": int, "float": float}.get(name, number.annotation))
            case "min" | "max", [left, right]:
                first = self.scalar(self.evaluate(left))
                second = self.scalar(self.evaluate(right))
                is_second = (
                    term("lt", second.term, first.term) if name == "min" else term("lt", first.term, second.term)
                )
                annotation = first.annotation if first.annotation is second.annotation else UNKNOWN_SCALAR
                return Value(term("if", is_second, second.term, first.term), annotation)
            case "isinstance", [node, classes]:
                error = self.evaluate(node)
                if error.annotation is BaseException:
                    return Value(exceptions.is_instance(error.term, classes), bool)
        raise Unsupported

    def _comparison(self, left: ast.expr, operator: ast.cmpop, right: ast.expr) -> Term:
        match operator:
            case ast.Lt() | ast.LtE():
                return term("lt" if isinstance(operator, ast.Lt) else "le", self._scalar(left), self._scalar(right))
            case ast.Gt() | ast.GtE():
                return term("lt" if isinstance(operator, ast.Gt) else "le", self._scalar(right), self._scalar(left))
            case ast.In() | ast.NotIn():
                test = self._membership(left, right)
            case ast.Is() | ast.IsNot() if static_value(right) is None:
                test = term("is_none", self.evaluate(left).term)
            case _:
                test = self._equality(left, right, is_identity=isinstance(operator, (ast.Is, ast.IsNot)))
        return term("not", test) if isinstance(operator, (ast.NotEq, ast.NotIn, ast.IsNot)) else test

    def _equality(self, left: ast.expr, right: ast.expr, is_identity: bool) -> Term:
        member = self.known(right)
        if isinstance(member, enum.Enum):
            return term("eq", self.passed(left, type(member)).term, member)
        if is_identity:
            raise Unsupported
        if isinstance(right, (ast.List, ast.Dict)):
            return term("eq", self.passed(left, UNKNOWN_TYPE).term, self.passed(right, UNKNOWN_TYPE).term)
        return term("eq", self._scalar(left), self._scalar(right))

    def _membership(self, left: ast.expr, right: ast.expr) -> Term:
        item = self.evaluate(left)
        if isinstance(item.annotation, enum.EnumType):
            return term("contains", self.converted(self.items(right), list_of(item.annotation)).term, item.term)
        container = self._container(right)
        if not (get_origin(container.annotation) is dict or is_json(container.annotation)):
            raise Unsupported
        return term("contains", container.term, self._scalar(left))


def bound_arguments(signature: inspect.Signature, call: ast.Call) -> dict[str, ast.expr]:
    """Returns the expressions that a call gives to parameters. Raises Unsupported."""
    keywords = {keyword.arg: keyword.value for keyword in call.keywords if keyword.arg is not None}
    if len(keywords) < len(call.keywords) or any(isinstance(argument, ast.Starred) for argument in call.args):
        raise Unsupported
    try:
        return signature.bind(*call.args, **keywords).arguments
    except TypeError as error:
        raise Unsupported from error


def _is_mutable(value: object) -> bool:
    if isinstance(value, tuple):
        return any(map(_is_mutable, value))
    return isinstance(value, list | dict | set) or has_declared_fields(type(value))


def _names_by_value(cls: enum.EnumType) -> dict[str, str]:
    """Returns the names of an enumeration's members by the texts of their values. Raises Unsupported."""
    members: list[enum.Enum] = list(cls)
    names = {str(member.value): member.name for member in members if type(member.value) in (int, str)}
    # The text "None" would also match the value None, for which Python raises an error.
    if len(names) < len(members) or "None" in names:
        raise Unsupported
    return names


def _has_dataclass(annotation: Annotation) -> bool:
    return dataclasses.is_dataclass(annotation) or any(map(_has_dataclass, get_args(annotation)))
