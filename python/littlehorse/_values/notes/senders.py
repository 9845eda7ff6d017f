"""Tells the server who has written a value, in a line of its type notes (03/E-6301).

The server's `schema/sender.rs` applies the rules for each kind of sender, and removes the line. A server of an earlier
release keeps it, and every reader ignores it.
"""

from __future__ import annotations

import copy
import json
from enum import StrEnum

from littlehorse._values.notes.format import Kind, notes_of, with_notes
from littlehorse.model.type_definition_pb2 import VariableValue

_LINE_START = b'{"sender":'
_CONTAINERS = ("json_obj", "json_arr", "array", "map")


class SenderKind(StrEnum):
    """The kinds of senders, by what they write."""

    CHECKED = "checked"
    """A workflow that keeps the rules of 0.4.0. Its records are renamed, but not refused for a further field."""
    PYTHON = "python"
    """A Python program that has written its own records or dicts, without the receiver's annotation (03/E-6305)."""
    JSON = "json"
    """A person or a program that writes JSON. Its typos are refused, and its bytes are base64."""
    FOREIGN = "foreign"
    """A webhook, which may add any field. Its bytes are base64."""


def with_sender(message: VariableValue, kind: SenderKind, schema: str = "") -> VariableValue:
    """Names the sender in a value that may have records, and returns it. `schema` is the JSON Schema of its class."""
    if message.WhichOneof("value") not in _CONTAINERS:
        return message
    notes = notes_of(message)
    if notes:
        message.DiscardUnknownFields()
    line = f'{{"sender":"{kind}","schema":{schema}}}' if schema else f'{{"sender":"{kind}"}}'
    return with_notes(message, (notes + b"\n" if notes else Kind.UNSET_FIELDS.value) + line.encode())


def without_sender(message: VariableValue) -> VariableValue:
    """Returns a value as an earlier release has written it. The argument stays as it is."""
    notes = notes_of(message)
    if _LINE_START not in notes:
        return message
    plain = copy.deepcopy(message)
    plain.DiscardUnknownFields()
    rest = b"\n".join(line for line in notes[1:].split(b"\n") if not line.startswith(_LINE_START))
    return with_notes(plain, notes[:1] + rest) if rest else plain


def typed_by_person(message: VariableValue) -> VariableValue:
    """Names JSON as the sender of a value, whether or not a schema was at hand to read it."""
    return with_sender(without_sender(message), SenderKind.JSON)


def unknown_fields_of(content: VariableValue) -> list[str]:
    """Returns the fields of a stored event that its receiver ignores, as the server has listed them (03/E-6304)."""
    lines = (line for line in notes_of(content)[1:].split(b"\n") if line.startswith(_LINE_START))
    return [name for line in lines for name in json.loads(line).get("unknown", ())]
