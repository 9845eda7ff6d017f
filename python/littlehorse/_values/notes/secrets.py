"""Finds the secret parts of a value by its type notes, and masks further fields (03/E-2205, E-3110).

The *notes* here are the type notes that travel with the JSON of a value. `format.py` lists their keys.

A secret type has stars in its JSON, and its content in the notes. A *masked field* has its content in the JSON, and its
path in the notes, by which the server hides it from clients. A path continues in every item of a list.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

from littlehorse._values.notes.format import (
    MASKED,
    Kind,
    Note,
    compact,
    decode_notes,
    encode_notes,
    notes_of,
    with_notes,
)
from littlehorse._values.notes.messages import data_of_message, json_message
from littlehorse.model.type_definition_pb2 import VariableValue

Path = list[str]

ANY_KEY = "*"
STARS = "*" * 10
"""The JSON of a secret type."""

_OUTSIDE_JSON = ("own", "attributes", "private", "with", "keys", "key", "rows", "state")
"""The keys under which a note stores data that the value's JSON lacks, such as private attributes. A secret in such
data leaves no stars in the JSON, so its position cannot be found there."""

_DESCRIPTIVE = (
    "type", "class", "member", "constant", "raw", "unset", "extra", "at", "as", "factory", "files", "as_sent",
    "original",
)  # fmt: skip
"""The keys whose contents name only types and fields."""


def has_secret_notes(message: VariableValue) -> bool:
    """Returns whether a value has a secret type, a masked field, or a private field of a model."""
    return notes_of(message).startswith(Kind.SECRET.value)


def has_replaced_fields(message: VariableValue) -> bool:
    """Returns whether the server has replaced some fields of a value by stars before giving it to this client."""
    # The server marks such a value by replacing its notes with an empty list of masked paths.
    return notes_of(message) == encode_notes(Kind.OPTIONAL, {MASKED: []})


def _masked_paths(message: VariableValue) -> list[Path]:
    notes = decode_notes(notes_of(message)) if has_secret_notes(message) else []
    return [path for note in notes if isinstance(note, dict) for path in note.get(MASKED, ())]


def with_masked_paths(written: bytes, paths: Sequence[Path]) -> bytes:
    """Returns a serialized value with further masked fields."""
    if not (paths and written):
        return written
    message = VariableValue.FromString(written)
    # The first byte of the notes is their kind, which becomes SECRET. The paths are appended as a further line.
    lines = filter(None, (notes_of(message)[1:], compact({MASKED: paths}).encode()))
    # Protobuf keeps the notes in an unknown field, so this call removes the old notes.
    message.DiscardUnknownFields()
    return with_notes(message, Kind.SECRET.value + b"\n".join(lines)).SerializeToString()


def with_masked_columns(message: VariableValue, columns: Collection[str]) -> VariableValue:
    """Masks these columns in a value that contains database rows of an ORM, and returns the new value."""
    if not columns:
        return message
    paths = paths_where(data_of_message(message), lambda key, _: key in columns)
    # A column may be missing from the JSON, and occur only in rows that a relationship leads to. Such rows are in
    # the notes. The column names then serve as paths, because any masked path makes the notes secret.
    masked = with_masked_paths(message.SerializeToString(), paths or [[name] for name in sorted(columns)])
    return VariableValue.FromString(masked)


def without_secrets(message: VariableValue) -> VariableValue:
    """Returns a value as the server shows it to clients: with stars in its masked fields, or with its public notes."""
    if paths := _masked_paths(message):
        return json_message(with_stars(data_of_message(message), paths))
    lines = [compact(shown) for note in decode_notes(notes_of(message)) if (shown := _public_note(note))]
    message.DiscardUnknownFields()
    return with_notes(message, Kind.OPTIONAL.value + "\n".join(lines).encode() if lines else b"")


def _public_note(note: Any) -> Note:
    """Returns a note without secrets, private parts and related rows, like the server's `mask/unserialized.rs`."""
    if not isinstance(note, dict) or "secret" in note:
        return note if isinstance(note, str) else None
    own = {name: note["own"][name] for name in note.get("public", ())}
    kept = {key: _public_content(key, content) for key, content in (note | {"own": own}).items()}
    return {key: content for key, content in kept.items() if content} or None


def _public_content(key: str, content: Any) -> object:
    match key:
        case "of" | "key" | "hints":
            return _public_note(content)
        case "each":
            return list(map(_public_note, content))
        case "parts" | "times":
            return {name: shown for name, note in content.items() if (shown := _public_note(note))}
        case "with":
            return [content[0], *map(_public_note, content[1:])]
        case "keys" | "own" | "attributes" | "state":
            return {name: _public_content("with", embedded) for name, embedded in content.items()}
    return content if key in _DESCRIPTIVE else None


def parts_at(data: object, path: Sequence[str]) -> Iterator[object]:
    """Yields what a path leads to."""
    if not path:
        yield data
    elif isinstance(data, list):
        for item in data:
            yield from parts_at(item, path)
    elif isinstance(data, dict):
        for key in data if path[0] == ANY_KEY else data.keys() & path[:1]:
            yield from parts_at(data[key], path[1:])


def with_stars(data: object, paths: Sequence[Path]) -> object:
    """Returns JSON data with STARS at some paths."""
    # The empty path stands for this whole part.
    if [] in paths:
        return STARS
    if isinstance(data, list) and paths:
        return [with_stars(item, paths) for item in data]
    if isinstance(data, dict) and paths:
        return {
            key: with_stars(item, [path[1:] for path in paths if path[0] in (key, ANY_KEY)])
            for key, item in data.items()
        }
    return data


def paths_where(data: object, matches: Callable[[str, object], bool]) -> list[Path]:
    """Returns the paths of the parts of JSON data that match, given their key."""
    found = set()
    pending: list[tuple[tuple[str, ...], object]] = [((), data)]
    while pending:
        path, part = pending.pop()
        if matches(path[-1] if path else "", part):
            found.add(path)
        elif isinstance(part, list):
            pending += ((path, item) for item in part)
        elif isinstance(part, dict):
            pending += (((*path, key), item) for key, item in part.items())
    return sorted(map(list, found))


def _noted_secrets(notes: object) -> list[Path]:
    return paths_where(notes, lambda key, part: key == "secret" and isinstance(part, list))


def secret_contents(message: VariableValue) -> list[object]:
    """Returns the JSON data of the secrets and the masked fields of a value."""
    if not has_secret_notes(message):
        return []
    notes = decode_notes(notes_of(message))
    embedded = (part for path in _noted_secrets(notes) for part in parts_at(notes, path))
    data = data_of_message(message)
    fields = [part for path in _masked_paths(message) for part in parts_at(data, path) if part != STARS]
    # A note stores a secret as `[data]` or `[data, note]`.
    return [*(part[0] for part in embedded if isinstance(part, list)), *fields]


def has_declared_secrets(message: VariableValue) -> bool:
    """Returns whether a value has a secret type or a masked field, and not merely private fields."""
    return bool(_masked_paths(message) or _noted_secrets(decode_notes(notes_of(message))))


def unserialized_contents(message: VariableValue) -> list[object]:
    """Returns the data of the excluded fields and private attributes of models, which only workers get (03/E-7165)."""
    notes = decode_notes(notes_of(message))
    paths = paths_where(notes, lambda key, part: key in ("own", "private") and isinstance(part, dict))
    holders = (part for path in paths for part in parts_at(notes, path) if isinstance(part, dict))
    return [embedded[0] for holder in holders for embedded in holder.values() if isinstance(embedded, list)]


def secret_paths(message: VariableValue) -> list[Path]:
    """Returns the paths of the secret parts in a value's JSON.

    If their positions are unknown, the result has only the empty path, which stands for the whole value.
    """
    if any(key in _OUTSIDE_JSON for path in _noted_secrets(decode_notes(notes_of(message))) for key in path):
        return [[]]
    data = data_of_message(message)
    masked = [path for path in _masked_paths(message) if list(parts_at(data, path))]
    # Masked paths say where the secrets are, even if this value has nothing at those paths.
    is_known = bool(_masked_paths(message)) or (
        bool(unserialized_contents(message)) and not has_declared_secrets(message)
    )
    starred = paths_where(data, lambda _, part: part == STARS)
    return masked + [path for path in starred if path not in masked] if is_known or starred else [[]]
