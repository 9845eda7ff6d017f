"""Restores the result of a checkpoint with the type that it had in the first attempt (09/E-1609, E-1806)."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from datetime import date
from decimal import Decimal
from enum import Enum
from functools import partial, reduce
from operator import or_
from typing import Any, get_type_hints
from uuid import UUID

from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.values.converter.type_hints import from_typed_value

_RESTORERS: dict[str, Callable[[Any], Any]] = {
    "": lambda value: value,
    "Decimal": Decimal,
    "UUID": UUID,
    "date": date.fromisoformat,
    "naive": lambda time: time.replace(tzinfo=None),
    "local": lambda time: time.astimezone().replace(tzinfo=None),
    "int keys": lambda mapping: {int(key): value for key, value in mapping.items()},
}
"""Conversions that follow the one by the annotation. Their names are stored."""

_CONTAINERS: dict[str, Any] = {it.__name__: it for it in (list, tuple, set, frozenset, dict)}

_TUPLE_ITEMS_MAX = 16
"""The items of a longer tuple share a type, so that a label stays short."""

Label = dict[str, Any]


def return_annotation(function: Callable[..., Any]) -> Any:
    """Returns the annotated return type of a function; `Any` if it cannot be read."""
    while isinstance(function, partial):
        function = function.func
    try:
        return get_type_hints(function).get("return", Any)
    except Exception:  # evaluating annotations can raise anything; the result is then plain data
        return Any


def kind_of(result: Any, value: VariableValue, annotation: Any) -> Label:
    """Returns how to restore a result from its stored value. It has the key `lost` if that is impossible."""
    kind: Label = {"lost": type(result).__name__}
    for name, restorer in _RESTORERS.items():
        with suppress(Exception):  # the conversion does not fit
            if isinstance(result, VariableValue) or _is_same(result, restorer(from_typed_value(value, annotation))):
                kind = {"as": name} if name else {}
                break
    if annotation is Any and ("lost" in kind or _has_subtypes(result)):
        with suppress(Exception):  # the type has no name, or no conversion
            if _is_same(result, from_typed_value(value, _annotation_of(shape := _shape_of(result)))):
                return {"type": shape}
    return kind


def _has_subtypes(value: Any) -> bool:
    """Returns whether a value contains something that only resembles plain data, such as a tuple or a `StrEnum`."""
    parts = value.values() if type(value) is dict else value if type(value) is list else ()
    return isinstance(value, tuple | Enum) or any(map(_has_subtypes, parts))


def _shape_of(value: Any) -> Any:
    """Returns the type of a value as JSON: MODULE:NAME, or the name of a container and the types of its parts."""
    cls = type(value)
    if cls not in _CONTAINERS.values():
        return "" if value is None else f"{cls.__module__}:{cls.__qualname__}"
    if cls is tuple and len(value) <= _TUPLE_ITEMS_MAX:
        return ["tuple", *([_shape_of(it)] for it in value)]
    parts = (value, value.values()) if cls is dict else (value,)
    shapes = [list({repr(it): it for it in map(_shape_of, part)}.values()) for part in parts]
    return [cls.__name__, *shapes, *["..."] * (cls is tuple)]


def _annotation_of(shape: Any) -> Any:
    """Reverses `_shape_of`. It imports nothing, and raises KeyError or AttributeError for an unknown class."""
    if isinstance(shape, list):
        parts = (... if it == "..." else reduce(or_, map(_annotation_of, it)) if it else Any for it in shape[1:])
        return _CONTAINERS[shape[0]][tuple(parts)]
    module, _, name = shape.partition(":")
    return reduce(getattr, name.split("."), sys.modules[module]) if shape else type(None)


def _is_same(result: Any, restored: Any) -> bool:
    if isinstance(result, list | tuple) and isinstance(restored, list | tuple) and not hasattr(result, "_fields"):
        return len(result) == len(restored) and all(map(_is_same, result, restored))
    if isinstance(result, dict) and isinstance(restored, dict):
        return result.keys() == restored.keys() and all(_is_same(it, restored[key]) for key, it in result.items())
    if type(result) is type(restored) and (not _has_equality(type(result)) or repr(result) == repr(restored)):
        return True
    return bool(result == restored)


def _has_equality(cls: type) -> bool:
    return any("__eq__" in vars(each) for each in cls.__mro__[:-1])


def restore(label: Label, value: VariableValue, annotation: Any) -> Any:
    """Returns the result of an earlier attempt; plain data if it cannot be restored, as the contract says (PY-39)."""
    if annotation is Any and "type" in label:
        try:
            return from_typed_value(value, _annotation_of(label["type"]))
        except (KeyError, AttributeError) as error:
            text = f"A checkpoint has returned a {label['type']}, which this worker lacks. Annotate its function"
            raise TypeError(text) from error
    restored = from_typed_value(value, annotation)
    is_converted = annotation is not Any and label.get("as") in ("Decimal", "UUID", "date")  # annotated since then
    return restored if is_converted and not isinstance(restored, str) else _RESTORERS[label.get("as", "")](restored)


def lost_text(label: Label) -> str:
    """Explains why a result cannot be restored."""
    return (
        f"A retry gets plain data in place of the {label['lost']} that a checkpoint has returned. Annotate the result "
        "of its function with the exact type, and give times a time zone"
    )
