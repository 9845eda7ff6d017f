"""Converts between Python values and their stored form. A value that would not come back unchanged is refused.

A value of the type ANY is stored as `{"$python": [description of its type, data]}`, unless it is a number, a text, None
or a list.
"""

from __future__ import annotations

import functools
import json
from datetime import datetime, timedelta, timezone
from typing import Any, Protocol, cast
from zoneinfo import ZoneInfo

from littlehorse.definitions.spec_extensions import TYPE_TAG
from littlehorse.durable.values.annotations import (
    TEXT_CLASSES,
    annotation_of,
    class_of,
    classes_in,
    fields_of,
    known_fields,
    type_of,
    type_of_value,
)
from littlehorse.durable.values.losses import Unstorable, lost_in_text, not_json, require_no_loss
from littlehorse.durable.values.types import ANY, JSON, NUMBERS, SETS, Kind, Type
from littlehorse.durable.values.unions import field_annotations, has_validators
from littlehorse.values.converter import UnsupportedAnnotation, codec_for
from littlehorse.values.converter.codec import item_from_json
from littlehorse.values.converter.json_values import is_pydantic_model, is_record, to_json_value
from littlehorse.values.converter.records import ObjectCodec

TAG = TYPE_TAG

_STANDARD_CLASSES: dict[str, Any] = {
    cls.__name__: cls for cls in (*TEXT_CLASSES, bool, int, float, str, list, tuple, set, frozenset, dict, type(None))
}
_INTS = range(-(2**63), 2**63)


class Names(Protocol):
    """Gives the user's classes and functions the names by which a worker finds them."""

    def name_of(self, thing: Any) -> str:
        """Returns the name."""

    def find(self, name: str) -> Any:
        """Returns the class or function. Raises LookupError."""


class Encoding:
    """Converts values and types, which may refer to the classes of `names`."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def describe(self, type: Type) -> list[Any]:
        """Returns a type as JSON."""
        name = self._name(type.cls) if type.cls is not None and type.kind is not Kind.ERROR else None
        return [type.kind.value, name, *map(self.describe, type.args)]

    def read_type(self, description: list[Any]) -> Type:
        """Returns the type that `describe` has described."""
        kind, name, *args = description
        return Type(Kind(kind), tuple(map(self.read_type, args)), name and self._class(name))

    def _name(self, cls: type) -> str:
        return f":{cls.__name__}" if _STANDARD_CLASSES.get(cls.__name__) is cls else self._names.name_of(cls)

    def _class(self, name: str) -> Any:
        found = _STANDARD_CLASSES[name[1:]] if name.startswith(":") else self._names.find(name)
        if not isinstance(found, type):
            raise LookupError(f"{name} is not a class")
        return found

    def encode(self, value: Any, expected: Type) -> Any:
        """Returns the stored form of a value. Raises Unstorable."""
        kind, cls = expected.kind, type(value)
        if value is None:
            return None
        if cls is int and value not in _INTS:
            raise Unstorable("the integer has more than 64 bits")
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
                return self._class(name)
            case ["zone", zone]:
                return ZoneInfo(zone) if isinstance(zone, str) else timezone(timedelta(seconds=zone))
            case ["zoned", [text, zone, fold]]:
                return datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone), fold=fold)
        description, content = data[TAG]
        return self.decode(content, self.read_type(description))


_JSON_OBJECT = Type(Kind.DICT, (Type(Kind.STR), JSON))


def _has_number_values(key: Type) -> bool:
    return key.kind is Kind.ENUM and all(isinstance(member.value, int) for member in key.cls)


def checked_json(value: Any, annotation: Any) -> Any:
    """Returns the form that the converter gives a value, if it reads that as the same value. Raises Unstorable."""
    what = f"a value of {type(value).__qualname__}"
    try:
        data = to_json_value(value)
        again = codec_for(annotation).from_json(data)
    except (TypeError, ValueError) as error:
        raise Unstorable(f"{what} cannot be stored: {error}") from error
    require_no_loss(value, again, annotation, what, must_be_equal=True)
    require_stored_fields(again, classes_with_validators(annotation), what)
    return data


def require_stored_fields(value: Any, classes: set[Any], what: str) -> None:
    """Raises Unstorable for a field that only the code of one of the classes restores: a run reads it without."""
    pending = [value] if classes else []
    while pending:
        part = pending.pop()
        if isinstance(part, (dict, list, tuple, set, frozenset)):
            pending += part.values() if isinstance(part, dict) else part
        elif is_record(part):
            cls: Any = type(part)
            fields = {name: getattr(part, name) for name, field in known_fields(cls).items() if field != ANY}
            pending += fields.values()
            if cls in classes:
                _require_fields_in_json(part, fields, what)


def _require_fields_in_json(record: Any, fields: dict[str, Any], what: str) -> None:
    cls: Any = type(record)
    data, codec, annotations = to_json_value(record), cast(ObjectCodec, codec_for(cls)), field_annotations(cls)
    for name, value in fields.items():
        place = f"{what}, at {cls.__qualname__}.{name}"
        try:
            stored = item_from_json(codec.fields[name], data[name], name) if name in data else value
        except ValueError as error:
            raise Unstorable(f"{place}: {error}") from error
        require_no_loss(value, stored, annotations[name], place)


def classes_with_validators(annotation: Any) -> set[Any]:
    """Returns the classes of the records in an annotation whose own code runs when they are read."""
    try:
        return _classes_with_validators(type_of(annotation))
    except UnsupportedAnnotation:  # no workflow can read such a value
        return set()


@functools.lru_cache(maxsize=1024)
def _classes_with_validators(type: Type) -> set[Any]:
    return set(filter(has_validators, classes_in(type)))
