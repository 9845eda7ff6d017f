"""Passes an exception as an argument or a result, as `gather` with `return_exceptions` needs (03/E-2216).

Other programs see the name of its class and its text. No constructor runs, and nothing is imported.
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import json
from collections.abc import Callable
from enum import Enum, EnumType
from types import NoneType
from typing import Any

from littlehorse._text.class_names import loaded_class
from littlehorse._values import errors
from littlehorse._values.classes import (
    is_installed,
    is_named_tuple,
)
from littlehorse._values.errors import RECEIVED
from littlehorse._values.notes import records
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, encoding_of

exception_builders: list[Callable[[list[str], str, dict[str, Any]], BaseException | None]] = []
"""Functions that are tried before `_rebuild`. During an activation, they use the frozen classes of the version."""

_DEPTH_MAX = 8
"""Nesting from which an attribute is not passed. It also ends the walk through an attribute that contains itself."""

_CAUSES = "__causes__"
"""Among the attributes, the data and details of each exception in the chain of `__cause__`. Releases up to 0.5.0 ignore
it, like any private name."""


def _is_data(value: Any, depth: int = 0) -> bool:
    """Returns whether an attribute is passed with its exception.

    Most objects of libraries are not, because they may hold credentials.
    """
    cls = type(value)
    if cls in (NoneType, bool, int, float, str) or issubclass(cls, Enum):
        return True
    if cls in (list, tuple, set, frozenset, dict):
        parts = value.items() if cls is dict else value
    elif is_named_tuple(cls) and not is_installed(cls):
        parts = value
    elif records.is_record_class(cls) and not is_installed(cls) and RECEIVED not in getattr(value, "__dict__", ()):
        parts = records.fields_of(value).values()
    else:
        encoding = encoding_of(cls)
        # The name of a library's encoding has a dot. Of these, only HTTP responses pass, which leave credentials out.
        is_standard = encoding is not None and "." not in encoding.name and not encoding.is_working_object
        return encoding is not None and encoding.is_passed and (is_standard or encoding.name.endswith(".Response"))
    return depth < _DEPTH_MAX and all(_is_data(part, depth + 1) for part in parts)


def _original(value: Any, depth: int = 0) -> Any:
    """Gives an attribute its class again, if a workflow has got a stand-in because its code never names that class."""
    if depth >= _DEPTH_MAX:
        return value
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(_original(item, depth + 1) for item in value)
    if type(value) is dict:
        return {_original(key, depth + 1): _original(item, depth + 1) for key, item in value.items()}
    received = None if isinstance(value, BaseException) else getattr(value, "__dict__", {}).get(RECEIVED)
    match json.loads(received or "null"):
        case ["enum", owner, name, *_] if isinstance(cls := loaded_class(owner), EnumType):
            return cls.__members__[name] if name in cls.__members__ else cls(value.value)
        case ["object", owner, parts] if (cls := loaded_class(owner)) and not is_installed(cls):
            fields = {name: _original(vars(value)[name], depth + 1) for name in parts if name in vars(value)}
            if is_named_tuple(cls):
                return tuple.__new__(cls, fields.values())
            record = records.blank_record(cls)
            for name, field in fields.items():
                records.set_field(record, name, field)
            return record
    return value


def _data(error: BaseException) -> dict[str, object]:
    return {"type": errors.original_classes(error)[0], "message": errors.shown_text(error)}


def _details(error: BaseException) -> list[object]:
    bases, attributes = _bases_and_attributes(error)
    # The chain is a flat list, because it may be very long, or lead back to the exception.
    causes: list[BaseException] = []
    while (cause := (causes[-1] if causes else error).__cause__) is not None and len(causes) < _DEPTH_MAX:
        if any(cause is earlier for earlier in (error, *causes)):
            break
        causes.append(cause)
    if causes:
        attributes[_CAUSES] = [[_data(cause), list(_bases_and_attributes(cause))] for cause in causes]
    return [bases, attributes]


def _bases_and_attributes(error: BaseException) -> tuple[list[str], dict[str, object]]:
    own = {name: _original(value) for name, value in errors.state_of(error).items() if not name.startswith("_")}
    attributes = {name: value for name, value in own.items() if _is_data(value)}
    if isinstance(error, BaseExceptionGroup):
        attributes |= {"message": error.message, "exceptions": list(error.exceptions)}
    else:
        attributes["args"] = args if _is_data(args := _original(error.args)) else (errors.shown_text(error),)
    return errors.original_classes(error)[1:], attributes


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
    built = (build(names, data["message"], attributes) for build in exception_builders)
    error = next((it for it in built if it is not None), None)
    last = error = _rebuild(names, data["message"], attributes) if error is None else error
    for cause in given.get(_CAUSES, ())[:_DEPTH_MAX]:
        last.__cause__ = last.__context__ = _exception(*cause)
        last = last.__cause__
    return error


EXCEPTION_ENCODING = TypeEncoding(
    "exception", BaseException, _data, _exception, dict[str, Any], _details, is_working_object=True
)
add_encoding(EXCEPTION_ENCODING)
