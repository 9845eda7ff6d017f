"""Converts annotations of task functions to types of the contract, and values to these types (spec 09 section 11).

The package documents the types and implements the conversion. `type_definition` determines whether a type is
supported. Call it when something is registered, not after a task has done its work.
"""

import json
from collections.abc import Callable
from dataclasses import is_dataclass
from datetime import datetime
from enum import Enum
from functools import lru_cache, partial
from types import NoneType
from typing import Any

from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter import TypeCodec, UnsupportedAnnotation, ValueMismatch, codec_for, json_text
from littlehorse._values.converter.json_values import TEXT_WRITERS, UnsupportedJson
from littlehorse._values.converter.unions import WRAPPER, UnionCodec
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import Array, Map, TypeDefinition, VariableValue
from littlehorse.utils import extract_value, to_variable_type, to_variable_value, unwrap_annotation

_QUOTE_LENGTH_MAX = 200
"""Maximum number of characters of a value that an error message quotes."""

_FIELDS_OF_PLAIN_TYPES = {str: "str", int: "int", float: "double", bool: "bool"}
_CONTAINERS = (list, tuple, set, frozenset)


def type_definition(annotation: Any) -> TypeDefinition:
    """Returns the type of the contract for an annotation.

    Raises ValueError if there is none. Its message names the reason and the unsupported field of a class.
    """
    definition = TypeDefinition()
    plain = unwrap_annotation(annotation)
    if plain in (Any, object, None, NoneType) or isinstance(plain, str) or _is_metaclass(plain):
        definition.primitive_type = to_variable_type(plain)
    else:
        definition.CopyFrom(codec_for(annotation).definition)  # a copy, because callers may set `masked`
    return definition


def _is_metaclass(plain: Any) -> bool:
    """Returns whether this is a metaclass, which programs for the published client use for a time or a WfRunId."""
    return isinstance(plain, type) and issubclass(plain, type)


def to_typed_value(value: Any, definition: TypeDefinition) -> VariableValue:
    """Converts a value to the given type. Lists and dicts become native arrays and maps if the type requires it.

    With an empty definition, the type of the value determines the result. Raises SerdeException and ValueError as
    `to_variable_value`, but supports all types of `littlehorse._values.converter`.
    """
    kind = definition.WhichOneof("defined_type")
    if kind == "inline_array_def" and isinstance(value, _CONTAINERS):
        element_type = definition.inline_array_def.array_type
        return VariableValue(array=Array(items=[to_typed_value(item, element_type) for item in value]))
    if kind == "inline_map_def" and isinstance(value, dict):
        types = definition.inline_map_def
        entries = [
            Map.Entry(key=to_typed_value(key, types.key_type), value=to_typed_value(item, types.value_type))
            for key, item in value.items()
        ]
        return VariableValue(map=Map(entries=entries))
    return _to_value(value)


@lru_cache(maxsize=1024)
def _is_json_record(cls: type) -> bool:
    """Returns whether a class is a dataclass or a model, and nothing else that decides how it is written."""
    is_other = is_lh_struct(cls) or issubclass(cls, (Enum, str, int, float, bytes, *TEXT_WRITERS))
    return not is_other and (is_pydantic_model(cls) or is_dataclass(cls))


def _to_value(value: Any) -> VariableValue:
    """Converts a value according to its own type."""
    if _is_json_record(type(value)):  # type: ignore[arg-type]
        return _to_json(value)
    if isinstance(value, Enum):
        value = value.value
    if value is None or isinstance(value, (str, int, float, bytes, datetime, VariableValue)):
        return to_variable_value(value)
    for kind, write in TEXT_WRITERS.items():
        if isinstance(value, kind):
            return VariableValue(str=write(value))
    if is_lh_struct(type(value)) or type(value).__module__.endswith("_pb2"):
        return to_variable_value(value)
    return _to_json(value)


def _to_json(value: Any) -> VariableValue:
    """Converts a value to a JSON array or object."""
    try:
        text = json_text(value)
    except UnsupportedJson as error:
        raise SerdeException(f"Error when serializing value: {error}") from error
    except (TypeError, ValueError, RecursionError, AttributeError) as error:
        raise SerdeException(f"Error when serializing value: '{_quote(value)}' of type '{type(value)}'") from error
    return VariableValue(json_arr=text) if text.startswith("[") else VariableValue(json_obj=text)


def json_value(data: Any) -> VariableValue:
    """Returns any value in its JSON form, as a value of the contract. Raises TypeError or ValueError."""
    if type(data) not in (NoneType, bool, int, float, str):
        text = json_text(data)
        if text[0] in "[{":
            return VariableValue(json_arr=text) if text[0] == "[" else VariableValue(json_obj=text)
        data = json.loads(text)
    return to_variable_value(data)


def has_type(value: VariableValue, definition: TypeDefinition, allows_null: bool = False) -> bool:
    """Returns whether a value has this type. An int is a valid float, and `allows_null` also applies to items."""
    case = value.WhichOneof("value")
    if case is None:
        return allows_null
    kind = definition.WhichOneof("defined_type")
    if kind == "inline_array_def":
        element_type = definition.inline_array_def.array_type
        return case == "array" and all(has_type(item, element_type, allows_null) for item in value.array.items)
    if kind == "inline_map_def":
        types = definition.inline_map_def
        return case == "map" and all(
            has_type(entry.key, types.key_type) and has_type(entry.value, types.value_type, allows_null)
            for entry in value.map.entries
        )
    if kind == "struct_def_id":
        return case == "struct" and value.struct.struct_def_id.name == definition.struct_def_id.name
    expected = VariableType.Name(definition.primitive_type).lower()
    return case in {"double": ("double", "int"), "timestamp": ("utc_timestamp",)}.get(expected, (expected,))


def value_writer(annotation: Any, definition: TypeDefinition) -> Callable[[Any], VariableValue]:
    """Returns a fast version of `to_typed_value` for the results of one function.

    Parameters: `annotation` is the return type of the function; `definition` is the type that the TaskDef declares.
    """
    plain = unwrap_annotation(annotation)
    field = _FIELDS_OF_PLAIN_TYPES.get(plain) if isinstance(plain, type) else None
    if field is not None:

        def write_plain(value: Any) -> VariableValue:
            if type(value) is not plain:
                return to_typed_value(value, definition)
            try:
                return VariableValue(**{field: value})
            except ValueError:  # raised again, with an explanation
                return to_typed_value(value, definition)

        return write_plain
    try:
        codec = codec_for(annotation)
    except UnsupportedAnnotation:  # registered by another program, or not annotated: the value determines its type
        return partial(to_typed_value, definition=definition)
    if isinstance(codec, UnionCodec) and not codec.stands_alone:
        return lambda value: VariableValue() if value is None else _to_json({WRAPPER: value})
    return partial(to_typed_value, definition=definition)


def from_typed_value(value: VariableValue, annotation: Any) -> Any:
    """Converts to the annotated Python type, if value and type match; else returns the result of `extract_value`.

    Raises SerdeException if a JSON object does not match a class, or a value is no member of an Enum.
    """
    return value_reader(annotation)(value)


def value_reader(annotation: Any, codec: TypeCodec | None = None) -> Callable[[VariableValue], Any]:
    """Returns a fast version of `from_typed_value` for one annotation, whose codec the caller may have."""
    plain = unwrap_annotation(annotation)
    field = _FIELDS_OF_PLAIN_TYPES.get(plain) if isinstance(plain, type) else None
    if field is not None:

        def read_plain(value: VariableValue) -> Any:
            if value.HasField(field):
                return getattr(value, field)
            # A deployment may have widened the type of an input from INT to DOUBLE (02/E-1312).
            is_widened = plain is int and value.HasField("double") and value.double.is_integer()
            return int(value.double) if is_widened else extract_value(value)

        return read_plain
    try:
        known = codec or codec_for(annotation)
    except UnsupportedAnnotation:  # registered by another program: the value determines its type
        return extract_value

    def read(value: VariableValue) -> Any:
        try:
            return known.read(value)
        except ValueMismatch as mismatch:
            raise unreadable_value(annotation, mismatch) from mismatch

    return read


def unreadable_value(annotation: Any, mismatch: ValueMismatch) -> SerdeException:
    """Returns the error for a value that does not fit its annotation."""
    name = getattr(unwrap_annotation(annotation), "__qualname__", annotation)
    return SerdeException(f"Error when deserializing a value of {name}: {_quote(mismatch)}")


def _quote(value: Any) -> str:
    """Returns the text of a value, truncated if it is long."""
    text = str(value)
    return text if len(text) <= _QUOTE_LENGTH_MAX else f"{text[:_QUOTE_LENGTH_MAX]}… ({len(text)} characters)"
