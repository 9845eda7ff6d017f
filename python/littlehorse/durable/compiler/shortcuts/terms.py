"""Represents expressions of the server (01/FUN-1), and the annotations whose values it can hold without a worker."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Iterator, Sequence
from datetime import date, time, timedelta
from decimal import Decimal
from types import GenericAlias, NoneType
from typing import Any, Literal, NamedTuple, get_args, get_origin
from uuid import UUID

from littlehorse.durable.values.assignments import call, literal
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model import TypeDefinition, VariableAssignment
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.type_hints import to_typed_value
from littlehorse.values.passing.passage import classes_with_validators, is_checked
from littlehorse.values.passing.unions import members_of

SCALARS = (NoneType, bool, int, float, str)
_TEXTS = (Decimal, date, time, timedelta, UUID)


class Unsupported(Exception):
    """Only a worker can do this."""


class Term(NamedTuple):
    """The call of a function, or a leaf: "@variable", "@output" of a node, or "@constant" with its class."""

    function: str
    arguments: tuple[Any, ...]
    size: int = 1
    depth: int = 0


def term(function: str, *arguments: Any) -> Term:
    """Returns a call. Arguments that are no terms are constants."""
    parts = tuple(each if isinstance(each, Term) else constant(each) for each in arguments)
    return Term(function, parts, 1 + sum(it.size for it in parts), 1 + max((it.depth for it in parts), default=0))


def variable(name: str) -> Term:
    """Returns the value of a variable of the WfSpec."""
    return Term("@variable", (name,))


def output(node: str) -> Term:
    """Returns the latest output of a node."""
    return Term("@output", (node,))


def constant(value: Any) -> Term:
    """Returns a scalar. Raises Unsupported if the contract has no such value."""
    if type(value) not in SCALARS:
        raise Unsupported
    try:
        return Term("@constant", (value, to_typed_value(value, TypeDefinition()).SerializeToString()))
    except (SerdeException, ValueError) as error:
        raise Unsupported from error


def leaves(whole: Term, kind: str) -> Iterator[str]:
    """Yields the names of the variables or of the nodes that a term reads."""
    if whole.function == kind:
        yield whole.arguments[0]
    for part in whole.arguments if whole.depth else ():
        yield from leaves(part, kind)


def all_of(tests: Sequence[Term]) -> Term:
    """Returns the conjunction of some tests, which stops at the first false one."""
    half = len(tests) // 2
    return term("if", all_of(tests[:half]), all_of(tests[half:]), False) if half else tests[0]


def has_class(value: Term, cls: type, accepts_int: bool = False) -> Term:
    """Returns whether a scalar is None or has a class; for float, possibly int. The server may also fail at it."""
    is_number = cls is float and accepts_int
    if value.function == "@constant":
        return constant(type(value.arguments[0]) in (cls, NoneType, int if is_number else cls))
    if cls is str or cls is NoneType:
        test = term("ok", term("concat", "", value)) if cls is str else constant(False)
    else:  # the text of a number shows its class, and arithmetic turns a bool into an int
        same = (
            term("le", 1, value) if cls is bool else term("mul", value, 1) if is_number else term(cls.__name__, value)
        )
        test = term("eq", term("str", value), term("str", same))
    return term("if", term("is_none", value), True, test)


def message(whole: Term, is_part: bool = False) -> VariableAssignment:
    """Returns a term as a call, whose result the server neither converts nor checks at the registration."""
    if not whole.function.startswith("@"):
        return call(whole.function, *(message(each, True) for each in whole.arguments))
    name = whole.arguments[0]
    if whole.function == "@constant":
        leaf = literal(to_typed_value(name, TypeDefinition()))
    elif whole.function == "@variable":
        leaf = VariableAssignment(variable_name=name)
    else:
        leaf = VariableAssignment(node_output={"node_name": name})
    return leaf if is_part else call("same", leaf)


def plain(annotation: Any) -> Any:
    """Returns an annotation without None, metadata and literals. Raises Unsupported if reading it executes code."""
    members = [each for each in members_of(annotation) if each not in (None, NoneType)] or [NoneType]
    cls, arguments = get_origin(members[0]) or members[0], get_args(members[0])
    if len(members) > 1:
        raise Unsupported
    if cls is Literal and type(arguments[0]) in SCALARS:
        return type(arguments[0])
    if cls is list:
        return GenericAlias(list, plain(arguments[0]) if arguments else Any)
    if cls is dict and (not arguments or arguments[0] is str):
        return GenericAlias(dict, (str, plain(arguments[1]) if arguments else Any))
    if cls in (Any, object):
        return Any
    if cls in SCALARS or cls in _TEXTS or (isinstance(cls, enum.EnumType) and is_checked(cls)):
        return cls
    if not arguments and _is_plain_record(cls) and is_checked(cls) and not classes_with_validators(cls):
        return cls
    raise Unsupported


def _is_plain_record(cls: Any) -> bool:
    if not isinstance(cls, type) or is_lh_struct(cls) or any("__getattribute__" in vars(it) for it in cls.__mro__[:-1]):
        return False
    if not is_pydantic_model(cls):
        return dataclasses.is_dataclass(cls) and all(each.init for each in dataclasses.fields(cls))
    model: Any = cls
    decorators = model.__pydantic_decorators__
    return not (
        model.__pydantic_root_model__
        or model.model_config.keys() - {"frozen", "title"}
        or any((decorators.field_serializers, decorators.model_serializers, decorators.computed_fields))
        or any(it.metadata or it.validation_alias or it.exclude for it in model.model_fields.values())
    )


def is_immutable(annotation: Any) -> bool:
    """Returns whether a copy of a value of a plain annotation is as good as the value."""
    return annotation in SCALARS or annotation in _TEXTS or isinstance(annotation, enum.EnumType)


def is_json(annotation: Any) -> bool:
    """Returns whether the values of a plain annotation are read as they are stored."""
    if get_origin(annotation):
        return is_json(get_args(annotation)[-1])
    return annotation in (Any, NoneType, bool, int, str)
