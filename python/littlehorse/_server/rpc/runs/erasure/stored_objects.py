"""Reads the values in the stored objects of a Python workflow's run, without loading them (07/T-11).

`durable/activation/run_state.py` writes the changes of a state, and `durable/state/heap.py` describes their rows.
"""

from __future__ import annotations

import contextlib
import json
import zlib
from collections.abc import Iterator
from typing import Any

from littlehorse._server.internal.record_pb2 import ActivationRecord

_TEXT_BYTES_MAX = 64 << 20
"""Maximum size of the rows of a run (03/E-1122)."""
_COLLECTIONS = ("list", "tuple", "set", "frozenset", "deque", "dict")
"""Rows whose numbers are all values. Other rows also have counters and positions."""


def text_of(activation: ActivationRecord) -> bytes:
    """Returns the change that an activation has stored, as JSON. It is cut off if its last part has not arrived."""
    stored = b"".join(part.bytes for part in activation.parts)
    with contextlib.suppress(zlib.error):  # a worker may store anything, which is then searched as it is
        if stored[:1] != b"z":
            return stored[1:]
        decompressor = zlib.decompressobj()
        text = decompressor.decompress(stored[1:], _TEXT_BYTES_MAX)
        return _with_long_texts(text, decompressor.unused_data) if decompressor.unused_data else text
    return stored


def _with_long_texts(text: bytes, behind: bytes) -> bytes:
    """Returns the JSON of a change with rows for the long texts that are stored behind it (03/E-6103)."""
    try:
        header, rows = json.loads(text)
        start = 0
        for number, length, _ in header["texts"]:
            rows[number] = ["str", behind[start : start + length].decode(errors="replace")]
            start += length
    except ValueError, TypeError, LookupError, RecursionError:
        return text + behind
    return json.dumps([header, rows]).encode()


def values_in(text: bytes) -> Iterator[tuple[str, str | int | float]]:
    """Yields the scalars of a change, each with the text before it, which is its name in an object or a dict.

    Raises ValueError if the text is no change.
    """
    match json.loads(text):
        case [_, dict(rows)]:
            for row in rows.values():
                yield from _values_of(row, "")
        case _:
            raise ValueError("the text has no rows")


def _values_of(row: Any, name: str) -> Iterator[tuple[str, str | int | float]]:
    """Yields the scalars of a row, or of a small value inside a row. `name` is the name of such a value."""
    match row:
        case ["@", *_] | [int()]:  # a class, a function or another row
            return
        case ["bytes", str(digits)]:
            yield name, bytes.fromhex(digits).decode(errors="replace")
            return
        case ["~", _, _, *parts]:
            has_numbers = has_names = True
        case [tag, *parts]:
            has_numbers, has_names = tag in _COLLECTIONS, tag == "dict" or tag not in _COLLECTIONS
        case _:
            return
    for part in parts:
        if isinstance(part, list):
            yield from _values_of(part, name)
        elif type(part) is str or (type(part) in (int, float) and (has_numbers or name)):
            yield name, part
        if has_names:
            name = part if isinstance(part, str) else ""
