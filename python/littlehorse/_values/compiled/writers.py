"""Generates the function that checks and serializes the usual values of an annotation.

For the annotation `str`, that function is roughly:

    def write(value):
        try:
            if not (type(value) is str): raise Unusual
            content = value.encode()
            return STR + varint(len(content)) + content
        except Exception:
            pass
        return write_unusual(value)

The generated code never reports an error. It leaves the value to the general writer, which either handles the value or
explains what is wrong with it.

A *usual* value has exactly the declared class in each of its parts (`checks.py`). The general writer is in
`passing/sending.py`. The only type notes that the generated code writes are those on unset fields of models,
and the names of the models whose validators have already run.
"""

from __future__ import annotations

import json
import struct
import sys
from collections.abc import Callable
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, NamedTuple
from uuid import UUID

from littlehorse._values.compiled import wire
from littlehorse._values.compiled.checks import Checks, NoteVariable, choices_of, is_compiled_model, list_schema
from littlehorse._values.compiled.source import Source
from littlehorse._values.converter.json_values import to_json_step
from littlehorse._values.converter.reflection import Container, container_of, unwrapped
from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse._values.notes import format
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.messages import ComputedFields
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

Writer = Callable[[Any], bytes]
"""Returns a serialized VariableValue."""

# These are tuples because a test that fakes the time may replace the globals `date` and `datetime` (09/E-3262).
_TEXT_CLASSES = (Decimal, UUID, date)
_TIMESTAMP_CLASSES = (datetime,)

_NATIVE_DEPTH_MAX = 8
"""Nesting of blocks from which an array or a map is left to the general code."""

_compact_json = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, check_circular=False, default=to_json_step
).encode


class _Options(NamedTuple):
    is_native: bool
    """Whether lists, dicts and times have the contract's own types. Otherwise everything is JSON."""
    reads_back: bool
    """Whether the validators of models must accept what is written."""
    has_notes: bool
    computed_fields: ComputedFields
    is_between_steps: bool = False
    """Whether the receiver leaves out the validators of models."""


class WriteMode(Enum):
    """The ways in which a value is written."""

    ARGUMENT = _Options(is_native=True, reads_back=True, has_notes=True, computed_fields=ComputedFields.NONE)
    STEP_ARGUMENT = ARGUMENT._replace(is_between_steps=True)
    TASK_RESULT = STEP_ARGUMENT._replace(computed_fields=ComputedFields.IF_IGNORED)
    RUN_RESULT = STEP_ARGUMENT._replace(is_native=False, computed_fields=ComputedFields.ALL)
    PARAMETER = ARGUMENT._replace(reads_back=False)
    """The Variable of a parameter."""
    SHOWN = PARAMETER._replace(is_native=False)
    """The Variable of a local."""
    UNCHECKED = PARAMETER._replace(has_notes=False)
    """For another program."""


def compile_writer(annotation: object, mode: WriteMode) -> Callable[[Callable[[Any], Any]], Writer]:
    """Generates the code for an annotation, and returns a factory of writers.

    The factory takes the general writer, to which the generated writer passes every unusual value.
    """
    source = Source()
    with source.block("def make(write_unusual)"):
        with source.block("def write(value)"):
            with source.block("try"):
                _Statements(source, mode.value).return_value(annotation, "value")
            with source.block("except Exception"):  # the general code meets the same error, and explains it
                source.add("pass")
            source.add("return write_unusual(value)")
        source.add("return write")
    make: Callable[[Callable[[Any], Any]], Writer] = source.compile("make")
    return make


class _Written(NamedTuple):
    expression: str
    """A Python expression for the serialized bytes."""
    note: NoteVariable = None


class _Statements:
    """Appends the statements that serialize a value."""

    def __init__(self, source: Source, options: _Options) -> None:
        self._source = source
        self._checks = Checks(source, options.reads_back, options.computed_fields, options.is_between_steps)
        self._is_native = options.is_native
        self._has_notes = options.has_notes
        self._computed_fields = options.computed_fields
        self._short_varints = source.constant(wire.SHORT_VARINTS)
        self._varint = source.constant(wire.varint)

    def return_value(self, annotation: object, name: str) -> None:
        """Appends the statements that return the value in the variable `name` as a VariableValue with its notes."""
        source = self._source
        written, note = self._value(annotation, name)
        kind = format.Kind.UNSET_FIELDS.value
        if skipped := self._checks.skipped_classes:
            line = format.as_sent_line(skipped)
            lines = f"{note}.encode() + {b'\n' + line!r} if {note} else {line!r}" if note else repr(line)
            with source.block(f"if {name} is not None"):
                source.add(f"return {written} + {self._field(format.TAG, f'{kind!r} + ({lines})')}")
        elif note is not None and self._has_notes:
            with source.block(f"if {note}"):
                notes = self._field(format.TAG, f"{kind!r} + {note}.encode()")
                source.add(f"return {written} + {notes}")
        source.add(f"return {written}")

    def _value(self, annotation: object, name: str) -> _Written:
        source = self._source
        written = source.assign("b''")

        def append_present_value() -> NoteVariable:
            expression, note = self._present_value(unwrapped(annotation), name)
            source.add(f"{written} = {expression}")
            return note

        return _Written(written, source.nested(f"if {name} is not None", append_present_value))

    def _present_value(self, plain: object, name: str) -> _Written:
        source = self._source
        if is_compiled_model(plain):
            text, note = self._checks.model(plain, name)
            return _Written(self._field(wire.JSON_OBJ, text), note)
        if plain is bytes:
            source.require(f"type({name}) is bytes")
            return _Written(self._field(wire.BYTES, name))
        if container := container_of(plain):
            return self._container(plain, container, name)
        note = self._checks.present_value(plain, name)
        if choices := choices_of(plain):
            return _Written(self._choice(choices, name))
        return _Written(self._anything(name) if plain is Any or plain is object else self._single(plain, name), note)

    def _anything(self, name: str) -> str:
        """Serializes JSON data according to its own type."""
        source = self._source
        written = source.variable()
        for cls, tag in ((dict, wire.JSON_OBJ), (list, wire.JSON_ARR)):
            with source.block(f"if type({name}) is {cls.__name__}"):
                source.add(f"{written} = {self._json(tag, name)}")
        for scalar in (str, bool, int, float):
            with source.block(f"if type({name}) is {scalar.__name__}"):
                source.add(f"{written} = {self._single(scalar, name)}")
        return written

    def _single(self, cls: object, name: str) -> str:
        source = self._source
        message = source.constant(VariableValue)
        if cls is str:
            return self._field(wire.STR, f"{name}.encode()")
        if cls is bool:
            return f"{wire.BOOL!r} + {self._short_varints}[{name}]"
        if cls is int:
            short = f"{wire.INT!r} + {self._short_varints}[{name}]"
            return f"{short} if 0 <= {name} < {wire.SHORT_MAX} else {message}(int={name}).SerializeToString()"
        if cls is float:
            return f"{wire.DOUBLE!r} + {source.constant(struct.Struct('<d').pack)}({name})"
        if cls in _TEXT_CLASSES:
            return self._field(wire.STR, f"str({name}).encode()")
        if cls in _TIMESTAMP_CLASSES and self._is_native:
            source.require(f"{name}.tzinfo is {source.constant(UTC)}")
            span = source.assign(f"{name} - {source.constant(datetime.fromtimestamp(0, UTC))}")
            fields = f"{{'seconds': {span}.days * 86400 + {span}.seconds, 'nanos': {span}.microseconds * 1000}}"
            return f"{message}(utc_timestamp={fields}).SerializeToString()"
        # Only a dataclass remains to be written here. Any other class is left to the general writer.
        source.require(f"hasattr({name}, '__dataclass_fields__')")
        return self._json(wire.JSON_OBJ, name)

    def _choice(self, choices: list[Any], name: str) -> str:
        """Looks up the bytes of a member of an enum or a Literal."""
        # Members of an enum are looked up by `id`, because their hash is a slow Python function.
        key = id if isinstance(choices[0], Enum) else lambda choice: choice
        simple = [choice for choice in choices if type(getattr(choice, "value", choice)) in (str, int, bool)]
        written = {key(choice): to_typed_value(choice, TypeDefinition()).SerializeToString() for choice in simple}
        return f"{self._source.constant(written)}[{f'id({name})' if key is id else name}]"

    def _container(self, plain: object, container: Container, name: str) -> _Written:
        source = self._source
        declared = full_codec_for(plain).definition.WhichOneof("defined_type") if self._is_native else None
        is_list = container.cls is list
        if declared == "inline_array_def" and is_list and source.depth < _NATIVE_DEPTH_MAX:
            return self._array(container.parts[0], name)
        has_single_keys = container.parts[0] in (str, int, UUID, date) or choices_of(container.parts[0])
        if declared == "inline_map_def" and has_single_keys and source.depth < _NATIVE_DEPTH_MAX:
            return self._map(container.parts[0], container.parts[1], name)
        if declared in ("inline_array_def", "inline_map_def"):
            source.give_up()
            return _Written("b''")
        if is_list and is_compiled_model(container.parts[0]):
            return self._json_array_of_models(container.parts[0], name)
        note = self._checks.present_value(plain, name)
        return _Written(self._json(wire.JSON_ARR if is_list else wire.JSON_OBJ, name), note)

    def _array(self, annotation: object, name: str) -> _Written:
        items = self._source.assign("[]")

        def append_item(item: str) -> NoteVariable:
            written, note = self._value(annotation, item)
            self._source.add(f"{items}.append({self._field(wire.ITEM, written)})")
            return note

        note = self._checks.items(list, name, append_item)
        return _Written(self._field(wire.ARRAY, f"b''.join({items})"), note)

    def _map(self, key_annotation: object, item_annotation: object, name: str) -> _Written:
        entries = self._source.assign("[]")

        def append_entry(key: str, item: str) -> NoteVariable:
            self._source.require(f"{key} is not None")
            written_key = self._field(wire.ENTRY_KEY, self._value(key_annotation, key).expression)
            written, note = self._value(item_annotation, item)
            entry = f"{written_key} + {self._field(wire.ENTRY_VALUE, written)}"
            self._source.add(f"{entries}.append({self._field(wire.ITEM, entry)})")
            return note

        note = self._checks.entries(name, append_entry)
        return _Written(self._field(wire.MAP, f"b''.join({entries})"), note)

    def _json_array_of_models(self, cls: type, name: str) -> _Written:
        source = self._source
        schema = list_schema(cls)
        texts = source.assign("[]")
        has_texts = False

        def append_item(item: str) -> NoteVariable:
            nonlocal has_texts
            text, note = self._checks.model(cls, item, needs_text=schema is None)
            if text:  # a model with validators has been written for its check
                has_texts = True
                source.add(f"{texts}.append({text})")
            return note

        note = self._checks.items(list, name, append_item)
        if has_texts or schema is None:
            return _Written(self._field(wire.JSON_ARR, f"b'[%b]' % b','.join({texts})"), note)
        to_json = source.constant(sys.modules["pydantic_core"].SchemaSerializer(*schema).to_json)
        is_round_trip = not self._computed_fields.are_written(cls)
        return _Written(self._field(wire.JSON_ARR, f"{to_json}({name}, round_trip={is_round_trip})"), note)

    def _json(self, tag: bytes, name: str) -> str:
        return self._field(tag, f"{self._source.constant(_compact_json)}({name}).encode()")

    def _field(self, tag: bytes, expression: str) -> str:
        """Returns an expression for a protobuf field: its tag, its length, and the bytes that `expression` gives."""
        content = self._source.assign(expression)
        size = self._source.assign(f"len({content})")
        length = f"{self._short_varints}[{size}] if {size} < {wire.SHORT_MAX} else {self._varint}({size})"
        return f"{tag!r} + ({length}) + {content}"
