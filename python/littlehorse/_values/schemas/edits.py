"""Tells a changed value from an edit of its class, for the values that signed forms show (06/E-6505).

A release may add a field with a default, rename a field with an alias, or reorder fields. A run that moves to it then
stores other JSON for the same value. So both values are read by the new schema before they are compared.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime, time

from littlehorse._values.converter.json_schema import ALIASES, WRAPPED, Schema
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.schemas.comparison import item_of, members_of
from littlehorse._values.schemas.fields import field_schemas, without_lists


def is_same_value(before: object, after: object, schemas: Sequence[Schema], path: Sequence[str] = ()) -> bool:
    """Returns whether the JSON data of a variable, or of its field at `path`, differs only by edits of its classes.

    `schemas` describe the variable in the versions to which the run has moved, in that order.
    """
    if path:  # the server reads a field that is a list, or is inside one, as its items
        before, after = list(_leaves(before)), list(_leaves(after))
    for root in schemas:
        path = renamed_path(path, [root])
        schema = {"type": "array", "items": {"anyOf": _members_at(path, root)}} if path else root
        if schema.get(WRAPPED):
            before, after = _unwrapped(before), _unwrapped(after)
        before, after = _read(before, schema, root), _read(after, schema, root)
    return _text(before) == _text(after)


def renamed_path(path: Sequence[str], schemas: Sequence[Schema]) -> list[str]:
    """Returns the path of a field in the last of these versions of a variable."""
    keys = list(path)
    for root in schemas:
        for depth, key in enumerate(keys):
            names = (_field_name(key, record) for record in _members_at(keys[:depth], root))
            keys[depth] = next(filter(None, names), key)
    return keys


def field_at(data: object, path: Sequence[str]) -> object:
    """Returns a field of JSON data, or None. A field inside a list gives a list."""
    if not path:
        return data
    if isinstance(data, list):
        return [field_at(item, path) for item in data]
    return field_at(data.get(path[0]), path[1:]) if isinstance(data, dict) else None


def _unwrapped(data: object) -> object:
    return data[WRAPPER] if isinstance(data, dict) and data.keys() == {WRAPPER} else data


def _leaves(data: object) -> Iterator[object]:
    if isinstance(data, list):
        yield from (leaf for item in data for leaf in _leaves(item))
    else:
        yield data


def _members_at(path: Sequence[str], root: Schema) -> list[Schema]:
    members = list(without_lists(root, root))
    for key in path:
        members = field_schemas(members, key, root)
    return members


def _read(data: object, schema: Schema, root: Schema) -> object:
    """Returns data with the names and the defaults of a schema. A part that does not fit it stays as it is."""
    members = list(members_of(schema, root))
    if isinstance(data, str):
        return _plain_text(data, members)
    if isinstance(data, list):
        array = next((member for member in members if member.get("type") == "array"), {})
        items = [_read(item, item_of(array, position), root) for position, item in enumerate(data)]
        return sorted(items, key=_text) if array.get("uniqueItems") else items
    if not isinstance(data, dict):
        return data
    fitting = (member for member in members if member.get("type") == "object" and _fits(data, member))
    record: Schema = min(fitting, key=lambda member: len(member.get("properties", ())), default={})
    fields = record.get("properties", {})
    content = {name: field["default"] for name, field in fields.items() if "default" in field}
    content |= {_field_name(key, record) or key: item for key, item in data.items()}
    others = record.get("additionalProperties") or {}
    return {name: _read(item, fields.get(name, others), root) for name, item in content.items()}


def _fits(data: dict[str, object], member: Schema) -> bool:
    """Returns whether a dict or a record has a place of its own for each key, and allows the tags in the data."""
    if "properties" not in member:
        return True
    names = {key: _field_name(key, member) for key in data}
    known = [name for name in names.values() if name]
    has_places = len(set(known)) == len(known) and (len(known) == len(data) or "additionalProperties" in member)
    choices = {key: member["properties"][name].get("enum") for key, name in names.items() if name}
    return has_places and all(data[key] in allowed for key, allowed in choices.items() if allowed)


def _field_name(key: str, record: Schema) -> str:
    """Returns the field of a record that has this name or alias; nothing if there is none."""
    fields: dict[str, Schema] = record.get("properties", {})
    return key if key in fields else next((name for name, it in fields.items() if [key] in it.get(ALIASES, ())), "")


def _plain_text(text: str, members: list[Schema]) -> str:
    """Returns a time in one spelling, because Pydantic writes UTC as `Z`."""
    formats = {member.get("format") for member in members if member.get("type") == "string"}
    with suppress(ValueError):  # any other text, such as a mask, stays as it is
        if formats == {"date-time"}:
            return datetime.fromisoformat(text).isoformat()
        if formats == {"time-of-day"}:
            return time.fromisoformat(text).isoformat()
    return text


def _text(data: object) -> str:
    """Returns the same text for 1 and 1.0, and for any order of keys, but not for 1 and true."""
    return json.dumps(json.loads(json.dumps(data), parse_float=_number), sort_keys=True)


def _number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() else number
