"""Takes the files out of the values of a case, and leaves a description with the path of each in its place."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple, TypedDict

from littlehorse._runs.display.named_files import is_file_content
from littlehorse._runs.files import BYTES_MIN, FoundFile
from littlehorse._runs.form_json import finite
from littlehorse._values.converter.json_schema import BASE64, Schema
from littlehorse._values.files.name import BlobName, blob_named
from littlehorse._values.files.stores import BlobStore
from littlehorse._values.readers.schema_values import with_converted_files, without_wrapper
from littlehorse.client.catalog.file_names import safe_file_name
from littlehorse.client.catalog.schemas import to_exact_json
from littlehorse.model import VariableValue

_STEM_BYTES_MAX = 100
"""File systems limit a name to 255 bytes, and Windows a whole path to 260 characters."""


class Document(TypedDict):
    """A file in the archive. `name` is what its sender has called it, and `path` is safe on every system."""

    path: str
    name: str
    size: int
    sha256: str


class SignedFile(NamedTuple):
    """A file as a signature describes it."""

    name: str
    size: int
    sha256: str


class Documents:
    """The files of one case. Equal files with the same name are stored once."""

    def __init__(self, signed_files: Iterable[SignedFile], store: BlobStore) -> None:
        """`signed_files` tell the base64 of a file from other text, where no schema does."""
        signed = [file for file in signed_files if file.size]
        self._names = {file.sha256: file.name for file in signed}
        """The files whose base64 is recognised wherever it occurs."""
        self._base64_lengths = {_base64_length(file.size) for file in signed}
        self.listed: dict[str, Document] = {}
        self.contents: dict[str, FoundFile] = {}
        self.omissions: list[str] = []
        self._store = store
        self._described: dict[tuple[str, str], Document] = {}

    def add(self, data: bytes | BlobName, name: str = "") -> Document | dict[str, object]:
        """Adds a file, and returns its description, which has no path if the server has deleted the file."""
        file = FoundFile("", data, name)
        sha256 = file.sha256
        if (known := self._described.get((sha256, name))) is not None:
            return known
        try:
            stem, extension = safe_file_name(name, file.head(self._store))
        except FileNotFoundError:
            self.omissions.append(f"The file {name or sha256} has been deleted.")
            return {"name": name, "size": file.size, "sha256": sha256}
        stem = stem.encode()[:_STEM_BYTES_MAX].decode(errors="ignore")
        path = f"documents/{sha256[:16]}{'-' * bool(stem)}{stem}.{extension}"
        self.contents[path] = file
        described = self.listed.setdefault(path, {"path": path, "name": name, "size": file.size, "sha256": sha256})
        return self._described.setdefault((sha256, name), described)

    def find(self, sha256: str) -> Document | None:
        """Returns a file with this hash."""
        return next((it for it in self.listed.values() if it["sha256"] == sha256), None)

    def json_of(self, value: VariableValue, schema: Schema | None = None) -> object:
        """Returns a value as JSON data without its files. `schema`, with its `$defs`, says which texts are files."""
        if len(value.bytes) >= BYTES_MIN:
            self._recognise(value.bytes)
            return self.add(value.bytes)
        data = to_exact_json(value)
        if schema and isinstance(data, dict | list):
            schema = _with_files_of_models(schema)
            with_converted_files(without_wrapper(data, schema, schema), [schema], schema, "byte", self._recognise)
        return self.without_files(data)

    def _recognise(self, data: bytes) -> None:
        if len(data) >= BYTES_MIN:
            self._names.setdefault(hashlib.sha256(data).hexdigest(), "")
            self._base64_lengths.add(_base64_length(len(data)))

    def without_files(self, data: object) -> object:
        """Replaces each `durable.File` in JSON data by its description."""
        match data:
            case {"name": str(name), "content": str(text), **others} if not others and (blob := blob_named(text)):
                return self.add(blob, name)
            case {"name": str(name), "content": str(content), **others} if not others and is_file_content(content):
                return self.add(base64.urlsafe_b64decode(content), name)
            case {"name": str(name), "content": bytes(content), **others} if not others:
                return self.add(content, name)
            case bytes():
                return self.add(data)
            case str() if len(data) in self._base64_lengths:
                with suppress(ValueError):  # it is no base64
                    content = base64.b64decode(data, altchars=b"-_", validate=True)
                    if (known := self._names.get(hashlib.sha256(content).hexdigest())) is not None:
                        return self.add(content, known)
            case dict():
                return {key: self.without_files(item) for key, item in data.items()}
            case list():
                return [self.without_files(item) for item in data]
        return finite(data)


def _with_files_of_models(schema: Any) -> Any:
    """Gives the `bytes` of Pydantic models the format that all other `bytes` have."""
    if not isinstance(schema, dict):
        return list(map(_with_files_of_models, schema)) if isinstance(schema, list) else schema
    if BASE64.items() <= schema.items():
        return schema | {"format": "byte"}
    return {key: _with_files_of_models(part) for key, part in schema.items()}


def _base64_length(size: int) -> int:
    return -(-size // 3) * 4
