"""Defines what a heap does, and chooses between the heap in the extension and the heap in Python.

A *heap* holds the Python objects of one run, each with the row of JSON that stores it. A row lists the object's
*parts*, such as the items of a list. The heap loads objects from rows, and finds the rows that have changed.

Both heaps write the same bytes, which a test checks with generated programs. `heap.py` is the easier one to read.
"""

from __future__ import annotations

import functools
import json
import logging
from collections.abc import Callable, Sequence
from types import CellType
from typing import Any, Protocol

import littlehorse.worker.settings as settings
from littlehorse.durable.machine.tracking import Reads, Tracked, reports_receiver
from littlehorse.durable.state import instances, parts
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.parts import Rows
from littlehorse.durable.state.placeholders import LOST_SHAPE, Absent
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable
from littlehorse.durable.state.table import Table

_log = logging.getLogger("littlehorse.workflow")


class RunHeap(Protocol):
    """The stored objects of one run, each with its row number and its parts as they were last stored."""

    count: int
    """The highest row number so far. The root has number 1."""
    has_absent: bool
    """Whether it has loaded an `Absent`: the placeholder for an object of another worker that this worker lacks."""

    @property
    def lost(self) -> dict[int, str]:
        """The ids and descriptions of the objects that the latest write could not store."""

    @property
    def long_texts(self) -> list[tuple[int, str]]:
        """The row numbers and the texts of the latest write's long texts."""

    def omit_long_texts(self) -> None:
        """Makes `encode` leave out the rows of `long_texts`, which the caller stores itself."""

    def forget_text(self, number: int, /) -> None:
        """Drops the text of a row, whose stored row stays. If the run uses the text again, it gets another row."""

    @property
    def visited_parts(self) -> int:
        """Number of the parts that it has compared or written so far."""

    def __len__(self) -> int:
        """Returns the number of its objects."""

    def write_all(self, root: object, /) -> object:
        """Writes the rows of everything that an object leads to, under new numbers."""

    def write_changes(self, reads: Reads | None, /) -> object:
        """Writes the rows that have changed or are new. Without `reads`, it compares all objects."""

    def encode(self, header: object, /) -> bytes:
        """Returns the JSON `[header, rows]` with the rows of the latest write, and frees them."""

    def load(self, rows: Rows, /) -> Any:
        """Fills the empty heap, and returns its root. Damaged rows may raise any Exception."""

    def update(self, change: Rows, /) -> bool:
        """Applies the change of another worker. Returns False, having changed nothing, if that is impossible.

        Damaged rows may raise any Exception.
        """

    def changed_cells(self, cells: Sequence[CellType | None], /) -> list[int]:
        """Returns the positions of the cells whose data has a row in the latest write."""

    def is_written(self, value: object, /) -> bool:
        """Returns whether the latest write has the object's own row. For a cell, that means an assignment."""

    def measure(self, cell: CellType, limit: int | None, /) -> int | None:
        """Counts the parts of all data that a cell leads to. Returns None as soon as the count exceeds `limit`."""

    def parts_of(self, value: object, /) -> list[Any] | None:
        """Returns the stored parts of an object; None if it has no row."""

    def objects(self) -> dict[int, Any]:
        """Returns the objects by their row numbers."""


def new_heap(table: Table) -> RunHeap:
    """Returns an empty heap, in the extension if that is available."""
    create = _native_heaps() if settings.USE_EXTENSION else None
    return Heap(table) if create is None else create(table)


@functools.cache
def _native_heaps() -> Callable[[Table], RunHeap] | None:
    try:
        from littlehorse._core import HeapRules, NativeHeap
    except ImportError:
        _log.info("Storing runs without the extension, which is not installed")
        return None
    rules = HeapRules(
        {
            "inline_text_max": parts.INLINE_TEXT_MAX,
            "long_text_min": parts.LONG_TEXT_MIN,
            "inline_items_max": parts.INLINE_ITEMS_MAX,
            "inline_depth_max": parts.INLINE_DEPTH_MAX,
            "unchanging_tags": parts.UNCHANGING_TAGS,
            "iterator_tags": parts.ITERATOR_TAGS,
            "short_lived": parts.SHORT_LIVED,
            "shapes": BY_CLASS,
            "instance_shape": instances.INSTANCE,
            "lost_shape": LOST_SHAPE,
            "tracked": Tracked,
            "absent": Absent,
            "not_storable": NotStorable,
            "part_without_row": parts.part_without_row,
            "describe_row": parts.describe_row,
            "is_same": parts.is_same,
            "layout_of": instances.layout_of,
            "reports_receiver": reports_receiver,
            "encode_json": json.JSONEncoder(separators=(",", ":")).encode,
        }
    )
    return functools.partial(NativeHeap, rules)
