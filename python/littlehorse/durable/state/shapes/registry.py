"""Lists the stored encodings by class and by tag.

A *shape* takes an object apart, and puts it together again. The row of `[1, other]` is the tag `list` followed by the
two *parts*, where the heap replaces `other` by a reference to its row. To load it, `make` creates an empty list, and
`fill` adds the parts once they all exist, so `other` may refer to the list.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple


class NotStorable(Exception):
    """An object has no stored encoding. The text describes it, as in "a hashlib.sha256"."""


class Shape(NamedTuple):
    """The way in which the objects of a class are stored.

    `parts` takes an object apart. `make` creates an object from the first `head` parts, or from all parts if `head` is
    None. `fill` then gives it all of its parts. An object whose shape has no `fill` cannot be updated in place: it
    either never changes, or the run is loaded again.
    """

    tag: str
    parts: Callable[[Any], list[Any]]
    make: Callable[..., Any]
    fill: Callable[[Any, list[Any]], None] | None = None
    head: int | None = None
    is_hashing: bool = False
    """Whether `fill` hashes parts, which must therefore be complete by then."""


BY_CLASS: dict[type, Shape] = {}
BY_TAG: dict[str, Shape] = {}
LEAVES: set[type] = set()
"""Immutable classes whose parts are leaves, so that they need no row."""


def add(classes: type | list[type], shape: Shape, is_leaf: bool = False) -> None:
    """Gives one class or a list of them an encoding."""
    BY_TAG[shape.tag] = shape
    for cls in classes if isinstance(classes, list) else [classes]:
        BY_CLASS[cls] = shape
        if is_leaf:
            LEAVES.add(cls)


def attributes(*names: str) -> Callable[[object], list[object]]:
    """Returns a function that gives some attributes as parts."""
    return lambda value: [getattr(value, name) for name in names]


def flat(mapping: Mapping[Any, object]) -> list[object]:
    """Returns keys and values in turn."""
    return list(itertools.chain.from_iterable(mapping.items()))


def pairs(parts: list[Any], start: int = 0) -> Iterator[tuple[Any, Any]]:
    """Reverses `flat`."""
    return zip(parts[start::2], parts[start + 1 :: 2], strict=True)
