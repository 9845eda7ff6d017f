"""Writes the type notes for the times in JSON that becomes a TIMESTAMP, or a container with TIMESTAMPs (03/E-5301).

A TIMESTAMP is only an instant. The notes tell a Python receiver which offset the time had, or that it had no zone.
They have the form in which the server describes offsets (03/E-5300).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from littlehorse._text.definition_names import folded_name
from littlehorse._values.converter.json_schema import FORMAT_BOUNDS, Schema
from littlehorse._values.notes.format import Kind, Note, compact, encode_notes, with_notes
from littlehorse._values.passing.sending import has_timestamps
from littlehorse._values.readers.composites import StructDefs
from littlehorse._values.readers.schema_values import members_of, parts_at
from littlehorse._values.readers.timestamps import WrittenTime
from littlehorse._values.readers.variables import read_value, value_text
from littlehorse.client.catalog.readers import reader_of
from littlehorse.client.catalog.schemas import struct_ids
from littlehorse.model import InlineMapDef, StructDefId, TypeDefinition, VariableType, VariableValue

TimeParser = Callable[[str, bool], WrittenTime]
"""Takes the text of a time, and whether its receiver requires a zone. Raises ValueError."""

NotedPart = tuple[object, Note]
"""A part of the JSON in which all times have a zone, and its note."""


def may_have_times(declared: TypeDefinition) -> bool:
    """Returns whether a type contains a TIMESTAMP or a Struct."""
    return has_timestamps(declared) or bool(struct_ids(declared))


def with_time_note(value: VariableValue, note: Note) -> VariableValue:
    """Adds a note to a value. It is optional, so that a receiver that cannot apply it still gets the instants."""
    return with_notes(value, encode_notes(Kind.OPTIONAL, note)) if note else value


class TimeDescriber:
    """Follows JSON along its declared type. It skips invalid parts, which the conversion or the server reports.

    `root` is the schema of the whole value.
    """

    def __init__(self, parse: TimeParser, root: Schema, struct_defs: StructDefs | None) -> None:
        self._parse = parse
        self._root = root
        self._struct_defs = struct_defs
        self.has_naive_times = False

    def describe(self, content: object, declared: TypeDefinition, schema: Schema) -> NotedPart:
        """Returns a part with its note."""
        schema = self._without_null(schema)
        match declared.WhichOneof("defined_type"), content:
            case "inline_array_def", list(items):
                return self._array(items, declared.inline_array_def.array_type, schema)
            case "inline_map_def", dict(entries):
                return self._map(entries, declared.inline_map_def, schema)
            case "struct_def_id", dict(fields):
                return self._struct(fields, declared.struct_def_id, schema)
        time = self._time(content, declared, schema)
        return (content, None) if time is None else (time.instant.isoformat(), _note_of(time))

    def _without_null(self, schema: Schema) -> Schema:
        return next((member for member in members_of(schema, self._root) if member.get("type") != "null"), {})

    def _time(self, content: object, declared: TypeDefinition, schema: Schema) -> WrittenTime | None:
        if declared.primitive_type != VariableType.TIMESTAMP:
            return None
        try:
            time = self._parse(str(content), bool(schema.get(FORMAT_BOUNDS, {}).get("hasZone")))
        except ValueError:
            return None
        self.has_naive_times |= time.is_naive
        return time

    def _array(self, items: list[object], declared: TypeDefinition, schema: Schema) -> NotedPart:
        parts = [self.describe(item, declared, schema.get("items", {})) for item in items]
        contents = [content for content, _ in parts]
        if schema.get("uniqueItems") and declared.primitive_type == VariableType.TIMESTAMP:
            parts = _first_of_each_instant(parts)
        notes = [note for _, note in parts]
        distinct = {compact(note): note for note in notes}
        positions = {text: position for position, text in enumerate(distinct)}
        whole = {"each": list(distinct.values()), "at": [positions[compact(note)] for note in notes]}
        return contents, whole if any(notes) else None

    def _map(self, entries: dict[str, object], declared: InlineMapDef, schema: Schema) -> NotedPart:
        key_schema = self._without_null(schema.get("propertyNames", {}))
        contents: dict[str, object] = {}
        keys: dict[str, list[str]] = {}
        parts: dict[str, Note] = {}
        for key, item in entries.items():
            content, note = self.describe(item, declared.value_type, schema.get("additionalProperties", {}))
            if time := self._time(key, declared.key_type, key_schema):
                stored_key = time.instant.astimezone(UTC).isoformat()
                if _note_of(time):
                    keys[stored_key] = [time.as_written.isoformat(), "datetime"]
            else:
                stored_key = _stored_key(key, declared.key_type, key_schema)
            contents[stored_key if time and time.is_naive else key] = content
            if note:
                parts[stored_key] = note
        if len(contents) < len(entries):  # two keys are the same instant
            return entries, None
        return contents, {"keys": keys, "parts": parts} if keys or parts else None

    def _struct(self, fields: dict[str, object], id: StructDefId, schema: Schema) -> NotedPart:
        """Describes a Struct. Each note is also stored under the snake-case name, which an attribute may have."""
        contents = dict(fields)
        times: dict[str, Note] = {}
        given_names = {folded_name(name): name for name in fields}
        for name, declared in self._field_types(id).items():
            given = name if name in fields else given_names.get(folded_name(name))
            # A receiver applies no notes to the arrays and maps in a Struct.
            if given is None or declared.WhichOneof("defined_type") not in ("primitive_type", "struct_def_id"):
                continue
            contents[given], note = self.describe(fields[given], declared, next(iter(parts_at(schema, given)), {}))
            if note:
                times[name] = times[re.sub("[A-Z]", r"_\g<0>", name).lower()] = note
        return contents, {"times": times} if times else None

    def _field_types(self, id: StructDefId) -> dict[str, TypeDefinition]:
        if self._struct_defs is None:
            return {}
        try:
            fields = self._struct_defs(id).struct_def.fields
        except ValueError:  # the caller may not read the StructDef
            return {}
        return {name: field.field_type for name, field in sorted(fields.items())}


class _ZoneDetails(NamedTuple):
    """What the note of a datetime adds to its instant, in the order in which it is stored."""

    offset_seconds: int
    zone_seconds: int | None
    """The fixed offset of its zone; None for a time without a zone."""
    fold: int = 0


def _note_of(time: WrittenTime) -> Note:
    """Returns the note of a time; None for UTC, which needs none.

    `with` has the details, followed by the note of these details if they need one.
    """
    offset = time.instant.utcoffset()
    seconds = int(offset.total_seconds()) if offset else 0
    if time.is_naive:
        return {"type": "datetime", "with": [list(_ZoneDetails(seconds, zone_seconds=None))]}
    if not seconds:
        return None
    # This note turns the number of seconds back into a `timezone`.
    note_of_zone = {"parts": {str(_ZoneDetails._fields.index("zone_seconds")): "timezone"}}
    return {"type": "datetime", "with": [list(_ZoneDetails(seconds, zone_seconds=seconds)), note_of_zone]}


def _first_of_each_instant(times: list[NotedPart]) -> list[NotedPart]:
    """Returns the items that the server keeps of a set of times: the first one for each instant."""
    kept: dict[object, NotedPart] = {}
    for content, note in times:
        try:
            kept.setdefault(datetime.fromisoformat(str(content)), (content, note))
        except ValueError:  # such as null
            kept.setdefault(str(content), (content, note))
    return list(kept.values())


def _stored_key(key: str, declared: TypeDefinition, schema: Schema) -> str:
    """Returns a key as its receiver spells it, such as a UUID in lower case."""
    with suppress(ValueError):
        is_text = declared.primitive_type == VariableType.STR
        return str(reader_of(schema)(key)) if is_text else value_text(read_value(key, declared))
    return key
