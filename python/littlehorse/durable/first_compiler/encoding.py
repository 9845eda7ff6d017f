"""Converts between Python values and their stored form. A value that would not come back unchanged is refused.

It serves the WfSpecs of the first compiler (see `__init__.py`), whose tasks pass each value with a *description* of its
type: a JSON list with the kind, the name of the class, and the descriptions of the type arguments.

A value of the type ANY is stored as `{"$python": [description of its type, data]}`, unless it is a number, a text, None
or a list.
"""

from __future__ import annotations

import contextlib
import itertools
import json
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Protocol
from zoneinfo import ZoneInfo

from littlehorse._definitions.spec_extensions import TYPE_TAG
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter import UnsupportedAnnotation, codec_for
from littlehorse._values.converter.json_values import to_json_value
from littlehorse._values.passing.annotations import (
    TEXT_CLASSES,
    annotation_of,
    class_of,
    fields_of,
    type_of,
    type_of_value,
)
from littlehorse._values.passing.contents import read_data
from littlehorse._values.passing.differences import differences
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.types import ANY, JSON, NUMBERS, SETS, Kind, Type
from littlehorse.durable.first_compiler.checks import checked_json
from littlehorse.durable.first_compiler.losses import lost_in_text, not_json
from littlehorse.exceptions import SerdeException

TAG = TYPE_TAG

_STANDARD_CLASSES: dict[str, Any] = {
    cls.__name__: cls for cls in (*TEXT_CLASSES, bool, int, float, str, list, tuple, set, frozenset, dict, type(None))
}
_INTS = range(-(2**63), 2**63)


class Names(Protocol):
    """Gives the user's classes and functions the names by which a worker finds them."""

    def name_of(self, thing: Any) -> str:
        """Returns the name."""

    def find(self, name: str) -> list[Any]:
        """Returns the classes or functions that a name may stand for. Raises LookupError."""


def only_one(matches: list[Any], what: object) -> Any:
    """Returns the one meaning of a name that matches the step. Raises LookupError."""
    if len(matches) != 1:
        raise LookupError(
            f"The workflow uses several functions or classes with one name, and it is unknown which is {what}. "
            "Let a worker of the release that deployed this version finish its runs"
        )
    return matches[0]


class Encoding:
    """Converts values and types, which may refer to the classes of `names`."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def describe(self, type: Type) -> list[Any]:
        """Returns a type as JSON."""
        name = self._name(type.cls) if type.cls is not None and type.kind is not Kind.ERROR else None
        return [type.kind.value, name, *map(self.describe, type.args)]

    def read_types(self, description: list[Any]) -> list[Type]:
        """Returns the types that a description may stand for: several if classes share a name."""
        kind, name, *args = description
        choices = itertools.product(self._classes(name) if name else [None], *map(self.read_types, args))
        return [Type(Kind(kind), tuple(parts), cls) for cls, *parts in choices]

    def store(self, value: Any, description: list[Any]) -> Any:
        """Returns the stored form of a value of a described type. Raises Unstorable."""
        *others, last = self.read_types(description)
        for type in others:
            with contextlib.suppress(Unstorable):  # the value has another class of that name
                return self.encode(value, type)
        return self.encode(value, last)

    def restore(self, data: Any, description: list[Any]) -> Any:
        """Returns the value of stored data of a described type. Raises ValueError, LookupError or TypeError."""
        types, values = self.read_types(description), list[Any]()
        if len(types) == 1:
            return self.decode(data, types[0])
        for type in types:
            with contextlib.suppress(LookupError, TypeError, ValueError):  # the data are of another class of that name
                value = self.decode(data, type)
                if self.encode(value, type) == data and all(differences(value, other) for other in values):
                    values.append(value)
        return only_one(values, types[0])

    def _classes(self, name: str) -> list[Any]:
        found = [_STANDARD_CLASSES[name[1:]]] if name.startswith(":") else self._names.find(name)
        if not (classes := [each for each in found if isinstance(each, type)]):
            raise LookupError(f"{name} is not a class")
        return classes

    def _name(self, cls: type) -> str:
        return f":{cls.__name__}" if _STANDARD_CLASSES.get(cls.__name__) is cls else self._names.name_of(cls)

    def encode(self, value: Any, expected: Type) -> Any:
        """Returns the stored form of a value. Raises Unstorable."""
        kind, cls = expected.kind, type(value)
        if value is None:
            return None
        if cls is int and value not in _INTS:
            raise Unstorable("the integer has more than 64 bits")
        # A narrower number fits a wider kind: a bool is accepted for an int, and both for a float.
        if kind in NUMBERS and cls in (bool, int, float)[: NUMBERS.index(kind) + 1]:
            return value
        if kind is Kind.ANY:
            return self._encode_any(value)
        if kind is Kind.JSON:
            if cls in (bool, int, float, str):
                return value
            if cls in (list, dict):
                return self.encode(value, Type(Kind.LIST, (JSON,)) if cls is list else _JSON_OBJECT)
            raise Unstorable(not_json(f"this {cls.__qualname__}"))
        if kind is Kind.UNION or (cls is expected.cls and is_pydantic_model(cls)):
            return checked_json(value, annotation_of(expected))
        elif cls is class_of(expected) and (kind is not Kind.ROW or len(value) == len(expected.args)):
            return self._encode_instance(value, expected)
        raise Unstorable(f"a value of the class {cls.__qualname__} is where the annotations promise {expected}")

    def _encode_instance(self, value: Any, expected: Type) -> Any:
        kind, args = expected.kind, expected.args
        if kind is Kind.RECORD:
            fields = fields_of(expected.cls)
            extras = (name for name in getattr(value, "__dict__", ()) if name not in fields)
            if extra := next((name for name in extras if not hasattr(expected.cls, name)), None):
                raise Unstorable(f"{expected} has the attribute {extra}, which is not a field")
            return {name: self._encode_field(value, name, field) for name, field in fields.items()}
        if kind is Kind.DICT:
            keys = (self.encode(key, args[0]) for key in value)
            texts = (key if isinstance(key, str) else json.dumps(key) for key in keys)
            return {text: self.encode(item, args[1]) for text, item in zip(texts, value.values(), strict=True)}
        if kind is Kind.ROW:
            return list(map(self.encode, value, args))
        if args:
            items = [self.encode(item, args[0]) for item in value]
            # Sorted, because the order of a set differs between processes, and a deployment must be repeatable.
            return sorted(items, key=repr) if kind in SETS else items
        if reason := lost_in_text(value):
            raise Unstorable(reason)
        return value.value if kind is Kind.ENUM else to_json_value(value)

    def _encode_field(self, record: Any, name: str, expected: Type) -> Any:
        try:
            return self.encode(getattr(record, name), expected)
        except Unstorable as error:
            raise Unstorable(f"{type(record).__qualname__}.{name}: {error}") from error

    def _encode_any(self, value: Any) -> Any:
        cls = type(value)
        if cls in (bool, int, float, str):
            return value
        if cls is list:
            return [self.encode(item, ANY) for item in value]
        if cls is dict:
            return {TAG: ["dict", [self.encode([key, item], ANY) for key, item in value.items()]]}
        if cls in (tuple, set, frozenset):
            return {TAG: [self.describe(known := Type(Kind(cls.__name__), (ANY,))), self.encode(value, known)]}
        if isinstance(value, type):
            return {TAG: ["class", self._name(value)]}
        if cls is timezone or cls is ZoneInfo:
            return {TAG: ["zone", value.key if cls is ZoneInfo else value.utcoffset(None).total_seconds()]}
        if cls is datetime and isinstance(value.tzinfo, ZoneInfo):
            return {TAG: ["zoned", [value.replace(tzinfo=None).isoformat(), value.tzinfo.key, value.fold]]}
        try:
            known = type_of_value(value)
            return {TAG: [self.describe(known), self.encode(value, known)]}
        except UnsupportedAnnotation as error:
            raise Unstorable(str(error)) from error

    def decode(self, data: Any, expected: Type) -> Any:
        """Returns the value of stored data. Raises ValueError, LookupError or TypeError if they do not match."""
        kind, args = expected.kind, expected.args
        if data is None:
            return None
        if kind is Kind.ANY:
            return self._decode_any(data)
        if kind in (Kind.TEXT, Kind.ENUM, Kind.UNION) or is_pydantic_model(expected.cls):
            return codec_for(annotation_of(expected)).from_json(data)
        if kind is Kind.RECORD:
            return self._decode_dataclass(data, expected.cls)
        if kind is Kind.DICT:
            is_text = args[0].kind not in NUMBERS and not _has_number_values(args[0])
            keys = (self.decode(key if is_text else json.loads(key), args[0]) for key in data)
            return {key: self.decode(item, args[1]) for key, item in zip(keys, data.values(), strict=True)}
        if kind is Kind.ROW:
            items = map(self.decode, data, args)
            return expected.cls(*items) if expected.cls else tuple(items)
        return class_of(expected)(self.decode(item, args[0]) for item in data) if args else data

    def _decode_dataclass(self, data: dict[str, Any], cls: Any) -> Any:
        """Restores an instance without calling its constructor, which has run before."""
        if not data.keys() >= fields_of(cls).keys():  # data of another program, or from before a field was added
            return codec_for(cls).from_json(data)
        instance = object.__new__(cls)
        for name, field in fields_of(cls).items():
            object.__setattr__(instance, name, self.decode(data[name], field))
        return instance

    def _decode_any(self, data: Any) -> Any:
        if isinstance(data, list):
            return [self._decode_any(item) for item in data]
        if not isinstance(data, dict):
            return data
        match data[TAG]:
            case ["dict", pairs]:
                return dict(self._decode_any(pairs))
            case ["class", name]:
                return only_one(self._classes(name), name)
            case ["zone", zone]:
                return ZoneInfo(zone) if isinstance(zone, str) else timezone(timedelta(seconds=zone))
            case ["zoned", [text, zone, fold]]:
                return datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone), fold=fold)
        description, content = data[TAG]
        return self.restore(content, description)


_JSON_OBJECT = Type(Kind.DICT, (Type(Kind.STR), JSON))


def _has_number_values(key: Type) -> bool:
    return key.kind is Kind.ENUM and all(isinstance(member.value, int) for member in key.cls)


class _AnyNames:
    """Names for an encoding whose result is discarded."""

    def name_of(self, thing: Any) -> str:
        return ""

    def find(self, name: str) -> list[Any]:
        raise LookupError(name)


@dataclass(frozen=True)
class ContentReader:
    """The function of the step that converts the content of an event or a form. `what` names it in errors."""

    annotation: Any
    what: str

    def __call__(self, data: Any) -> Any:
        value, expected = read_data(data, self.annotation, self.what), type_of(self.annotation)
        try:
            Encoding(_AnyNames()).encode(value, expected)
        except ValueError as error:
            raise SerdeException(f"{self.what} is not a valid {expected}: {error}") from error
        return value
