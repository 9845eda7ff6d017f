"""Treats the `bytes` fields of a form as files (06/E-5740, E-5741). In JSON, they are base64 or the names of blobs."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse._runs.files import FoundFile
from littlehorse._values.files.name import BlobName, blob_named
from littlehorse._web.dashboard.forms.fields import FormField
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client.catalog.file_names import file_kind
from littlehorse.client.catalog.files import FILES_BYTES_MAX, FILES_TOO_LARGE

_MIB_FROM_BYTES = 10 << 20
"""Size from which a file is described in MiB, as in web/src/forms/uploads.ts."""


def is_named_file(field: FormField) -> bool:
    """Returns whether a field is a `File`, or another record with just a `name` and a `content` of bytes."""
    types = {part.name: part.type for part in field.parts or ()}
    return field.type == "RECORD" and types.keys() == {"name", "content"} and types["content"] in ("BYTES", "FILE")


def file_data(field: FormField, content: object) -> bytes | BlobName | None:
    """Returns the file in the JSON of a field; None for other content, which a draft may have."""
    if field.is_streamed and (blob := blob_named(content)):
        return blob
    try:
        return base64.b64decode(content, altchars=b"-_", validate=True) if isinstance(content, str) else None
    except binascii.Error, ValueError:
        return None


def size_text(size: int) -> str:
    """Returns the size of a file for people."""
    if size >= _MIB_FROM_BYTES:
        return f"{size / (1 << 20):,.1f} MiB"
    return f"{size:,} bytes" if size < 1 << 10 else f"{size / (1 << 10):,.0f} KiB"


def describe_file(data: bytes | BlobName) -> str:
    """Returns the kind and the size of a file. The kind of an uploaded one is unknown without loading it."""
    if isinstance(data, BlobName):
        return size_text(data.size)
    return f"{file_kind(data).title}, {size_text(len(data))}"


def files_in(field: FormField, path: str, content: Any) -> Iterator[FoundFile]:
    """Yields the files in the JSON of a field."""
    if field.type == "BYTES" and (data := file_data(field, content)) is not None:
        yield FoundFile(path, data)
    parts = (None if field.parts is None else field.split(content)) or {}
    given_name = parts.get("name") if is_named_file(field) else None
    for name, inner in parts.items():
        if (part := field.part(name)) is not None:
            files = files_in(part, f"{path}/{name}", inner)
            yield from (file._replace(name=given_name) for file in files) if isinstance(given_name, str) else files


def inline_file_sizes(fields: Mapping[str, FormField], contents: Mapping[str, Any]) -> dict[str, int]:
    """Returns the sizes of the files that stand in their values, by their paths."""
    files = (file for name, content in contents.items() for file in files_in(fields[name], name, content))
    return {file.path: file.size for file in files if isinstance(file.content, bytes)}


def check_file_sizes(fields: Mapping[str, FormField], contents: Mapping[str, Any], texts: Mapping[str, object]) -> None:
    """Raises RequestError if the user has added a file, and the inline files of the form are too large."""
    uploads = [path for path, text in texts.items() if text and not blob_named(text) and _is_file_at(fields, path)]
    if uploads and sum(inline_file_sizes(fields, contents).values()) > FILES_BYTES_MAX:
        problem = f"{FILES_TOO_LARGE}."
        raise RequestError(400, "INVALID_ARGUMENT", problem, dict.fromkeys(uploads, problem))


def _is_file_at(fields: Mapping[str, FormField], path: str) -> bool:
    name, *parts = path.split("/")
    field = fields.get(name)
    for part in parts:
        field = field.part(part) if field and part else None
    return field is not None and field.type == "BYTES"
