"""Converts a value to its annotated classes, such as an `int` to a `Decimal`, where the contract needs that."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
from collections.abc import Mapping
from enum import Enum
from functools import partial
from inspect import Signature
from typing import Any

from littlehorse._values.classes import is_typeddict
from littlehorse._values.converter import TypeCodec, UnsupportedAnnotation, ValueMismatch, codec_for
from littlehorse._values.converter.codec import FloatCodec, JsonCodec
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.json_values import is_record
from littlehorse._values.converter.records import RecordCodec
from littlehorse._values.converter.unions import UnionCodec
from littlehorse._values.files.content import stored_field
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse.model.common_enums_pb2 import VariableType

_JSON_CLASSES = (bool, int, float, str, list, dict)
_COLLECTIONS = (list, tuple, set, frozenset)


def received(value: object, annotation: object) -> Any:
    """Returns a copy of a value in the classes of its annotation, as another program would receive it.

    A part that no run could pass, such as a mock, stays as it is.
    """
    try:
        codec = full_codec_for(Any if annotation in (Signature.empty, None) else annotation)
    except UnsupportedAnnotation:
        return value
    return _received(value, codec, is_native=True)


def _received(value: object, codec: TypeCodec, is_native: bool) -> object:
    """Converts one part. `is_native` is false inside JSON, where a number is not converted to its declared type."""
    if codec.definition.HasField("primitive_type"):
        is_native = is_native and codec.definition.primitive_type not in (VariableType.JSON_OBJ, VariableType.JSON_ARR)
    part = partial(_received, is_native=is_native)
    if isinstance(value, Enum) and isinstance(codec, JsonCodec) and isinstance(value, codec.kinds):
        return part(value.value, codec)
    if isinstance(value, int) and is_native:
        if codec.definition.primitive_type == VariableType.DOUBLE:
            return float(value)
        if isinstance(codec, JsonCodec) and {int, float} & set(codec.kinds):
            return int(value)
    if isinstance(codec, FloatCodec):
        return value
    if isinstance(codec, ListCodec) and isinstance(value, _COLLECTIONS):
        items = [part(item, codec.element) for item in value]
        with contextlib.suppress(TypeError):  # a converted record in a set may have no hash
            return codec.make(items)
    if isinstance(codec, TupleCodec) and isinstance(value, (list, tuple)) and len(value) == len(codec.elements):
        return codec.make(list(map(part, value, codec.elements)))
    if isinstance(codec, DictCodec) and isinstance(value, Mapping):
        return {part(key, codec.key): part(item, codec.value) for key, item in value.items()}
    if isinstance(codec, UnionCodec) and (member := next((it for it in codec.members if _has(it, value)), None)):
        return part(value, member)
    if isinstance(codec, RecordCodec) and is_typeddict(codec.kind) and isinstance(value, dict):
        return {key: part(item, codec.fields.get(key) or codec_for(Any)) for key, item in value.items()}
    if isinstance(codec, RecordCodec) and type(value) is codec.kind and dataclasses.is_dataclass(value):
        record = copy.copy(value)  # without its constructor, which has run before
        for name, field in codec.fields.items():
            object.__setattr__(record, name, part(stored_field(value, name), field))
        return record
    if type(value) in _JSON_CLASSES:
        with contextlib.suppress(ValueMismatch):  # a run reports it
            return codec.from_json(copy.deepcopy(value))
    return copy.deepcopy(value) if is_record(value) else value


def _has(member: TypeCodec, value: object) -> bool:
    """Returns whether a record or a container belongs to this member of a union."""
    if isinstance(member, (ListCodec, TupleCodec)):
        return isinstance(value, _COLLECTIONS)
    if isinstance(member, DictCodec):
        return isinstance(value, Mapping)
    return is_record(value) and getattr(member, "kind", None) is type(value)
