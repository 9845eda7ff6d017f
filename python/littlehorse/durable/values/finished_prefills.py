"""Reads the answer to a form that was prefilled from finished records, which are not validated again (06/E-8051).

A field is *unstable* if its class changes the prefilled value when it reads it again. Such a field keeps that value
while its answer is *untouched*, which means equal to it. Every validator still runs, so it can refuse an answer and
compute a field from the others.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from littlehorse._values.boundaries import ARGUMENT_RULES
from littlehorse._values.classes import declared_fields, has_declared_fields, is_root_model, is_validated
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.as_sent import FieldHook, collecting, has_code, reader_with_hook
from littlehorse._values.converter.records import ObjectCodec, PydanticCodec, RecordCodec
from littlehorse._values.converter.reflection import hints_of
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.parts import Failed, Part
from littlehorse._values.notes.records import fields_of, objects_in, set_field
from littlehorse._values.notes.restoring import restore
from littlehorse._values.passing.answers import holds_secret
from littlehorse._values.passing.conditions import finished_records, has_validators
from littlehorse._values.passing.contents import NotedContent
from littlehorse._values.passing.entrances import read_entering_content
from littlehorse._values.readers.finished_answers import data_of_answer, is_same_answer
from littlehorse._values.readers.form_files import with_files
from littlehorse._values.readers.schema_values import field_name
from littlehorse._values.schemas import record_schema_of
from littlehorse.exceptions import SerdeException


def unstable_parts(form: type, prefill: object) -> object:
    """Returns what `read_prefilled` needs of a prefill. That is None for most, so that their runs need not store it."""
    if not isinstance(prefill, Mapping):
        return copy.deepcopy(prefill) if _has_unstable_field(prefill) else None
    parts = {key: it for key, it in prefill.items() if _has_unstable_field(it)}
    return {field_name(key, record_schema_of(form)): copy.deepcopy(it) for key, it in parts.items()} or None


def read_prefilled(content: object, form: type, unstable: object, what: str) -> Any:
    """Like `read_entering_content`, for an answer whose prefill has these `unstable_parts`."""
    data, notes = content if type(content) is NotedContent else (content, b"")
    with _reading() as reader:
        try:
            is_whole = isinstance(unstable, form)
            completed = reader.record(data, unstable, form) if is_whole else reader.part(data, unstable)
        except ValueMismatch as mismatch:
            reason = str(mismatch).removeprefix(f"not a valid {form.__qualname__}: ")
            raise SerdeException(f"{what} is not a valid {form.__name__}: {reason}") from mismatch
        if completed is data:
            return read_entering_content(content, form, what)
        value = completed if is_whole else read_entering_content(completed, form, what)
        if not is_whole:
            reader.undo_changes()
    rules = replace(ARGUMENT_RULES, prefers_annotation=True)
    return restore(notes, Part(data, full_codec_for(form), value), rules) if notes else value


def _has_unstable_field(value: object) -> bool:
    if not any(_may_change(type(it)) for it in objects_in(value)):
        return False
    try:
        data = _written(value)
        with _reading() as reader:
            return reader.part(data, value) is not data
    except Exception:  # a validator may raise anything, and will do so again for the answer
        return False


def _may_change(cls: type) -> bool:
    return has_declared_fields(cls) and (is_validated(cls) or has_code(cls) or has_validators(cls))


def _written(value: object) -> Any:
    """Returns the data that the form shows for a value, as the workflow reads an answer."""
    data = data_of_answer(value)
    return with_files(data, type(value)) if has_declared_fields(type(value)) else data


@contextlib.contextmanager
def _reading() -> Iterator[_Reader]:
    reader = _Reader()
    token = finished_records.set(reader.built)
    try:
        yield reader
    finally:
        finished_records.reset(token)


class _Reader:
    """Replaces the data of each record that has an untouched, unstable field by an instance.

    Each method returns the very data that it was given if there is no such field in it.
    """

    def __init__(self) -> None:
        self.built: list[object] = []
        self._fields_of_built: list[dict[str, Any]] = []

    def undo_changes(self) -> None:
        """Resets the built records, because Pydantic runs a model's `after` validators again on an instance."""
        for record, fields in zip(self.built, self._fields_of_built, strict=True):
            present = fields_of(record)
            for name in (name for name, it in fields.items() if not is_same_answer(it, present.get(name))):
                set_field(record, name, copy.deepcopy(fields[name]))

    def part(self, data: Any, prefilled: Any) -> Any:
        """Returns a part of an answer. Raises ValueMismatch."""
        if has_declared_fields(cls := type(prefilled)):
            return self.record(data, prefilled, cls) if _is_data_of(cls, data) else data
        if type(data) is dict and isinstance(prefilled, Mapping):
            texts = {key if type(key) is str else str(data_of_answer(key)): it for key, it in prefilled.items()}
            return self._entries(data, texts)
        if type(data) is list and isinstance(prefilled, (list, tuple, set, frozenset)):
            items = dict(enumerate(data))
            completed = self._entries(items, _origins(data, list(prefilled)))
            return data if completed is items else list(completed.values())
        return data

    def _entries(self, data: dict[Any, Any], prefilled: Mapping[Any, object]) -> dict[Any, Any]:
        parts = {}
        for key in data.keys() & prefilled.keys():
            try:
                parts[key] = self.part(data[key], prefilled[key])
            except ValueMismatch as mismatch:
                raise mismatch.inside(key) from mismatch.__cause__
        return data if all(it is data[key] for key, it in parts.items()) else data | parts

    def record(self, data: Any, prefilled: object, cls: type) -> Any:
        """Returns the part of an answer for a record of a class. Raises ValueMismatch."""
        codec, written, fields = full_codec_for(cls), _written(prefilled), fields_of(prefilled)
        if is_root_model(cls) or not (isinstance(codec, ObjectCodec) and type(data) is type(written) is dict):
            again = Part(written, codec).read().current
            is_kept = data == written and not (isinstance(again, Failed) or is_same_answer(again, prefilled))
            return copy.deepcopy(prefilled) if is_kept else data
        by_key = fields | {alias: fields[name] for alias, name in codec.aliases.items() if name in fields}
        given = self._entries(data, by_key)
        with _reading() as probe:
            by_field, by_record = probe._unstable_fields(codec, probe._entries(written, by_key), fields)
        untouched = _untouched_fields(codec, data, written, fields)
        if given is data and untouched.isdisjoint(by_field | by_record):
            return data
        kept = {name: copy.deepcopy(fields[name]) for name in untouched & (by_field | by_record)}
        record = self._build(codec, given, lambda name, result: kept.get(name, result) if name in by_field else result)
        for name in untouched & by_record:
            set_field(record, name, copy.deepcopy(fields[name]))
        self.built.append(record)
        self._fields_of_built.append(copy.deepcopy(fields_of(record)))
        return record

    def _unstable_fields(
        self, codec: ObjectCodec, written: dict[str, Any], fields: dict[str, Any]
    ) -> tuple[set[str], set[str]]:
        """Returns the prefilled fields that their own validators change, and those that the record's code changes."""
        by_field = set()

        def compare(name: str, result: object) -> object:
            if name not in fields or is_same_answer(result, fields[name]):
                return result
            by_field.add(name)
            return copy.deepcopy(fields[name])

        try:
            again = fields_of(self._build(codec, written, compare))
        except Exception:  # a prefill may be incomplete, and a validator may raise anything
            return by_field, set()
        return by_field, {
            name for name in again.keys() & fields.keys() if not is_same_answer(again[name], fields[name])
        }

    def _build(self, codec: ObjectCodec, data: dict[str, Any], hook: FieldHook) -> object:
        def after_field(name: str, result: object) -> object:
            self.undo_changes()
            return hook(name, result)

        return _validated_record(codec, data, after_field)


def _is_data_of(cls: type, data: object) -> bool:
    """Returns whether an answer still has the prefilled class. A person may choose another member of a union."""
    codec = full_codec_for(cls)
    if is_root_model(cls) or not isinstance(codec, ObjectCodec):
        return True
    takes_others = getattr(cls, "model_config", {}).get("extra") == "allow"
    return type(data) is dict and codec.matches(data) and (takes_others or not codec.distance(data)[0])


def _origins(data: list[Any], prefilled: list[object]) -> dict[int, object]:
    """Returns the prefilled item for each position of an answer, in which items may have been moved or removed."""
    unmatched, found = {at: _written(it) for at, it in enumerate(prefilled)}, {}

    def likeness(item: object, at: int) -> int:
        other = unmatched[at]
        return sum(other.get(key) == it for key, it in item.items()) if type(item) is type(other) is dict else 0

    for position, item in enumerate(data):
        if (equal := next((at for at, it in unmatched.items() if it == item), None)) is not None:
            found[position] = prefilled[equal]
            del unmatched[equal]
    for position, item in enumerate(data):
        if position not in found and unmatched:
            nearest = max(unmatched, key=lambda at: (likeness(item, at), -abs(at - position)))
            found[position] = prefilled[nearest]
            del unmatched[nearest]
    return found


def _untouched_fields(
    codec: ObjectCodec, data: dict[str, Any], written: dict[str, Any], fields: dict[str, Any]
) -> set[str]:
    """Returns the fields whose answer is the prefilled value, in any spelling. No form shows a secret."""
    answers, shown = ({codec.aliases.get(key, key): it for key, it in each.items()} for each in (data, written))

    def is_untouched(name: str) -> bool:
        if answers[name] == shown[name]:
            return True
        with collecting(set()):
            first, second = (Part(it[name], codec.fields[name]).read().current for it in (answers, shown))
        return not isinstance(first, Failed) and bool(first == second)

    names = answers.keys() & shown.keys() & fields.keys() & codec.fields.keys()
    return {name for name in names if not holds_secret(fields[name]) and is_untouched(name)}


def _validated_record(codec: ObjectCodec, data: dict[str, Any], hook: FieldHook) -> object:
    """Returns a validated record. `hook` runs between the code of its fields and its own, if the class allows that."""
    cls = codec.kind
    if isinstance(codec, PydanticCodec) and not getattr(cls, "__pydantic_custom_init__", False):
        return codec.read_by(reader_with_hook(cls, hook), data)
    if not (isinstance(codec, RecordCodec) and dataclasses.is_dataclass(cls)) or is_validated(cls):
        return codec.from_json(data)
    hints, declared, values = hints_of(cls), declared_fields(cls), dict[str, object]()
    for key, item in data.items():
        if (name := codec.aliases.get(key, key)) not in codec.fields:
            continue
        try:
            is_empty = item is None and declared[name].default is None
            values[name] = None if is_empty else hook(name, read_entering_content(item, hints[name], name))
        except SerdeException as error:
            raise ValueMismatch(str(error)) from error
    return codec.constructed(codec.make, values)
