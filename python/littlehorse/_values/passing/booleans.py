"""Sends `True` as 1 where a field is declared as a number: type checkers allow it, but the server refuses `true`."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable
from typing import Any

from littlehorse._values.classes import is_named_tuple
from littlehorse._values.converter import TypeCodec, UnsupportedAnnotation, codec_for
from littlehorse._values.converter.codec import JsonCodec
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.records import RecordCodec
from littlehorse._values.converter.unions import UnionCodec
from littlehorse._values.files.content import stored_field
from littlehorse.model.type_definition_pb2 import VariableValue


def written_with_numbers(
    write: Callable[[Any], VariableValue], value: object, annotation: object = Any
) -> VariableValue:
    """Writes a value with `write`, after replacing each boolean that is declared as a number (03/E-1359).

    To save time, the value is written first, and examined only if the result contains `true` or `false`.
    """
    written = write(value)
    if written.WhichOneof("value") not in ("json_obj", "json_arr", "array", "map"):
        return written
    data = written.SerializeToString()
    if b"true" not in data and b"false" not in data:
        return written
    converted = _with_numbers(value, _codec(annotation))
    return written if converted is value else write(converted)


def _codec(annotation: object) -> TypeCodec:
    try:
        return codec_for(annotation)
    except UnsupportedAnnotation:  # its values are written by their own types
        return codec_for(Any)


def _with_numbers(value: object, codec: TypeCodec | None) -> object:
    """Returns a value in which booleans declared as numbers are integers; the same object if it has none.

    The fields of a dataclass are judged by the dataclass's own annotations instead of by `codec`.
    """
    members = codec.members if isinstance(codec, UnionCodec) else [codec] if codec else []
    if isinstance(value, bool):
        is_number = any(isinstance(it, JsonCodec) and {int, float} & set(it.kinds) for it in members)
        return int(value) if is_number and not any(it.matches(value) for it in members) else value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        record = value
        for name, field in getattr(_codec(type(value)), "fields", {}).items():
            if (part := _with_numbers(given := stored_field(value, name), field)) is not given:
                object.__setattr__(record := copy.copy(record), name, part)
        return record
    if isinstance(value, dict):
        owner = next((it for it in members if isinstance(it, (DictCodec, RecordCodec))), None)
        fields, item = getattr(owner, "fields", {}), getattr(owner, "value", None)
        entries = {key: _with_numbers(it, fields.get(key, item)) for key, it in value.items()}
        return value if all(entries[key] is it for key, it in value.items()) else entries
    if not isinstance(value, (list, tuple, set, frozenset)):
        return value
    members = [_codec(type(value))] if is_named_tuple(type(value)) else members
    row = next((it for it in members if isinstance(it, (ListCodec, TupleCodec))), None)
    codecs, item = dict(enumerate(getattr(row, "elements", ()))), getattr(row, "element", None)
    items = [_with_numbers(it, codecs.get(position, item)) for position, it in enumerate(value)]
    if all(new is old for new, old in zip(items, value, strict=True)):
        return value
    return getattr(value, "_make", list)(items)
