"""Prepares the functions that read the usual values of an annotation."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from operator import attrgetter, methodcaller
from typing import Any
from uuid import UUID

from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.values.compiled.checks import choices_of, is_compiled_model
from littlehorse.values.converter.reflection import container_of, unwrapped

Reader = Callable[[VariableValue], Any]

_Parser = tuple[str, Callable[[Any], Any]]
"""The field of a VariableValue that has the usual values, and the function that converts its content."""

_SINGLE_PARSERS: dict[type, _Parser] = {
    str: ("str", str),
    int: ("int", int),
    bool: ("bool", bool),
    float: ("double", float),
    bytes: ("bytes", bytes),
    Decimal: ("str", Decimal),
    UUID: ("str", UUID),
    date: ("str", date.fromisoformat),
}

_case_of = methodcaller("WhichOneof", "value")


def _parser_of(plain: Any) -> _Parser | None:
    if isinstance(plain, type) and plain in _SINGLE_PARSERS:
        return _SINGLE_PARSERS[plain]
    if is_compiled_model(plain):
        return "json_obj", functools.partial(plain.__pydantic_validator__.validate_json, by_alias=True, by_name=True)
    by_text = {getattr(choice, "value", choice): choice for choice in choices_of(plain)}
    if by_text and set(map(type, by_text)) == {str}:
        return "str", by_text.__getitem__
    container = container_of(plain)
    if container is not None and container.cls is dict and container.parts == (str, Any):
        return "json_obj", json.loads
    return None


def prepare_reader(annotation: Any, read_unusual: Reader) -> Reader:
    """Returns a reader that gives all unusual and all wrong values to the general one."""
    plain = unwrapped(annotation)
    if parser := _parser_of(plain):
        return _single_reader(*parser, read_unusual)
    container = container_of(plain)
    if container is not None and container.cls is list and (parser := _parser_of(unwrapped(container.parts[0]))):
        return _array_reader(*parser, read_unusual)
    return read_unusual


def _single_reader(field: str, parse: Callable[[Any], Any], read_unusual: Reader) -> Reader:
    content_of = attrgetter(field)

    def read(message: VariableValue) -> Any:
        case = message.WhichOneof("value")
        if case is None:
            return None
        try:
            if case == field:
                return parse(content_of(message))
        except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
            pass  # the general reader meets the same error, and explains it
        return read_unusual(message)

    return read


def _array_reader(field: str, parse: Callable[[Any], Any], read_unusual: Reader) -> Reader:
    content_of = attrgetter(field)
    usual_cases = {field}

    def read(message: VariableValue) -> Any:
        items = message.array.items[:]
        try:
            if message.HasField("array") and usual_cases.issuperset(map(_case_of, items)):
                return list(map(parse, map(content_of, items)))
        except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
            pass  # the general reader meets the same error, and explains it
        return read_unusual(message)

    return read
