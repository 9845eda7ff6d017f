"""Compares the schema by which a value is written with the one by which it is read (decision 060).

If there is no difference of the kinds REFUSED and UNTYPED, the reader accepts every value of the writer. A record is
taken as the converter writes it: it has no other fields than its `properties`, and all of them unless it is partial.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterator
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum, auto
from typing import Any, NamedTuple

from littlehorse.values.converter.json_schema import (
    ALIASES,
    BOUNDS,
    FIELDS,
    FORMAT_BOUNDS,
    MEMBERS,
    PARTIAL,
    STRIPPED,
    UNCHECKED,
    WRAPPED,
    Schema,
)
from littlehorse.values.converter.json_values import duration_of
from littlehorse.values.schemas import resolved


class Kind(Enum):
    """What happens to a part of a value."""

    REFUSED = auto()
    UNTYPED = auto()
    """The schemas do not tell whether the reader accepts it."""
    DROPPED = auto()
    """The reader does not know the field."""
    DEFAULTED = auto()
    """The writer does not know the field, so the reader takes its default."""
    RENAMED = auto()
    """One side knows the other's name of the field as an alias."""


class Difference(NamedTuple):
    """A difference at a `path` of field names, in which `*` stands for any item."""

    kind: Kind
    path: tuple[str, ...]
    text: str

    def sentence(self, whole: str, writer: str, reader: str) -> str:
        """Describes it with names for the whole value, which may be empty, and for the two sides."""
        text = self.text.replace("<writer>", writer).replace("<reader>", reader)
        return f"{'.'.join(filter(None, (whole, *self.path))) or 'the value'} {text}"


_LOWER, _UPPER = ("minLength", "minItems", "minProperties"), ("maxLength", "maxItems", "maxProperties")
_CONSTANTS: dict[str, list[Any]] = {"boolean": [True, False], "null": [None]}
_MOMENTS: dict[str, Callable[[str], Any]] = {
    "date": date.fromisoformat,
    "date-time": datetime.fromisoformat,
    "day-duration": duration_of,
    "time-of-day": time.fromisoformat,
}
_NAMES = {"integer": "an integer", "number": "a number", "string": "a text", "array": "a list", "object": "an object"}


def differences(writer: Schema, reader: Schema) -> list[Difference]:
    """Returns what keeps values from passing unchanged between two schemas, each of which has its own `$defs`."""
    return Comparison(writer, reader).of(writer, reader)


def paired_fields(writer: Schema, reader: Schema) -> dict[str, str]:
    """Returns the reader's names of the fields that two records have in common, by the writer's names."""
    ours, theirs = writer.get("properties", {}), reader.get("properties", {})

    def names(name: str, schema: Schema) -> set[str]:
        return {name, *(path[0] for path in schema.get(ALIASES, ()) if len(path) == 1)}

    pairs = {name: name for name in ours if name in theirs}
    for name in (each for each in ours if each not in theirs):
        free = (it for it in theirs if it not in pairs.values() and names(it, theirs[it]) & names(name, ours[name]))
        if (other := next(free, None)) is not None:
            pairs[name] = other
    return pairs


def members_of(schema: Schema, root: Schema) -> Iterator[Schema]:
    """Yields the alternatives of a schema. Each has a `type` or a `const`, unless it allows any value."""
    schema = resolved(schema, root)
    if "anyOf" in schema:
        yield from (member for each in schema["anyOf"] for member in members_of(each, root))
    elif values := schema.get("enum") or _CONSTANTS.get(schema.get("type", "")):
        yield from ({"const": each} for each in values)
    else:
        yield schema


def _member_names(schema: Schema, root: Schema) -> dict[Any, set[str]]:
    """Returns the names that the enums among the alternatives of a schema have for each value, in capitals."""
    schema, found = resolved(schema, root), dict[Any, set[str]]()
    for each in schema.get("anyOf", ()):
        for value, names in _member_names(each, root).items():
            found.setdefault(value, set()).update(names)
    evident = {each: each for each in schema.get("enum", ()) if isinstance(each, str)}
    for name, value in schema.get(MEMBERS, evident).items():
        found.setdefault(value, set()).add(name.upper())
    return found


def _misread_members(ours: dict[Any, set[str]], theirs: dict[Any, set[str]]) -> Iterator[Difference]:
    """Yields the values that mean another member to the reader (04/E-1360).

    A text may get a new name. A number may not, because `auto()` gives that of a removed member to the next one.
    """
    written, read = set().union(*ours.values()), set().union(*theirs.values())
    for value, names in ours.items():
        others = theirs.get(value, set())
        if names.isdisjoint(others) and (names & read or others & written or (others and isinstance(value, int))):
            text = f"has {json.dumps(value)} for {min(names)} in <writer>, but "
            yield Difference(
                Kind.REFUSED, (), text + (f"for {min(others)} in <reader>" if others else "not in <reader>")
            )


def _is_any(member: Schema) -> bool:
    return "type" not in member and "const" not in member


def _refuses(found: list[Difference]) -> bool:
    return any(each.kind is Kind.REFUSED for each in found)


def _inside(name: str, found: list[Difference]) -> Iterator[Difference]:
    return (each._replace(path=(name, *each.path)) for each in found)


def _described(member: Schema) -> str:
    if "const" in member:
        return json.dumps(member["const"])
    is_text = member["type"] == "string" and "format" in member
    return f"a text in the format {member['format']}" if is_text else _NAMES[member["type"]]


def _unaccepted(what: str, kind: Kind = Kind.REFUSED) -> Difference:
    return Difference(kind, (), f"may be {what} in <writer>, which <reader> does not accept")


def _defaulted(name: str) -> Difference:
    return Difference(Kind.DEFAULTED, (name,), "is not sent by <writer>, so <reader> would take its default")


def _as_range(member: Schema) -> Schema:
    """Returns the narrowest schema with a `type` that allows a constant."""
    value = member.get("const")
    if type(value) in (int, float):
        return {"type": "integer" if type(value) is int else "number", "minimum": value, "maximum": value}
    return {"type": "string", "minLength": len(value), "maxLength": len(value)} if type(value) is str else member


def _limit(bounds: Schema, keyword: str, sign: int) -> tuple[Decimal, bool]:
    """Returns the minimum, or the negated maximum, and whether it is exclusive. A greater result is narrower."""
    keywords = {False: keyword, True: f"exclusive{keyword.capitalize()}"}
    found = ((sign * Decimal(str(bounds[it])), is_exclusive) for is_exclusive, it in keywords.items() if it in bounds)
    return max(found, default=(Decimal("-Infinity"), False))


def _exceeded_in_format(ours: Schema, theirs: Schema, format: str) -> Iterator[str]:
    """Yields the bounds of a time, a duration or a UUID that the writer may break (04/E-1392)."""
    for keyword, bound in theirs.items():
        side = keyword.lower().removeprefix("exclusive")
        if side not in ("minimum", "maximum"):
            is_kept = ours.get(keyword) == bound
        else:
            limit = _MOMENTS[format](bound)
            own = ((name, _MOMENTS[format](it)) for name, it in ours.items() if name.lower().endswith(side))
            is_kept = any(
                (name != side or keyword == side) if it == limit else (it > limit) == (side == "minimum")
                for name, it in own
                if bool(getattr(it, "tzinfo", None)) == bool(getattr(limit, "tzinfo", None))
            )
        if not is_kept:
            yield {"hasZone": "rule for the time zone"}.get(keyword, side)


def _exceeded(writer: Schema, reader: Schema) -> Iterator[str]:
    """Yields the keywords by which the reader is narrower than a writer of the same type."""
    ours, theirs = (each | each.get(BOUNDS, {}) for each in (writer, reader))
    for keyword, sign in (("minimum", 1), ("maximum", -1)):
        if _limit(ours, keyword, sign) < _limit(theirs, keyword, sign):
            yield keyword
    yield from (it for it in _LOWER if ours.get(it, 0) < theirs.get(it, 0))
    uppers = (*_UPPER, "maxDigits", "decimalPlaces")
    yield from (it for it in uppers if ours.get(it, math.inf) > theirs.get(it, math.inf))
    yield from (it for it in ("pattern", "uniqueItems") if it in theirs and ours.get(it) != theirs[it])
    yield from _exceeded_in_format(ours.get(FORMAT_BOUNDS, {}), theirs.get(FORMAT_BOUNDS, {}), reader.get("format", ""))
    if theirs.get(STRIPPED) and not ours.get(STRIPPED):  # the writer's spaces may be what meets these
        yield from (it for it in ("minLength", "pattern") if theirs.get(it))
    if "multipleOf" in theirs:
        step = ours.get("multipleOf", 1 if writer["type"] == "integer" else None)
        if step is None or Decimal(str(step)) % Decimal(str(theirs["multipleOf"])):
            yield "multipleOf"


def item_of(schema: Schema, position: int) -> Schema:
    """Returns the schema of an item of a list."""
    listed: list[Schema] = schema.get("prefixItems", [])
    return listed[position] if position < len(listed) else schema.get("items", {})


class Comparison:
    """Compares parts of two schemas."""

    def __init__(self, writer: Schema, reader: Schema) -> None:
        self.writer, self.reader = writer, reader
        self._known: dict[tuple[str, str], list[Difference]] = {}

    def of(self, writer: Schema, reader: Schema) -> list[Difference]:
        """Returns the differences between two parts."""
        accepted = list(members_of(reader, self.reader))
        if any(map(_is_any, accepted)):
            return []
        members = list(members_of(writer, self.writer))
        if writer.get(WRAPPED) != reader.get(WRAPPED) and not any(map(_is_any, members)):
            return [Difference(Kind.REFUSED, (), "is a union on one side only, which has another form")]
        found = list(dict.fromkeys(it for each in members for it in self.counterpart(each, accepted)[1]))
        if resolved(reader, self.reader).get(UNCHECKED):  # its code may convert what its type does not allow
            found = [each._replace(kind=Kind.UNTYPED) if each.kind is Kind.REFUSED else each for each in found]
        return [*found, *_misread_members(_member_names(writer, self.writer), _member_names(reader, self.reader))]

    def counterpart(self, member: Schema, accepted: list[Schema]) -> tuple[Schema, list[Difference]]:
        """Returns the reader's alternative that is closest to one of the writer, with their differences."""
        if _is_any(member):
            return {}, [_unaccepted("any value", Kind.UNTYPED)]
        for other in accepted:
            if "const" in member and json.dumps(other.get("const", [])) == json.dumps(member["const"]):
                return other, []
        ours = _as_range(member)
        types = ["integer", "number"] if ours.get("type") == "integer" else [ours.get("type", "")]
        formats = (None, "int64", ours.get("format"))
        similar = [it for it in accepted if it.get("type") in types and it.get("format") in formats]
        compared = ((each, self._of_members(ours, each)) for each in similar)
        unmatched: tuple[Schema, list[Difference]] = {}, [_unaccepted(_described(member))]
        return min(compared, key=lambda each: (_refuses(each[1]), len(each[1])), default=unmatched)

    def _of_members(self, writer: Schema, reader: Schema) -> list[Difference]:
        if writer["type"] not in ("array", "object"):
            return self._bounds(writer, reader)
        key = json.dumps(writer), json.dumps(reader)
        if key not in self._known:
            earlier, self._known[key] = len(self._known), []  # a class that contains itself is assumed to fit there
            parts = self._items if writer["type"] == "array" else self._fields
            found = self._bounds(writer, reader) + list(parts(writer, reader))
            for assuming in list(self._known)[earlier:] if _refuses(found) else ():
                if not _refuses(self._known[assuming]):
                    del self._known[assuming]
            self._known[key] = found
        return self._known[key]

    def _bounds(self, writer: Schema, reader: Schema) -> list[Difference]:
        text = "has a narrower {} in <reader> than in <writer>"
        return [Difference(Kind.REFUSED, (), text.format(keyword)) for keyword in _exceeded(writer, reader)]

    def _items(self, writer: Schema, reader: Schema) -> Iterator[Difference]:
        ours, theirs = writer.get(FIELDS, []), reader.get(FIELDS, [])
        for name in (each for each in ours if each in theirs and ours.index(each) != theirs.index(each)):
            yield Difference(Kind.REFUSED, (name,), "has another position in <reader> than in <writer>")
        for name in theirs[max(len(ours), reader["minItems"]) :] if ours and theirs else ():
            yield _defaulted(name)
        listed = max(len(each.get("prefixItems", ())) for each in (writer, reader))
        for at in range(min(listed + 1, writer.get("maxItems", math.inf))):
            yield from _inside(str(at) if at < listed else "*", self.of(item_of(writer, at), item_of(reader, at)))

    def _fields(self, writer: Schema, reader: Schema) -> Iterator[Difference]:
        if "properties" not in reader:
            keys, items = reader.get("propertyNames", {}), reader.get("additionalProperties", {})
            if "properties" not in writer:
                yield from _inside("(key)", self.of(writer.get("propertyNames", {"type": "string"}), keys))
                yield from _inside("*", self.of(writer.get("additionalProperties", {}), items))
            for name, field in writer.get("properties", {}).items():
                yield from _inside(name, self.of({"enum": [name]}, keys) + self.of(field, items))
        elif "properties" not in writer:
            yield _unaccepted("an object with any fields", Kind.UNTYPED)
        else:
            yield from self._record(writer, reader)

    def _record(self, writer: Schema, reader: Schema) -> Iterator[Difference]:
        pairs, required = paired_fields(writer, reader), reader.get("required", ())
        for name, field in writer["properties"].items():
            if (other := pairs.get(name)) is None:
                kind = Kind.REFUSED if reader.get("additionalProperties") is False else Kind.DROPPED
                yield Difference(kind, (name,), "is sent by <writer>, but unknown to <reader>")
                continue
            if other != name:
                yield Difference(Kind.RENAMED, (name,), f"of <writer> is named {other} in <reader>")
            if other in required and writer.get(PARTIAL) and name not in writer["required"]:
                yield Difference(Kind.REFUSED, (name,), "is required by <reader>, but optional in <writer>")
            yield from _inside(name, self.of(field, reader["properties"][other]))
        for name in (each for each in reader["properties"] if each not in pairs.values()):
            if name in required:
                yield Difference(Kind.REFUSED, (name,), "is required by <reader>, but not sent by <writer>")
            else:
                yield _defaulted(name)
