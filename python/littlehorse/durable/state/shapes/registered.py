"""Describes how the types of `values.registry` are stored: by the name of their form, and their simpler value.

That value is made again whenever a run is compared with its rows. It is therefore stored as nested tuples, which are
compared by their contents, and each of which begins with a tag.
"""

from __future__ import annotations

import json
from typing import Any

from littlehorse.durable.state.shapes.registry import BY_TAG, NotStorable, Shape, flat, pairs
from littlehorse.values.compiled.checks import is_plain_json
from littlehorse.values.registry import TypeForm, form_named, form_of

_CONTAINERS: dict[str, Any] = {"list": list, "tuple": tuple}


def _flattened(value: Any) -> Any:
    cls = type(value)
    if cls in (list, dict) and is_plain_json(value):
        return "json", json.dumps(value, separators=(",", ":"))
    if cls is dict:
        return "dict", *map(_flattened, flat(value))
    if cls in (list, tuple):
        return cls.__name__, *map(_flattened, value)
    form = held_form(cls)
    is_standard = form is not None and form.cls is cls and "." not in form.name  # such as a datetime
    return ("form", *_parts(value)) if is_standard else value


def _restored(part: Any) -> Any:
    if type(part) is not tuple:
        return part
    tag, *contents = part
    if tag == "json":
        return json.loads(contents[0])
    if tag == "form":
        return _make(*contents)
    items = list(map(_restored, contents))
    return dict(pairs(items)) if tag == "dict" else _CONTAINERS[tag](items)


def held_form(cls: type) -> TypeForm | None:
    """Returns the form in which a run holds the instances of a class. A form that cannot restore them is of no use."""
    form = form_of(cls)
    if form is not None and (form.from_data is None or form.held_as is not None):
        return form.held_as
    return form


def _parts(value: Any) -> list[Any]:
    form = held_form(type(value))
    if form is None:
        raise NotStorable(f"a {type(value).__qualname__} that was returned in place of a registered type")
    try:
        return [form.name, _flattened(form.to_data(value)), _flattened(form.details(value))]
    except Exception as error:  # the function of a registered type may raise anything
        raise NotStorable(f"a {type(value).__qualname__} that cannot be converted ({type(error).__name__})") from error


def _make(name: str, data: Any, details: Any) -> Any:
    return form_named(name).build(_restored(data), _restored(details))


REGISTERED = BY_TAG["registered"] = Shape("registered", _parts, _make)
