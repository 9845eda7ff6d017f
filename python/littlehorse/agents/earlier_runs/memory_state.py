"""Sees changes in objects that look like resources, but whose state ends with the process (11/E-6618).

These are iterators, stores and queues without a connection, temporary files, and databases in memory. A replay can move
a simple iterator to its *position*. Of the others there is only a *trace*, which shows that a step has changed them.
"""

from __future__ import annotations

import copy
import gc
import io
import itertools
import operator
import os
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import closing
from queue import SimpleQueue
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from littlehorse._values.classes import is_installed
from littlehorse.agents.earlier_runs.library_data import (
    Unrestorable,
    can_be_closed,
    encode_data,
    is_connection,
    is_store,
)
from littlehorse.agents.paths import digest_of

SKIPPED_ITEMS_MAX = 1_000_000
"""Number of items by which a replay advances an iterator. More would block the event loop."""

NESTING_MAX = 4
"""Levels of iterators that a trace follows, as in `enumerate(map(str, items))`."""

_POSITION = "position"
"""The only key of the record of an iterator."""

_SEQUENCE_ITERATORS = {type(iter(each)) for each in ([0], (0,), range(1), "e", "é")}
_FILES = (io.TextIOWrapper, io.BufferedReader, io.BufferedRandom)


def encode_position(value: Any) -> dict[str, object] | None:
    """Returns the record of a counter or of the iterator of a sequence; None for anything else."""
    if type(value) in _SEQUENCE_ITERATORS:
        following = list(itertools.islice(copy.copy(value), 1))
        return {_POSITION: {"left": operator.length_hint(value), "next": digest_of(encode_data(following))}}
    if type(value) is itertools.count:
        start, _, step = repr(value).removeprefix("count(").removesuffix(")").partition(", ")
        if all(each.removeprefix("-").isdigit() for each in (start, step or "1")) and step != "0":
            return {_POSITION: {"start": int(start), "step": int(step or 1)}}
    return None


def is_position(encoded: object) -> bool:
    """Returns whether `encode_position` has returned this JSON."""
    return isinstance(encoded, dict) and _POSITION in encoded


def distance_to(record: Any, iterator: Any) -> int | None:
    """Returns how many items an iterator has before a recorded position; None if it does not lead there."""
    present: Any = encode_position(iterator)
    if present is None or present[_POSITION].keys() != record[_POSITION].keys():
        return None
    here, there = present[_POSITION], record[_POSITION]
    is_counter = "step" in here
    distance: int = (there["start"] - here["start"]) // here["step"] if is_counter else here["left"] - there["left"]
    if not 0 <= distance <= SKIPPED_ITEMS_MAX:
        return None
    probe = itertools.count(**here) if is_counter else copy.copy(iterator)
    _skip(probe, distance)
    return distance if encode_position(probe) == record else None


def restore_position(record: object, iterator: Any) -> object:
    """Advances an iterator, and returns it. Raises Unrestorable, without an effect."""
    if (distance := distance_to(record, iterator)) is None:
        raise Unrestorable("the iterator is new, or has other items")
    _skip(iterator, distance)
    return iterator


def trace_of(value: Any, depth: int = NESTING_MAX) -> object:
    """Returns JSON that changes with the state of an object, within this process. It is None for a resource."""
    kind = type(value)
    if _is_sqlite(kind):
        return _trace_of_database(value)
    if issubclass(kind, _FILES) or kind.__module__ == "tempfile":
        return _trace_of_file(value)
    if kind in (GeneratorType, AsyncGeneratorType):
        frame = value.gi_frame if kind is GeneratorType else value.ag_frame
        return [frame and frame.f_lasti, *_trace_of_iterator(value, depth)]
    if issubclass(kind, Iterator) and not can_be_closed(kind):
        return _trace_of_iterator(value, depth)
    if kind is SimpleQueue:
        return [value.qsize()]
    attributes = _attributes_of(value)
    if is_store(kind) and not any(map(is_connection, attributes)):
        contents = [_without_connections(each) for each in attributes if issubclass(type(each), dict | list | deque)]
        return digest_of(encode_data(contents)) if contents else None
    databases = [_trace_of_database(each) for each in attributes if _is_sqlite(type(each))]
    return databases if any(databases) else None


def _without_connections(content: Any) -> object:
    """A queue may serve as a pool."""
    if isinstance(content, dict):
        return content
    return [item for item in list(content) if not is_connection(item) or not is_installed(type(item))]


def _skip(iterator: Iterator[object], count: int) -> None:
    deque(itertools.islice(iterator, count), maxlen=0)


def _trace_of_iterator(iterator: Any, depth: int) -> list[object]:
    """Python has no public access to what an iterator holds."""
    kind = type(iterator)
    found: list[object] = [id(iterator), repr(iterator) if kind in (itertools.count, itertools.repeat) else None]
    if kind.__module__ in ("builtins", "_collections", "collections") and hasattr(kind, "__length_hint__"):
        found.append(iterator.__length_hint__())
    parts: list[Any] = _attributes_of(iterator) or gc.get_referents(iterator)
    if kind in (map, zip, itertools.zip_longest):  # these keep their sources in a tuple
        parts = [item for part in parts if type(part) is tuple for item in part]
    for part in parts:
        if type(part) in (int, float, str, bytes):
            found.append(hash(part))
        elif type(part) in (io.StringIO, io.BytesIO):
            found.append(part.closed or part.tell())
        else:
            found.append(trace_of(part, depth - 1) if depth and issubclass(type(part), Iterator) else id(part))
    return found


def _trace_of_database(connection: Any) -> object:
    sqlite3 = sys.modules["sqlite3"]
    try:
        if not connection.total_changes:
            return None
        with closing(sqlite3.Cursor(connection)) as cursor:  # it has none of the connection's row factory
            _, _, file = cursor.execute("pragma database_list").fetchall()[0]
            return None if file else [connection.total_changes, *cursor.execute("pragma schema_version").fetchone()]
    except sqlite3.Error:  # it is closed, locked, or usable only in the thread that has opened it
        return None


def _trace_of_file(file: Any) -> object:
    """What is written to a file with a name outlives the process, but how far it was read does not."""
    if getattr(file, "closed", True) or not file.seekable():
        return None
    is_temporary = type(file).__module__ == "tempfile" or isinstance(getattr(file, "name", ""), int)
    if file.writable() and not is_temporary:
        return None
    storage = getattr(file, "_file", file)  # a spooled file would move to the disk for `fileno`
    storage = getattr(storage, "buffer", storage)
    size = None
    if is_temporary:
        size = len(storage.getvalue()) if isinstance(storage, io.BytesIO) else os.fstat(storage.fileno()).st_size
    try:
        return [size, file.tell()]
    except OSError:  # a text file hides its position during an iteration
        return [size, None, storage.tell()]


def _attributes_of(value: object) -> list[object]:
    """A proxy would create its object to answer for `__dict__`."""
    try:
        return list(object.__getattribute__(value, "__dict__").values())
    except AttributeError:
        return []


def _is_sqlite(kind: type) -> bool:
    return issubclass(kind, getattr(sys.modules.get("sqlite3"), "Connection", ()))
