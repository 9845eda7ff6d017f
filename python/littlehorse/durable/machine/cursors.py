"""Iterates for lowered `for` statements, with iterators that touch only the items that they hand out.

A run that awaits inside `for line in lines` must store where the loop is. A `Cursor` is a row with the list and an
index, so each round changes one number. It reports the item that it hands out to `tracking.py`, so the activation
compares only that item with its row, and not the whole list.
"""

from __future__ import annotations

import gc
import itertools
import operator
from collections import Counter, OrderedDict, defaultdict
from types import GeneratorType
from typing import Any, NoReturn, Self

from littlehorse.durable.machine.tracking import Tracked, touch

VIEWS = {type(getattr(cls(), name)()): name for cls in (dict, OrderedDict) for name in ("keys", "values", "items")}
"""The classes of a dict's views, with the names of its methods."""


class END:
    """The sentinel that marks the end of an iteration."""


class _Iterator(Tracked):
    __slots__ = ()

    def __iter__(self) -> Self:
        return self


class Cursor(_Iterator):
    """Iterates over a list, a tuple, a range or a text."""

    __slots__ = ("index", "items")

    def __init__(self, items: Any, index: int = 0) -> None:
        self.items = items
        self.index = index

    def __next__(self) -> object:
        if self.index >= len(self.items):
            raise StopIteration
        touch(self).index += 1
        return touch(self.items[self.index - 1])

    def __length_hint__(self) -> int:
        return max(0, len(self.items) - self.index)


class KeyCursor(_Iterator):
    """Iterates over a set or a dict, using a list of the keys that it had at the start.

    `view` is "keys", "values" or "items".
    """

    __slots__ = ("keys", "owner", "view")

    def __init__(self, owner: Any, view: str) -> None:
        is_plain = isinstance(owner, dict) and not isinstance(owner, OrderedDict)  # a subclass may iterate otherwise
        self.owner = owner
        self.view = view
        self.keys = Cursor(list(dict.keys(owner) if is_plain else owner))

    def __next__(self) -> object:
        owner = self.owner
        if len(owner) != len(self.keys.items):
            self._fail("changed size")
        key = next(self.keys)
        if isinstance(owner, dict) and not dict.__contains__(owner, key):
            self._fail("keys changed")
        if self.view == "keys":
            return key
        value = touch(owner[key] if isinstance(owner, OrderedDict) else dict.__getitem__(owner, key))
        return value if self.view == "values" else (key, value)

    def __length_hint__(self) -> int:
        return self.keys.__length_hint__()

    def _fail(self, change: str) -> NoReturn:
        """Raises what CPython raises."""
        if isinstance(self.owner, OrderedDict):
            raise RuntimeError("OrderedDict mutated during iteration")
        container = "dictionary" if isinstance(self.owner, dict) else "Set"
        raise RuntimeError(f"{container} {change} during iteration")


class Enumerated(_Iterator):
    """`enumerate` in the head of a `for` statement."""

    __slots__ = ("inner", "number")

    def __init__(self, iterable: object, start: int = 0) -> None:
        self.inner = iterate(iterable)
        self.number = operator.index(start)

    def __next__(self) -> object:
        item = next(touch(self.inner))
        touch(self).number += 1
        return self.number - 1, item

    def __length_hint__(self) -> int:
        return operator.length_hint(self.inner, 1)


class Zipped(_Iterator):
    """`zip` in the head of a `for` statement."""

    __slots__ = ("inner", "is_strict")

    def __init__(self, *iterables: object, strict: bool = False) -> None:
        self.inner = tuple(map(iterate, iterables))
        self.is_strict = strict

    def __next__(self) -> object:
        return next(zip(*map(touch, self.inner), strict=self.is_strict))

    def __length_hint__(self) -> int:
        return min((operator.length_hint(inner, 1) for inner in self.inner), default=0)


class Selections:
    """A combinatoric iterator of `itertools`, which is stored as its arguments and the number of its items so far."""

    __slots__ = ("arguments", "count", "inner", "name")

    def __init__(self, name: str, arguments: tuple[object, ...], count: int = 0) -> None:
        if name not in ("product", "permutations", "combinations", "combinations_with_replacement"):
            raise ValueError(f"{name} is not combinatoric")
        self.name = name
        self.arguments = arguments
        self.count = count
        self.inner = itertools.islice(getattr(itertools, name)(*arguments), count, None)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> object:
        self.count += 1
        return next(self.inner)


def iterate(iterable: Any) -> Any:
    """Returns an iterator for a `for` statement."""
    cls = type(iterable)
    # `Cursor` calls `len`, which overflows for a huge range.
    if cls in (list, tuple, str) or (cls is range and abs(iterable.stop - iterable.start) < 2**62):
        return Cursor(iterable)
    if cls in (dict, set, frozenset, Counter, OrderedDict, defaultdict):
        return KeyCursor(iterable, "keys")
    if cls in VIEWS:
        # The only object to which a view refers is its dict.
        return KeyCursor(gc.get_referents(iterable)[0], VIEWS[cls])
    iterator = iter(touch(iterable))
    # A collection of an installed package, such as an enumeration, may use a generator that a run cannot store,
    # so its items are read at once.
    return Cursor(list(iterator)) if type(iterator) is GeneratorType and hasattr(cls, "__len__") else iterator
