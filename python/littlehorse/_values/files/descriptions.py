"""Replaces the names of blobs in texts for people, because a name gives access to its content (11/E-9410)."""

from __future__ import annotations

import json
import re

from littlehorse._values.files.name import PATTERN, PREFIX, BlobName

_NAME = r'"name"\s{0,99}:\s{0,99}"(?P<name>(?:[^"\\]|\\.){0,1000})"'
_CONTENT = rf'"content"\s{{0,99}}:\s{{0,99}}"(?P<blob>{PATTERN.pattern})"'
_FILES = [
    re.compile(rf"\{{\s{{0,99}}{first}\s{{0,99}},\s{{0,99}}{second}\s{{0,99}}\}}")
    for first, second in ((_NAME, _CONTENT), (_CONTENT, _NAME))
]
_DIGEST_DIGITS = 8
"""Number of digits of the SHA-256 that tell two files with the same name and size apart."""


def describe_blob(name: str, blob: BlobName) -> str:
    """Returns a text such as `scan.pdf (2,048 bytes, SHA-256 9f86d081)`."""
    return f"{name} ({blob.size:,} bytes, SHA-256 {blob.sha256[:_DIGEST_DIGITS]})"


def without_blob_names(text: str) -> str:
    """Returns a text in which each name is a description. JSON stays valid, and keeps its structure."""
    return PATTERN.sub(lambda found: _described("uploaded file", found[0]), text) if PREFIX in text else text


def with_described_files(text: str) -> str:
    """Like `without_blob_names`, but the JSON of each uploaded file becomes one text with the file's name."""
    if PREFIX not in text:
        return text
    for pattern in _FILES:
        if whole := pattern.fullmatch(text):
            return without_blob_names(_described(_unescaped(whole["name"]), whole["blob"]))
        text = pattern.sub(lambda found: f'"{_described(found["name"], found["blob"])}"', text)
    return without_blob_names(text)


def _described(name: str, blob: str) -> str:
    _, sha256, size, _ = blob.split(":")
    return describe_blob(name, BlobName(sha256, int(size), ""))


def _unescaped(text: str) -> str:
    try:
        return str(json.loads(f'"{text}"'))
    except ValueError:  # the server does not validate JSON
        return text
