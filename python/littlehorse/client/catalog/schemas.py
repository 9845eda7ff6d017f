"""Describes types of the contract as JSON Schema, and converts JSON to values of these types and back."""

from __future__ import annotations

import base64
import json
import math
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, tzinfo
from functools import partial
from typing import Any

from littlehorse._text.digits import read_with_digits
from littlehorse._text.json_numbers import write_json
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import INTEGER, Schema, key_schema, or_null, record_schema, text_schema
from littlehorse._values.converter.json_values import require_supported
from littlehorse._values.notes.format import notes_of
from littlehorse._values.notes.messages import JsonWriter
from littlehorse._values.readers.composites import typed_value
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.timestamps import WrittenTime, parse_datetime
from littlehorse._values.readers.variables import read_value
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.values import read, timestamp
from littlehorse.model import (
    StructDef,
    StructDefId,
    StructFieldDef,
    TypeDefinition,
    VariableDef,
    VariableType,
    VariableValue,
    WfRunId,
)

StructDefs = Mapping[tuple[str, int], StructDef]
"""StructDefs by name and version."""

_PRIMITIVES: dict[VariableType, Schema] = {
    VariableType.STR: {"type": "string"},
    VariableType.INT: INTEGER,
    VariableType.DOUBLE: {"type": "number"},
    VariableType.BOOL: {"type": "boolean"},
    VariableType.BYTES: text_schema("byte"),
    VariableType.JSON_OBJ: {"type": "object"},
    VariableType.JSON_ARR: {"type": "array", "items": {}},
    VariableType.TIMESTAMP: text_schema("date-time"),
    VariableType.WF_RUN_ID: text_schema("run-id"),
}


def declared_type(variable: VariableDef) -> TypeDefinition:
    """Returns the type of a variable. Old versions of workflows declare it in another field."""
    found: TypeDefinition = variable.type_def
    return found if variable.HasField("type_def") else TypeDefinition(primitive_type=variable.type)


def schema_of(declared: TypeDefinition, struct_defs: StructDefs, outer: tuple[str, ...] = ()) -> Schema:
    """Returns the JSON Schema of a type, for definitions that store none. `outer` has the structs that contain it."""
    kind = declared.WhichOneof("defined_type")
    if kind == "inline_array_def":
        return {"type": "array", "items": schema_of(declared.inline_array_def.array_type, struct_defs, outer)}
    if kind == "inline_map_def":
        keys, values = declared.inline_map_def.key_type, declared.inline_map_def.value_type
        schema = {"type": "object", "additionalProperties": schema_of(values, struct_defs, outer)}
        return {**schema, "propertyNames": key_schema(schema_of(keys, {}))}
    if kind == "inline_struct_def":
        return _struct_schema(declared.inline_struct_def.fields, struct_defs, outer)
    if kind == "struct_def_id":
        id = declared.struct_def_id
        found = struct_defs.get((id.name, id.version))
        if found is None or id.name in outer:  # not readable for this caller, or recursive
            return {"type": "object", "description": f"a {id.name}"}
        schema = _struct_schema(found.struct_def.fields, struct_defs, (*outer, id.name))
        return {**schema, "description": found.description} if found.description else schema
    return dict(_PRIMITIVES[declared.primitive_type])


def _struct_schema(fields: Mapping[str, StructFieldDef], struct_defs: StructDefs, outer: tuple[str, ...]) -> Schema:
    properties = {}
    for name, field in sorted(fields.items()):
        schema = schema_of(field.field_type, struct_defs, outer)
        properties[name] = or_null(schema) if field.is_nullable else schema
        if field.description:
            properties[name]["description"] = field.description
    required = [
        name for name, field in sorted(fields.items()) if not (field.HasField("default_value") or field.is_nullable)
    ]
    return record_schema(properties, required)


def struct_ids(declared: TypeDefinition) -> list[StructDefId]:
    """Returns the ids of the StructDefs that a type mentions directly."""
    kind = declared.WhichOneof("defined_type")
    if kind == "inline_array_def":
        return struct_ids(declared.inline_array_def.array_type)
    if kind == "inline_map_def":
        return struct_ids(declared.inline_map_def.value_type)
    if kind == "inline_struct_def":
        return [id for field in declared.inline_struct_def.fields.values() for id in struct_ids(field.field_type)]
    return [declared.struct_def_id] if kind == "struct_def_id" else []


def from_json(content: Any, declared: TypeDefinition, name: str, struct_defs: StructDefs) -> VariableValue:
    """Converts JSON to a value of the declared type. Raises InvalidRequest that contains `name` and the reason."""
    try:
        return converted(content, declared, struct_defs)
    except ValueError as error:  # a UnicodeEncodeError is a ValueError
        raise invalid_value(name, error) from error


def invalid_value(name: str, error: ValueError) -> InvalidRequest:
    """Returns the error for a value that cannot be converted."""
    if isinstance(error, ValueMismatch):
        return InvalidRequest(f"{'.'.join((name, *error.path))} {error.reason}")
    return InvalidRequest(f"{name} is invalid, where $ is its whole value: {str(error).rstrip('.')}")


def converted(content: Any, declared: TypeDefinition, struct_defs: StructDefs) -> VariableValue:
    """Converts JSON to a value of the declared type. Raises ValueError that contains only the reason."""
    return converted_with(content, declared, partial(struct_def_in, struct_defs))


def converted_with(
    content: Any, declared: TypeDefinition, find_struct: Callable[[StructDefId], StructDef] | None
) -> VariableValue:
    """Like `converted`, with a function that finds StructDefs."""
    return _plain_value(content, declared) or typed_value(content, declared, _primitive, find_struct)


def struct_def_in(struct_defs: StructDefs, id: StructDefId) -> StructDef:
    """Returns a StructDef that has been fetched. Raises ValueError."""
    found = struct_defs.get((id.name, id.version))
    if found is None:
        raise ValueError(f"the StructDef {id.name} does not exist, or you may not read it")
    return found


def _plain_value(content: Any, declared: TypeDefinition) -> VariableValue | None:
    """Converts the most frequent values directly, because `typed_value` is slower; None for all other values."""
    cls, kind = type(content), declared.primitive_type
    if cls is str and kind == VariableType.STR and content.isascii():
        return VariableValue(str=content)
    if cls is int and kind == VariableType.INT and content.bit_length() < 64:
        return VariableValue(int=content)
    if cls is float and kind == VariableType.DOUBLE and math.isfinite(content):
        return VariableValue(double=content)
    if cls is dict and kind == VariableType.JSON_OBJ and declared.HasField("primitive_type"):
        require_supported(text := write_json(content))
        return VariableValue(json_obj=text)
    return None


def _primitive(text: str, kind: VariableType) -> VariableValue:
    """Parses text like `lh`, but leaves strings as they are: an assistant does not type them in a shell."""
    if kind == VariableType.STR:
        return VariableValue(str=text)
    if kind == VariableType.TIMESTAMP and (moment := _iso_time(text)):
        return VariableValue(utc_timestamp=timestamp(moment.astimezone(UTC)))
    return read_value(text, TypeDefinition(primitive_type=kind))


def time_in(text: str, needs_zone: bool = False) -> WrittenTime:
    """Returns the time that `converted` reads from a text. With `needs_zone`, it is never naive. Raises ValueError."""
    moment = _iso_time(text)
    return WrittenTime(moment) if moment else parse_datetime(text, needs_zone)


def _iso_time(text: str) -> datetime | None:
    """Parses a time as Python writes it. That permits offsets that no zone has, which `lh` takes for typing errors."""
    with suppress(ValueError, OverflowError):  # `lh` reads other forms, and explains errors
        moment = datetime.fromisoformat(text)
        if moment.tzinfo and moment.isoformat() == text and moment.astimezone(UTC):
            return moment
    return None


def to_json(value: VariableValue) -> Any:
    """Converts a value to JSON. Times have their offset, and bytes are in base64 (03/E-5302)."""
    # The times in a Struct, and nested times without type notes, are read without a zone although they are in UTC.
    keeps_naive_times = bool(notes_of(value)) and not _has_struct(value)
    return jsonable(read(value), None if keeps_naive_times else UTC)


def to_result_json(output: VariableValue) -> Any:
    """Like `to_json`, for `dump_with_digits`. The result of a job may have more digits than a float (03/E-6307)."""
    text = output.json_obj or output.json_arr
    if text and not notes_of(output):
        with suppress(ValueError):  # `to_json` reports invalid JSON
            return read_with_digits(text)
    return to_json(output)


def to_exact_json(value: VariableValue) -> Any:
    """Like `to_json`, but numbers in JSON and timestamps keep all their digits. Invalid JSON stays text."""
    if value.HasField("utc_timestamp") and not notes_of(value):
        return value.utc_timestamp.ToJsonString()
    text = value.json_obj or value.json_arr
    try:
        return read_json(text) if text else to_json(value)
    except ValueError:  # the server does not validate it
        return text


def _has_struct(value: VariableValue) -> bool:
    parts = [*value.array.items, *(entry.value for entry in value.map.entries)]
    return value.HasField("struct") or any(map(_has_struct, parts))


def jsonable(content: object, zone: tzinfo | None = UTC) -> Any:
    """Converts what the client returns for a value to JSON. Times without a zone get `zone`."""
    if isinstance(content, dict):
        return {_key(key, zone): jsonable(item, zone) for key, item in content.items()}
    if isinstance(content, list):
        return [jsonable(item, zone) for item in content]
    if isinstance(content, datetime):
        return content.replace(tzinfo=content.tzinfo or zone).isoformat()
    if isinstance(content, bytes):
        return base64.b64encode(content).decode()
    if isinstance(content, WfRunId):
        return run_name(content)
    # Type notes restore any other class, such as Decimal, which gets the JSON that its sender has written.
    return content if type(content) in (str, int, float) else _NumberKeeper().data(content)


class _NumberKeeper(JsonWriter):
    """Keeps the numbers that only type notes can restore: NaN, the infinities, and integers beyond 64 bits."""

    def data(self, value: Any, depth: int = 0) -> Any:
        """See `JsonWriter`."""
        return value if type(value) in (int, float) else super().data(value, depth)


def _key(key: object, zone: tzinfo | None) -> str:
    """Returns the text of a key of a map, which may be a number or a time."""
    plain = jsonable(key, zone)
    return plain if isinstance(plain, str) else json.dumps(plain)
