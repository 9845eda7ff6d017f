"""Recognises an idempotency key that is used again with other values.

Answering such a request as a repetition would make its sender believe that the new values were accepted. But the server
converts and masks values before it stores them, so these functions only report differences that are certain.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any

from littlehorse.client.catalog.readers import _comparing_reader_of
from littlehorse.client.catalog.schemas import jsonable
from littlehorse.client.values import read
from littlehorse.model import VariableValue
from littlehorse.values.converter import ValueMismatch
from littlehorse.values.converter.json_schema import WRAPPED, Schema
from littlehorse.values.readers.schema_values import unwrapped

_MASK = VariableValue(str="*****")


def differs(sent: VariableValue, stored: VariableValue) -> bool:
    """Returns whether the server certainly did not derive `stored` from `sent`.

    The server masks values, also within structs, and replaces null by defaults, so a mask or a null proves nothing.
    """
    case = sent.WhichOneof("value")
    if case is None or stored == _MASK:
        return False
    if case != stored.WhichOneof("value"):
        return bool(_content(sent) != _content(stored))
    if case == "utc_timestamp":  # earlier releases have stored no offset
        return sent.utc_timestamp != stored.utc_timestamp
    if case == "struct":
        fields = stored.struct.struct.fields
        given = sent.struct.struct.fields.items()
        return any(name not in fields or differs(field.value, fields[name].value) for name, field in given)
    if case == "array":
        pairs = zip(sent.array.items, stored.array.items, strict=False)
        return len(sent.array.items) != len(stored.array.items) or any(differs(*pair) for pair in pairs)
    if case == "map":
        ours, theirs = _entries(sent), _entries(stored)
        return ours.keys() != theirs.keys() or any(differs(item, theirs[key]) for key, item in ours.items())
    return bool(_content(sent) != _content(stored))


def differs_by_schema(sent: VariableValue, stored: VariableValue, schema: Schema) -> bool:
    """Like `differs`, for a value whose names, notation and defaults the server has normalised by a schema."""
    normalise = _comparing_reader_of(schema)
    contents = [unwrapped(_content(each)) if schema.get(WRAPPED) else _content(each) for each in (sent, stored)]
    try:
        ours, theirs = map(normalise, contents)
    except ValueMismatch:  # only the server can read it; it never converts between objects, lists and scalars
        kinds = {type(each) if isinstance(each, dict | list) else None for each in contents if each is not None}
        return stored != _MASK and len(kinds) > 1
    is_time = stored.HasField("utc_timestamp")
    return stored != _MASK and (
        datetime.fromisoformat(ours) != datetime.fromisoformat(theirs) if is_time else ours != theirs
    )


def _entries(value: VariableValue) -> dict[object, VariableValue]:
    return {_content(each.key): each.value for each in value.map.entries}


def _content(value: VariableValue) -> Any:
    """Returns the JSON of a value. Every time gets a zone, because the reader of a schema refuses others."""
    return jsonable(read(value))
