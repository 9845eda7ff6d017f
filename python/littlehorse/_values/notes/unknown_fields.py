"""Keeps the fields of a record that its class lacks, and writes them again when the record is sent on (03/E-7620).

An open run has the classes of its version, but gets results from the tasks of later releases. `keep` puts their further
fields into one hidden attribute of each record, as the text of a `_Kept` by name. So they are stored and copied with
the record. `with_unknown_fields` returns them to the JSON and to the notes.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, TypedDict

from littlehorse._text.json_numbers import read_stored_json, write_json
from littlehorse._values.classes import declared_fields, has_declared_fields, is_pydantic_model, is_root_model
from littlehorse._values.converter.as_sent import skipping
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.notes import records
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.format import (
    MASKED,
    NEW_FIELDS,
    UNKNOWN_FIELDS,
    Kind,
    Note,
    as_sent_line,
    classes_as_sent,
    compact,
    decode_notes,
    notes_of,
    with_notes,
)
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.parts import MISSING, Part
from littlehorse._values.notes.restoring import Rules, restore
from littlehorse._values.notes.secrets import ANY_KEY, Path
from littlehorse.model.type_definition_pb2 import VariableValue

_KINDS = [kind.value.decode() for kind in Kind]
_MARK = f'{{"{NEW_FIELDS}":'.encode()

keepers: list[Callable[[object, VariableValue], None]] = []
"""Functions that get each marked result that is read, with its message. That of activations calls `keep`."""

type _Step = str | int
"""The name of a field, the text of a key, or an index."""


class _Kept(TypedDict, total=False):
    """A field as it has arrived."""

    data: object
    """Its JSON, unless the notes embed it."""
    notes: list[Note]
    """What each line of notes has said about it, as a note of its record."""
    masked: list[Path]
    """The masked paths in the record that lead into it."""
    kind: str
    as_sent: list[str]


class _Found(NamedTuple):
    """A record in a value."""

    record: Any
    data: dict[str, object]
    steps: tuple[_Step, ...]
    """The way to it in the notes."""
    path: Path
    """The way to it in a masked path, which has no indexes."""


def mark_new_fields(message: VariableValue) -> None:
    """Says in the notes of a result that it may have fields which its reader lacks.

    That makes the notes required, because a shortcut would separate the parts of the value from this line.
    """
    if message.WhichOneof("value") in ("json_obj", "json_arr", "array", "map"):
        notes = notes_of(message)
        kind = notes[:1].decode() or _KINDS[0]
        lines = filter(None, (notes[1:], compact({NEW_FIELDS: kind}).encode()))
        _set_notes(message, [kind, Kind.REQUIRED.value.decode()], list(lines))


def has_new_fields(notes: bytes) -> bool:
    """Returns whether `mark_new_fields` has marked the value with these notes."""
    return _MARK in notes


def keep(value: object, message: VariableValue) -> None:
    """Gives the records in a value the fields of its message that their classes lack."""
    notes = notes_of(message)
    lines: list[Any] = decode_notes(notes) if notes else []
    masked = [path for line in lines if isinstance(line, dict) for path in line.get(MASKED, ())]
    for found in _records_in(value, _data_of(message)):
        of_record = [note for line in lines if isinstance(note := _note_at(line, found.steps), dict)]
        given = [*found.data, *(name for note in of_record for name in note.get("own", ()))]
        known = _names_in(found.record)
        fields = {name: _kept(name, found, of_record, masked, notes) for name in given if name not in known}
        if fields and hasattr(found.record, "__dict__"):
            vars(found.record)[UNKNOWN_FIELDS] = write_json(fields)


def _kept(name: str, found: _Found, of_record: list[dict[str, Any]], masked: list[Path], notes: bytes) -> _Kept:
    """Returns one field. `of_record` has the notes of its record, and the last two arguments are of the whole."""
    about = [part for note in of_record if (part := _about(name, note))]
    paths = [[name, *path[len(found.path) + 1 :]] for path in masked if _meets(path, [*found.path, name])]
    needs_notes = paths or any(part.keys() != {"unset"} for part in about)
    kind = notes[:1].decode() if needs_notes else _KINDS[0]
    field = _Kept(notes=list(about), masked=paths, kind=kind, as_sent=classes_as_sent(notes))
    if name in found.data:
        field["data"] = found.data[name]
    return field


def with_unknown_fields(message: VariableValue, value: object) -> VariableValue:
    """Adds the kept fields of the records in a value to its message, and returns that."""
    data, notes = _data_of(message), notes_of(message)
    kinds, lines = [notes[:1].decode() or _KINDS[0]], [notes[1:]] if notes else []
    trees: list[dict[str, Any]] = []
    masked: list[Path] = []
    validated: set[str] = set()
    for found in list(_records_in(value, data)):
        for name, field in _kept_in(found.record).items():
            if name in found.data:
                continue
            if "data" in field:
                found.data[name] = field["data"]
            for rank, note in enumerate(field["notes"]):
                trees += [{} for _ in range(len(trees), rank + 1)]
                _merge(trees[rank], found.steps, note)
            masked += (whole for path in field["masked"] if (whole := [*found.path, *path]) not in masked)
            kinds.append(field["kind"])
            validated.update(field["as_sent"])
    _set_data(message, data)
    lines += (compact(line).encode() for line in (*trees, *([{MASKED: masked}] if masked else ())))
    _set_notes(message, kinds, lines + ([as_sent_line(validated)] if validated else []))
    return message


def copy_unknown_fields[T](original: object, copy: T) -> T:
    """Gives the changed copy of a record the kept fields of its original, and returns it."""
    if (text := getattr(original, "__dict__", {}).get(UNKNOWN_FIELDS)) and type(copy) is type(original):
        vars(copy)[UNKNOWN_FIELDS] = text
    return copy


def adopt_fields(record: Any) -> None:
    """Sets the kept fields that the class of a migrated record declares. Raises ValueError."""
    cls, kept = type(record), _kept_in(record)
    for name in kept.keys() & declared_fields(cls).keys() if kept else ():
        field = kept.pop(name)
        if field["masked"]:
            raise ValueError(f"{name} is masked, and the run would not hide it")
        codec = getattr(full_codec_for(cls), "fields", {})[name]
        notes: list[Any] = field["notes"]
        data, *inner = next((note["own"][name] for note in notes if "own" in note), [field.get("data", MISSING)])
        inner += [note["parts"][name] for note in notes if "parts" in note]
        lines = "\n".join(map(compact, inner or [None]))
        with skipping(field["as_sent"]):
            part = Part(json.loads(write_json(data)), codec)
            records.set_field(record, name, restore(f"{field['kind']}{lines}".encode(), part, Rules()))
        if is_pydantic_model(cls) and not any("unset" in note for note in notes):
            record.__pydantic_fields_set__.add(name)
        vars(record)[UNKNOWN_FIELDS] = write_json(kept)
        if not kept:
            del vars(record)[UNKNOWN_FIELDS]


def _kept_in(record: object) -> dict[str, _Kept]:
    kept: dict[str, _Kept] = read_stored_json(getattr(record, "__dict__", {}).get(UNKNOWN_FIELDS, "{}"))
    return kept


def _names_in(record: object) -> set[str]:
    """Returns the keys of its JSON that a record has read, or that it computes itself."""
    cls = type(record)
    fields = declared_fields(cls).values()
    computed = getattr(cls, "model_computed_fields", {})
    aliases = [alias for field in fields for alias in (field.alias, *field.other_names) if alias]
    aliases += (info.alias for info in computed.values() if info.alias)
    return {*(field.name for field in fields), *aliases, *computed, *records.extra_fields(record)}


def _records_in(value: Any, data: object, steps: tuple[_Step, ...] = (), path: Sequence[str] = ()) -> Iterator[_Found]:
    """Walks through a value and its JSON in step."""
    cls = type(value)
    if is_pydantic_model(cls) and is_root_model(cls):
        yield from _records_in(value.root, data, (*steps, "root"), path)
    elif isinstance(data, list) and isinstance(value, Sequence) and len(value) == len(data):
        for index, item in enumerate(value):
            yield from _records_in(item, data[index], (*steps, index), path)
    elif isinstance(data, dict) and isinstance(value, Mapping) and len(value) == len(data):
        # Keys that are no texts are matched by position, as in notes.
        for key, item in zip(value if value.keys() == data.keys() else data, value.values(), strict=True):
            yield from _records_in(item, data[key], (*steps, key), [*path, key])
    elif isinstance(data, dict) and has_declared_fields(cls) and records.is_record_class(cls):
        if not steps and data.keys() == {WRAPPER} and WRAPPER not in declared_fields(cls):
            data = data[WRAPPER]
        if isinstance(data, dict):
            yield _Found(value, data, steps, list(path))
            for name, item in records.fields_of(value).items():
                field = declared_fields(cls).get(name)
                key = name if name in data or field is None else field.alias or name
                yield from _records_in(item, data.get(key), (*steps, name), [*path, key])
    elif not steps and isinstance(data, dict) and data.keys() == {WRAPPER}:
        yield from _records_in(value, data[WRAPPER])


def _data_of(message: VariableValue) -> Any:
    """Returns the JSON data of the parts that may be records, with all digits of their numbers."""
    match message.WhichOneof("value"):
        case "json_obj" | "json_arr":
            return read_stored_json(message.json_obj or message.json_arr or "null")
        case "array":
            return list(map(_data_of, message.array.items))
        case "map":
            return {_text_of(entry.key): _data_of(entry.value) for entry in message.map.entries}
    return None


def _set_data(message: VariableValue, data: Any) -> None:
    """Reverses `_data_of`."""
    match case := message.WhichOneof("value"):
        case "json_obj" | "json_arr":
            setattr(message, case, write_json(data))
        case "array":
            for item, inner in zip(message.array.items, data, strict=True):
                _set_data(item, inner)
        case "map":
            for entry in message.map.entries:
                _set_data(entry.value, data[_text_of(entry.key)])


def _text_of(key: VariableValue) -> str:
    data = data_of_message(key)
    return data if type(data) is str else json.dumps(data)


def _set_notes(message: VariableValue, kinds: Sequence[str], lines: Sequence[bytes]) -> None:
    """Replaces the notes of a message by some lines, with the highest of some kinds."""
    message.DiscardUnknownFields()
    if lines:
        with_notes(message, max(kinds, key=_KINDS.index).encode() + b"\n".join(lines))


def _note_at(note: Any, steps: Sequence[_Step]) -> Note:
    for step in steps:
        if not isinstance(note, dict):
            return None
        note = note.get("of") or note
        if "each" in note:
            note = note["each"][note["at"][step] if "at" in note and isinstance(step, int) else 0]
        else:
            note = note.get("parts", {}).get(str(step)) if isinstance(note, dict) else None
    return note  # type: ignore[no-any-return]


def _about(name: str, note: dict[str, Any]) -> dict[str, Any]:
    """Returns what the note of a record says about one field. The number of an ORM row means nothing elsewhere."""
    about: dict[str, Any] = {key: {name: note[key][name]} for key in ("parts", "own") if name in note.get(key, ())}
    if name in note.get("unset", ()):
        about["unset"] = [name]
    return {} if '"row":[' in compact(about) else about


def _merge(tree: dict[str, Any], steps: Sequence[_Step], note: Any) -> None:
    """Adds the note of a record to that of a whole value."""
    for step in steps:
        tree = tree.setdefault("parts", {}).setdefault(str(step), {})
    for key, content in note.items():
        tree[key] = tree.get(key, []) + content if key == "unset" else tree.get(key, {}) | content


def _meets(masked: Path, path: Path) -> bool:
    """Returns whether a masked path covers the part at another path, or leads into it."""
    return all(step in (other, ANY_KEY) for step, other in zip(masked, path, strict=False))
