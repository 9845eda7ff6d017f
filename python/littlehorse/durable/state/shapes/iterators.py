"""Describes how the iterators and views of the standard library are stored.

A run may wait in the middle of an iteration, so an iterator is stored as its container and its position. Python has no
public access to these, so they are read through `__reduce__` and the garbage collector. Each `add` registers a `Shape`
(`registry.py`) with the functions that take an object apart and make it again.
"""

from __future__ import annotations

import collections
import gc
import itertools
import operator
import types
import typing
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from littlehorse._values.registry.hooks import is_collection_class
from littlehorse.durable.machine.cursors import VIEWS, Selections
from littlehorse.durable.state.shapes.registry import Shape, add, attributes


def _owner(value: object) -> dict[object, object]:
    """Returns the dict of a view or an iterator. An exhausted iterator has none."""
    return next((part for part in gc.get_referents(value) if isinstance(part, dict)), {})


def _dict_iterator_parts(value: Iterator[object]) -> list[object]:
    """Returns the dict, the view, the direction, and the number of consumed items; -1 if the size has changed."""
    view, step = _DICT_ITERATORS[type(value)]
    owner = _owner(value)
    left = operator.length_hint(value)
    try:
        if not left:  # either it is exhausted, or the dict's size has changed and `__reduce__` raises
            value.__reduce__()
    except RuntimeError:
        return [{}, view, step, -1]
    return [owner, view, step, len(owner) - left]


def _dict_iterator(owner: dict[object, object], view: str, step: int, consumed: int) -> Iterator[object]:
    items = _view(owner, view)
    iterator: Iterator[object] = iter(items) if step > 0 else reversed(items)
    if consumed < 0:  # changing the size again makes `next` raise RuntimeError, as the original would
        owner[None] = None
    collections.deque(itertools.islice(iterator, max(consumed, 0)), 0)
    return iterator


def _view(owner: dict[object, object], name: str) -> Any:
    cls = collections.OrderedDict if isinstance(owner, collections.OrderedDict) else dict
    return {"keys": cls.keys, "values": cls.values, "items": cls.items}[name](owner)


add(list(VIEWS), Shape("view", lambda view: [_owner(view), VIEWS[type(view)]], _view))
_DICT_ITERATORS = {
    type(direction(_view({}, name))): (name, step)
    for name in VIEWS.values()
    for step, direction in ((1, iter), (-1, reversed))
}
add(list(_DICT_ITERATORS), Shape("dict-iterator", _dict_iterator_parts, _dict_iterator))
add(types.MappingProxyType, Shape("mapping-proxy", gc.get_referents, types.MappingProxyType))


def _iterator_parts(value: Any) -> list[object]:
    """Returns the sequence and the position of a built-in iterator."""
    make, (items, *skipped), *position = value.__reduce__()[:3]
    index = next(iter((*position, *skipped)), None)
    return [items, make is reversed, index]


def _iterator(items: Any, is_reversed: bool, index: int | None) -> Iterator[object]:
    is_built_in = type(items) in (list, tuple, str, bytes, bytearray, range, collections.deque)
    if not (is_built_in or is_collection_class(type(items))):
        raise ValueError("an iterator needs a built-in sequence")
    if type(items) is range:
        return iter(items[:: -1 if is_reversed else 1][index:])
    iterator: Any = reversed(items) if is_reversed else iter(items)
    if type(items) is collections.deque:
        collections.deque(itertools.islice(iterator, index or 0), 0)
    elif index is not None:
        iterator.__setstate__(index)
    return typing.cast(Iterator[object], iterator)


_SEQUENCES: Iterable[Iterable[object]] = (
    [],
    (),
    "",
    "\xe4",
    b"",
    bytearray(),
    range(0),
    range(2**64),
    collections.deque(),
)
"""A sample for each class of iterator. Non-ASCII texts and huge ranges have iterator classes of their own."""
_COPIED: Iterable[Iterable[object]] = (set(), collections.OrderedDict())
"""Containers whose iterators are stored as those of lists of their remaining items."""

_ITERATORS: list[type] = [reversed, type(reversed([])), *(type(iter(sample)) for sample in (*_SEQUENCES, *_COPIED))]
add(_ITERATORS, Shape("iterator", _iterator_parts, _iterator))


def arguments_of(value: object) -> list[object]:
    """Returns the arguments from which a built-in object can be made again."""
    return list(value.__reduce__()[1])


def _strict_arguments(value: object) -> list[object]:
    """Returns whether a `zip` or a `map` is strict, followed by its arguments."""
    return [value.__reduce__()[2:] == (True,), *arguments_of(value)]


def _lazy(cls: type) -> Callable[..., object]:
    return lambda is_strict, *arguments: cls(*arguments, strict=True) if is_strict else cls(*arguments)


add(enumerate, Shape("enumerate", arguments_of, enumerate))
add(filter, Shape("filter", arguments_of, filter))
add(zip, Shape("zip", _strict_arguments, _lazy(zip)))
add(map, Shape("map", _strict_arguments, _lazy(map)))
add(Selections, Shape("selections", attributes("name", "arguments", "count"), Selections))
