"""Restores the result of a checkpoint as the first attempt had it, or says why not (09/E-1609, E-1806, E-1886)."""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from functools import partial, reduce
from operator import or_
from typing import Any, get_type_hints
from uuid import UUID
from zoneinfo import ZoneInfo

from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.values.converter.type_hints import from_typed_value, to_typed_value

_RESTORERS: dict[str, Callable[[Any], Any]] = {
    "": lambda value: value,
    "Decimal": Decimal,
    "UUID": UUID,
    "date": date.fromisoformat,
    "naive": lambda time: time.replace(tzinfo=None),
    "local": lambda time: time.astimezone().replace(tzinfo=None),
    "int keys": lambda mapping: {int(key): value for key, value in mapping.items()},
    "Counter": Counter,
    "OrderedDict": OrderedDict,
}
"""Conversions that follow the one by the annotation. Their names are stored."""

_CONTAINERS: dict[str, Any] = {it.__name__: it for it in (list, tuple, set, frozenset, dict)}

_TUPLE_ITEMS_MAX = 16
"""The items of a longer tuple share a type, so that a label stays short."""

_REASON_CHARACTERS_MAX = 400

_HIDDEN_SECRET = "*" * 10
"""What Pydantic writes for a secret."""

Label = dict[str, Any]

_log = Log("worker")


def return_annotation(function: Callable[..., Any]) -> Any:
    """Returns the annotated return type of a function; `Any` if it cannot be read."""
    while isinstance(function, partial):
        function = function.func
    try:
        return get_type_hints(function).get("return", Any)
    except Exception:  # evaluating annotations can raise anything; the result is then plain data
        return Any


def stored_form(result: Any, annotation: Any, task: ScheduledTask) -> tuple[VariableValue, Label]:
    """Returns the value to store, and how to restore the result from it.

    If that is impossible, it only warns: the effect has happened, and there may never be a retry.
    """
    value = to_typed_value(result, TypeDefinition())
    for label in _labels(result, annotation):
        with suppress(Exception):  # the conversion does not fit
            if _is_same(result, restore(label, value, annotation)):
                return value, label
    if (reason := _loss(result, value, annotation)) is None:
        return value, {}
    is_changed = _is_changed(value, annotation)
    effect = "fail" if is_changed else "get only the public data"
    _log.about(task).warning("A retry would %s, because it cannot restore %s", effect, reason)
    return value, {"changed" if is_changed else "lost": reason}


def _is_changed(value: VariableValue, annotation: Any) -> bool:
    """Returns whether a retry would get other data, and not only lose classes or private attributes."""
    try:
        written_again = to_typed_value(from_typed_value(value, annotation), TypeDefinition())
    except Exception:  # the code of a class may raise anything
        return True
    return written_again != value or _HIDDEN_SECRET in str(value)


def _labels(result: Any, annotation: Any) -> Iterator[Label]:
    """Yields the ways to restore a result, the simplest first."""
    if isinstance(result, VariableValue):
        yield {"raw": True}
    yield from ({"as": name} if name else {} for name in _RESTORERS)
    if isinstance(result, datetime) and (offset := result.utcoffset()) is not None:
        yield {"zone": result.tzinfo.key if isinstance(result.tzinfo, ZoneInfo) else offset.total_seconds()}
    yield {"type" if annotation is Any else "exact type": _shape_of(result)}


def _is_same(result: Any, restored: Any) -> bool:
    """Compares strictly, and objects without `__eq__` by their attributes."""
    from littlehorse.values.passing.differences import differences  # most workers never need it

    return all(
        type(one) is type(other) and not _has_equality(type(one)) and _is_same(vars(one), vars(other))
        for _, one, other in differences(result, restored)
    )


def _has_equality(cls: type) -> bool:
    return any("__eq__" in vars(each) for each in cls.__mro__[:-1])


def _loss(result: Any, value: VariableValue, annotation: Any) -> str | None:
    """Returns why the annotation does not give a retry an equal value. It quotes no data, which may be masked."""
    from littlehorse.values.passing.losses import Unstorable, require_no_loss

    what = f"the {type(result).__name__} that a checkpoint has returned"
    try:
        restored = from_typed_value(value, annotation)
        require_no_loss(result, restored, annotation, what, must_be_equal=True, hides_keys=True)
    except Unstorable as error:
        return str(error)[:_REASON_CHARACTERS_MAX]
    except Exception as error:  # the code of a class may raise anything
        return f"{what}: reading it as the annotated type raises {type(error).__name__}"
    return None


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


def restore(label: Label, value: VariableValue, annotation: Any) -> Any:
    """Returns the result of an earlier attempt. Raises RuntimeError if it would have other data."""
    if reason := label.get("changed"):
        raise RuntimeError(
            f"This retry cannot restore {reason}. The checkpoint has had its effect, and is not executed again"
        )
    if "lost" in label:  # released programs may ignore the result, or read only its fields
        _log.warning("This retry gets only the public data, because it cannot restore %s", label["lost"])
    if "raw" in label:
        return value
    if "zone" in label:
        zone = ZoneInfo(it) if isinstance(it := label["zone"], str) else timezone(timedelta(seconds=it))
        return from_typed_value(value, datetime).astimezone(zone)
    if (shape := label.get("type" if annotation is Any and "type" in label else "exact type")) is not None:
        try:
            return from_typed_value(value, _annotation_of(shape))
        except (KeyError, AttributeError) as error:
            advice = "Annotate its function" if "type" in label else "Import its class"
            raise TypeError(f"A checkpoint has returned a {shape}, which this worker lacks. {advice}") from error
    restored = from_typed_value(value, annotation)
    is_converted = annotation is not Any and label.get("as") in ("Decimal", "UUID", "date")  # annotated since then
    return restored if is_converted and not isinstance(restored, str) else _RESTORERS[label.get("as", "")](restored)
