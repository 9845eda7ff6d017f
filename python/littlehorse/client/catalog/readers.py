"""Checks JSON against a JSON Schema, and returns it as the Python client would have sent it.

It reads the requests of the HTTP API, and values for definitions without a stored schema, which the server does not
check. Such workflows compute with a value exactly as it is stored, so it is normalised here: `2` becomes `2.0` for a
float, a time gets the spelling of `isoformat`, and a missing field gets its default. Errors never quote a value,
because it may be masked.
"""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple

from littlehorse._text.json_numbers import WrittenFloat
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import ALIASES, PATTERNS, STREAMED, Schema
from littlehorse._values.converter.json_values import duration_of, duration_text
from littlehorse._values.files.name import blob_named

Reader = Callable[[Any], Any]
"""Returns the stored form of JSON data. Raises ValueMismatch."""

_ABSENT = object()
_DAY = "[0-9]{4}-[0-9]{2}-[0-9]{2}"
_INSTANT = rf"{_DAY}[Tt][0-9]{{2}}:[0-9]{{2}}:[0-9]{{2}}(\.[0-9]{{1,30}})?([Zz]|[+-][0-9]{{2}}:[0-5][0-9])"
_UUID = "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"


class _Format(NamedTuple):
    """A format of texts."""

    matches: Callable[[str], object]
    to_stored: Callable[[str], str]
    expected: str
    """What an error says that a value must be."""


_FORMATS: dict[str, _Format] = {
    "byte": _Format(re.compile(PATTERNS["byte"]).fullmatch, str, 'base64, such as "aGVsbG8="'),
    "date": _Format(
        re.compile(_DAY).fullmatch,
        lambda text: date.fromisoformat(text).isoformat(),
        'a date such as "2026-12-20"',
    ),
    "date-time": _Format(
        re.compile(_INSTANT).fullmatch,
        lambda text: datetime.fromisoformat(text.upper()).isoformat(),
        'a time with its zone, such as "2026-12-20T14:30:00Z"',
    ),
    "day-duration": _Format(
        re.compile(PATTERNS["day-duration"]).fullmatch,
        lambda text: duration_text(duration_of(text)),
        'a duration such as "PT90S" or "P1DT12H"',
    ),
    "decimal": _Format(
        re.compile(PATTERNS["decimal"]).fullmatch,
        lambda text: str(Decimal(text)),
        'a decimal number as text, such as "9.90"',
    ),
    "integer-text": _Format(re.compile(PATTERNS["integer-text"]).fullmatch, str, "a whole number of at most 18 digits"),
    "run-id": _Format(re.compile(PATTERNS["run-id"]).fullmatch, str, "the id of a run"),
    "time-of-day": _Format(
        re.compile(PATTERNS["time-of-day"]).fullmatch,
        lambda text: time.fromisoformat(text).isoformat(),
        'a time of day such as "14:30:00"',
    ),
    "uuid": _Format(re.compile(_UUID).fullmatch, str.lower, "a UUID with hyphens"),
}

_BOUNDS: dict[str, tuple[Callable[[Any, Any], bool], str]] = {
    "minimum": (operator.ge, "must be at least {}"),
    "maximum": (operator.le, "must be at most {}"),
    "exclusiveMinimum": (operator.gt, "must be greater than {}"),
    "exclusiveMaximum": (operator.lt, "must be less than {}"),
    "minLength": (lambda text, least: len(text) >= least, "must have at least {} characters"),
    "maxLength": (lambda text, most: len(text) <= most, "must have at most {} characters"),
    "minItems": (lambda items, least: len(items) >= least, "must have at least {} items"),
    "maxItems": (lambda items, most: len(items) <= most, "must have at most {} items"),
}


def reader_of(schema: Schema, drops_unknown: bool = False) -> Reader:
    """Returns the reader of a schema.

    With `drops_unknown`, unknown fields of records are removed, not refused, and fields are found by their aliases.
    """
    return _ReaderBuilder(schema.get("$defs", {}), drops_unknown).reader(schema)


class _ReaderBuilder:
    """Builds the readers of schemas that share their definitions."""

    def __init__(self, definitions: dict[str, Schema], drops_unknown: bool) -> None:
        self._definitions = definitions
        self._drops_unknown = drops_unknown
        self._readers: dict[str, Reader] = {}
        for name, schema in definitions.items():
            self._readers[name] = self.reader(schema)

    def reader(self, schema: Schema) -> Reader:
        """Returns the reader of a schema."""
        if "$ref" in schema:
            name, readers = _name_in(schema), self._readers
            return lambda data: readers[name](data)  # a definition may contain itself
        if "anyOf" in schema:
            return self._union(schema["anyOf"])
        if "enum" in schema:
            return _choice(schema["enum"])
        kind = schema.get("type", "")
        if kind == "object":
            return self._record(schema) if "properties" in schema else self._map(schema)
        if kind == "array":
            return _bounded(self._array(schema), schema)
        if schema.get(STREAMED):
            read_bytes = self.reader({key: it for key, it in schema.items() if key != STREAMED})
            return lambda data: data if blob_named(data) else read_bytes(data)
        if kind == "string" and schema.get("format") in _FORMATS:
            return _formatted(schema["format"])
        return _bounded(_SCALARS[kind], schema) if kind in _SCALARS else lambda data: data

    def _field(self, schema: Schema) -> Reader:
        return self.reader(schema)

    def _record(self, schema: Schema) -> Reader:
        readers = {name: self._field(each) for name, each in schema["properties"].items()}
        defaults = {name: each["default"] for name, each in schema["properties"].items() if "default" in each}
        required, drops_unknown = frozenset(schema.get("required", ())), self._drops_unknown

        def read(data: Any) -> Any:
            if type(data) is not dict:
                raise ValueMismatch("must be an object")
            data = self._by_names(schema, data)
            if not (drops_unknown or data.keys() <= readers.keys()):
                unknown = next(name for name in data if name not in readers)
                raise ValueMismatch(f"has no field {unknown[:100]!r}; it has: {', '.join(readers) or 'none'}")
            if not required <= data.keys():
                raise ValueMismatch(f"lacks {', '.join(name for name in readers if name in required - data.keys())}")
            fields = {}
            for name, reader in readers.items():
                if name in data:
                    fields[name] = _part(reader, data[name], name)
                elif name in defaults:
                    fields[name] = defaults[name]
            return fields

        return read

    def _by_names(self, record: Schema, data: dict[str, Any]) -> dict[str, Any]:
        """Returns the fields of a record by their names. An alias takes precedence, as in pydantic."""
        if not self._drops_unknown:
            return data
        places = {name: [*each.get(ALIASES, ()), [name]] for name, each in record["properties"].items()}
        return {name: value for name, paths in places.items() if (value := _first_at(paths, data)) is not _ABSENT}

    def _map(self, schema: Schema) -> Reader:
        read_key = self.reader(schema.get("propertyNames", {}))
        read_item = self.reader(schema.get("additionalProperties", {}))

        def read(data: Any) -> Any:
            if type(data) is not dict:
                raise ValueMismatch("must be an object")
            try:
                keys = [read_key(key) for key in data]
            except ValueMismatch as mismatch:
                raise ValueMismatch(f"each key {mismatch.reason}") from None
            if len(set(keys)) < len(keys):
                raise ValueMismatch("has two keys with the same meaning")
            return {key: _part(read_item, item, name) for key, (name, item) in zip(keys, data.items(), strict=True)}

        return read

    def _array(self, schema: Schema) -> Reader:
        first = [self.reader(each) for each in schema.get("prefixItems", ())]
        other, is_set = self.reader(schema.get("items", {})), schema.get("uniqueItems", False)

        def read(data: Any) -> Any:
            if type(data) is not list:
                raise ValueMismatch("must be an array")
            items = [_part(first[at] if at < len(first) else other, item, at) for at, item in enumerate(data)]
            if is_set and len({json.dumps(item, default=id) for item in items}) < len(items):
                raise ValueMismatch("must not have an item twice")
            return items

        return read

    def _union(self, schemas: list[Schema]) -> Reader:
        """Returns the reader of a union.

        An object is read only by the record that fits it best. Trying each record in turn would take exponential time
        for a record that contains itself.
        """
        resolved = [self._definitions[_name_in(each)] if "$ref" in each else each for each in schemas]
        members = [(schema, self.reader(each)) for schema, each in zip(resolved, schemas, strict=True)]
        records = [member for member in members if "properties" in member[0]]
        # Floats are tried last, so that a whole number stays an integer in `float | int`.
        others = sorted(members, key=lambda member: member[0].get("type") == "number")

        def distance(record: Schema, data: dict[str, Any]) -> tuple[int, ...]:
            return _distance(record, self._by_names(record, data), len(data))

        def read(data: Any) -> Any:
            if type(data) is dict and records:
                return min(records, key=lambda member: distance(member[0], data))[1](data)
            mismatches = []
            for _, reader in others:
                try:
                    return reader(data)
                except ValueMismatch as mismatch:
                    if mismatch.path:  # the container is the right one
                        raise
                    mismatches.append(mismatch.reason)
            raise ValueMismatch(", or ".join(dict.fromkeys(mismatches)))

        return read


class _Uncertain:
    """A field whose stored form only the server knows. It equals any value, or with a `number` any of that size."""

    def __init__(self, number: float | None = None) -> None:
        self._number = number

    def __eq__(self, other: object) -> bool:
        return self._number is None or not isinstance(other, str) or float(other) == self._number

    __hash__ = None  # type: ignore[assignment]


class _ComparingReaderBuilder(_ReaderBuilder):
    def _field(self, schema: Schema) -> Reader:
        read = self.reader(schema)
        members = (each for each in schema.get("anyOf", [schema]) if each.get("type") != "null")
        is_decimal = all(each.get("format") == "decimal" for each in members)

        def read_if_possible(data: Any) -> Any:
            if isinstance(data, str) and set(data) == {"*"}:  # masked
                return _Uncertain()
            try:
                return read(data)
            except ValueMismatch:
                return _Uncertain(float(data) if is_decimal and type(data) in (int, float) else None)

        return read_if_possible


def _comparing_reader_of(schema: Schema) -> Reader:
    """Returns a reader whose results differ only if the server would certainly store different values."""
    return _ComparingReaderBuilder(schema.get("$defs", {}), drops_unknown=True).reader(schema)


def _name_in(reference: Schema) -> str:
    return str(reference["$ref"]).removeprefix("#/$defs/")


def _first_at(paths: list[list[Any]], data: Any) -> Any:
    """Returns the value at the first of the paths that the data has, or `_ABSENT`."""
    for path in paths:
        value = data
        try:
            for step in path:
                value = value[step] if type(value) in (dict, list) else _ABSENT
        except LookupError, TypeError:  # TypeError: a name in an array
            continue
        if value is not _ABSENT:
            return value
    return _ABSENT


def _distance(record: Schema, data: dict[str, Any], sent: int) -> tuple[int, ...]:
    """Returns how badly `sent` fields fit a record: wrong tags, missing fields, unknown fields and omitted ones."""
    properties = record["properties"]
    tags = [(data[name], each["enum"]) for name, each in properties.items() if "enum" in each and name in data]
    known = sum(name in data for name in properties)
    missing = sum(name not in data for name in record.get("required", ()))
    return sum(tag not in choices for tag, choices in tags), missing, sent - known, len(properties) - known


def _part(reader: Reader, data: Any, name: object) -> Any:
    try:
        return reader(data)
    except ValueMismatch as mismatch:
        raise mismatch.inside(name) from None


def _bounded(reader: Reader, schema: Schema) -> Reader:
    bounds = [(*_BOUNDS[keyword], bound) for keyword, bound in schema.items() if keyword in _BOUNDS]

    def read(data: Any) -> Any:
        value = reader(data)
        for holds, reason, bound in bounds:
            if not holds(value, bound):
                raise ValueMismatch(reason.format(bound))
        return value

    return read if bounds else reader


def _choice(choices: list[Any]) -> Reader:
    # True equals 1 in Python, but not in JSON.
    stored = {(type(choice) is bool, choice): choice for choice in choices}

    def read(data: Any) -> Any:
        if type(data) in (dict, list) or (type(data) is bool, data) not in stored:
            raise ValueMismatch(f"must be one of {', '.join(json.dumps(each, ensure_ascii=False) for each in choices)}")
        return stored[type(data) is bool, data]

    return read


def _formatted(format: str) -> Reader:
    matches, stored, expected = _FORMATS[format]

    def read(data: Any) -> Any:
        if type(data) is not str or not matches(data):
            raise ValueMismatch(f"must be {expected}")
        try:
            return stored(data)
        except ValueError, ArithmeticError:  # e.g. the 30th of February
            raise ValueMismatch(f"must be {expected}, but is out of range") from None

    return read


def _text(data: Any) -> str:
    if type(data) is not str:
        raise ValueMismatch("must be text")
    try:
        data.encode()
    except UnicodeEncodeError:
        raise ValueMismatch("contains half a character (a lone surrogate)") from None
    return data


def _integer(data: Any) -> int:
    if isinstance(data, WrittenFloat) and data.exact == int(data.exact):
        return int(data.exact)
    if type(data) is not int:
        raise ValueMismatch("must be a whole number")
    return data


def _number(data: Any) -> float:
    if type(data) is not int and not isinstance(data, float):
        raise ValueMismatch("must be a number")
    try:
        return float(data)
    except OverflowError:
        raise ValueMismatch("is too large") from None


def _boolean(data: Any) -> bool:
    if type(data) is not bool:
        raise ValueMismatch("must be true or false")
    return data


def _null(data: Any) -> None:
    if data is not None:
        raise ValueMismatch("must be null")


_SCALARS: dict[str, Reader] = {
    "string": _text,
    "integer": _integer,
    "number": _number,
    "boolean": _boolean,
    "null": _null,
}
