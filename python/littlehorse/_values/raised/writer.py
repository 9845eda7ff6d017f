"""Encodes a raised exception as data from which a workflow rebuilds it (03/E-1135).

A workflow may catch the exception of a task and read its attributes, as in `error.response.status_code`. Unlike a
result, an exception cannot be refused, because the failure must be reported in any case. So a value that is too large
or is no data is only marked as missing. The report has the simple attributes as plain JSON, and this module writes the
rest.

A *part* is a JSON scalar or a list that begins with a tag:

| Part | Value |
|---|---|
| `[tag, text]` | a value of `TEXT_ENCODINGS` |
| `[tag, *parts]` | a container of `CONTAINERS`; a dict has keys and values in turn |
| `["enum", class, name, value, text]` | a member of an enumeration |
| `["object", class, attributes]` | a record or any other object; a renamed field is there under each name |
| `["registered", name, data, details]` | a value of a registered type |
| `["stand-in", class, refused, part]` | a subclass with members of its own (`stand_ins.py`) |
| `["self"]` | the exception that has the part |
| `["content", message]` | a `VariableValue` |
| `["error", classes, text, data]` | an exception; see `_Writer.data` |
| `["missing"]` | something that is no data, or does not fit |
"""

from __future__ import annotations

import datetime as dt
import dis
import enum
import inspect
import itertools
import json
import math
import pathlib
import types
from collections.abc import Callable, Collection, Iterable
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

from google.protobuf.json_format import MessageToDict

from littlehorse._text.class_names import class_name, other_class_names
from littlehorse._text.truncation import truncate_text
from littlehorse._values.classes import (
    declared_fields,
    former_names,
    is_installed,
    is_named_tuple,
    is_record_type,
    record_fields,
)
from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.errors import RECEIVED, original_classes, shown_text, state_of
from littlehorse._values.notes.stand_ins import BASES, StandIn, base_value, original_of
from littlehorse._values.raised.library_objects import library_attributes
from littlehorse._values.registry import encoding_of
from littlehorse.model import VariableValue
from littlehorse.utils import sendable

MISSING = ["missing"]

SELF = ["self"]

_ABSENT = object()
"""Stands for a property that raises AttributeError, as it then does in the workflow."""

_VALIDATION_ERRORS_MAX = 20
"""Number of the errors of a ValidationError that are sent if not all of them fit."""


_WITHHELD = len
"""Stands for a value that must not leave the task. It is a function, because functions are written as missing."""

TEXT_BYTES_MAX = 8 * 1024
"""Maximum size of the text of an exception."""

_DEPTH_MAX = 12
"""Maximum nesting of values. Each nested exception takes three of the 64 levels of JSON that the server allows."""


def _time_text(value: dt.datetime) -> str:
    return f"{value.isoformat()} {getattr(value.tzinfo, 'key', None) or ''}"


def _time(text: str) -> dt.datetime:
    moment, zone = text.split(" ")
    value = dt.datetime.fromisoformat(moment)
    return value.astimezone(ZoneInfo(zone)) if zone else value


class _TextEncoding(NamedTuple):
    """The conversion between the values of a class and texts."""

    cls: type
    write: Callable[[Any], str]
    read: Callable[[str], Any]


# Bytes stay readable, so that the server finds the masked texts in them (01/MSK-5).
TEXT_ENCODINGS: dict[str, _TextEncoding] = {
    "int": _TextEncoding(int, str, int),
    "float": _TextEncoding(float, repr, float),
    "str": _TextEncoding(str, lambda it: json.dumps(it), lambda text: str(json.loads(text))),
    "bytes": _TextEncoding(bytes, lambda it: it.decode("latin-1"), lambda text: text.encode("latin-1")),
    "decimal": _TextEncoding(Decimal, str, Decimal),
    "fraction": _TextEncoding(Fraction, str, lambda text: Fraction(*map(int, text.split("/")))),
    "datetime": _TextEncoding(dt.datetime, _time_text, _time),
    "date": _TextEncoding(dt.date, str, dt.date.fromisoformat),
    "time": _TextEncoding(dt.time, str, dt.time.fromisoformat),
    "timedelta": _TextEncoding(
        dt.timedelta, lambda it: str(it // it.resolution), lambda text: int(text) * dt.timedelta.resolution
    ),
    "uuid": _TextEncoding(UUID, str, UUID),
    "path": _TextEncoding(pathlib.PurePath, str, pathlib.Path),
}
CONTAINERS: dict[str, Any] = {cls.__name__: cls for cls in (list, tuple, set, frozenset, dict)}


class _TooLarge(Exception):
    """The data has used up its bytes."""


def text_of(error: BaseException, show: Callable[[Any], str] = str) -> str:
    """Returns the text of an exception, as far as it can be sent."""
    return truncate_text(sendable(shown_text(error, show)), TEXT_BYTES_MAX)


def classes_of(error: BaseException) -> list[str]:
    """Returns the names of the classes that an exception had when it was first raised, and then their aliases."""
    if RECEIVED in vars(error):
        return original_classes(error)
    own = (cls for cls in type(error).__mro__ if issubclass(cls, BaseException) and not is_installed(cls))
    return list(map(sendable, [*original_classes(error), *(name for cls in own for name in other_class_names(cls))]))


def attributes_of(cls: type) -> set[str]:
    """Returns the fields of a class, and the attributes that its methods assign."""
    found = set(record_fields(cls) if is_named_tuple(cls) else declared_fields(cls))
    methods = (it for each in cls.__mro__ if not is_installed(each) for it in vars(each).values())
    steps = (
        step for each in filter(inspect.isfunction, methods) for step in dis.get_instructions(inspect.unwrap(each))
    )
    return found | {step.argval for step in steps if step.opname == "STORE_ATTR"}


def _is_private(name: str) -> bool:
    return name.startswith("_") and (not name.endswith("__") or name == "__pydantic_private__")


def _public(attributes: dict[str, object]) -> dict[str, Any]:
    """Returns attributes in which `_WITHHELD` replaces the private values, which may be secrets."""
    return {name: _WITHHELD if _is_private(name) and it is not None else it for name, it in attributes.items()}


def _member(error: BaseException, cls: type, name: str) -> Any:
    """Returns a constant or a property of an exception; `_WITHHELD` for anything else."""
    member = vars(cls)[name]
    if not hasattr(member, "__get__"):
        return member
    try:
        return getattr(error, name) if isinstance(member, property) else _WITHHELD
    except AttributeError:
        return _ABSENT
    except Exception:  # reading it fails in the workflow too
        return _WITHHELD


class _Writer:
    """Writes one exception in about `bytes_max` bytes of JSON."""

    def __init__(self, bytes_max: int, has_causes: bool) -> None:
        self._remaining, self._has_causes = bytes_max, has_causes
        self._around: list[int] = []
        """The ids of the values that enclose the current one, by which cycles and deep nesting are detected."""
        self._errors: list[BaseException] = []
        """The exceptions that are being written, the innermost last."""

    def data(self, error: BaseException, sent: Collection[str] = ()) -> dict[str, Any]:
        """Returns the data of an exception, without the attributes that are already `sent` as plain JSON.

        The key `attributes` has the instance's attributes, its cause and its context. It also has `args`, unless these
        are just the exception's text. The key `members` has the constants and properties of each class, for a workflow
        that lacks the class. Properties that may need a private attribute are listed under the class name "", because
        the workflow could not compute them even with the class.
        """
        self._errors.append(error)
        try:
            return self._data(error, sent)
        finally:
            self._errors.pop()

    def _data(self, error: BaseException, sent: Collection[str]) -> dict[str, Any]:
        own, received = _public(state_of(error)), vars(error).get(RECEIVED)
        skipped = {*sent, *(vars(type(error)) if received else ())}
        # `args` is left out if it is only the text, which the report has anyway.
        is_text = list(map(type, error.args)) == [str] and error.args[0] == text_of(error) != ""
        attributes: dict[str, Any] = {} if is_text else {"args": error.args}
        if isinstance(error, BaseExceptionGroup):
            attributes, skipped = {"message": error.message}, skipped | {"split", "subgroup"}
            own["exceptions"] = None if "split" in own else error.exceptions
        attributes |= {name: it for name, it in own.items() if name not in skipped and not name.startswith("_lh_")}
        if type(error).__module__.startswith("pydantic_core") and not received and hasattr(error, "errors"):
            attributes = {"__errors__": self._validation_errors(error)}
        context = None if error.__context__ is error.__cause__ else error.__context__
        links = {"__cause__": error.__cause__, "__context__": context}
        attributes |= {name: link for name, link in links.items() if link is not None and self._has_causes}
        members = self._spend(json.loads(received)[1]) if received else self._members(error, own)
        parts = self._spend(dict.fromkeys(("members", "attributes")))
        parts |= {"members": members, "attributes": self._fields(attributes)}
        return {key: part for key, part in parts.items() if part}

    def _validation_errors(self, error: Any) -> tuple[Any, ...]:
        """Returns the title and the errors of a ValidationError; if too large, the first ones without inputs."""
        found = [(it["type"], it["msg"], it["loc"], it["input"], it.get("ctx")) for it in error.errors()]
        title = getattr(error, "title", "")
        remaining = self._remaining
        try:
            self._part((title, *found))
        except Exception:  # it is too large, or the class of an input computes what is read here
            found = [
                (kind, text, place, None, context) for kind, text, place, _, context in found[:_VALIDATION_ERRORS_MAX]
            ]
        self._remaining = remaining
        return title, *found

    def _members(self, error: BaseException, own: dict[str, Any]) -> dict[str, Any]:
        found: dict[str, Any] = {}
        seen = set(own)
        has_private = any(it is _WITHHELD and not name.startswith("_lh_") for name, it in own.items())
        for cls in (each for each in type(error).__mro__ if each.__module__ != "builtins"):
            names = [it for it in vars(cls) if it not in seen and (it == "__repr__" or not it.startswith("_"))]
            seen.update(names)
            values = {it: text_of(error, repr) if it == "__repr__" else _member(error, cls, it) for it in names}
            values = {name: value for name, value in values.items() if value is not _ABSENT}
            may_lack_parts = has_private or (is_installed(cls) and not is_plain_json(own))
            computed = [it for it in values if may_lack_parts and isinstance(vars(cls)[it], property)]
            found.setdefault("", {}).update(self._fields({name: values.pop(name) for name in computed}))
            found[self._spend(class_name(cls))] = self._fields(values)
        return {owner: members for owner, members in found.items() if members}

    def _spend(self, data: object) -> Any:
        """Subtracts the size of some data from the remaining bytes, and returns the data. Raises _TooLarge."""
        # The four further bytes allow for the brackets and separators around the data.
        self._remaining -= len(json.dumps(data)) + 4
        if self._remaining < 0:
            raise _TooLarge
        return data

    def _fields(self, values: dict[str, Any]) -> dict[str, Any]:
        """Encodes attributes by name. An attribute that does not fit is missing, and leaves its bytes to the others."""
        found = self._spend(dict.fromkeys(values, MISSING))
        for name, value in values.items():
            before = self._remaining
            try:
                found[name] = self._part(value)
            except Exception:  # it is too large, or its class computes what is read here
                self._remaining = before
        return dict(found)

    def _part(self, value: Any) -> Any:
        cls = type(value)
        is_number = (cls is int and value.bit_length() < 64) or (cls is float and math.isfinite(value))
        if value is None or cls is bool or is_number or (cls is str and sendable(value) == value):
            return self._spend(value)
        if value is self._errors[-1]:
            return self._spend(SELF)
        if id(value) in self._around or len(self._around) >= _DEPTH_MAX:
            return self._spend(MISSING)
        self._around.append(id(value))
        try:
            return self._tagged(value)
        finally:
            self._around.pop()

    def _tagged(self, value: Any) -> Any:
        """Returns the part for a value that is no JSON scalar.

        Enums and other subclasses come first, because the later tests would take them for their base classes. An object
        with the attribute `RECEIVED` was itself rebuilt from a part, which is passed on unchanged.
        """
        cls = type(value)
        if isinstance(value, BaseException):
            return [*self._spend(["error", classes_of(value), text_of(value)]), self.data(value)]
        if cls.__dictoffset__ and RECEIVED in vars(value):
            return self._spend(json.loads(vars(value)[RECEIVED]))
        if isinstance(value, enum.Enum):
            head = self._spend(["enum", class_name(cls), value.name])
            return [*head, self._part(value.value), self._spend(str(value))]
        if cls is VariableValue:
            return self._spend(["content", MessageToDict(value)])
        if (original := original_of(value)) and isinstance(value, (*BASES, StandIn)):
            plain = self._part(base_value(value))
            is_needed = bool(original.refused)
            return [*self._spend(["stand-in", *original]), plain] if is_needed else plain
        for tag, (base, write, _) in TEXT_ENCODINGS.items():
            if isinstance(value, base):
                return self._spend([tag, write(value)])
        encoding = None if is_record_type(cls) else encoding_of(cls)
        is_object = is_record_type(cls) or (
            encoding is not None and not encoding.serves_exceptions
        )  # even if it is a dict
        for tag, base in () if is_object else CONTAINERS.items():
            if isinstance(value, base):
                items: Iterable[Any] = itertools.chain.from_iterable(value.items()) if tag == "dict" else value
                return [self._spend(tag), *map(self._part, items)]
        if (
            encoding is not None
            and encoding.is_passed
            and not encoding.is_working_object
            and encoding.serves_exceptions
            and not encoding.name.startswith("pydantic")  # its URLs may have passwords
        ):
            data = self._part(encoding.to_data(value))
            head = self._spend(["registered", encoding.name])
            return data if encoding.from_data is None else [*head, data, self._part(encoding.details(value))]
        if callable(value) or isinstance(value, types.ModuleType):
            return self._spend(MISSING)
        attributes = _sent_attributes(value, text_of(self._errors[0]))
        return [*self._spend(["object", class_name(cls)]), self._fields(attributes)]


def _sent_attributes(value: object, error_text: str) -> dict[str, Any]:
    """Returns the attributes of an object, as far as they may leave the task."""
    cls = type(value)
    if is_record_type(cls) and isinstance(value, tuple):
        return dict(zip(record_fields(cls), value, strict=True))
    if is_record_type(cls) or not is_installed(cls):
        found = _public(state_of(value))
        return found | {old: found[name] for old, name in former_names(cls).items() if name in found}
    return library_attributes(value, state_of(value), error_text)


def exception_data(error: BaseException, sent: Collection[str], bytes_max: int, has_causes: bool) -> dict[str, Any]:
    """Returns the data of an exception; nothing if not even the names of its attributes fit."""
    try:
        return _Writer(bytes_max, has_causes).data(error, sent)
    except _TooLarge:
        return {}
