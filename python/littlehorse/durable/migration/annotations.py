"""Tests the values that a run holds against annotations, without converting them.

A migration uses this to refuse a run whose values do not fit the types of the new version. The test is lenient: a value
fits whenever the annotation cannot be checked.
"""

from __future__ import annotations

import inspect
import sys
import types
import typing
from collections.abc import Collection, Mapping, Set
from typing import Any, get_args, get_origin

from littlehorse.durable.format.outlines import is_type_alias

_WRAPPERS = (typing.Annotated, typing.Final, typing.Required, typing.NotRequired)
_DEPTH_MAX = 32
"""Number of levels of containers that are tested. A container can contain itself."""


def field_annotations(cls: type) -> dict[str, object]:
    """Returns the annotations of a class and its bases, with Any for those that only a type checker can resolve."""
    found: dict[str, object] = {}
    for owner in reversed(cls.__mro__):
        names = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        for name, annotation in inspect.get_annotations(owner).items():
            holder = types.SimpleNamespace(__annotations__={name: annotation})
            try:
                found |= typing.get_type_hints(holder, names)
            except NameError, AttributeError, TypeError, SyntaxError:
                found[name] = Any
    return found


def fits(value: object, annotation: object, depth: int = 0) -> bool:
    """Returns False if a value is certainly not what an annotation says. The fields of an instance are not tested."""
    if depth > _DEPTH_MAX or annotation is inspect.Parameter.empty or annotation is Any:
        return True
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin in _WRAPPERS:
        return fits(value, arguments[0], depth)
    if isinstance(annotation, typing.NewType):
        return fits(value, annotation.__supertype__, depth)
    if is_type_alias(annotation):
        return fits(value, annotation.__value__, depth + 1)
    if origin in (typing.Union, types.UnionType):
        return any(fits(value, member, depth) for member in arguments)
    if origin is typing.Literal:
        return any(isinstance(value, type(literal)) and value == literal for literal in arguments)
    cls = origin or annotation
    if not isinstance(cls, type) or getattr(cls, "_is_protocol", False):
        return True
    if hasattr(cls, "__required_keys__"):  # a TypedDict
        return isinstance(value, dict) and _fits_keys(value, field_annotations(cls), cls.__required_keys__, depth + 1)
    if not isinstance(value, (int, float) if cls is float else cls):
        return False
    return not arguments or _fits_items(value, cls, arguments, depth + 1)


def _fits_keys(value: Mapping[str, object], annotations: Mapping[str, object], required: Set[str], depth: int) -> bool:
    missing = annotations.keys() - value.keys()
    unknown = value.keys() - annotations.keys()
    if missing & required:
        return False
    if missing and unknown:  # an optional key may have been renamed, and its value would be ignored
        return False
    return all(fits(item, annotations.get(key), depth) for key, item in value.items())


def _fits_items(value: object, cls: type, arguments: tuple[object, ...], depth: int) -> bool:
    if cls.__module__ not in ("builtins", "collections", "collections.abc") or not isinstance(value, Collection):
        return True
    if cls is tuple and arguments[-1] is not ...:
        if len(value) != len(arguments):
            return False
        return all(fits(item, annotation, depth) for item, annotation in zip(value, arguments, strict=True))
    if isinstance(value, Mapping) and len(arguments) > 1:
        has_fitting_values = all(fits(item, arguments[1], depth) for item in value.values())
        if not has_fitting_values:
            return False
    return all(fits(item, arguments[0], depth) for item in value)
