"""Iterates for lowered `for` statements, with iterators that touch only the items that they hand out."""

from __future__ import annotations

import gc
import operator
from typing import Any, Self

from littlehorse.durable.machine.tracking import Tracked, touch

VIEWS = {type(getattr({}, name)()): name for name in ("keys", "values", "items")}
"""The classes of a dict's views, with the names of its methods."""


class END:
    """Stands for the end of an iteration."""


class _Iterator(Tracked):
    __slots__ = ()

    def __iter__(self) -> Self:
        return self


class Cursor(_Iterator):
    """Iterates over a list, a tuple, a range or a text."""

    __slots__ = ("index", "items")

    def __init__(self, items: Any, index: int = 0) -> None:
        self.items, self.index = items, index

    def __next__(self) -> Any:
        if self.index >= len(self.items):
            raise StopIteration
        touch(self).index += 1
        return touch(self.items[self.index - 1])


class KeyCursor(_Iterator):
    """Iterates over a set or a dict by the keys that it had at first. `view` is a value of `VIEWS`."""

    __slots__ = ("keys", "owner", "view")

    def __init__(self, owner: Any, view: str) -> None:
        self.owner, self.view, self.keys = owner, view, Cursor(list(owner))

    def __next__(self) -> Any:
        noun = "dictionary" if isinstance(self.owner, dict) else "Set"
        if len(self.owner) != len(self.keys.items):
            raise RuntimeError(f"{noun} changed size during iteration")
        key = next(self.keys)
        if key not in self.owner and noun == "dictionary":
            raise RuntimeError("dictionary keys changed during iteration")
        if self.view == "keys":
            return key
        value = touch(self.owner[key])
        return value if self.view == "values" else (key, value)


class Enumerated(_Iterator):
    """`enumerate` in the head of a `for` statement."""

    __slots__ = ("inner", "number")

    def __init__(self, iterable: Any, start: int = 0) -> None:
        self.inner, self.number = iterate(iterable), operator.index(start)

    def __next__(self) -> Any:
        item = next(touch(self.inner))
        touch(self).number += 1
        return self.number - 1, item


class Zipped(_Iterator):
    """`zip` in the head of a `for` statement."""

    __slots__ = ("inner", "is_strict")

    def __init__(self, *iterables: Any, strict: bool = False) -> None:
        self.inner, self.is_strict = tuple(map(iterate, iterables)), strict

    def __next__(self) -> Any:
        return next(zip(*map(touch, self.inner), strict=self.is_strict))


def iterate(iterable: Any) -> Any:
    """Returns an iterator for a `for` statement."""
    cls = type(iterable)
    if cls in (list, tuple, str) or (cls is range and abs(iterable.stop - iterable.start) < 2**62):
        return Cursor(iterable)
    if cls in (dict, set, frozenset):
        return KeyCursor(iterable, "keys")
    if cls in VIEWS:
        return KeyCursor(gc.get_referents(iterable)[0], VIEWS[cls])
    return iter(touch(iterable))
