"""Formats any message of the contract: single fields as a list, repeated fields as tables."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.display.output import FieldList, Table, to_json
from littlehorse._cli.input.values import time_text, value_text
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.composites import type_text
from littlehorse.model import TypeDefinition, VariableValue, WfRunId


def message_blocks(message: Message) -> list[Table | FieldList]:
    """Returns the fields that are set."""
    facts: list[tuple[str, str]] = []
    tables: list[Table | FieldList] = []
    for name, field, value in _fields(message):
        if isinstance(value, Mapping):
            tables.append(_table([{"name": str(key), **_row(value[key])} for key in sorted(value)]))
        elif field.is_repeated and field.message_type is not None:
            tables.append(_table([_row(item) for item in value]))
        else:
            facts.append((name, _cell(field, value)))
    return [FieldList(facts), *tables]


class _SetField(NamedTuple):
    """A field that a message has."""

    title: str
    descriptor: FieldDescriptor
    value: Any


def _fields(message: Message) -> Iterator[_SetField]:
    """Yields all set fields. A nested message that is more than one value is replaced by its fields."""
    for field, value in message.ListFields():
        is_message = field.message_type is not None and not field.is_repeated
        if is_message and _short(value) is None:
            yield from _fields(value)
        else:
            yield _SetField(field.name.replace("_", " ").capitalize(), field, value)


def _table(rows: list[dict[str, str]]) -> Table:
    headings = list(dict.fromkeys(name for row in rows for name in row))
    return Table([name.upper() for name in headings], [[row.get(name, "") for name in headings] for row in rows])


def _row(value: Any) -> dict[str, str]:
    if not isinstance(value, Message) or _short(value) is not None:
        return {"value": str(value) if not isinstance(value, Message) else _short(value) or ""}
    return {field.name.replace("_", " "): _cell(field, found) for field, found in value.ListFields()}


def _cell(field: FieldDescriptor, value: Any) -> str:
    return ", ".join(_text(field, item) for item in value) if field.is_repeated else _text(field, value)


def _text(field: Any, value: Any) -> str:
    if field.enum_type is not None:
        names: Mapping[int, Any] = field.enum_type.values_by_number
        return str(names[value].name) if value in names else str(value)
    if isinstance(value, Message):
        return _short(value) or " ".join(to_json(value).split())
    return str(value).lower() if isinstance(value, bool) else str(value)


def _short(message: Message) -> str | None:
    """Returns the text of a message that represents one value: a time, a value, a type, an id. None for any other."""
    if isinstance(message, Timestamp):
        return time_text(message)
    if isinstance(message, VariableValue):
        return value_text(message)
    if isinstance(message, TypeDefinition):
        return type_text(message) + (" masked" if message.masked else "")
    if isinstance(message, WfRunId):
        return run_name(message)
    if message.DESCRIPTOR.name.endswith("Id"):
        # A part that is a message may be unset: the principal of a tenant's quota.
        parts = [field for field in message.DESCRIPTOR.fields if not field.message_type or message.HasField(field.name)]
        return "/".join(_text(field, getattr(message, field.name)) for field in parts)
    return None
