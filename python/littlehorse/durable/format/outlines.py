"""Describes annotations by the names of their classes, for those of helpers, which frozen code lacks (03/E-1391).

An outline maps each class that a value may have to the outline of its items. An empty one allows any value.
"""

from __future__ import annotations

import types
import typing
from collections.abc import Iterable, Iterator
from typing import Any, Final, get_args, get_origin

Outline = dict[str, "Outline"]

HELPER_TYPES: Final = "helper_types"
"""Key in the `lines` of a bundle for the outlines, by where they are written."""

_CONTAINERS = (list, tuple, set, frozenset, dict)
_DEPTH_MAX = 8
"""Number of levels of containers that are described and tested."""


def _union(outlines: Iterable[Outline]) -> Outline:
    found: Outline = {}
    for outline in outlines:
        if not outline:
            return {}
        found |= outline | {name: _union([found[name], outline[name]]) for name in found.keys() & outline.keys()}
    return found


def outline_of(annotation: Any, depth: int = 0) -> Outline:
    """Returns the outline of an annotation."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    cls = type(None) if annotation is None else origin or annotation
    if origin in (typing.Annotated, typing.Final):
        return outline_of(arguments[0], depth)
    if origin in (typing.Union, types.UnionType):
        return _union(outline_of(each, depth) for each in arguments)
    if origin is typing.Literal:
        return {type(each).__name__: {} for each in arguments}
    if isinstance(annotation, typing.NewType):
        return outline_of(annotation.__supertype__, depth)
    if type(annotation).__name__ == "TypeAliasType" and depth < _DEPTH_MAX:
        return outline_of(annotation.__value__, depth + 1)
    if not isinstance(cls, type) or cls in (Any, object) or getattr(cls, "_is_protocol", False):
        return {}
    if typing.is_typeddict(cls):
        return {"dict": {}}
    items = _union(outline_of(each, depth + 1) for each in arguments if each is not ...)
    if cls.__module__ != "collections.abc":
        return {each.__name__: items for each in ((cls, int) if cls is float else (cls,))}
    return {each.__name__: items for each in (*_CONTAINERS, str) if issubclass(each, cls)}


def _items(value: Any) -> list[Any]:
    return [*value, *(value.values() if isinstance(value, dict) else ())] if isinstance(value, _CONTAINERS) else []


def has_outline(value: Any, outline: Outline) -> bool:
    """Returns whether a value has one of the classes, and its items have theirs."""
    allowed = (outline[each.__name__] for each in type(value).__mro__ if each.__name__ in outline)
    return not outline or any(all(has_outline(it, items) for it in _items(value)) for items in allowed)


def with_items(value: Any, depth: int = 0) -> Iterator[Any]:
    """Yields a value, and those in its containers."""
    yield value
    for each in _items(value) if depth < _DEPTH_MAX else ():
        yield from with_items(each, depth + 1)
