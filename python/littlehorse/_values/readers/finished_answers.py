"""Finds the fields of a filled-in form that its class would change if it read them again (06/E-8051).

The server keeps only the JSON of an answer, and the workflow validates that. A mark could not exempt an instance,
because any person could then send that mark.
"""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any

from littlehorse._values.classes import is_validated
from littlehorse._values.converter import json_text
from littlehorse._values.converter.as_sent import collecting, has_code
from littlehorse._values.files.content import stored_field
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.format import Kind, decode_notes, encode_notes, notes_of
from littlehorse._values.notes.records import objects_in
from littlehorse._values.passing.answers import dumped_names, omitted_keys, writable_answer
from littlehorse._values.passing.sending import send_content
from littlehorse._values.readers.form_files import with_files


def data_of_answer(answer: object) -> Any:
    """Returns the JSON data of a filled-in form, or of a part of it. Raises TypeError or ValueError."""
    return json.loads(json_text(writable_answer(answer)))


def is_same_answer(first: object, second: object) -> bool:
    """Returns whether two parts of a form are equal, or have the same JSON."""
    try:
        return bool(first == second or data_of_answer(first) == data_of_answer(second))
    except TypeError, ValueError:  # only a validator can have made a value without JSON
        return False


def _changed_keys(answer: object, omitted: Collection[str]) -> list[str]:
    cls = type(answer)
    if not any(is_validated(type(it)) or has_code(type(it)) for it in objects_in(answer)):
        return []
    try:
        data = {key: it for key, it in data_of_answer(answer).items() if key not in omitted}
        codec, content = full_codec_for(cls), with_files(data, cls)
        again = codec.from_json(content)
        with collecting(set()):  # the fields of a dataclass have not been converted yet
            before = answer if is_validated(cls) else codec.from_json(content)
    except Exception:  # a validator may raise anything, and the workflow reports its refusal
        return []
    names = {name: name for name in dumped_names(cls)} | {key: name for name, key in dumped_names(cls).items()}
    fields = {key: names[key] for key in data if key in names}
    return [key for key, it in fields.items() if not is_same_answer(stored_field(before, it), stored_field(again, it))]


def changed_answers(answer: object) -> list[str]:
    """Returns the keys of the given fields that a second validation would change."""
    return _changed_keys(answer, omitted_keys(answer))


def changed_defaults(answer: object) -> frozenset[str]:
    """Returns the keys of the omitted fields that must not be sent, because a default passes no validator."""
    omitted = omitted_keys(answer)
    return omitted and omitted.intersection(_changed_keys(answer, ()))


def answer_in_test(answer: object) -> tuple[dict[str, Any], bytes]:
    """Returns the data and the notes with which the answer of a test, which needs no server, arrives as it is."""
    unsent = changed_defaults(answer)
    data = {key: it for key, it in data_of_answer(answer).items() if key not in unsent}
    if not changed_answers(answer):
        return data, b""
    note: Any = decode_notes(notes_of(send_content(answer, is_entrance=True)))[0]
    omitted, keys = omitted_keys(answer), dumped_names(type(answer))
    parts = note["hints"].get("parts", {})
    note["hints"]["parts"] = {name: it for name, it in parts.items() if keys.get(name, name) not in omitted}
    return data, encode_notes(Kind.REQUIRED, note)
