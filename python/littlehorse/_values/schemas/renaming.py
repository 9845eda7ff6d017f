"""Renames the fields of a value from the names of its writer to the names of its reader.

Suppose that a new release renames `zip` to `postcode`, and keeps `zip` as an alias. An open run still has the old
class, which knows nothing of `postcode`. So the worker renames that field to `zip` in the results for this run.
"""

from __future__ import annotations

from typing import Any

from littlehorse._text.json_numbers import read_stored_json, write_json
from littlehorse._values.converter.json_schema import ALIASES, WRAPPED, Schema
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.schemas.comparison import Comparison, item_of, members_of, paired_fields
from littlehorse.model.type_definition_pb2 import VariableValue


class Renaming(Comparison):
    """Renames the fields in values of the writer.

    With `keeps_aliases`, a field keeps the writer's name if the reader accepts that name as an alias.
    """

    def __init__(self, writer: Schema, reader: Schema, keeps_aliases: bool = False) -> None:
        super().__init__(writer, reader)
        self._keeps_aliases = keeps_aliases
        self.dropped: set[str] = set()
        """The fields seen so far that the reader does not know, and whose values differed from their defaults."""

    def apply(self, value: VariableValue, writer: Schema, reader: Schema) -> None:
        """Renames the fields of a VariableValue in place. `writer` and `reader` are the two schemas of that value."""
        case = value.WhichOneof("value")
        if case in ("json_obj", "json_arr"):
            data = read_stored_json(getattr(value, case))
            if writer.get(WRAPPED) and isinstance(data, dict) and [*data] == [WRAPPER]:  # else the server adds it
                data[WRAPPER] = self.renamed(data[WRAPPER], writer, reader)
            else:
                data = self.renamed(data, writer, reader)
            setattr(value, case, write_json(data))
        elif case == "array":
            ours, theirs = self._members([], writer, reader)
            for position, item in enumerate(value.array.items):
                self.apply(item, item_of(ours, position), item_of(theirs, position))
        elif case == "map":
            ours, theirs = (it.get("additionalProperties", {}) for it in self._members({}, writer, reader))
            for entry in value.map.entries:
                self.apply(entry.value, ours, theirs)

    def renamed(self, data: object, writer: Schema, reader: Schema) -> Any:
        """Returns JSON data with the names of the reader."""
        if not (writer and reader and isinstance(data, (list, dict))):
            return data
        ours, theirs = self._members(data, writer, reader)
        if isinstance(data, list):
            return [self.renamed(it, item_of(ours, at), item_of(theirs, at)) for at, it in enumerate(data)]
        pairs = paired_fields(ours, theirs)
        unknown = (ours.get("properties", {}).keys() & data.keys()) - pairs.keys() if "properties" in theirs else ()
        # `...` equals no JSON value, so a field without a default always counts as dropped.
        self.dropped.update(name for name in unknown if data[name] != _field(ours, name).get("default", ...))
        renamed = {}
        for name in map(str, data):
            field = _field(theirs, new := pairs.get(name, name))
            is_kept = self._keeps_aliases and [name] in field.get(ALIASES, ())
            renamed[name if is_kept else new] = self.renamed(data[name], _field(ours, name), field)
        return renamed

    def _members(self, data: object, writer: Schema, reader: Schema) -> tuple[Schema, Schema]:
        """Returns the alternative by which a list or an object was written, and the one by which it is read."""
        kind = "array" if isinstance(data, list) else "object"
        members = [each for each in members_of(writer, self.writer) if each.get("type") == kind]
        ours: Schema = min(members, key=lambda each: _distance(data, each), default={})
        return ours, self.counterpart(ours, list(members_of(reader, self.reader)))[0]


def _field(schema: Schema, name: str) -> Schema:
    found: Schema = schema.get("properties", {}).get(name) or schema.get("additionalProperties") or {}
    return found


def _distance(data: object, member: Schema) -> tuple[int, int]:
    """Returns the numbers of the tags and of the field names in which data differs from an alternative."""
    if not isinstance(data, dict) or "properties" not in member:
        # A dict ranks behind a record with exactly these fields (0), but before a record with other fields (2 or more).
        return 0, 1
    fields = member["properties"]
    tags = sum(data[name] not in it["enum"] for name, it in fields.items() if "enum" in it and name in data)
    return tags, 2 * len(fields.keys() ^ data.keys())
