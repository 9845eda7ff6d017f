"""Describes the fields of a form and their values for the page (`FieldSpec` in `web/src/fields.tsx`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter.json_values import duration_of
from littlehorse._values.files.name import BlobName
from littlehorse._values.files.upload import FILE_BYTES_MAX
from littlehorse._web.dashboard.forms.fields import ABSENT, FormField
from littlehorse._web.dashboard.forms.files import describe_file, file_data, inline_file_sizes, is_named_file
from littlehorse._web.dashboard.forms.sources import Form
from littlehorse._web.dashboard.json_view import exact_text
from littlehorse.client.catalog.files import FILES_BYTES_MAX
from littlehorse.model import VariableValue

ITEMS_MAX = 100
"""A value with a longer list is edited as JSON, because its fields would make the page slow."""

_DRAWN_AS = {"ROW": "RECORD", "MAP": "LIST", "LOCAL_TIME": "LINE"}
"""The page draws these alike."""


class _Mismatch(Exception):
    """The fields cannot show a value."""


def describe_fields(
    form: Form, values: Mapping[str, VariableValue], *, has_files: bool = False
) -> list[dict[str, Any]]:
    """Returns the fields with these saved values. With `has_files`, bytes are files, whose content is left out."""
    contents = {name: form.content_of(name, values[name]) for name in form.fields if name in values}
    fields = [
        _describe_with(_with_files(field) if has_files else field, contents.get(name, ABSENT))
        for name, field in form.fields.items()
    ]
    if has_files and (streamed := list(_streamed_fields(fields))):
        sizes = inline_file_sizes(form.fields, contents)
        for field in streamed:
            field["inline"]["saved"] = sizes
    return fields


def _streamed_fields(fields: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    for field in fields:
        yield from [field] if "inline" in field else _streamed_fields(field.get("parts", []))


def _with_files(field: FormField) -> FormField:
    if field.type == "BYTES":
        return replace(field, type="FILE")
    return field if field.parts is None else replace(field, parts=tuple(map(_with_files, field.parts)))


def _describe_with(field: FormField, content: Any) -> dict[str, Any]:
    described = _describe(field)
    try:
        return described | {"value": _shown(field, content)}
    except _Mismatch:
        plain = {key: it for key, it in described.items() if key not in ("parts", "default")}
        text = content if isinstance(content, str) else json_text(content)
        return plain | {"type": "JSON", "value": {"type": "JSON", "text": text}}


def _describe(field: FormField) -> dict[str, Any]:
    described: dict[str, Any] = {
        "name": field.name,
        "title": field.title,
        "help": field.help,
        "type": _DRAWN_AS.get(field.type, field.type),
        "isRequired": field.is_needed,
    }
    if field.default not in (ABSENT, None):
        described["offersNull"] = field.is_nullable and not field.type.startswith("JSON")
        try:
            described["default"] = _shown(field, field.default)
        except _Mismatch:
            described |= {"type": "JSON", "default": {"type": "JSON", "text": write_json(field.default)}}
            return described
    if field.type == "FILE":
        described["bytesMax"] = FILE_BYTES_MAX if field.is_streamed else FILES_BYTES_MAX
        described |= {"inline": {"bytesMax": FILES_BYTES_MAX, "saved": {}}} if field.is_streamed else {}
    if field.needs_items and not field.is_nullable:
        described["needsItems"] = True
    if is_named_file(field) and any(part.type == "FILE" for part in field.parts or ()):
        described["isNamedFile"] = True
    if field.choices:
        described["choices"] = list(field.choices)
    if field.parts is not None:
        described["parts"] = [_describe(each) for each in field.parts if each.type != "TAG"]
    return described


def _shown(field: FormField, content: Any) -> dict[str, Any] | None:
    """Returns a value with its text, or with its parts. Raises _Mismatch."""
    if content is ABSENT:
        return None
    if content is None:
        return {"type": "null", "text": ""}
    if field.type == "FILE" and (data := file_data(field, content)):
        size = data.size if isinstance(data, BlobName) else len(data)
        return {"type": "FILE", "text": describe_file(data), "bytes": size}
    if field.parts is None:
        return {"type": field.type, "text": text_of(field, content)}
    contents = field.split(content)
    if contents is None or len(contents) > ITEMS_MAX + len(field.parts):
        raise _Mismatch
    parts = {name: _shown(part, it) for name, it in contents.items() if (part := field.part(name))}
    return {"type": field.type, "text": "", "parts": parts}


def text_of(field: FormField, content: Any) -> str:
    """Returns a value as the text of a field without parts."""
    if field.type.startswith("JSON"):
        return json_text(content)
    if field.choices and (text := field.text_of_choice(content)) is not None:
        return text
    if field.type == "DURATION" and isinstance(content, str):
        with suppress(ValueError, OverflowError):  # a draft may have any text
            return _duration_text(content)
    return content if isinstance(content, str) else write_json(content)


def _duration_text(text: str) -> str:
    """Returns `1h 30min` for PT5400S, if that loses nothing."""
    span = duration_of(text)
    parts = {"d": span.days, "h": span.seconds // 3600, "min": span.seconds // 60 % 60, "s": span.seconds % 60}
    words = " ".join(f"{number}{unit}" for unit, number in parts.items() if number) or "0s"
    return text if span.days < 0 or span.microseconds else words


def json_text(content: Any) -> str:
    """Returns JSON as the page shows it."""
    return exact_text(VariableValue(json_arr=write_json(content)))
