"""Prepares the functions that read the usual values of an annotation.

A *usual* value is stored in the field of the VariableValue that its annotation suggests, and has no type notes except
those on unset fields (`unset_fields.py`). The notes travel in a protobuf field that the contract does not define, so
they are found among a message's unknown fields. Any other value goes to the general reader, `read_unusual`.
"""

from __future__ import annotations

import functools
import json
import sys
from collections.abc import Callable, Iterable
from datetime import date
from decimal import Decimal
from operator import attrgetter, methodcaller
from typing import Any, NamedTuple
from uuid import UUID

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._values.compiled.checks import choices_of, is_compiled_model, list_schema
from littlehorse._values.compiled.unset_fields import apply_unset, names_only_unset
from littlehorse._values.converter.as_sent import has_code, name_as_sent, reader_as_sent
from littlehorse._values.converter.reflection import container_of, unwrapped
from littlehorse._values.notes.format import FIELD, Kind, as_sent_line
from littlehorse.model.type_definition_pb2 import VariableValue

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

_UNUSUAL_ERRORS = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError, StopIteration)

_case_of = methodcaller("WhichOneof", "value")
_no_fields = methodcaller("HasField", "wf_run_id")
"""Replaces `UnknownFieldSet` in a reader that ignores notes.

It is false for every usual value, and is quicker than a function that is written in Python.
"""


def _parser_of(plain: Any) -> _Parser | None:
    if plain is Any:
        # Without a declared type, only text takes the quick path.
        return _SINGLE_PARSERS[str]
    if isinstance(plain, type) and plain in _SINGLE_PARSERS:
        return _SINGLE_PARSERS[plain]
    if is_compiled_model(plain):
        return "json_obj", functools.partial(plain.__pydantic_validator__.validate_json, by_alias=True, by_name=True)
    choices = choices_of(plain)
    texts = [getattr(choice, "value", choice) for choice in choices]
    if set(map(type, texts)) == {str}:
        return "str", dict(zip(texts, choices, strict=True)).__getitem__
    container = container_of(plain)
    if container is not None and container.cls is dict and container.parts == (str, Any):
        return "json_obj", json.loads
    return None


def prepare_reader(annotation: object, read_unusual: Reader, applies_notes: bool = True) -> Reader:
    """Returns a reader that gives all unusual and all wrong values to `read_unusual`."""
    plain = unwrapped(annotation)
    unknown_fields_of = UnknownFieldSet if applies_notes else _no_fields
    if parser := _parser_of(plain):
        return _single_reader(*parser, _as_sent(plain), unknown_fields_of, read_unusual)
    container = container_of(plain)
    if (
        container is not None
        and container.cls is list
        and (parser := _parser_of(item := unwrapped(container.parts[0])))
    ):
        field, parse_item = parser
        return _array_reader(field, _list_parser(item, parse_item), _as_sent(item), unknown_fields_of, read_unusual)
    return read_unusual


class _AsSent(NamedTuple):
    """How to read a model that another step has sent, and whose validators have therefore run."""

    notes: bytes
    """Its notes if all fields are set."""
    last_line: bytes
    """The end of its notes otherwise."""
    parse: Callable[[str], Any]


def _as_sent(plain: Any) -> _AsSent | None:
    if not (is_compiled_model(plain) and has_code(plain)):
        return None
    line = as_sent_line([name_as_sent(plain)])
    parse = functools.partial(reader_as_sent(plain).validate_json, by_alias=True, by_name=True)
    return _AsSent(Kind.UNSET_FIELDS.value + line, b"\n" + line, parse)


def _list_parser(item: object, parse_item: Callable[[Any], Any]) -> Callable[[Iterable[Any]], list[object]]:
    """Returns the function that converts the contents of all items of an array."""
    if (schema := list_schema(item)) is None:
        return lambda contents: list(map(parse_item, contents))
    validate = sys.modules["pydantic_core"].SchemaValidator(*schema).validate_json

    def parse_models(contents: Iterable[str]) -> list[object]:
        texts = list(contents)
        models: list[object] = validate(f"[{','.join(texts)}]", by_alias=True, by_name=True)
        if len(models) != len(texts):
            raise ValueError("an item is not a single JSON value")
        return models

    return parse_models


def _single_reader(
    field: str,
    parse: Callable[[Any], Any],
    sent: _AsSent | None,
    unknown_fields_of: Callable[[Any], Any],
    read_unusual: Reader,
) -> Reader:
    content_of = attrgetter(field)

    def read(message: VariableValue) -> Any:
        content = content_of(message)
        case = field if content else message.WhichOneof("value")  # a field that is not set has an empty default
        if case is None:
            return None
        added = unknown_fields_of(message)
        try:
            if case == field and not added:
                return parse(content)
            notes = added[0].data if case == field and added[0].field_number == FIELD else b""
            if sent and notes == sent.notes:
                return sent.parse(content)
            if sent and notes.endswith(sent.last_line) and names_only_unset(notes):
                return apply_unset(sent.parse(content), notes.removesuffix(sent.last_line))
            if names_only_unset(notes) and b"\n" not in notes:
                return apply_unset(parse(content), notes)
        except _UNUSUAL_ERRORS:
            pass  # the general reader meets the same error, and explains it
        return read_unusual(message)

    return read


def _array_reader(
    field: str,
    parse: Callable[[Any], Any],
    sent: _AsSent | None,
    unknown_fields_of: Callable[[Any], Any],
    read_unusual: Reader,
) -> Reader:
    content_of = attrgetter(field)
    usual_cases = {field}

    def read(message: VariableValue) -> Any:
        items = message.array.items[:]
        added = unknown_fields_of(message)
        try:
            is_usual = message.HasField("array") and usual_cases.issuperset(map(_case_of, items))
            if is_usual and not added:
                return parse(map(content_of, items))
            notes = added[0].data if is_usual and added[0].field_number == FIELD else b""
            if sent and notes == sent.notes:
                return list(map(sent.parse, map(content_of, items)))
            if sent and notes.endswith(sent.last_line) and names_only_unset(notes):
                return apply_unset(list(map(sent.parse, map(content_of, items))), notes.removesuffix(sent.last_line))
            if names_only_unset(notes) and b"\n" not in notes:
                return apply_unset(parse(map(content_of, items)), notes)
        except _UNUSUAL_ERRORS:
            pass  # the general reader meets the same error, and explains it
        return read_unusual(message)

    return read
