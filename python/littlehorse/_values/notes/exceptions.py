"""Passes an exception as an argument or a result, as `gather` with `return_exceptions` needs (03/E-2216).

Other programs see the name of its class and its text. No constructor runs, and nothing is imported.
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import json
from collections.abc import Callable
from enum import Enum
from types import NoneType
from typing import Any

from littlehorse._text.class_names import loaded_class
from littlehorse._values import errors
from littlehorse._values.classes import (
    has_declared_fields,
    is_installed,
)
from littlehorse._values.errors import RECEIVED
from littlehorse._values.notes import records
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, encoding_of

exception_builders: list[Callable[[list[str], str, dict[str, Any]], BaseException | None]] = []
"""Functions that are tried before `_rebuild`. During an activation, they use the frozen classes of the version."""

_DEPTH_MAX = 8
"""Nesting from which an attribute is not passed. It also ends the walk through an attribute that contains itself."""


def _is_data(value: Any, depth: int = 0) -> bool:
    """Returns whether an attribute is passed with its exception.

    Most objects of libraries are not, because they may hold credentials.
    """
    cls = type(value)
    if cls in (NoneType, bool, int, float, str) or issubclass(cls, Enum):
        return True
    if cls in (list, tuple, set, frozenset, dict):
        parts = value.items() if cls is dict else value
    elif has_declared_fields(cls) and records.is_record_class(cls) and not is_installed(cls):
        parts = records.fields_of(value).values()
    else:
        encoding = encoding_of(cls)
        # The name of a library's encoding has a dot. Of these, only HTTP responses pass, which leave credentials out.
        is_standard = encoding is not None and "." not in encoding.name and not encoding.is_working_object
        return encoding is not None and encoding.is_passed and (is_standard or encoding.name.endswith(".Response"))
    return depth < _DEPTH_MAX and all(_is_data(part, depth + 1) for part in parts)


def _data(error: BaseException) -> dict[str, object]:
    return {"type": errors.original_classes(error)[0], "message": errors.shown_text(error)}


def _details(error: BaseException) -> list[object]:
    own = errors.state_of(error)
    attributes = {name: value for name, value in own.items() if not name.startswith("_") and _is_data(value)}
    if isinstance(error, BaseExceptionGroup):
        attributes |= {"message": error.message, "exceptions": list(error.exceptions)}
    else:
        attributes["args"] = error.args if _is_data(error.args) else (errors.shown_text(error),)
    return [errors.original_classes(error)[1:], attributes]


_stand_in_class = functools.lru_cache(maxsize=1024)(errors.stand_in_class)


def _new_exception(cls: type, attributes: dict[str, Any]) -> BaseException:
    group = (attributes["message"], attributes["exceptions"]) if issubclass(cls, BaseExceptionGroup) else None
    error = errors.new_exception(cls, group)
    errors.set_attributes(error, attributes)
    return error


def _rebuild(names: list[str], text: str, attributes: dict[str, object]) -> BaseException:
    """Returns an instance of the loaded class, or else of a stand-in that derives from the nearest loaded base."""
    for name in names:
        cls = loaded_class(name) or vars(builtins).get(name)
        if not isinstance(cls, type) or not issubclass(cls, BaseException) or hasattr(cls, "__del__"):
            continue
        base: type = cls
        with contextlib.suppress(TypeError):  # a base class can do without its constructor
            error = _new_exception(cls, attributes)
            if name != names[0] or not errors.has_text(error, text):
                error = _new_exception(_stand_in_class(names[0], (base,), ("__str__",)), attributes)
                vars(error).update({RECEIVED: json.dumps([names, {}]), errors.TEXT: text})
            return error
    raise ValueError("it names no class of exceptions")


def _exception(data: dict[str, Any], details: list[Any] | None = None) -> BaseException:
    bases, given = details or (["Exception"], {"args": (data["message"],)})
    names = [data["type"], *bases]
    attributes = {name: value for name, value in given.items() if not name.startswith("_")}
    for build in exception_builders:
        if (error := build(names, data["message"], attributes)) is not None:
            return error
    return _rebuild(names, data["message"], attributes)


EXCEPTION_ENCODING = TypeEncoding(
    "exception", BaseException, _data, _exception, dict[str, Any], _details, is_working_object=True
)
add_encoding(EXCEPTION_ENCODING)
