"""Evaluates expressions symbolically."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import enum
import inspect
from collections.abc import Callable
from decimal import Decimal
from types import GenericAlias, NoneType
from typing import Any, get_args, get_origin

from littlehorse.durable.compiler.shortcuts import exceptions
from littlehorse.durable.compiler.shortcuts.annotations import TEXTS, default_of, is_json, plain
from littlehorse.durable.compiler.shortcuts.conversions import (
    CONTAINING,
    SHARED,
    Conversions,
    Value,
    built,
    common_annotation,
)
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
)
from littlehorse.durable.compiler.syntax.names import UNKNOWN, static_value
from littlehorse.values.converter.json_values import is_pydantic_model, to_json_value
from littlehorse.values.converter.reflection import field_annotations

_ARITHMETIC = {
    ast.Add: "add", ast.Sub: "sub", ast.Mult: "mul", ast.Div: "truediv", ast.FloorDiv: "floordiv", ast.Mod: "mod",
}  # fmt: skip
_BUILT_INS = {id(each): each.__name__ for each in (len, str, bool, abs, int, float, min, max, isinstance)}


class Expressions(Conversions):
    """The expressions of one path."""

    def read(self, name: str) -> Value:
        """Returns a variable of the function."""
        raise NotImplementedError

    def known(self, node: Any) -> Any:
        """Returns the value of a constant."""
        raise NotImplementedError

    def passed(self, node: Any, annotation: Any, accepts_int: bool = False) -> Value:
        """Returns an expression, in its JSON form, if that is read by an annotation as the same value."""
        return self.converted(self.evaluate(node, self.held_as(annotation)), annotation, accepts_int)

    def test(self, node: Any) -> Term:
        """Returns the truth of an expression."""
        if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
            return negated(self.test(node.operand))
        if isinstance(node, ast.BoolOp):
            return self._either(node, self.test)
        value = self.evaluate(node)
        if value.term.function == "@constant" and value.annotation in SCALARS:
            return constant(bool(value.term.arguments[0]))
        if value.annotation in (*SCALARS, Any) or get_origin(value.annotation):
            return value.term if isinstance(node, ast.Compare) else term("bool", value.term)
        if not field_annotations(value.annotation) or {"__bool__", "__len__"} & set(dir(value.annotation)):
            raise Unsupported
        return is_present(value.term)

    def _either(self, node: ast.BoolOp, evaluate: Callable[[Any], Term]) -> Term:
        found = evaluate(node.values[0])
        for each in node.values[1:]:
            with self.only_if(continues := term("bool" if isinstance(node.op, ast.And) else "not", found)):
                found = bounded(term("if", continues, evaluate(each), found))
        return found

    def _term(self, node: Any) -> Term:
        return self.scalar(self.evaluate(node)).term

    def _text(self, node: Any) -> Term:
        """Returns a scalar that has the same text as an expression."""
        value = self.evaluate(node)
        return exceptions.field(value.term, "text") if value.annotation is BaseException else self.scalar(value).term

    def evaluate(self, node: Any, expected: Any = Any) -> Value:
        """Returns the value of an expression. A display gets the plain annotation `expected`."""
        if type(known := self.known(node)) in (list, dict):
            return Value(bounded(constant(known)), plain(type(known)), SHARED)
        if known is not UNKNOWN:
            return Value(constant(to_json_value(known) if type(known) in TEXTS else known), plain(type(known)))
        value = self._reached(node) or self._built(node, expected) or self._computed(node)
        return value._replace(term=bounded(value.term))

    def _reached(self, node: Any) -> Value | None:
        """Returns a value that exists already."""
        match node:
            case ast.Name(name):
                return self.read(name)
            case ast.Attribute(holder, name):
                return self._attribute(self.evaluate(holder), name)
            case ast.Subscript(ast.Name() as row, ast.Constant(int(at))) if parts := self.unpacked(self.evaluate(row)):
                return parts[at] if at < len(parts) else None
            case ast.Subscript(holder, key) if not isinstance(key, ast.Slice):
                owner = self._container(holder)
                kind = get_origin(owner.annotation) or owner.annotation
                if kind not in getattr(node, "kinds_", (kind,)):  # it stands for an iteration
                    raise Unsupported
                found = term("getitem", owner.term, self._term(key))
                return self.part(found, (Any, *get_args(owner.annotation))[-1], owner.origin and SHARED)
            case ast.Call(ast.Attribute(holder, "get"), [key, *default], []) if len(default) < 2:
                owner = self.mapping(holder)
                item = get_args(owner.annotation)[1]
                other = self.passed(default[0] if default else ast.Constant(None), item)
                return self.part(term("get", owner.term, self._term(key), other.term), item, SHARED)
        return None

    def _attribute(self, owner: Value, name: str) -> Value:
        cls = owner.annotation
        if cls is BaseException:
            return exceptions.attribute(self, owner.term, name)
        if isinstance(cls, enum.EnumType) and name == "value":
            self.require(is_present(owner.term))
            return Value(owner.term, Any)
        if isinstance(cls, enum.EnumType) and name == "name" and self.is_standalone:
            return Value(term("getitem", _names_by_value(cls), term("str", owner.term)), str)
        fields, member = field_annotations(cls), getattr(cls, name, None)
        if name not in fields or (hasattr(member, "__get__") and not inspect.ismemberdescriptor(member)):
            raise Unsupported
        if is_pydantic_model(cls) and _has_dataclass(fields[name]):  # it converts their fields too
            raise Unsupported
        found = term("getitem", owner.term, name)
        with contextlib.suppress(Unsupported):
            found = term("get", owner.term, name, default_of(cls, name))
        field = self.part(found, fields[name], owner.origin and (*owner.origin, name), accepts_int=True)
        if field.annotation is float and is_pydantic_model(cls):  # reading it converts an int
            return field._replace(term=term("if", term("is_none", found), None, term("float", found)))
        return field

    def _built(self, node: Any, expected: Any) -> Value | None:
        """Returns a new list, dict or dataclass, or one of two values."""
        match node:
            case ast.List(elements):
                item, items = self._display(elements, expected, list)
                return built(constant([each.term for each in items]), GenericAlias(list, item), *items)
            case ast.Dict(keys, elements) if None not in keys:
                (item, items), texts = self._display(elements, expected, dict), map(self.text, keys)
                pairs = (each for key, value in zip(texts, items, strict=True) for each in (key, value.term))
                return built(term("dict", *pairs), GenericAlias(dict, (str, item)), *items)
            case ast.Call(callee, _, _) if isinstance(cls := static_value(callee), type) and field_annotations(cls):
                return self._record(plain(cls), node)
            case ast.Call(callee, [record], changes) if (
                static_value(callee) is dataclasses.replace and self.is_standalone
            ):
                return self._replaced(self.evaluate(record), changes)
            case ast.Call(callee, [ast.Constant(str() | int() as text)], []) if static_value(callee) is Decimal:
                with contextlib.suppress(ArithmeticError):  # a worker raises it
                    return Value(constant(to_json_value(Decimal(text))), Decimal)
            case ast.Subscript(holder, ast.Slice(lower, upper, None)):
                owner, ends = self._container(holder), (it and self.passed(it, int).term for it in (lower, upper))
                return Value(term("slice", owner.json, *ends), owner.annotation, owner.origin and (CONTAINING,))
            case ast.IfExp(test, first, second):
                with self.only_if(holds := self.test(test)):
                    one = self.evaluate(first, expected)
                with self.only_if(negated(holds)):
                    other = self.evaluate(second, expected)
                if (annotation := common_annotation([one, other])) is Any:
                    return Value(term("if", holds, self.scalar(one).term, self.scalar(other).term), NoneType)
                if one.is_shared or other.is_shared:
                    raise Unsupported
                return Value(term("if", holds, one.term, other.term), annotation)
        return None

    def _display(self, elements: list[Any], expected: Any, cls: type) -> tuple[Any, list[Value]]:
        """Returns the annotation and the values of the items of a display."""
        item = get_args(expected)[-1] if get_origin(expected) is cls else Any
        values = [self.evaluate(each, item) for each in elements]
        item = plain(common_annotation(values)) if item is Any and self.is_standalone else item
        return item, [self.converted(each, item) for each in values]

    def _record(self, cls: Any, call: ast.Call) -> Value:
        if is_pydantic_model(cls):
            raise Unsupported
        given, fields = bound_arguments(inspect.signature(cls), call), field_annotations(cls)
        parts = {name: self.passed(node, plain(fields[name]), True) for name, node in given.items()}
        names = [each.name for each in dataclasses.fields(cls)]
        data = {name: parts[name].term if name in parts else default_of(cls, name) for name in names}
        return built(constant(data), cls, *parts.values())

    def _replaced(self, record: Value, changes: list[ast.keyword]) -> Value:
        found, parts, fields = record.term, [record], field_annotations(record.annotation)
        if not (changes and dataclasses.is_dataclass(record.annotation) and all(it.arg in fields for it in changes)):
            raise Unsupported
        for each in changes:
            parts.append(self.passed(each.value, plain(fields[str(each.arg)]), True))
            found = term("setitem", found, each.arg, parts[-1].term)
        return built(found, record.annotation, *parts)

    def _computed(self, node: Any) -> Value:
        match node:
            case ast.BinOp(left, operator, right) if function := _ARITHMETIC.get(type(operator)):
                first = self.evaluate(left)
                if function == "add" and get_origin(first.annotation) is list:
                    second = self.passed(right, first.annotation)
                    return built(term("concat", first.json, second.term), first.annotation, first, second)
                first, second = self.scalar(first), self.scalar(self.evaluate(right))
                if function == "add" and str in (first.annotation, second.annotation):
                    return Value(term("concat", first.term, second.term), str)
                is_float = float in (first.annotation, second.annotation) or function == "truediv"
                return Value(term(function, first.term, second.term), float if is_float else int)
            case ast.UnaryOp(ast.USub(), ast.Constant(int() | float() as number)):
                return Value(constant(-number), type(-number))
            case ast.UnaryOp(ast.USub(), operand):
                return (value := self.scalar(self.evaluate(operand)))._replace(term=term("neg", value.term))
            case ast.UnaryOp(ast.Not()):
                return Value(self.test(node), bool)
            case ast.BoolOp():
                return Value(self._either(node, self._term), NoneType)
            case ast.Compare(left, operators, others):
                return Value(all_of([*map(self._comparison, [left, *others], operators, others)]), bool)
            case ast.JoinedStr(parts):
                return Value(term("str", *map(self._term, parts)), str)
            case ast.FormattedValue(inner, -1, None):
                return Value(self._text(inner), NoneType)
            case ast.Call(callee, arguments, []) if name := _BUILT_INS.get(id(static_value(callee))):
                return self._built_in(name, arguments)
        raise Unsupported

    def _built_in(self, name: str, arguments: list[Any]) -> Value:
        match name, arguments:
            case "len", [whole]:
                return Value(term("len", self._container(whole).term), int)
            case "str", [node]:
                return Value(term("str", self._text(node)), str)
            case "bool", [node]:
                return Value(term("bool", self.test(node)), bool)
            case "abs" | "int" | "float", [node] if (value := self.evaluate(node)).annotation in (bool, int, float):
                return Value(term(name, value.term), {"int": int, "float": float}.get(name, value.annotation))
            case "min" | "max", [_, _]:
                first, second = (self.scalar(self.evaluate(each)) for each in arguments)
                lesser, greater = (second, first) if name == "min" else (first, second)
                found = term("if", term("lt", lesser.term, greater.term), second.term, first.term)
                return Value(found, first.annotation if first.annotation is second.annotation else NoneType)
            case "isinstance", [node, classes] if (value := self.evaluate(node)).annotation is BaseException:
                return Value(exceptions.is_instance(value.term, classes), bool)
        raise Unsupported

    def _container(self, node: Any) -> Value:
        is_tuple = isinstance(node, ast.Tuple) or type(self.known(node)) is tuple
        value = self.items(node) if is_tuple else self.evaluate(node)
        if value.annotation not in (str, Any) and not get_origin(value.annotation):
            raise Unsupported
        return value

    def _comparison(self, left: Any, operator: ast.cmpop, right: Any) -> Term:
        match operator:
            case ast.Lt() | ast.LtE():
                return term("lt" if isinstance(operator, ast.Lt) else "le", self._term(left), self._term(right))
            case ast.Gt() | ast.GtE():
                return term("lt" if isinstance(operator, ast.Gt) else "le", self._term(right), self._term(left))
            case ast.Is() | ast.IsNot() if static_value(right) is None:
                found = term("is_none", self.evaluate(left).term)
            case ast.Eq() | ast.NotEq() | ast.Is() | ast.IsNot() if isinstance(member := self.known(right), enum.Enum):
                found = term("eq", self.passed(left, type(member)).term, member)
            case ast.Eq() | ast.NotEq() if isinstance(right, (ast.List, ast.Dict)):
                found = term("eq", *(self.passed(each, Any).term for each in (left, right)))
            case ast.Eq() | ast.NotEq():
                found = term("eq", self._term(left), self._term(right))
            case ast.In() | ast.NotIn() if isinstance((value := self.evaluate(left)).annotation, enum.EnumType):
                found = term(
                    "contains", self.converted(self.items(right), GenericAlias(list, value.annotation)).term, value.term
                )
            case ast.In() | ast.NotIn() if _is_searchable((whole := self._container(right)).annotation):
                found = term("contains", whole.term, self._term(left))
            case _:
                raise Unsupported
        return term("not", found) if isinstance(operator, (ast.NotEq, ast.NotIn, ast.IsNot)) else found

    def text(self, node: Any) -> Term:
        """Returns an expression that must be a str."""
        found = self.passed(node, str).term
        if found.function not in ("str", "@constant") or found == NONE:
            self.require(is_present(found))
        return found

    def mapping(self, node: Any) -> Value:
        """Returns an expression that must be a dict."""
        if get_origin((value := self.evaluate(node)).annotation) is not dict:
            raise Unsupported
        return value

    def items(self, node: Any) -> Value:
        """Returns a list for an expression whose items are only read."""
        if type(known := self.known(node)) in (list, tuple):
            return Value(bounded(constant(list(known))), list[Any])
        match node:
            case ast.Call(ast.Attribute(holder, "keys" | "values" | "items" as view), [], []):
                value = self.mapping(holder)
            case _:
                value = self.evaluate(ast.List(node.elts, ast.Load()) if isinstance(node, ast.Tuple) else node)
                view = "keys"
        if get_origin(value.annotation) is list:
            return value
        if value.annotation is str and self.is_standalone:
            return Value(term("array", value.term), list[str])
        if get_origin(value.annotation) is not dict or not self.is_standalone:
            raise Unsupported
        pair = get_args(value.annotation)
        item = {"keys": str, "values": pair[1], "items": GenericAlias(tuple, pair)}[view]
        return Value(term(view, value.term), GenericAlias(list, item), (CONTAINING, *value.variables))


def bound_arguments(signature: inspect.Signature, call: ast.Call) -> dict[str, Any]:
    """Returns the expressions that a call gives to parameters. Raises Unsupported."""
    if any(isinstance(each, ast.Starred) for each in call.args) or any(each.arg is None for each in call.keywords):
        raise Unsupported
    try:
        return signature.bind(*call.args, **{str(each.arg): each.value for each in call.keywords}).arguments
    except TypeError as error:
        raise Unsupported from error


def _names_by_value(cls: Any) -> dict[str, str]:
    """Returns the names of an enumeration's members by the texts of their values. Raises Unsupported."""
    names = {str(each.value): each.name for each in cls if type(each.value) in (int, str)}
    if len(names) < len(cls) or "None" in names:
        raise Unsupported
    return names


def _is_searchable(annotation: Any) -> bool:
    return get_origin(annotation) is dict or is_json(annotation)


def _has_dataclass(annotation: Any) -> bool:
    return dataclasses.is_dataclass(annotation) or any(map(_has_dataclass, get_args(annotation)))
