"""Writes and applies the notes that only name unset fields, which most models need, in few Python calls.

A Pydantic model knows which of its fields were given, and `model_dump(exclude_unset=True)` depends on that. Its JSON
has all fields, so a model with an omitted field needs a note such as `{"unset":["coupon"]}`. That is too common to
leave to the general code in `notes/`, so the generated writers assemble these notes directly as text.
"""

from __future__ import annotations

import functools
import itertools
import json
import re
from collections.abc import Callable, Iterable
from typing import Any

from littlehorse._values.compiled.source import Source
from littlehorse._values.notes.format import Kind, compact

_TEXTS_MAX = 256
"""Size of the caches for the written notes of one class, and for all parsed notes."""

_CACHED_BYTES_MAX = 1_000

_TESTED_FIELDS_MAX = 4
"""Number of optional fields up to which the generated code has a ready note for each combination of them."""

names_only_unset = re.compile(Kind.UNSET_FIELDS.value + rb'\{"(?:unset|parts|each)"').match
"""Recognises the notes that `apply_unset` can apply, as opposed to hints."""


def _unset_writer(fields: Iterable[str]) -> Callable[[frozenset[str]], str]:
    @functools.lru_cache(maxsize=_TEXTS_MAX)
    def write(given: frozenset[str]) -> str:
        unset = [name for name in fields if name not in given]
        return f'"unset":{compact(unset)}' if unset else ""

    return write


def _note_by_tests(given: str, untested: list[str], unset: list[str]) -> str:
    """Returns an expression that chooses a note by looking for each untested field in the set `given`."""
    if not untested:
        return repr(compact({"unset": unset}) if unset else "")
    field, *rest = untested
    if_given = _note_by_tests(given, rest, unset)
    if_unset = _note_by_tests(given, rest, [*unset, field])
    return f"({if_given} if {field!r} in {given} else {if_unset})"


def record_note(source: Source, name: str, optional_fields: list[str], parts: dict[str, str | None]) -> str | None:
    """Appends the statements that compute the note of the record in the variable `name`.

    `parts` has the variable with the note of each field. Each such variable holds JSON text, which may be empty.
    Returns the variable with the record's note, or None if the record can never need a note.
    """
    if 0 < len(optional_fields) <= _TESTED_FIELDS_MAX and not any(parts.values()):
        given = source.assign(f"{name}.__pydantic_fields_set__")
        return source.assign(_note_by_tests(given, optional_fields, []))
    members = []
    if optional_fields:
        write = source.constant(_unset_writer(optional_fields))
        members.append(source.assign(f"{write}(frozenset({name}.__pydantic_fields_set__))"))
    labelled = [f"{note} and {compact(field) + ':'!r} + {note}" for field, note in parts.items() if note]
    if labelled:
        joined = source.assign(f"','.join(filter(None, ({', '.join(labelled)},)))")
        members.append(source.assign(f"{joined} and '\"parts\":{{%s}}' % {joined}"))
    if not members:
        return None
    content = members[0] if len(members) == 1 else source.assign(f"','.join(filter(None, ({', '.join(members)})))")
    return source.assign(f"{content} and '{{%s}}' % {content}")


def items_note(source: Source, notes: str) -> str:
    """Appends the statements that compute the note of a list, and returns the variable with that note.

    `notes` is the variable with the list of the items' notes.
    """
    # `distinct` maps each distinct note to its index. `each` lists these notes, and `at` has the index for each item.
    distinct = source.assign(f"dict(zip(dict.fromkeys({notes}), map(str, {source.constant(itertools.count)}())))")
    note = source.assign("''")
    with source.block(f"if len({distinct}) > 1"):
        each = f"','.join(map({source.constant({'': 'null'})}.get, {distinct}, {distinct}))"
        positions = f"','.join(map({distinct}.get, {notes}))"
        source.add(f'{note} = \'{{"each":[%s],"at":[%s]}}\' % ({each}, {positions})')
    with source.block(f"elif any({distinct})"):
        source.add(f"{note} = '{{\"each\":[%s]}}' % {notes}[0]")
    return note


_parse = json.JSONDecoder().scan_once  # type: ignore[attr-defined]
_parse_short = functools.lru_cache(maxsize=_TEXTS_MAX)(_parse)


def apply_unset(value: Any, notes: bytes) -> Any:
    """Marks the fields that the notes name as unset, and returns the value.

    For notes that it cannot apply, it raises one of several built-in errors. The caller then uses the general code.
    """
    # The first byte of the notes is their `Kind`, so the JSON begins at index 1.
    whole, end = (_parse_short if len(notes) <= _CACHED_BYTES_MAX else _parse)(notes.decode("ascii"), 1)
    pending = [(value, whole)]
    for part, note in pending:
        if note is None:
            continue
        if "unset" in note:
            fields_set = part.__pydantic_fields_set__
            remaining = len(fields_set) - len(note["unset"])
            fields_set.difference_update(note["unset"])
            if len(fields_set) != remaining:
                raise ValueError("the sender may know a field by a former name")
        if "parts" in note:
            fields = part if type(part) is dict else part.__dict__
            pending += zip(map(fields.__getitem__, note["parts"]), note["parts"].values(), strict=True)
        if "each" in note:
            positions = note.get("at") or itertools.repeat(0, len(part))
            items = part.values() if type(part) is dict else part
            pending += zip(items, map(note["each"].__getitem__, positions), strict=True)
    if end < len(notes):
        raise ValueError("the server has added a line")
    return value
