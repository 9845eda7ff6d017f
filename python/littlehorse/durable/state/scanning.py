"""Compares objects with their stored parts, and writes rows as JSON.

These loops visit every part. The extension has them too, with the same results (`lh_python/src/row_scanner.rs`).
"""

from __future__ import annotations

import functools
import json
import logging
import operator
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.durable.state.instances import INSTANCE, layout_of
from littlehorse.durable.state.shapes import Shape

if TYPE_CHECKING:
    from littlehorse._core import RowScanner
    from littlehorse.durable.state.heap import Entry

LOST = "lost"
INLINE_TEXT_MAX, INLINE_ITEMS_MAX, INLINE_DEPTH_MAX = 256, 16, 3
"""Limits of the texts and tuples that need no row of their own."""
SCALARS = frozenset((type(None), bool, float))
_UNCHANGING = frozenset((LOST, "tuple"))

Patch = tuple["Entry", int, int, list[Any]]
"""An entry, the start and the stop of its parts that were replaced, and the new ones."""

_encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode

_log = logging.getLogger("littlehorse.workflow")


def is_same(old: Any, new: Any) -> bool:
    """Returns whether two parts have the same stored form. Some are computed again each time."""
    cls = type(old)
    if old is new or cls is not type(new):
        return old is new
    if cls is tuple:
        return len(old) == len(new) and all(map(is_same, old, new))
    return bool(old == new) if cls in (int, str, bytes) else cls in (float, range) and repr(old) == repr(new)


def _patch(entry: Entry) -> Patch | None:
    old, new = entry.parts, entry.shape.parts(entry.value)
    if (is_as_long := len(old) == len(new)) and all(map(operator.is_, old, new)):
        return None
    differs = bytes(map(operator.is_not, old, new))
    start = differs.find(1)
    if not is_as_long:
        start = len(differs) if start < 0 else start
        end = bytes(map(operator.is_not, reversed(old[start:]), reversed(new[start:]))).find(1)
        end = len(differs) - start if end < 0 else end
    elif all(map(is_same, old[start:], new[start:])):
        return None
    else:
        end = len(differs) - 1 - differs.rfind(1)
    entry.parts = new
    return entry, start, len(old) - end, new[start : len(new) - end]


class Scanner:
    """The loops in Python."""

    def patches(self, entries: list[Entry], postponed: dict[type, list[Entry]]) -> list[Patch]:
        """Gives entries their present parts, and returns the differences. Those of `postponed` classes go there."""
        patches = []
        for entry in entries:
            if (cls := type(entry.value)) in postponed:
                postponed[cls].append(entry)
            elif entry.shape.tag not in _UNCHANGING and (patch := _patch(entry)):
                patches.append(patch)
        return patches

    def parts(self, shape: Shape, value: Any) -> list[Any]:
        """Returns the parts of an object."""
        return shape.parts(value)

    def row(
        self,
        start: list[Any],
        parts: list[Any],
        by_id: dict[int, Entry],
        named: dict[int, Any],
        reference: Callable[[Any], Any],
    ) -> list[Any]:
        """Appends parts to a row. `reference` gives the form of all but JSON scalars, rows, and `named` objects."""
        for it in parts:
            cls = type(it)
            if len(it) <= INLINE_TEXT_MAX if cls is str else it.bit_length() < 64 if cls is int else cls in SCALARS:
                start.append(it)
            elif (entry := by_id.get(id(it))) is not None:
                start.append([entry.number])
            else:
                start.append(named.get(id(it)) or reference(it))
        return start

    def json(self, data: Any) -> bytes:
        """Returns compact JSON of ASCII characters."""
        return _encode(data).encode()


@functools.cache
def _of_extension() -> Scanner | RowScanner:
    try:
        from littlehorse._core import RowScanner
    except ImportError:
        _log.info("Storing runs without the extension, which is not installed")
        return Scanner()
    return RowScanner(
        instance_shape=INSTANCE,
        layout_of=layout_of,
        unchanging_tags=_UNCHANGING,
        is_same=is_same,
        encode_json=_encode,
        inline_limits=(INLINE_TEXT_MAX, INLINE_ITEMS_MAX, INLINE_DEPTH_MAX),
    )


def new_scanner() -> Scanner | RowScanner:
    """Returns the fastest one that is available."""
    return _of_extension() if settings.USE_EXTENSION else Scanner()
