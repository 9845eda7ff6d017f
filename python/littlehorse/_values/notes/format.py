"""Puts type notes into a `VariableValue`, and takes them out (03/E-2200).

The notes are one byte for their `Kind`, then one JSON note per line. The server may add a line for the fields whose
defaults it has filled in. A *note* is the name of a type, or an object with some of these keys:

| Key | Meaning |
|---|---|
| `type` | a name in the registry, in `CONTAINERS` or in `SCALARS` |
| `of`, `with`, `secret` | for a registered type: the note of its simpler value, and its embedded details |
| `class` | the name of a record's class or of an enum, and `member` that of the member |
| `constant` | the names of the variables that hold the record in its module (`constants.py`) |
| `raw` | the record's fields are taken from the JSON, because its class cannot or must not read that |
| `unvalidated` | the record was sent as a dict, so a field that its validators change keeps their result |
| `finished` | a second run of the record's `__post_init__` would change it (`passing/entrances.py`) |
| `unset`, `extra` | the fields of a model that were not set, and its extra fields |
| `own`, `attributes`, `private` | embedded values by name: fields that the JSON lacks, and what is no field |
| `public` | the fields in `own` that are not excluded, so that clients may read them |
| `parts` | the notes of fields, entries or items, by name, key or index |
| `each`, `at` | the distinct notes of all items, and for each item the index of its note, unless all have the first |
| `key`, `keys` | the note of all keys of a dict, or the embedded keys by their texts |
| `rows`, `row` | in a whole note, the embedded table of `rows.py`; in that of a record, its number there |
| `saved` | in the whole note of a task's result, the embedded receipt of `passing/saved_rows.py` |
| `original`, `state` | the class and the refused members for `stand_ins.py`, and the attributes of an own subclass |
| `as`, `factory` | the type and details of a subclass that is read as a `dict`; a `defaultdict` has lost its factory |
| `times` | the zones of the times in a Struct, by attribute |
| `masked` | in a line of its own, the paths of the fields that clients must not see (`secrets.py`) |
| `files` | marks a line whose `parts` name the texts that are base64 (`files.py`) |
| `sender` | in a line of its own, who has written the value (`senders.py`) |
| `as_sent` | in a line of its own, the classes whose validators must not run again (`converter/as_sent.py`) |
| `new_fields` | in a line of its own, if the reader lacks fields: the former kind (`unknown_fields.py`) |
| `given_key`, `join` | only for the id of a run that a workflow starts: its key, and whether any inputs will do |
| `hints` | around a note that was found without the annotation, which therefore takes precedence |

An *embedded* value is `[data]` or `[data, note]`.

The field that carries the notes is not in the contract, so Python's protobuf classes keep it as an unknown field.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from enum import Enum
from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse.model.type_definition_pb2 import VariableValue

Note = str | dict[str, Any] | None

FIELD = 1220
"""Number of the field that the server adds to a VariableValue (rust/lh_proto/build.rs)."""
TAG = b"\xa2\x4c"

CONTAINERS: dict[str, type] = {cls.__name__: cls for cls in (list, tuple, set, frozenset, dict)}

AS_WRITTEN = "json"
"""The type of a scalar that is what its JSON says, although its annotation reads that as something else."""
NUMBER_KEY = "number"
"""The type of a key whose text is the JSON of a number, a boolean or null."""
MASKED = "masked"
UNVALIDATED = "unvalidated"
AS_SENT = "as_sent"
_AS_SENT_START = b'{"as_sent":'
"""The server removes a line with exactly this start from what clients send, so no other spelling counts."""
NEW_FIELDS = "new_fields"
UNKNOWN_FIELDS = "__lh_unknown__"
"""The attribute in which a record keeps the fields that its class lacks."""
LONG_INT = "int"
NOT_FINITE = ("nan", "inf", "-inf")
SCALARS = (AS_WRITTEN, LONG_INT, *NOT_FINITE)


class Kind(Enum):
    """How much a value depends on its notes, from least to most. The server knows nothing else about the notes."""

    UNSET_FIELDS = b"u"
    """The notes only say which fields of models were not set."""
    OPTIONAL = b"o"
    """A worker of an earlier release, which ignores the notes, may get the value, as it always has."""
    REQUIRED = b"r"
    """The value would be wrong without its notes."""
    SECRET = b"s"
    """The notes contain a secret, or name masked fields."""


def encode_notes(kind: Kind, note: Note) -> bytes:
    """Returns the content of the field."""
    return kind.value + compact(note).encode()


def compact(note: object) -> str:
    """Returns the JSON text of a note, on one line."""
    return json.dumps(note, separators=(",", ":"), allow_nan=False)


def with_notes(message: VariableValue, notes: bytes) -> VariableValue:
    """Adds notes to a message that has none, and returns it."""
    if notes:
        # Protobuf encodes the length for the field `bytes`. That field's one-byte tag is then replaced by `TAG`.
        length_and_notes = VariableValue(bytes=notes).SerializeToString()[1:]
        message.MergeFromString(TAG + length_and_notes)
    return message


def notes_of(message: VariableValue) -> bytes:
    """Returns the notes of a message; nothing if it has none."""
    fields: Any = UnknownFieldSet(message)
    found = [field.data for field in fields if field.field_number == FIELD and type(field.data) is bytes]
    return found[-1] if found else b""


def as_sent_line(class_names: Iterable[str]) -> bytes:
    """Returns the line of notes that names the classes whose objects have already been validated."""
    return compact({AS_SENT: sorted(class_names)}).encode()


def with_line(message: VariableValue, line: bytes) -> VariableValue:
    """Appends a line that no worker depends on to the notes of a message, and returns the message."""
    notes = notes_of(message)
    message.DiscardUnknownFields()
    return with_notes(message, (notes + b"\n" if notes else Kind.UNSET_FIELDS.value) + line)


def classes_as_sent(notes: bytes) -> list[str]:
    """Reverses `as_sent_line`, given all notes of a value. Raises ValueError or RecursionError."""
    if _AS_SENT_START not in notes:
        return []
    lines = (line for line in notes[1:].split(b"\n") if line.startswith(_AS_SENT_START))
    return [name for line in lines for name in json.loads(line)[AS_SENT]]


def notes_of_member(notes: bytes, name: str) -> bytes:
    """Returns the notes of a member of an object; nothing if it has none, or they cannot be read."""
    lines = []
    try:
        for whole in decode_notes(notes):
            is_hint = isinstance(whole, dict) and "hints" in whole
            outer: Any = whole["hints"] if is_hint else whole  # type: ignore[index]
            if note := outer.get("parts", {}).get(name) or outer.get("each", [None])[0]:
                note = note | {"rows": outer["rows"]} if "rows" in outer else note
                note = note | {"files": True} if "files" in outer and isinstance(note, dict) else note
                lines.append(compact({"hints": note} if is_hint else note))
    except AttributeError, LookupError, TypeError, ValueError, RecursionError:
        return b""
    return notes[:1] + "\n".join(lines).encode() if lines else b""


def notes_around_member(notes: bytes, name: str) -> bytes:
    """Reverses `notes_of_member`."""
    lines = []
    for note in decode_notes(notes):
        is_hint = isinstance(note, dict) and "hints" in note
        inner: Any = note["hints"] if is_hint else note  # type: ignore[index]
        outer = {"parts": {name: inner}}
        if isinstance(inner, dict) and "rows" in inner:
            outer["rows"] = inner.pop("rows")
        if isinstance(inner, dict) and "files" in inner:
            outer["files"] = inner.pop("files")
        lines.append(compact({"hints": outer} if is_hint else outer))
    return notes[:1] + "\n".join(lines).encode()


def decode_notes(notes: bytes) -> list[Note]:
    """Returns the note of each line. Raises ValueError or RecursionError."""
    return [json.loads(line) for line in notes[1:].decode().split("\n")]
