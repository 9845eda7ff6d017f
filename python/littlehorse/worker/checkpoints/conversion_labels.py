"""Reads a checkpoint whose label names a conversion, as earlier releases have stored it (09/E-1609, E-1806).

A retry gets the stored result of a checkpoint instead of executing it again. Today, type notes restore the classes in
that result. Earlier releases stored a *label* with it instead: a small JSON object such as `{"as": "Decimal"}`.
"""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from functools import reduce
from operator import or_
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from littlehorse._values.converter.type_hints import from_typed_value
from littlehorse.logs import Log
from littlehorse.model.type_definition_pb2 import VariableValue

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
"""The conversions that a label can name. They are applied after the value has been read by its annotation.

Their names are in stored data.
"""

_CONTAINERS: dict[str, Any] = {it.__name__: it for it in (list, tuple, set, frozenset, dict)}

_log = Log("worker")


def _annotation_of(shape: Any) -> object:
    """Returns the annotation that a label describes. Raises KeyError or AttributeError.

    `shape` is MODULE:NAME for a class, or a list with the name of a container and the shapes of its parts.
    """
    if isinstance(shape, list):
        # Each part lists the members of a union. An empty list is Any, and "..." is the ellipsis of `tuple[int, ...]`.
        parts = (... if it == "..." else reduce(or_, map(_annotation_of, it)) if it else Any for it in shape[1:])
        return _CONTAINERS[shape[0]][tuple(parts)]
    module, _, name = shape.partition(":")
    # The empty shape stands for None.
    return reduce(getattr, name.split("."), sys.modules[module]) if shape else type(None)


def restore_by_label(label: dict[str, Any], value: VariableValue, annotation: object) -> Any:
    """Returns the result that an earlier attempt has stored in a checkpoint.

    Raises RuntimeError if the label says that storing has changed the value.
    """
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
    # If the function has got an annotation since, reading by that annotation has already converted the text.
    is_converted = annotation is not Any and label.get("as") in ("Decimal", "UUID", "date")
    return restored if is_converted and not isinstance(restored, str) else _RESTORERS[label.get("as", "")](restored)
