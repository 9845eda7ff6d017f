"""Writes a value into a record as the SDK would pass it to a task, and reads it again (11/E-6622).

Plain JSON data is recorded as `{"json": ...}`. Any other value also has the lines of its type notes. Both stay JSON, in
which masking and erasure can find texts.
"""

from __future__ import annotations

import json
from collections import defaultdict
from typing import Any, NotRequired, TypedDict

from littlehorse._text.class_names import class_name, loaded_class
from littlehorse._values.boundaries import Boundary
from littlehorse._values.classes import declared_fields, is_installed
from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.format import Note, compact, decode_notes, notes_of, with_notes
from littlehorse._values.passing.sending import Sender
from littlehorse._values.registry.standard import loses_factory
from littlehorse.agents.fingerprints import objects_in
from littlehorse.agents.renamed_fields import require_same_fields
from littlehorse.model import VariableValue


class PassedValue(TypedDict):
    """The record of a value."""

    json: object
    kind: NotRequired[str]
    notes: NotRequired[list[Note]]
    declared: NotRequired[dict[str, list[str]]]
    """The fields that the program's classes in it had, so that a rename is noticed."""


def write(value: object) -> PassedValue | None:
    """Returns None if a task could not receive the value, or would get only a stand-in for a part of it."""
    try:
        message = Sender(Any, "it", Boundary.TASK_RESULT).send([value])
        passed = PassedValue(json=json.loads(message.json_arr)[0])
        if notes := notes_of(message):
            passed["kind"], passed["notes"] = notes[:1].decode(), decode_notes(notes)
        classes = set(map(type, objects_in(value)))
        if classes != set(map(type, objects_in(read(passed, value)))):
            return None
    except Exception:  # the code of a class may raise anything, and its message may quote a secret
        return None
    own = {class_name(kind): list(declared_fields(kind)) for kind in classes if not is_installed(kind)}
    if any(own.values()):
        passed["declared"] = own
    return passed


def read(passed: PassedValue, present: object) -> object:
    """Returns a value for the place that has `present`. Raises Renamed or SerdeException."""
    for name, fields in passed.get("declared", {}).items():
        if (kind := loaded_class(name)) is not None:
            require_same_fields(kind, fields, fields)
    notes = passed.get("kind", "") + "\n".join(map(compact, passed.get("notes", ())))
    message = with_notes(VariableValue(json_arr=json.dumps([passed["json"]])), notes.encode())
    (value,) = converter_for(Any).read_in_workflow(message)
    if isinstance(value, defaultdict) and isinstance(present, defaultdict) and loses_factory(present):
        return defaultdict(present.default_factory, value)
    return value
