"""Treats the `bytes` fields of a user task as files (06/E-5740, E-5741). In JSON, their content is base64."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from littlehorse.client.catalog.files import FILES_BYTES_MAX, FILES_TOO_LARGE
from littlehorse.web.dashboard.forms.fields import FormField
from littlehorse.web.dashboard.response import RequestError


class FileKind(NamedTuple):
    """What a file is called on the page, and the extension of its download."""

    title: str
    extension: str


# Browsers and operating systems execute none of these extensions, whatever follows the first bytes of the file.
_KINDS_BY_PREFIX = {
    b"%PDF-": FileKind("PDF", "pdf"),
    b"\x89PNG\r\n\x1a\n": FileKind("PNG image", "png"),
    b"\xff\xd8\xff": FileKind("JPEG image", "jpg"),
    b"GIF8": FileKind("GIF image", "gif"),
}
_ZIP_PREFIX = b"PK\x03\x04"
_KINDS_BY_ZIP_MEMBER = {
    b"word/document.xml": FileKind("Word document", "docx"),
    b"xl/workbook.xml": FileKind("Excel workbook", "xlsx"),
    # The empty name occurs in any data, so this entry is the fallback.
    b"": FileKind("ZIP archive", "zip"),
}


def file_kind(data: bytes) -> FileKind:
    """Recognises a file by its content, since `bytes` have no name. HTML, SVG and scripts count as text."""
    for prefix, kind in _KINDS_BY_PREFIX.items():
        if data.startswith(prefix):
            return kind
    if data.startswith(_ZIP_PREFIX):
        return next(kind for member, kind in _KINDS_BY_ZIP_MEMBER.items() if member in data)
    is_text = b"\0" not in data and "\ufffd" not in data.decode(errors="replace")
    return FileKind("Text file", "txt") if is_text else FileKind("File", "bin")


def file_data(content: object) -> bytes | None:
    """Returns the file in the JSON of a field; None for other content, which a draft may have."""
    try:
        return base64.b64decode(content, altchars=b"-_", validate=True) if isinstance(content, str) else None
    except (binascii.Error, ValueError):
        return None


def describe_file(data: bytes) -> str:
    """Returns the kind and the size of a file."""
    size = f"{len(data):,} bytes" if len(data) < 1 << 10 else f"{len(data) / (1 << 10):,.0f} KiB"
    return f"{file_kind(data).title}, {size}"


def files_in(field: FormField, path: str, content: Any) -> Iterator[tuple[str, bytes]]:
    """Yields the files in the JSON of a field, each with the path that it has on the page."""
    if field.type == "BYTES" and (data := file_data(content)) is not None:
        yield path, data
    parts = None if field.parts is None else field.split(content)
    for name, inner in (parts or {}).items():
        if (part := field.part(name)) is not None:
            yield from files_in(part, f"{path}/{name}", inner)


def check_file_sizes(fields: Mapping[str, FormField], contents: Mapping[str, Any], texts: Mapping[str, object]) -> None:
    """Raises RequestError if the user has added a file, and the files of the form are too large."""
    sizes = (len(data) for name, content in contents.items() for _, data in files_in(fields[name], name, content))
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
