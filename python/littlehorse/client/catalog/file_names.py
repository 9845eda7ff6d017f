"""Recognises the kind of a file that a user has sent, and gives it a name that is safe to save."""

from __future__ import annotations

import io
import re
import zipfile
from typing import NamedTuple

_STEM_LENGTH_MAX = 100
_UNSAFE = re.compile(r"[^\w .,()+&#-]")
"""Other characters may separate folders, or reverse the direction of the text to hide an extension."""
_KEPT_EXTENSIONS = frozenset([
    "bmp", "csv", "doc", "docm", "docx", "eml", "gif", "heic", "jpeg", "jpg", "json", "md", "msg", "odp", "ods", "odt",
    "pdf", "png", "ppt", "pptx", "rtf", "tif", "tiff", "tsv", "txt", "webp", "xls", "xlsm", "xlsx", "xml", "zip",
])  # fmt: skip
"""Those of documents. Any other name also gets the extension of its content, so that no system executes the file."""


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
    "word/vbaProject.bin": FileKind("Word document with macros", "docm"),
    "word/document.xml": FileKind("Word document", "docx"),
    "xl/vbaProject.bin": FileKind("Excel workbook with macros", "xlsm"),
    "xl/workbook.xml": FileKind("Excel workbook", "xlsx"),
    "ppt/presentation.xml": FileKind("PowerPoint presentation", "pptx"),
}
"""The first member that an archive has decides."""


def file_kind(data: bytes) -> FileKind:
    """Recognises a file by its content. HTML, SVG and scripts count as text."""
    for prefix, kind in _KINDS_BY_PREFIX.items():
        if data.startswith(prefix):
            return kind
    if data.startswith(_ZIP_PREFIX):
        members = _zip_members(data)
        return next(
            (it for name, it in _KINDS_BY_ZIP_MEMBER.items() if name in members), FileKind("ZIP archive", "zip")
        )
    is_text = b"\0" not in data and "\ufffd" not in data.decode(errors="replace")
    return FileKind("Text file", "txt") if is_text else FileKind("File", "bin")


def _zip_members(data: bytes) -> set[str]:
    """Returns the names in the directory of an archive, without unpacking anything; none if it is damaged."""
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            return set(archive.namelist())
    except zipfile.BadZipFile, ValueError, NotImplementedError, OverflowError:
        return set()


def safe_file_name(given: str, data: bytes) -> tuple[str, str]:
    """Returns the stem, which may be empty, and the extension for a file that its sender has called `given`."""
    name = _UNSAFE.sub("_", given.replace("\\", "/").rpartition("/")[2]).strip(" .")
    stem, _, extension = name.rpartition(".")
    if not stem or extension.lower() not in _KEPT_EXTENSIONS:
        stem, extension = name, file_kind(data).extension
    return stem[:_STEM_LENGTH_MAX], extension
