"""Reads the files of `--file` into JSON, and uploads those that do not fit into their values (11/E-9420)."""

from __future__ import annotations

import base64
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any, BinaryIO

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.transfer_bar import transfer_bar
from littlehorse._cli.errors import CliError
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.files.server import as_rpc_errors
from littlehorse._values.files.upload import FILE_BYTES_MAX, TOO_LARGE, upload
from littlehorse._values.readers.json_text import read_json
from littlehorse.client.catalog.files import FILES_BYTES_MAX, FILES_TOO_LARGE, FilePlace, file_place


def paths_by_place(assignments: Iterable[str]) -> dict[str, list[str]]:
    """Parses each NAME=PATH, in which NAME may lead into a record, as `order.scan` does. Raises CliError."""
    paths: dict[str, list[str]] = {}
    for text in assignments:
        name, _, path = text.partition("=")
        if not path:
            raise CliError(f"--file {text} has no path: write --file {name}=PATH.", exit_code=2)
        paths.setdefault(name, []).append(path)
    return paths


def record_in(text: str, name: str) -> Any:
    """Parses the other fields of a record to which `--file` adds one. Raises CliError."""
    try:
        return read_json(text)
    except ValueError as error:
        raise CliError(f"--file adds a field to {name}, which must then be JSON: {error}.", exit_code=2) from error


class FileReader:
    """Reads the files of one request. They stay inside their values while they fit into `room` bytes together."""

    def __init__(self, connection: Connection, owner: str, room: int = FILES_BYTES_MAX) -> None:
        self._connection, self._owner, self._room = connection, owner, room

    def add(self, content: Any, schema: Schema, name: str, paths: list[str]) -> Any:
        """Returns JSON with files at the place `name`, which is empty for the whole value. Raises CliError."""
        names = name.split(".") if name and name not in schema.get("properties", ()) else [name] * bool(name)
        place = file_place(schema, names)
        if place is None:
            raise CliError(f"{self._owner} takes no file{f' in a field {name!r}' * bool(name)}.")
        if len(paths) > 1 and not place.is_list:
            raise CliError(f"--file {name} is given more than once, but takes one file.", exit_code=2)
        outer = {"": content}
        record, key = outer, ""
        for part in names:
            record[key] = {} if record.get(key) is None else record[key]
            if not isinstance(record[key], dict):
                raise CliError(f"--file {name} adds a field to a value that is no JSON object.", exit_code=2)
            record, key = record[key], part
        if record.get(key) is not None:
            raise CliError(f"Give {name or 'the content'} only once, with --file.", exit_code=2)
        files = [self._read(path, place) for path in paths]
        record[key] = files if place.is_list else files[0]
        return outer[""]

    def _read(self, path: str, place: FilePlace) -> object:
        try:
            with as_rpc_errors(), open(path, "rb") as file:
                content = self._content(file, path, place)
        except OSError as error:
            raise CliError(f"The file {path} cannot be read: {error.strerror}.") from error
        except ValueError as error:
            raise CliError(f"{path} cannot be sent. {error}.") from error
        return {"name": Path(path).name, "content": content} if place.has_name else content

    def _content(self, file: BinaryIO, path: str, place: FilePlace) -> str:
        """Returns base64, or the name of a blob. A pipe has no size, so only reading shows whether a file fits."""
        head = file.read(max(self._room, 0) + 1)
        if len(head) <= max(self._room, 0):
            self._room -= len(head)
            return base64.b64encode(head).decode()
        if not place.is_streamed:
            raise ValueError(FILES_TOO_LARGE)
        if (size := os.fstat(file.fileno()).st_size) > FILE_BYTES_MAX:
            raise ValueError(TOO_LARGE)
        with transfer_bar(Path(path).name, size) as on_progress:
            return str(upload(_Continued(head, file), self._connection.blobs(), on_progress))


class _Continued:
    """A stream of which the beginning has been read."""

    def __init__(self, head: bytes, rest: BinaryIO) -> None:
        self._head, self._rest = head, rest

    def read(self, size: int, /) -> bytes:
        part, self._head = self._head[:size], self._head[size:]
        return part or self._rest.read(size)
