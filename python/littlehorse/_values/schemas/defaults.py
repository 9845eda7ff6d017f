"""Decides whether the JSON of a field's default can stand for that default (03/E-1242).

The server fills an omitted field with the JSON in its schema. The reader then gets what that JSON means for the field's
annotation, which may be another value: `fee: Any = Decimal("1.5")` would become a text.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime, time
from enum import Enum
from typing import Annotated, Any

from littlehorse._values.classes import reads_bytes_as_text, record_fields
from littlehorse._values.converter.json_values import is_record
from littlehorse._values.notes.annotations import full_codec_for, has_secrets
from littlehorse._values.passing.contents import has_annotated_type


def shows_secret(annotation: object, default: object, data: object) -> bool:
    """Returns whether `data`, the JSON of a default, has a secret in clear text."""
    if not data:
        return False
    # A secret inside a record is written with its attributes, unless a model has replaced it with stars.
    return '"_secret_value"' in json.dumps(data) or (not is_record(default) and has_secrets(annotation))


def is_restored(annotation: Any, default: object, data: object, config: Mapping[str, Any], info: Any) -> bool:
    """Returns whether the reader of a field gets its default from `data`.

    `config` has the options of the enclosing model, if any, and `info` is Pydantic's description of the field, if any.

    A default of another type than its annotation, as in `sizes: list[int] = ()`, counts as restored, because the reader
    would refuse it, and accepts its JSON.
    """
    metadata = getattr(info, "metadata", ())
    is_evident = type(default) is annotation and annotation in (bool, int, float) and not metadata
    if default is None or is_evident or not has_annotated_type(default, annotation):
        return True
    try:
        if not config:
            return _is_same(full_codec_for(annotation).from_json(data), default)
        from pydantic import TypeAdapter  # must be installed, because a model encloses the field

        # The list is needed because TypeAdapter refuses a `config` for a dataclass or a model.
        item: Any = Annotated[annotation, *metadata] if metadata else annotation
        options: Any = {**config, "defer_build": False}
        adapter = TypeAdapter[Any](list[item], config=options)
        is_validated = getattr(info, "validate_default", None)
        if config.get("validate_default") if is_validated is None else is_validated:
            (default,) = adapter.validate_python([default])
        return _is_same(adapter.validate_json(json.dumps([data]), by_alias=True, by_name=True), [default])
    except Exception:  # the code of a class may raise anything, which proves that the JSON is no substitute
        return False


def with_base64(config: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns the options by which a model effectively reads a form, whose bytes are base64 (06/E-5739)."""
    return {**config, "val_json_bytes": "base64"} if config and reads_bytes_as_text(config) else config


def _is_same(read: Any, default: Any) -> bool:
    """Like `==`, but also compares what that ignores: enums, the rules of time zones, and records without `__eq__`."""
    if is_record(default):
        names = record_fields(type(default))
        return type(read) is type(default) and all(_is_same(getattr(read, it), getattr(default, it)) for it in names)
    if isinstance(default, (list, tuple)):
        is_alike = isinstance(read, list if isinstance(default, list) else tuple) and len(read) == len(default)
        return is_alike and all(map(_is_same, read, default))
    if isinstance(default, dict):
        return read.keys() == default.keys() and all(_is_same(read[key], it) for key, it in default.items())
    if isinstance(default, Enum):
        return type(read) is type(default) and read == default
    if isinstance(default, (datetime, time)) and default.tzinfo and default.tzinfo.utcoffset(None) is None:
        return False  # JSON has only the present offset of the zone
    return bool(read == default)
