"""Treats the `bytes` fields of a form as files (06/E-5740, E-5741). In JSON, their content is base64."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from littlehorse._web.dashboard.forms.fields import FormField
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client.catalog.file_names import file_kind
from littlehorse.client.catalog.files import FILES_BYTES_MAX, FILES_TOO_LARGE


class FormFile(NamedTuple):
    """A file in a form, with the path that it has on the page. Only a `File` has a name."""

    path: str
    data: bytes
    name: str = ""


def is_named_file(field: FormField) -> bool:
    """Returns whether a field is a `File`, or another record with just a `name` and a `content` of bytes."""
    types = {part.name: part.type for part in field.parts or ()}
    return field.type == "RECORD" and types.keys() == {"name", "content"} and types["content"] in ("BYTES", "FILE")


def file_data(content: object) -> bytes | None:
    """Returns the file in the JSON of a field; None for other content, which a draft may have."""
    try:
        return base64.b64decode(content, altchars=b"-_", validate=True) if isinstance(content, str) else None
    except binascii.Error, ValueError:
        return None


def size_text(size: int) -> str:
    """Returns the size of a file for people."""
    return f"{size:,} bytes" if size < 1 << 10 else f"{size / (1 << 10):,.0f} KiB"


def describe_file(data: bytes) -> str:
    """Returns the kind and the size of a file."""
    return f"{file_kind(data).title}, {size_text(len(data))}"


def files_in(field: FormField, path: str, content: Any) -> Iterator[FormFile]:
    """Yields the files in the JSON of a field."""
    if field.type == "BYTES" and (data := file_data(content)) is not None:
        yield FormFile(path, data)
    parts = (None if field.parts is None else field.split(content)) or {}
    given_name = parts.get("name") if is_named_file(field) else None
    for name, inner in parts.items():
        if (part := field.part(name)) is not None:
            files = files_in(part, f"{path}/{name}", inner)
            yield from (file._replace(name=given_name) for file in files) if isinstance(given_name, str) else files


def check_file_sizes(fields: Mapping[str, FormField], contents: Mapping[str, Any], texts: Mapping[str, object]) -> None:
    """Raises RequestError if the user has added a file, and the files of the form are too large."""
    sizes = (len(file.data) for name, content in contents.items() for file in files_in(fields[name], name, content))
    uploads = [path for path, text in texts.items() if text and _is_file_at(fields, path)]
    if uploads and sum(sizes) > FILES_BYTES_MAX:
        problem = f"{FILES_TOO_LARGE}."
        raise RequestError(400, "INVALID_ARGUMENT", problem, dict.fromkeys(uploads, problem))


def _is_file_at(fields: Mapping[str, FormField], path: str) -> bool:
    name, *parts = path.split("/")
    field = fields.get(name)
    for part in parts:
        field = field.part(part) if field and part else None
    return field is not None and field.type == "BYTES"
