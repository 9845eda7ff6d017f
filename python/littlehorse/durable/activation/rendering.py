"""Shows any Python object as JSON, for the Variables whose classes have no compiled writer. It never fails.

A Variable only shows a value to people, and the run never continues from it. So an object without a JSON form is simply
replaced with a *description*, such as `<Client>`.
"""

from __future__ import annotations

import collections
import enum
import functools
import json
import logging
import math
import sys
from types import FunctionType, ModuleType
from typing import Any

from littlehorse._text.class_names import FROZEN_MODULE
from littlehorse._values.classes import (
    config_of,
    declared_fields,
    is_installed,
    is_pydantic_model,
    is_record_type,
    is_root_model,
)
from littlehorse._values.converter.json_values import to_json_step
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.files.content import blob_of
from littlehorse._values.notes.messages import passed_encoding
from littlehorse._values.notes.records import fields_of, is_record_class
from littlehorse._values.notes.stand_ins import StandIn, base_value, object_stand_in
from littlehorse._values.raised.writer import text_of
from littlehorse.durable.activation.boundaries import CONVERSION_ERRORS
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.placeholders import Lost
from littlehorse.model import VariableValue

_DEPTH_MAX = 32
_COLLECTIONS = (list, tuple, collections.deque, set, frozenset)

_PARTS_MAX = 400_000
"""Number of items and fields from which a value is cut off. An object counts once for each path that leads to it."""

_SHORT_TEXT_MAX = 4_096
"""Number of characters from which a text is described in a value that is too large. No searched text is so long."""

_DESCRIBED = ("_littlehorse_library", "littlehorse.durable", "logging", "random", "asyncio", "contextlib")
"""The packages whose objects are only named, because their attributes say nothing to people."""


_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False).encode
"""Writes JSON as the server does, so that a value that it already has is recognised."""

_log = logging.getLogger("littlehorse.workflow")


@functools.lru_cache(maxsize=256)
def _log_description(cls: str, error: str, is_data: bool) -> None:
    """Logs once why variables show only the class of a value. The text of the error could quote a masked one."""
    text = "Variables show a value only as <%s>, because its conversion to JSON has raised %s"
    _log.log(logging.WARNING if is_data else logging.DEBUG, text, cls, error)


@functools.lru_cache(maxsize=1024)
def _is_described(cls: Any) -> bool:
    module = getattr(sys.modules.get(cls.__module__), FROZEN_MODULE, cls.__module__)
    return issubclass(cls, (Tracked, Lost, ModuleType)) or module.startswith(_DESCRIBED)


class _Rendering:
    """Turns one object into JSON data, with a description in place of what has no such form."""

    def __init__(self, text_length_max: int) -> None:
        self._remaining = _PARTS_MAX
        self._text_length_max = text_length_max

    def data(self, value: Any, around: tuple[int, ...] = ()) -> Any:
        """Returns the JSON data of a value. `around` has the ids of the objects that contain it, to detect cycles."""
        self._remaining -= 1
        if issubclass(type(value), StandIn):
            value = base_value(value)
        cls = type(value)
        if cls is str:
            return self._text(value)
        if value is None or cls is bool or (cls is float and math.isfinite(value)):
            return value
        if cls is int or cls is float:
            # Large integers, NaN and infinity become texts. Huge integers are hexadecimal, as Python limits decimal
            # digits.
            bits = value.bit_length() if cls is int else 64
            return value if bits < 64 else str(value) if bits < 4_000 else f"{value:#x}"
        if id(value) in around or len(around) > _DEPTH_MAX or self._remaining < 0:
            return "..."
        around += (id(value),)
        if issubclass(cls, dict):
            return {
                self._text(key) if type(key) is str else str(self._key(key, around)): self.data(item, around)
                for key, item in dict.items(value)
            }
        for base in _COLLECTIONS if issubclass(cls, _COLLECTIONS) else ():
            if issubclass(cls, base):
                items = [self.data(item, around) for item in base.__iter__(value)]
                return sorted(items, key=repr) if base in (set, frozenset) else items
        return self.data(self._simpler(value), around)

    def _text(self, text: str) -> str:
        if len(text) > self._text_length_max:
            return "<too large to show>"
        return text if text.isascii() else text.encode(errors="backslashreplace").decode()  # for lone surrogates

    def _key(self, key: Any, around: tuple[int, ...]) -> str:
        data = self.data(key, around)
        return data if isinstance(data, str) else json.dumps(data)

    def _simpler(self, value: Any) -> Any:
        """Returns the fields, the text or the description of an object."""
        cls: Any = type(value)
        if issubclass(cls, BaseException):
            return f"{cls.__name__}: {text_of(value)}"
        if blob_of(value) is not None:
            return dict(vars(value))
        if callable(value) or _is_described(cls):
            return f"<function {value.__name__}>" if cls is FunctionType else f"<{cls.__name__}>"
        for base in () if issubclass(cls, enum.Enum) else (str, int, float):
            if issubclass(cls, base):
                # This gives the plain str, int or float without calling any method of the subclass.
                return base.__getnewargs__(value)[0]
        try:
            if encoding := passed_encoding(cls):
                return encoding.to_data(value)
            data = _model_data(value) if is_pydantic_model(cls) else to_json_step(value)
            if is_installed(cls) and not is_record_class(cls) and data is getattr(value, "__dict__", None):
                return object_stand_in(value)
        except Exception as error:  # it has no attributes, or the serializer of a model has failed
            _log_description(cls.__name__, type(error).__name__, is_record_type(cls))
            return f"<{cls.__name__}>"
        is_plain = isinstance(data, dict) and not is_record_type(cls)
        return {name: each for name, each in data.items() if not name.startswith("_")} if is_plain else data


def _model_data(model: Any) -> Any:
    """Returns the JSON of a model. A field that Pydantic cannot write, such as a binary file, keeps its object.

    Titles, searches and signatures read the other fields, so these must not depend on it (07/E-6300).
    """
    try:
        return to_json_step(model)
    except ValueError:
        cls = type(model)
        if is_root_model(cls):
            return model.root
        if cls.__pydantic_decorators__.model_serializers:  # its fields may have what the serializer hides
            raise
    data: dict[str, object] = {}
    for name, value in fields_of(model).items():
        try:
            data |= model.model_dump(mode="json", round_trip=True, include={name})
        except ValueError:
            field = declared_fields(cls).get(name)
            alias = field.alias if field and config_of(cls).get("serialize_by_alias") else None
            data[alias or name] = value
    return data


def rendered(value: Any, has_long_texts: bool = True) -> VariableValue:
    """Returns an object as JSON, or else the name of its class. Files count as texts."""
    fault = scope.fault
    try:
        data = _Rendering(sys.maxsize if has_long_texts else _SHORT_TEXT_MAX).data(value)
        if type(data) is dict:
            return VariableValue(json_obj=_encode(data))
        return VariableValue(json_arr=_encode(data)) if type(data) is list else json_value(data)
    except (
        *CONVERSION_ERRORS,
        Fault,
    ) as error:  # code of the workflow has failed, or has read what it lacks
        _log_description(type(value).__name__, type(error).__name__, True)
        scope.fault = fault  # a Fault records itself in the scope, but showing a value must not fail the run
        return VariableValue(str=f"<{type(value).__name__}>")
