"""Restores the UTC offsets of the times in the rows of a list (07/E-5212).

A TIMESTAMP has its offset only in its type notes. A row cannot carry these notes, because they may name classes that
the reader lacks. So the row has such a time as text, like a time in a field.
"""

from __future__ import annotations

from datetime import UTC, timedelta, timezone

from littlehorse._values.notes.format import Note, decode_notes, notes_of
from littlehorse.model import VariableValue


def times_with_offsets(value: VariableValue) -> VariableValue | None:
    """Returns a time, or an array of times, with the offsets in its notes; None if that changes nothing."""
    notes = notes_of(value)
    if not notes or value.WhichOneof("value") not in ("utc_timestamp", "array"):
        return None
    try:
        restored = (_with_offsets(value, note) for note in decode_notes(notes))
        return next(filter(None, restored), None)
    except LookupError, OverflowError, RecursionError, TypeError, ValueError:
        return None  # the server stores notes unchecked, and a run with invalid notes must not spoil the list


def _with_offsets(value: VariableValue, note: Note) -> VariableValue | None:
    match note:
        case {"hints": inner}:
            return _with_offsets(value, inner)
        case {"with": [[seconds, zone, _], *_]} if value.HasField("utc_timestamp"):
            local = value.utc_timestamp.ToDatetime(UTC).astimezone(timezone(timedelta(seconds=seconds)))
            sent = local.replace(tzinfo=None) if zone is None else local
            return VariableValue(str=sent.isoformat())
        case dict():
            items = value.array.items
            restored = [_with_offsets(item, _note_of_item(note, index)) for index, item in enumerate(items)]
            if any(restored):
                return VariableValue(array={"items": [new or old for new, old in zip(restored, items, strict=True)]})
    return None


def _note_of_item(note: Note, index: int) -> Note:
    found: Note = None
    match note:
        case {"each": list(distinct), "at": list(indexes)}:
            found = distinct[indexes[index]]
        case {"each": [common, *_]}:
            found = common
        case {"parts": dict(parts)}:
            found = parts.get(str(index))
    return found
