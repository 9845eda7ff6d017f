"""Compares the schema by which a value is written with the schema by which it is read (decision 060).

The writer and the reader may have different releases of a class, such as an open run and a new worker. If the writer
has `Order(id, note)`, and the reader has `Order(id, coupon=None)`, then `note` is DROPPED and `coupon` is DEFAULTED.
This module only lists such differences. Its callers decide which of them are acceptable.

If there is no difference of the kinds REFUSED and UNTYPED, the reader accepts every value of the writer. A record is
assumed to be as the converter writes it: it has no other fields than its `properties`, and it has all of them unless it
is marked as partial. A keyword or a format that this module does not know must be the same on both sides.

`Comparison.of` splits both schemas into *alternatives*, such as the members of a union or the values of an enum. For
each alternative of the writer, `counterpart` chooses the reader's alternative that fits best, and `_of_members`
compares their bounds and then, through `of` again, their items or fields. Last, `of` looks for values that the reader
would accept but misread: a record that it takes for another class, or an enum value that means another member.

In the code, `ours` usually belongs to the writer, and `theirs` to the reader. A `member` is an alternative, except in
`_member_names` and `_misread_members`, which deal with the members of enums.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Collection, Iterator, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum, auto
from typing import Any, NamedTuple

from littlehorse._values.converter.json_schema import (
    ALIASES,
    AS_SENT,
    BASE64,
    BOUNDS,
    FIELDS,
    FORMAT_BOUNDS,
    LAX,
    MEMBERS,
    MULTILINE,
    OWN_DEFAULTS,
    PARTIAL,
    STRIPPED,
    UNCHECKED,
    WRAPPED,
    Schema,
)
from littlehorse._values.converter.json_values import duration_of
from littlehorse._values.schemas import resolved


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
    is_misread: bool = False
    """Whether it is REFUSED because a value would pass the reader's schema, and mean something else there."""
    new_choice: str | int | None = None
    """The writer's additional value of an enum or a Literal, if that value is the only reason for REFUSED."""

    def sentence(self, whole: str, writer: str, reader: str) -> str:
        """Describes the difference, with names for the whole value (which may be empty) and for the two sides."""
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
_READABLE = (None, "date", "date-time", "decimal", "integer-text", "run-id", "time-of-day", "uuid")
"""The formats that mean the same as a plain text."""
_KNOWN = frozenset((
    "$defs", "additionalProperties", "const", "default", "description", "enum", "exclusiveMaximum", "exclusiveMinimum",
    "format", "items", "maximum", "minimum", "multipleOf", "pattern", "prefixItems", "properties", "propertyNames",
    "readOnly", "required", "title", "type", "uniqueItems", *_LOWER, *_UPPER, ALIASES, AS_SENT, BOUNDS, FIELDS,
    FORMAT_BOUNDS, LAX, MEMBERS, MULTILINE, OWN_DEFAULTS, PARTIAL, STRIPPED, UNCHECKED, WRAPPED, *BASE64,
))  # fmt: skip
"""The keywords of an alternative that are compared, or that do not change its values."""


def differences(writer: Schema, reader: Schema) -> list[Difference]:
    """Returns what keeps values from passing unchanged between two schemas, each of which has its own `$defs`."""
    return Comparison(writer, reader).of(writer, reader)


def _field_names(record: Schema) -> dict[str, set[str]]:
    """Returns the fields of a record, each with all its names."""
    fields = record.get("properties", {}).items()
    return {name: {name, *(path[0] for path in it.get(ALIASES, ()) if len(path) == 1)} for name, it in fields}


def reused_names(first: Mapping[str, Collection[str]], second: Mapping[str, Collection[str]]) -> dict[str, str]:
    """Returns the names that are a field on both sides, but also the former name of another field (04/E-1408).

    Such a name may mean different things to the two sides. The arguments map each side's fields to all their names, and
    the result maps each reused name to the field that used to have it.
    """
    return {
        alias: name
        for ours, theirs in ((first, second), (second, first))
        for name, names in ours.items()
        for alias in sorted(ours.keys() & theirs.keys() & set(names) - {name})
        # The other side lacks the new field, or else only this side has the two names as aliases of each other.
        if name not in theirs or (name in ours[alias] and alias not in theirs[name])
    }


def paired_fields(writer: Schema, reader: Schema) -> dict[str, str]:
    """Maps the writer's name of each field that both records have to the reader's name, matching aliases too."""
    ours, theirs = _field_names(writer), _field_names(reader)
    pairs = {name: name for name in ours if name in theirs}
    for name in (each for each in ours if each not in theirs):
        free = (it for it in theirs if it not in pairs.values() and theirs[it] & ours[name])
        if (other := next(free, None)) is not None:
            pairs[name] = other
    return pairs


def members_of(schema: Schema, root: Schema) -> Iterator[Schema]:
    """Yields the alternatives of a schema. Each has a `type` or a `const`, unless it allows any value."""
    schema = resolved(schema, root)
    if "$ref" in schema:  # a root model of a record
        yield from members_of(schema, root)
    elif "anyOf" in schema:
        yield from (member for each in schema["anyOf"] for member in members_of(each, root))
    elif values := schema.get("enum") or _CONSTANTS.get(schema.get("type", "")):
        yield from ({"const": each} for each in values)
    else:
        yield schema


def _are_same_model_bytes(first: Schema, second: Schema) -> bool:
    """Returns whether one schema is a model's `bytes` as text, and the other is the same field from 0.3.0."""
    are_unchecked = all(each.get(UNCHECKED) for each in (first, second))
    return are_unchecked and {first.get("format"), second.get("format")} == {None, "byte"}


def _member_names(schema: Schema, root: Schema) -> dict[object, set[str]]:
    """Returns the names that the enums among the alternatives of a schema have for each value, in capitals."""
    schema, found = resolved(schema, root), dict[Any, set[str]]()
    for each in schema.get("anyOf", ()):
        for value, names in _member_names(each, root).items():
            found.setdefault(value, set()).update(names)
    evident = {each: each for each in schema.get("enum", ()) if isinstance(each, str)}
    for name, value in schema.get(MEMBERS, evident).items():
        found.setdefault(value, set()).add(name.upper())
    return found


def _misread_members(ours: dict[object, set[str]], theirs: dict[object, set[str]]) -> Iterator[Difference]:
    """Yields a difference for each enum value that means another member to the reader (04/E-1360).

    A member with a text value may be renamed. A member with a number may not, because that cannot be distinguished from
    a removal: `auto()` gives the number of a removed member to the next member.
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


def _misread(text: str, *path: str) -> Difference:
    return Difference(Kind.REFUSED, path, text, is_misread=True)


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
            # The writer needs a narrower bound, or an equal bound that is exclusive if the reader's bound is.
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
    if theirs.get(STRIPPED) and not ours.get(STRIPPED):  # a text may meet these bounds only with its spaces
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
        """Returns the differences between a part of the writer's schema and a part of the reader's schema."""
        accepted = list(members_of(reader, self.reader))
        if any(_is_any(each) and each.keys() <= _KNOWN for each in accepted):
            return []
        members = list(members_of(writer, self.writer))
        if writer.get(WRAPPED) != reader.get(WRAPPED) and not any(map(_is_any, members)):
            return [Difference(Kind.REFUSED, (), "is a union on one side only, which has another form")]
        found = list(dict.fromkeys(it for each in members for it in self._of_alternative(each, members, accepted)))
        if resolved(reader, self.reader).get(UNCHECKED):  # its code may convert what its type does not allow
            found = [
                it._replace(kind=Kind.UNTYPED) if it.kind is Kind.REFUSED and not it.is_misread else it for it in found
            ]
        found += () if reader.get(AS_SENT) else self._mistaken_records(members, accepted)
        return [*found, *_misread_members(_member_names(writer, self.writer), _member_names(reader, self.reader))]

    def _of_alternative(self, member: Schema, members: list[Schema], accepted: list[Schema]) -> list[Difference]:
        """Returns the differences for `member`, which is one of the writer's alternatives `members`.

        `accepted` has the reader's alternatives. If the writer has only added a choice, the difference names it.
        """
        found = self.counterpart(member, accepted)[1]
        choice = member.get("const")
        known = [other for other in accepted if type(other.get("const")) is type(choice)]
        if type(choice) in (str, int) and known and all(other in members for other in known):
            return [difference._replace(new_choice=choice) for difference in found]
        return found

    def _mistaken_records(self, members: list[Schema], accepted: list[Schema]) -> Iterator[Difference]:
        """Yields a difference for each record in a union that the reader may take for another class (04/E-1407).

        A reader chooses the member of a union by the fields in the data. The right choice is the record with the same
        class name, or else a record with a new name and the same fields. Any other record that fits at least as well
        may be chosen by mistake.
        """
        ours, theirs = ([it for it in each if "properties" in it] for each in (members, accepted))
        titles, unclaimed = {it.get("title") for it in ours}, list(theirs)
        for member in ours if len(ours) > 1 or len(theirs) > 1 else ():
            # `takers` are the reader's records that could accept the member, and `own` is the right choice among them.
            # The distance (0, 0) means that two records have the same fields.
            takers = [(distance, it) for it in theirs if (distance := self._distance(member, it))]
            own = [each for each in takers if each[1].get("title") == member.get("title")]
            if all(it.get("title") != member.get("title") for it in theirs):
                own = [(far, it) for far, it in takers if far == (0, 0) and it in unclaimed]
                own = [each for each in own if each[1].get("title") not in titles][:1]
                unclaimed = [it for it in unclaimed if ((0, 0), it) not in own]
            best = min((distance for distance, _ in own), default=(math.inf, 0))
            for distance, other in (each for each in takers if each not in own):
                # Only models have the keyword LAX. Pydantic ranks them by the fields that they know, and ignores
                # missing fields.
                is_close = distance <= best or (LAX in other and distance[0] == best[0])
                if is_close and not (best == (0, 0) and other.get("title") in titles):
                    yield _misread(
                        f"may be {member.get('title')} in <writer>, which <reader> would take for {other.get('title')}"
                    )

    def _distance(self, writer: Schema, reader: Schema) -> tuple[int, int] | None:
        """Returns the numbers of unknown and of missing fields, by which a union chooses among its records.

        Returns None if the reader's record would never be chosen for the writer's data.
        """
        pairs, ours, theirs = paired_fields(writer, reader), writer["properties"], reader["properties"]
        for name, other in pairs.items():
            tags = resolved(ours[name], self.writer).get("enum"), resolved(theirs[other], self.reader).get("enum")
            if tags[0] and tags[1] and set(tags[0]).isdisjoint(tags[1]):
                return None
        unknown, has_required = len(ours) - len(pairs), set(reader.get("required", ())) <= set(pairs.values())
        is_closed = unknown and reader.get("additionalProperties") is False
        return (unknown, len(theirs) - len(pairs)) if has_required and not is_closed else None

    def counterpart(self, member: Schema, accepted: list[Schema]) -> tuple[Schema, list[Difference]]:
        """Returns the reader's alternative that best fits one alternative of the writer, and their differences."""
        if _is_any(member):
            return {}, [_unaccepted("any value", Kind.UNTYPED)]
        for other in accepted:
            # JSON texts are compared because `True == 1` in Python. The default `[]` equals no constant.
            if "const" in member and json.dumps(other.get("const", [])) == json.dumps(member["const"]):
                return other, []
        ours = _as_range(member)
        types = ["integer", "number"] if ours.get("type") == "integer" else [ours.get("type", "")]
        similar = [it for it in accepted if it.get("type") in types]
        for other in similar:
            if _are_same_model_bytes(ours, other):
                return other, []
        # A text in a format such as base64 would pass as a plain text, so the reader must have the same format.
        is_encoded = similar and types == ["string"] and ours.get("format") not in _READABLE
        if is_encoded and not (similar := [it for it in similar if it.get("format") == ours["format"]]):
            return {}, [_misread(f"is {_described(member)} in <writer>, which <reader> would not decode")]
        similar = [it for it in similar if it.get("format") in (None, "int64", ours.get("format"))]
        similar = [it for it in similar if "title" in it and it["title"] == ours.get("title")] or similar
        compared = ((each, self._of_members(ours, each)) for each in similar)
        unmatched: tuple[Schema, list[Difference]] = {}, [_unaccepted(_described(member))]
        return min(compared, key=lambda each: (_refuses(each[1]), len(each[1])), default=unmatched)

    def _of_members(self, writer: Schema, reader: Schema) -> list[Difference]:
        """Returns the differences between two alternatives of compatible types.

        A recursive class is assumed to fit while it is being compared. If it turns out to be refused, the cached
        results that may rest on this assumption are dropped.
        """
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
        found = [Difference(Kind.REFUSED, (), text.format(keyword)) for keyword in _exceeded(writer, reader)]
        unknown = (it for it in sorted((writer.keys() | reader.keys()) - _KNOWN) if writer.get(it) != reader.get(it))
        return found + [
            Difference(Kind.REFUSED, (), f"has another {it} in <reader> than in <writer>") for it in unknown
        ]

    def _items(self, writer: Schema, reader: Schema) -> Iterator[Difference]:
        """Yields the differences between two arrays.

        A named tuple is stored by position. So for two named tuples, it first reports the fields that have moved, those
        that may have been renamed and moved, and the reader's added fields. Then it compares the items by position.
        """
        ours, theirs = writer.get(FIELDS, []), reader.get(FIELDS, [])
        for name in (each for each in ours if each in theirs and ours.index(each) != theirs.index(each)):
            yield _misread("has another position in <reader> than in <writer>", name)
        for at, name in (each for each in enumerate(ours) if each[1] not in theirs):
            for to, other in enumerate(theirs):
                if to != at and other not in ours and not _refuses(self.of(item_of(writer, at), item_of(reader, to))):
                    yield _misread(f"of <writer> may be {other} in <reader>, which has another position", name)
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
        for name, new in reused_names(_field_names(writer), _field_names(reader)).items():
            yield _misread(f"is a field in <writer> and <reader>, but also the former name of {new}", name)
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
