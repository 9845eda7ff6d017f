"""Gives `durable.File` its content, which is in memory or on the server."""

from __future__ import annotations

import functools
import hashlib
import io
import os
import secrets
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, BinaryIO

from littlehorse._values.files.name import PATTERN, BlobName, blob_named
from littlehorse._values.files.reader import BlobReader, checked_chunks
from littlehorse._values.files.stores import store_of

CONTENT = "content"


class FileContent:
    """The members of a dataclass whose field `content` has bytes or the name of a blob."""

    name: str

    @property
    def size(self) -> int:
        """The length of the content, in bytes. It downloads nothing."""
        blob = blob_of(self)
        return len(vars(self)[CONTENT]) if blob is None else blob.size

    @property
    def sha256(self) -> str:
        """The digest of the content, in hexadecimal digits. It downloads nothing."""
        blob = blob_of(self)
        return hashlib.sha256(vars(self)[CONTENT]).hexdigest() if blob is None else blob.sha256

    def open(self) -> BinaryIO:
        """Returns the content as a seekable stream, which downloads what is read. Reads block, and raise OSError."""
        blob = blob_of(self)
        return io.BytesIO(vars(self)[CONTENT]) if blob is None else io.BufferedReader(BlobReader(store_of(blob), blob))

    def save(self, path: str | os.PathLike[str]) -> None:
        """Writes the content to a path, which keeps its former content unless that succeeds. Raises OSError."""
        write_whole(Path(path), chunks_of(self))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, FileContent) or type(other) is not type(self):
            return NotImplemented
        is_same = vars(self)[CONTENT] == vars(other)[CONTENT]
        is_streamed = blob_of(self) is not None or blob_of(other) is not None
        return self.name == other.name and (is_same or (is_streamed and self.sha256 == other.sha256))

    def __hash__(self) -> int:
        return hash((self.name, self.size))

    @classmethod
    def __get_pydantic_core_schema__(cls, source: type, handler: Any) -> Any:
        """Lets a model read and write the name of a blob, without a validator that its own rules could skip."""
        from pydantic_core import core_schema

        schema = handler(source)
        record = handler.resolve_ref_schema(schema)
        if "serialization" not in record:
            content = next(it for it in record["schema"]["fields"] if it["name"] == CONTENT)
            name = core_schema.str_schema(pattern=f"^{PATTERN.pattern}$", strict=True)
            content["schema"] = core_schema.union_schema([name, content["schema"]], mode="left_to_right")
            record["serialization"] = core_schema.wrap_serializer_function_ser_schema(_dumped, info_arg=True)
        return schema

    @property
    def __pydantic_serializer__(self) -> Any:
        """Makes Pydantic write the name of a blob also where it has no annotation, instead of downloading the file."""
        if blob_of(self) is None:
            raise AttributeError("__pydantic_serializer__")
        return _name_serializer()

    @property
    def _asdict(self) -> Callable[[], dict[str, object]]:
        """Does the same for serializers that look for this method of named tuples, as that of LangGraph does."""
        if blob_of(self) is None:
            raise AttributeError("_asdict")
        return vars(self).copy


@functools.cache
def _name_serializer() -> Any:
    from pydantic_core import SchemaSerializer, core_schema

    serialization = core_schema.plain_serializer_function_ser_schema(_selected_fields, info_arg=True)
    return SchemaSerializer(core_schema.any_schema(serialization=serialization))


def _dumped(file: object, dump: Callable[[object], object], info: Any) -> object:
    return dump(file) if blob_of(file) is None else _selected_fields(file, info)


def _selected_fields(file: object, info: Any) -> dict[str, object]:
    """Applies the `include` and `exclude` of a dump, which Pydantic leaves to a function."""
    fields = vars(file).items()
    return {name: it for name, it in fields if name in (info.include or [name]) and name not in (info.exclude or ())}


class LoadedContent:
    """The attribute `content`, which downloads a blob whenever it is read."""

    def __get__(self, file: FileContent | None, cls: type) -> Any:
        if file is None:
            return self
        if CONTENT not in vars(file):  # it is being restored
            raise AttributeError(CONTENT)
        return vars(file)[CONTENT] if blob_of(file) is None else b"".join(chunks_of(file))

    def __set__(self, file: FileContent, content: bytes | str) -> None:
        vars(file)[CONTENT] = content


def blob_of(value: object) -> BlobName | None:
    """Returns the blob of a file; None if it has its bytes, or is no file."""
    return blob_named(vars(value).get(CONTENT)) if isinstance(value, FileContent) else None


def chunks_of(file: FileContent) -> Iterable[bytes]:
    """Returns the content in parts. Raises OSError."""
    blob = blob_of(file)
    return [vars(file)[CONTENT]] if blob is None else checked_chunks(store_of(blob), blob)


def stored_field(record: object, name: str, *default: object) -> Any:
    """Returns a field as `getattr` does, but the name of a blob instead of its bytes."""
    if name == CONTENT and blob_of(record) is not None:
        return vars(record)[CONTENT]
    return getattr(record, name, *default)


def write_whole(path: Path, chunks: Iterable[bytes]) -> None:
    """Writes a file under another name, and then renames it. A device or a pipe is written directly."""
    if path.exists() and not path.is_file():
        with path.open("wb") as device:
            return device.writelines(chunks)
    path = path.resolve()
    partial = path.with_name(f".{secrets.token_hex(8)}.part")
    try:
        with partial.open("xb") as file:
            if path.exists():
                partial.chmod(path.stat().st_mode)
            file.writelines(chunks)
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)
