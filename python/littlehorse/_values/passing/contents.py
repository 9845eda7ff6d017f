"""Reads the contents of events, requests, replies and answers, whose senders do not know their types.

The content of an event can reach a run before the `receive` call that gives its annotation. So it is first kept as JSON
data, with its type notes if it has any (`content_of`), and is converted only later (`read_data`).
"""

from __future__ import annotations

import dataclasses
import re
from dataclasses import replace
from typing import Any, NamedTuple

from littlehorse._text.keys import Key, id_of_key, optional_key_text
from littlehorse._values.boundaries import ARGUMENT_RULES
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.files.content import blob_of
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.format import notes_around_member, notes_of, notes_of_member, with_notes
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.parts import Part
from littlehorse._values.notes.restoring import Rules, restore
from littlehorse._values.passing.annotations import class_of, known_fields, type_of
from littlehorse._values.passing.sending import send_content
from littlehorse._values.passing.types import ANY, NUMBERS, Kind, Type
from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse.exceptions import SerdeException
from littlehorse.model.type_definition_pb2 import VariableValue

_DEPTH_MAX = 80
"""Maximum nesting of child runs, and so the maximum number of parts in a run's id (03/E-1166)."""


class NotedContent(NamedTuple):
    """JSON data with type notes, which can only be applied once its annotation is known."""

    data: Any
    notes: bytes


add_state_encoding("littlehorse.content", NotedContent, list, NotedContent._make)


def content_of(message: VariableValue, member: str | None = None) -> Any:
    """Returns the JSON data of an event, as a `NotedContent` if it has type notes.

    A request or a reply is an object that has the user's value in one `member`. Then only that member becomes a
    `NotedContent`.
    """
    data = data_of_message(message)
    notes = notes_of(message)
    if member is None:
        return NotedContent(data, notes) if notes else data
    if notes and isinstance(data, dict) and member in data and (own_notes := notes_of_member(notes, member)):
        data[member] = NotedContent(data[member], own_notes)
    return data


def message_of(content: Any) -> VariableValue:
    """Reverses `content_of`, for an event that a run passes on to its continuation."""
    if type(content) is NotedContent:
        return with_notes(json_value(content.data), content.notes)
    for name, member in content.items() if type(content) is dict else ():
        if type(member) is NotedContent:
            return with_notes(json_value(content | {name: member.data}), notes_around_member(member.notes, name))
    return json_value(content)


def as_sent(content: object) -> Any:
    """Returns what a run gets for the content that a client sends. Raises SerdeException."""
    try:
        return content if type(content) is NotedContent else content_of(send_content(content, is_entrance=True))
    except (TypeError, ValueError) as error:
        raise SerdeException(f"Error when serializing value: {error}") from error


def read_data(content: object, annotation: object, what: str, rules: Rules = ARGUMENT_RULES) -> Any:
    """Returns a content as a value of the annotated type. Raises SerdeException, whose text begins with `what`."""
    data, notes = content if type(content) is NotedContent else (content, b"")
    expected = _type_of(annotation)
    name = getattr(annotation, "__name__", annotation) if expected is ANY else expected
    if data is None and not notes and not _allows_none(annotation, expected):
        raise SerdeException(f"{what} is empty, but must be {name}")
    try:
        codec = full_codec_for(annotation)
        if notes:
            value = restore(notes, Part(data, codec), replace(rules, prefers_annotation=True))
        else:
            value = None if data is None else codec.from_json(data)
        _require_type(value, expected, "it")
    except ValueError as error:
        reason = str(error).removeprefix(f"not a valid {name}: ")
        raise SerdeException(f"{what} is not a valid {name}: {reason}") from error
    return value


def has_annotated_type(value: object, annotation: object) -> bool:
    """Returns whether a value and its parts have the classes that `read_data` requires."""
    try:
        _require_type(value, _type_of(annotation), "it")
    except ValueError:
        return False
    return True


def _type_of(annotation: object) -> Type:
    try:
        return type_of(annotation)
    except UnsupportedAnnotation:  # its codec is the only check
        return ANY


def _allows_none(annotation: object, expected: Type) -> bool:
    return expected.may_be_none and (expected is not ANY or not isinstance(annotation, type))


def _require_type(value: Any, expected: Type, place: str) -> None:
    """Raises ValueError for a part of another class than its annotation, which the converter does not check."""
    kind, parts = expected.kind, expected.args
    # As for type checkers, a `float` may be an `int`, and an `int` may be a `bool`.
    allowed: Any = (bool, int, float)[: NUMBERS.index(kind) + 1] if kind in NUMBERS else class_of(expected)
    if value is None or allowed is None:
        return
    if not issubclass(type(value), allowed):
        raise ValueError(f"{place} is of the class {type(value).__qualname__}, but must be {expected}")
    has_fields = dataclasses.is_dataclass(value) and blob_of(value) is None
    for name, field in known_fields(expected.cls).items() if has_fields else ():
        _require_type(getattr(value, name), field, f"{expected.cls.__qualname__}.{name}")
    for at, item in enumerate(value.values() if kind is Kind.DICT else value) if parts else ():
        # A tuple of fixed length has a type for each position. Otherwise the last type is that of the items or values.
        _require_type(item, parts[min(at, len(parts) - 1) if kind is Kind.ROW else -1], f"an item of {place}")


def recipient(run_id: str | None, run_key: Key | None, key: Key | None) -> tuple[str | None, str | None]:
    """Returns the run's id or else the correlation key that an event is sent to. Raises TypeError or ValueError."""
    if [run_id, run_key, key].count(None) != 2:
        raise TypeError("send_event() needs exactly one of run_id, run_key and key")
    if not isinstance(run_id, (str, type(None))):
        raise TypeError(f"run_id is a str, not {type(run_id).__name__}")
    if run_id is not None and run_id.count("_") >= _DEPTH_MAX:
        raise ValueError(f"run_id has more than {_DEPTH_MAX} parts, which no run has")
    return run_id if run_key is None else id_of_key(run_key), optional_key_text(key)


def form_name(form: type) -> str:
    """Returns the name of the UserTaskDef of a form."""
    return "-".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", form.__name__)).lower()
