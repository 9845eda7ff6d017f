"""Tests the values that a run holds against annotations, without converting them."""

from __future__ import annotations

import inspect
import sys
import types
import typing
from collections.abc import Collection, Mapping
from typing import Any, get_args, get_origin

_WRAPPERS = (typing.Annotated, typing.Final, typing.Required, typing.NotRequired)
_DEPTH_MAX = 32
"""Number of levels of containers that are tested. A container can contain itself."""


def field_annotations(cls: type) -> dict[str, Any]:
    """Returns the annotations of a class and its bases. One that only a type checker can resolve is Any."""
    found: dict[str, Any] = {}
    for owner in reversed(cls.__mro__):
        names = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        for name, annotation in inspect.get_annotations(owner).items():
            holder = types.SimpleNamespace(__annotations__={name: annotation})
            try:
                found |= typing.get_type_hints(holder, names)
            except (NameError, AttributeError, TypeError, SyntaxError):
                found[name] = Any
    return found


def fits(value: Any, annotation: Any, depth: int = 0) -> bool:
    """Returns False if a value is certainly not what an annotation says. The fields of an instance are not tested."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if depth > _DEPTH_MAX or annotation is inspect.Parameter.empty or annotation is Any:
        return True
    if origin in _WRAPPERS:
        return fits(value, arguments[0], depth)
    if isinstance(annotation, typing.NewType):
        return fits(value, annotation.__supertype__, depth)
    if type(annotation).__name__ == "TypeAliasType":
        return fits(value, annotation.__value__, depth + 1)
    if origin in (typing.Union, types.UnionType):
        return any(fits(value, it, depth) for it in arguments)
    if origin is typing.Literal:
        return any(isinstance(value, type(it)) and value == it for it in arguments)
    cls = origin or annotation
    if not isinstance(cls, type) or getattr(cls, "_is_protocol", False):
        return True
    if hasattr(cls, "__required_keys__"):
        return isinstance(value, dict) and _fits_keys(value, cls, depth + 1)
    if not isinstance(value, (int, float) if cls is float else cls):
        return False
    return not arguments or _fits_items(value, cls, arguments, depth + 1)


def _fits_keys(value: dict[Any, Any], cls: Any, depth: int) -> bool:
    """Tests a TypedDict. An unknown key may be the former name of one that is missing."""
    annotations = field_annotations(cls)
    missing = annotations.keys() - value.keys()
    if missing & cls.__required_keys__ or (missing and value.keys() - annotations.keys()):
        return False
    return all(fits(it, annotations.get(key), depth) for key, it in value.items())


def _fits_items(value: Any, cls: type, arguments: tuple[Any, ...], depth: int) -> bool:
    if cls.__module__ not in ("builtins", "collections", "collections.abc") or not isinstance(value, Collection):
        return True
    if cls is tuple and arguments[-1] is not ...:
        return len(value) == len(arguments) and all(fits(*it, depth) for it in zip(value, arguments, strict=True))
    if isinstance(value, Mapping) and arguments[1:] and not all(fits(it, arguments[1], depth) for it in value.values()):
        return False
    return all(fits(it, arguments[0], depth) for it in value)
