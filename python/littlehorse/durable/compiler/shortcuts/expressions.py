"""Evaluates expressions symbolically, and collects the conditions under which the server gets Python's result."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import enum
import inspect
from collections.abc import Callable, Iterator
from types import GenericAlias, NoneType
from typing import Any, Literal, NamedTuple, cast, get_args, get_origin

from littlehorse.durable.compiler.names import UNKNOWN, static_value
from littlehorse.durable.compiler.shortcuts.terms import (
    SCALARS,
    Term,
    Unsupported,
    all_of,
    constant,
    has_class,
    is_immutable,
    is_json,
    plain,
    term,
)
from littlehorse.values.converter import codec_for
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.passing.unions import field_annotations, members_of

SHARED = ("",)
"""The origin of a value that other objects may hold, and that has no path."""

_SIZE_MAX, _DEPTH_MAX = 200, 14
"""Parts and nesting of one expression. Decoders limit the nesting of messages, and each call takes two levels."""

_ARITHMETIC = {
    ast.Add: "add", ast.Sub: "sub", ast.Mult: "mul", ast.Div: "truediv", ast.FloorDiv: "floordiv", ast.Mod: "mod",
}  # fmt: skip
_TRUE = constant(True)


class Value(NamedTuple):
    """A value, which is what a worker reads from `term` by `annotation`. A scalar may have any other scalar class."""

    term: Term
    annotation: Any
    origin: tuple[Any, ...] = ()
    """The variable and the fields that lead to the same object; empty for a new one."""
    parts: tuple[Value, ...] = ()
    """What unpacking it gives."""

    @property
    def is_shared(self) -> bool:
        """Whether a copy would lose an identity."""
        return bool(self.origin) and not is_immutable(self.annotation)


class Expressions:
    """The expressions of one path. Every method raises Unsupported for what only a worker can do."""

    def __init__(self) -> None:
        self.conditions: list[Term] = []

    def read(self, name: str) -> Value:
        """Returns a variable of the function."""
        raise NotImplementedError

    def known(self, node: Any) -> Any:
        """Returns the value of a constant."""
        raise NotImplementedError

    def require(self, test: Term) -> None:
        """Takes the path only if a test holds."""
        if test == constant(False):
            raise Unsupported
        if test != _TRUE and test not in self.conditions:
            self.conditions.append(test)

    @contextlib.contextmanager
    def _only_if(self, test: Term) -> Iterator[None]:
        count = len(self.conditions)
        yield
        if added := self.conditions[count:]:
            self.conditions[count:] = [term("if", test, all_of(added), True)]

    def stored(self, found: Term, annotation: Any, origin: tuple[Any, ...] = ()) -> Value:
        """Returns a variable or an output. An int stays one, even if the annotation is float."""
        return Value(found, plain(annotation), origin)

    def check(self, found: Term, annotation: Any) -> None:
        """Requires what a worker checks when it reads a value: its choices, and the required fields of a record."""
        cls, tests = plain(annotation), []
        literals = [it for each in members_of(annotation) if get_origin(each) is Literal for it in get_args(each)]
        if (
            choices := [each.value for each in cast(Any, cls).__members__.values()]
            if isinstance(cls, enum.EnumType)
            else literals
        ):
            tests = [term("contains", term("list", *choices), found), has_class(found, type(choices[0]))]
        elif fields := field_annotations(cls):
            present = all_of([_TRUE, *(term("contains", found, it) for it in sorted(vars(codec_for(cls))["required"]))])
            tests = [term("if", term("eq", term("keys", found), term("list", *fields)), True, present)]
            for name in (it for it in fields if is_pydantic_model(cls) and fields[it] in SCALARS):
                field = term("get", found, name, fields[name]())
                tests += [term("not", term("is_none", field)), has_class(field, fields[name], True)]
        if tests:
            self.require(term("if", term("is_none", found), True, all_of(tests)))

    def part(self, found: Term, annotation: Any, origin: tuple[Any, ...], accepts_int: bool = False) -> Value:
        """Returns a field or an item. JSON may have other classes than its annotation says, and larger numbers."""
        if (cls := plain(annotation)) in SCALARS:
            self.require(has_class(found, cls, accepts_int))
        if not field_annotations(cls):
            self.check(found, annotation)
        return Value(found, cls, origin)

    def scalar(self, value: Value) -> Value:
        """Returns a value if it is a scalar."""
        if value.annotation is Any:
            size, text = term("abs", value.term), term("str", value.term)
            self.require(term("if", term("ok", size), term("lt", size, 2**63 - 1), term("ok", text)))
            return Value(value.term, NoneType)
        if value.annotation not in SCALARS:
            raise Unsupported
        return value

    def passed(self, node: Any, annotation: Any, accepts_int: bool = False) -> Value:
        """Returns an expression, in its JSON form, if that is read by an annotation as the same value."""
        return self.converted(self.evaluate(node, plain(annotation)), annotation, accepts_int)

    def converted(self, value: Value, annotation: Any, accepts_int: bool = False) -> Value:
        """Does the same for a value. With `accepts_int`, an int may become a float."""
        target, given = plain(annotation), value.annotation
        is_loose = target is Any or (get_origin(target) is get_origin(given) and get_args(target)[-1:] == (Any,))
        if target in SCALARS:
            value = self.scalar(value)
            self.require(has_class(value.term, target, accepts_int))
            self.check(value.term, annotation)
        elif given != target and value.term != constant(None) and not (is_loose and (is_json(given) or given is float)):
            raise Unsupported
        is_json_already = not get_origin(given) or value.term.function in ("json", "list", "append")
        return value if is_json_already else value._replace(term=term("json", value.term))

    def test(self, node: Any) -> Term:
        """Returns the truth of an expression."""
        if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
            inner = self.test(node.operand)
            return constant(inner != _TRUE) if inner.function == "@constant" else term("not", inner)
        if isinstance(node, ast.BoolOp):
            return self._either(node, self.test)
        value = self.evaluate(node)
        if value.term.function == "@constant" and value.annotation in SCALARS:
            return constant(bool(value.term.arguments[0]))
        if value.annotation in (*SCALARS, Any) or get_origin(value.annotation):
            return value.term if isinstance(node, ast.Compare) else term("bool", value.term)
        if not field_annotations(value.annotation) or {"__bool__", "__len__"} & set(dir(value.annotation)):
            raise Unsupported
        return term("not", term("is_none", value.term))

    def _either(self, node: ast.BoolOp, evaluate: Callable[[Any], Term]) -> Term:
        found = evaluate(node.values[0])
        for each in node.values[1:]:
            with self._only_if(continues := term("bool" if isinstance(node.op, ast.And) else "not", found)):
                found = _bounded(term("if", continues, evaluate(each), found))
        return found

    def _term(self, node: Any) -> Term:
        return self.scalar(self.evaluate(node)).term

    def evaluate(self, node: Any, expected: Any = Any) -> Value:
        """Returns the value of an expression. The display of a list gets the plain annotation `expected`."""
        if (known := self.known(node)) is not UNKNOWN:
            return Value(constant(known), type(known))
        value = self._reached(node, expected) or self._computed(node)
        return value._replace(term=_bounded(value.term))

    def _reached(self, node: Any, expected: Any) -> Value | None:
        """Returns a value that may be no scalar."""
        match node:
            case ast.Name(name):
                return self.read(name)
            case ast.List(elements):
                item = get_args(expected)[0] if get_origin(expected) is list else Any
                items = [self.passed(each, item) for each in elements]
                origin = SHARED if any(each.is_shared for each in items) else ()
                return Value(term("list", *(each.term for each in items)), GenericAlias(list, item), origin)
            case ast.Attribute(holder, name):
                owner = self.evaluate(holder)
                fields, member = field_annotations(owner.annotation), getattr(owner.annotation, name, None)
                if name not in fields or (hasattr(member, "__get__") and not inspect.ismemberdescriptor(member)):
                    raise Unsupported
                if is_pydantic_model(owner.annotation) and _has_dataclass(fields[name]):  # it converts their fields too
                    raise Unsupported
                origin = owner.origin and (*owner.origin, name)
                field = self.part(term("getitem", owner.term, name), fields[name], origin, accepts_int=True)
                if field.annotation is float and is_pydantic_model(owner.annotation):  # reading it converts an int
                    return field._replace(term=term("if", term("is_none", field.term), None, term("float", field.term)))
                return field
            case ast.Subscript(holder, key):
                owner = self._container(holder)
                found = term("getitem", owner.term, self._term(key))
                return self.part(found, (Any, *get_args(owner.annotation))[-1], owner.origin and SHARED)
        return None

    def _computed(self, node: Any) -> Value:
        match node:
            case ast.BinOp(left, operator, right) if function := _ARITHMETIC.get(type(operator)):
                first, second = self.scalar(self.evaluate(left)), self.scalar(self.evaluate(right))
                if function == "add" and str in (first.annotation, second.annotation):
                    return Value(term("concat", first.term, second.term), str)
                is_float = float in (first.annotation, second.annotation) or function == "truediv"
                return Value(term(function, first.term, second.term), float if is_float else int)
            case ast.UnaryOp(ast.USub(), ast.Constant(int() | float() as number)):
                return Value(constant(-number), type(-number))
            case ast.UnaryOp(ast.Not()):
                return Value(self.test(node), bool)
            case ast.BoolOp():
                return Value(self._either(node, self._term), NoneType)
            case ast.Compare(left, operators, others):
                return Value(all_of([*map(self._comparison, [left, *others], operators, others)]), bool)
            case ast.JoinedStr(parts):
                return Value(term("str", *map(self._term, parts)), str)
            case ast.FormattedValue(inner, -1, None):
                return self.scalar(self.evaluate(inner))
            case ast.Call(callee, [argument], []) if static_value(callee) is len:
                return Value(term("len", self._container(argument).term), int)
        raise Unsupported

    def _container(self, node: Any) -> Value:
        value = self.items(node) if isinstance(node, ast.Tuple) or hasattr(node, "static_") else self.evaluate(node)
        if value.annotation not in (str, Any) and not get_origin(value.annotation):
            raise Unsupported
        return value

    def _comparison(self, left: Any, operator: ast.cmpop, right: Any) -> Term:
        match operator:
            case ast.Lt() | ast.LtE():
                return term("lt" if isinstance(operator, ast.Lt) else "le", self._term(left), self._term(right))
            case ast.Gt() | ast.GtE():
                return term("lt" if isinstance(operator, ast.Gt) else "le", self._term(right), self._term(left))
            case ast.Eq() | ast.NotEq():
                found = term("eq", self._term(left), self._term(right))
            case ast.Is() | ast.IsNot() if static_value(right) is None:
                found = term("is_none", self.evaluate(left).term)
            case ast.In() | ast.NotIn() if is_json((whole := self._container(right)).annotation):
                found = term("contains", whole.term, self._term(left))
            case _:
                raise Unsupported
        return term("not", found) if isinstance(operator, (ast.NotEq, ast.NotIn, ast.IsNot)) else found

    def items(self, node: Any) -> Value:
        """Returns a list for an expression whose items are only read."""
        if type(known := self.known(node)) in (list, tuple):
            return Value(_bounded(term("list", *known)), list[Any])
        value = self.evaluate(ast.List(node.elts, ast.Load()) if isinstance(node, ast.Tuple) else node)
        if get_origin(value.annotation) is not list:
            raise Unsupported
        return value


def _has_dataclass(annotation: Any) -> bool:
    return dataclasses.is_dataclass(annotation) or any(map(_has_dataclass, get_args(annotation)))


def _bounded(found: Term) -> Term:
    if found.size > _SIZE_MAX or found.depth > _DEPTH_MAX:
        raise Unsupported
    return found
