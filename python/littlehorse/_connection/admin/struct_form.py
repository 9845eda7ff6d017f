"""Converts administrative messages to `google.protobuf.Struct` and back, which is their JSON form.

The keys are the JSON names of the fields. Numbers stay numbers, bytes become base64, enum values become their names.
Messages of the contract are in protobuf's JSON form, or serialized where that form would be too large.
"""

from __future__ import annotations

import base64
import math
from typing import Any, TypeAlias

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.json_format import MessageToDict, ParseDict, ParseError
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.struct_pb2 import Struct, Value

from littlehorse._connection.admin.admin_pb2 import DESCRIPTOR

Field: TypeAlias = Any
"""A `FieldDescriptor`. Its stubs declare attributes as optional that a field of this kind always has."""

# Messages whose fields of the contract's types are serialized: protobuf's JSON form would take 25 times as long.
_SERIALIZED = ("WfRunRow", "TaskRunRow", "SumTaskMetricsResponse")
# Fields whose messages are in protobuf's JSON form as a whole, with the default values.
_PROTOBUF_JSON = ("lhadmin.ClusterStatusResponse.servers", "lhadmin.ReadChangesResponse.changes")

_TEXT, _NUMBER, _SWITCH, _OBJECT, _LIST = "string_value", "number_value", "bool_value", "struct_value", "list_value"
_WORDS = {_TEXT: "a text", _NUMBER: "a number", _SWITCH: "true or false", _OBJECT: "an object", _LIST: "a list"}
_KINDS = {FieldDescriptor.CPPTYPE_STRING: _TEXT, FieldDescriptor.CPPTYPE_ENUM: _TEXT}
_KINDS |= {FieldDescriptor.CPPTYPE_BOOL: _SWITCH, FieldDescriptor.CPPTYPE_MESSAGE: _OBJECT}
_UNSIGNED = (FieldDescriptor.CPPTYPE_UINT32, FieldDescriptor.CPPTYPE_UINT64)
_FLOATS = (FieldDescriptor.CPPTYPE_DOUBLE, FieldDescriptor.CPPTYPE_FLOAT)
_INTEGER_MAX = (1 << 63) - 1


class InvalidStruct(ValueError):
    """A Struct has fields that its message lacks, or values of another kind; the message says which."""


def has_struct_form(kind: type[Message]) -> bool:
    """Returns whether messages of this type have this form. All others have protobuf's JSON form."""
    return bool(kind.DESCRIPTOR.file.name == DESCRIPTOR.name)


def to_struct(message: Message, *, with_defaults: bool = True) -> Struct:
    """Converts a message. Without `with_defaults`, fields with their default value are left out."""
    struct = Struct()
    struct.update(_fields(message, with_defaults))
    return struct


def from_struct[M: Message](struct: Struct, kind: type[M]) -> M:
    """Converts a Struct to a message of this type. null = unset.

    Raises InvalidStruct for unknown fields and for values of another kind.
    """
    message = kind()
    _fill(message, struct)
    return message


def _fields(message: Message, with_defaults: bool) -> dict[str, Any]:
    present = {field.name for field, _ in message.ListFields()}
    return {
        field.json_name: _from_field(field, getattr(message, field.name), with_defaults)
        for field in message.DESCRIPTOR.fields
        if field.name in present or (with_defaults and not field.has_presence)
    }


def _from_field(field: Field, value: Any, with_defaults: bool) -> Any:
    if _is_map(field):
        kind = field.message_type.fields_by_name["value"]
        return {str(name): _from_value(field, kind, value[name], with_defaults) for name in value}
    if field.is_repeated:
        return [_from_value(field, field, one, with_defaults) for one in value]
    return _from_value(field, field, value, with_defaults)


def _from_value(field: Field, kind: Field, value: Any, with_defaults: bool) -> Any:
    """Converts one value of `field`; `kind` describes it, which differs from the field for a map."""
    if kind.message_type is not None:
        if field.full_name in _PROTOBUF_JSON:
            return MessageToDict(value, always_print_fields_with_no_presence=True)
        if has_struct_form(type(value)):
            return _fields(value, with_defaults)
        return base64.b64encode(value.SerializeToString()).decode() if _is_serialized(field) else MessageToDict(value)
    if kind.enum_type is not None:
        known = kind.enum_type.values_by_number.get(value)
        return str(value) if known is None else known.name
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def _fill(message: Message, struct: Struct) -> None:
    fields = {field.json_name: field for field in message.DESCRIPTOR.fields}
    for name, value in struct.fields.items():
        kind = value.WhichOneof("kind")
        if kind in (None, "null_value"):
            continue
        field = fields.get(name)
        if field is None:
            raise InvalidStruct(f"There is no field {name[:50]!r}; the fields are {', '.join(fields)}.")
        if kind != _kind_of(field):
            raise InvalidStruct(f"{name} must be {_WORDS[_kind_of(field)]}.")
        _set(message, field, value)


def _kind_of(field: Field) -> str:
    if field.is_repeated:
        return _OBJECT if _is_map(field) else _LIST
    return _TEXT if field.message_type is not None and _is_serialized(field) else _KINDS.get(field.cpp_type, _NUMBER)


def _set(message: Message, field: Field, value: Value) -> None:
    target = getattr(message, field.name)
    if _is_map(field):
        kind = field.message_type.fields_by_name["value"]
        has_numbers = field.message_type.fields_by_name["key"].type != field.TYPE_STRING
        for text, one in value.struct_value.fields.items():
            name = int(text) if has_numbers else text
            if kind.message_type is None:
                target[name] = _to_scalar(kind, one)
            else:
                target[name].CopyFrom(_to_message(field, kind, one))
    elif field.is_repeated:
        is_message = field.message_type is not None
        target.extend(
            _to_message(field, field, one) if is_message else _to_scalar(field, one) for one in value.list_value.values
        )
    elif field.message_type is not None:
        target.CopyFrom(_to_message(field, field, value))
        target.SetInParent()
    else:
        setattr(message, field.name, _to_scalar(field, value))


def _to_message(field: Field, kind: Field, value: Value) -> Message:
    message: Message = GetMessageClass(kind.message_type)()
    if _is_serialized(field):
        message.ParseFromString(base64.b64decode(value.string_value))
    elif has_struct_form(type(message)) and field.full_name not in _PROTOBUF_JSON:
        _fill(message, value.struct_value)
    else:
        try:
            ParseDict(MessageToDict(value.struct_value), message)
        except ParseError as error:
            raise InvalidStruct(f"{field.json_name} is not a {kind.message_type.name}: {error}") from error
    return message


def _to_scalar(field: Field, value: Value) -> Any:
    """Converts a value; one of another kind gives the default value."""
    if field.enum_type is not None:
        known = field.enum_type.values_by_name.get(value.string_value)
        return 0 if known is None else known.number
    if field.type == FieldDescriptor.TYPE_BYTES:
        return base64.b64decode(value.string_value)
    if field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
        return value.string_value
    if field.cpp_type == FieldDescriptor.CPPTYPE_BOOL:
        return value.bool_value
    return value.number_value if field.cpp_type in _FLOATS else _to_integer(field, value.number_value)


def _to_integer(field: Field, number: float) -> int:
    """Converts a number. Only unsigned fields, which have numbers of objects and positions, reject fractions."""
    if field.cpp_type in _UNSIGNED and not (number >= 0 and number.is_integer()):
        raise InvalidStruct(f"'{field.json_name}' must be a whole number.")
    # A number beyond 64 bits fits no field, so it is clamped. The handler rejects the clamped value as too large.
    return 0 if math.isnan(number) else int(max(-_INTEGER_MAX, min(number, _INTEGER_MAX)))


def _is_map(field: Field) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def _is_serialized(field: Field) -> bool:
    return field.containing_type.name in _SERIALIZED
