"""Describes how the types of `values.registry` are stored: by the name of their encoding, and their simpler value.

An encoding converts an object, such as one of a class given to `register_type`, to lists, dicts and scalars. That
conversion is repeated whenever a run is compared with its rows, and each new list would count as a change. The value is
therefore stored as nested tuples, which are compared by their contents. Each tuple begins with a tag.
"""

from __future__ import annotations

import json
from typing import Any

from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.registry import TypeEncoding, encoding_named, encoding_of
from littlehorse.durable.state.shapes.registry import BY_TAG, NotStorable, Shape, flat, pairs

_CONTAINERS: dict[str, Any] = {"list": list, "tuple": tuple}


def _flattened(value: Any) -> Any:
    """Converts lists and dicts to tagged tuples. The tag "form" marks a value with a standard encoding."""
    cls = type(value)
    if cls in (list, dict) and is_plain_json(value):
        return "json", json.dumps(value, separators=(",", ":"))
    if cls is dict:
        return "dict", *map(_flattened, flat(value))
    if cls in (list, tuple):
        return cls.__name__, *map(_flattened, value)
    encoding = retained_encoding(cls)
    is_standard = encoding is not None and encoding.cls is cls and "." not in encoding.name  # such as a datetime
    return ("form", *_parts(value)) if is_standard else value


def _restored(part: Any) -> Any:
    """Reverses `_flattened`."""
    if type(part) is not tuple:
        return part
    tag, *contents = part
    if tag == "json":
        return json.loads(contents[0])
    if tag == "form":
        return _make(*contents)
    items = list(map(_restored, contents))
    return dict(pairs(items)) if tag == "dict" else _CONTAINERS[tag](items)


def retained_encoding(cls: type) -> TypeEncoding | None:
    """Returns the encoding in which a run retains the instances of a class. It must be able to restore them."""
    encoding = encoding_of(cls)
    if encoding is not None and (encoding.from_data is None or encoding.retained_as is not None):
        return encoding.retained_as
    return encoding


def _parts(value: Any) -> list[Any]:
    encoding = retained_encoding(type(value))
    if encoding is None:
        raise NotStorable(f"a {type(value).__qualname__} that was returned in place of a registered type")
    try:
        return [encoding.name, _flattened(encoding.to_data(value)), _flattened(encoding.details(value))]
    except Exception as error:  # the function of a registered type may raise anything
        raise NotStorable(f"a {type(value).__qualname__} that cannot be converted ({type(error).__name__})") from error


def _make(name: str, data: Any, details: Any) -> Any:
    return encoding_named(name).build(_restored(data), _restored(details))


REGISTERED = BY_TAG["registered"] = Shape("registered", _parts, _make)
