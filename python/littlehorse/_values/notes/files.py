"""Writes and reads the *files* of Pydantic models, their `bytes`, as base64 (03/E-6302).

Pydantic takes the JSON of `bytes` for UTF-8 text. A line of type notes with the key `files` says which texts are base64
instead. They are decoded before the model reads the data, so that its validators see the file. To a worker of an
earlier release, the line is an ordinary note, which replaces the fields afterwards.
"""

from __future__ import annotations

import base64
from collections import deque
from collections.abc import Mapping
from typing import Any

from littlehorse._values.classes import config_of, is_validated, validated_fields
from littlehorse._values.notes.format import Note
from littlehorse._values.notes.records import fields_of, is_record_class

FILES = "files"
_BYTES = "bytes"
_ROOT = "root"
_ENCODING_OPTIONS = {"val_json_bytes", "ser_json_bytes"}
_CONTAINERS = (list, tuple, set, frozenset, deque)


class Base64Text(str):
    """The JSON of a file, as opposed to any other text."""

    __slots__ = ()


def has_base64_files(config: Mapping[str, object]) -> bool:
    """Returns whether the `bytes` of a model are base64 outside Python. A model may choose an encoding itself."""
    return config.keys().isdisjoint(_ENCODING_OPTIONS)


def fields_with_files(model: Any) -> dict[str, object]:
    """Returns the written fields of a model that contain bytes, unless code of the user encodes them."""
    cls = type(model)
    decorators = cls.__pydantic_decorators__
    if decorators.model_serializers or not has_base64_files(config_of(cls)):
        return {}
    serialized = {name for serializer in decorators.field_serializers.values() for name in serializer.info.fields}
    values = fields_of(model)
    return {
        name: values[name]
        for name, field in validated_fields(cls).items()
        if not field.is_excluded
        and serialized.isdisjoint((name, "*"))
        and not any(word in repr(field.info.rebuild_annotation()) for word in ("Serializer", "EncodedBytes"))
        and contains_bytes(values.get(name))
    }


def contains_bytes(value: object) -> bool:
    """Returns whether a value or any part of it is `bytes`."""
    if isinstance(value, str | int | float | None | bytes):
        return isinstance(value, bytes)
    if is_validated(type(value)) or is_record_class(type(value)):
        value = fields_of(value)
    parts = value.values() if isinstance(value, Mapping) else value if isinstance(value, _CONTAINERS) else ()
    return any(map(contains_bytes, parts))


def note_of_files(data: object) -> Note:
    """Returns the note for each `Base64Text` in JSON data; None if it has none."""
    if type(data) is Base64Text:
        return _BYTES
    members = data.items() if isinstance(data, dict) else enumerate(data) if isinstance(data, list) else ()
    parts = {str(key): note for key, member in members if (note := note_of_files(member))}
    return {"parts": parts} if parts else None


def with_decoded_files(data: Any, note: Any) -> Any:
    """Returns JSON data with bytes in place of the texts that a note names. Raises ValueError or TypeError."""
    if note == _BYTES:
        return base64.b64decode(data, validate=True) if isinstance(data, str) else data
    parts = note["parts"]
    if parts.keys() == {_ROOT} and not (isinstance(data, dict) and _ROOT in data):  # JSON does not show a root model
        return with_decoded_files(data, parts[_ROOT])

    def decoded(key: object, member: object) -> object:
        return with_decoded_files(member, parts[str(key)]) if str(key) in parts else member

    if isinstance(data, list):
        return [decoded(index, item) for index, item in enumerate(data)]
    return {key: decoded(key, member) for key, member in data.items()} if isinstance(data, dict) else data
