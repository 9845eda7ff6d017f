"""Shows a `durable.File` in a value by its name and its size, for people."""

from __future__ import annotations

import json
import re

from littlehorse._text.json_numbers import read_stored_json, write_json
from littlehorse._values.files.descriptions import describe_blob
from littlehorse._values.files.name import blob_named
from littlehorse.model import VariableValue

_BASE64 = re.compile(r"[A-Za-z0-9+/_-]+={0,2}")
_BASE64_LENGTH_MIN = 100
"""A value does not say that it is a file, and a shorter content may be a word, as in a message of a chat."""


def with_named_files(value: VariableValue) -> VariableValue:
    """Returns a value with a text such as `offer.pdf (2,048 bytes)` for each file; the same object if it has none."""
    text = value.json_obj or value.json_arr
    if '"content"' not in text:
        return value
    try:
        data = read_stored_json(text)
        shown = _named(data)
    except json.JSONDecodeError, RecursionError:  # the server does not validate JSON
        return value
    if shown == data:
        return value
    if isinstance(shown, str):
        return VariableValue(str=shown)
    return VariableValue(json_obj=write_json(shown)) if value.json_obj else VariableValue(json_arr=write_json(shown))


def _named(data: object) -> object:
    match data:
        case {"name": str(name), "content": str(content), **others} if not others and (blob := blob_named(content)):
            return describe_blob(name, blob)
        case {"name": str(name), "content": str(content), **others} if not others and is_file_content(content):
            return f"{name} ({len(content.rstrip('=')) * 3 // 4:,} bytes)"
        case dict():
            return {key: _named(item) for key, item in data.items()}
        case list():
            return [_named(item) for item in data]
    return data


def is_file_content(text: str) -> bool:
    """Returns whether a text is base64, and long enough to count as the content of a file."""
    return len(text) >= _BASE64_LENGTH_MIN and len(text) % 4 == 0 and bool(_BASE64.fullmatch(text))
