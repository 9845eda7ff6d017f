"""Generates the function that checks and serializes the usual values of an annotation."""

from __future__ import annotations

import json
import struct
from collections.abc import Callable
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum, auto
from typing import Any
from uuid import UUID

from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.values.compiled import wire
from littlehorse.values.compiled.checks import Checks, choices_of, is_compiled_model
from littlehorse.values.compiled.source import Source
from littlehorse.values.converter import codec_for
from littlehorse.values.converter.json_values import to_json_step
from littlehorse.values.converter.reflection import container_of, unwrapped
from littlehorse.values.converter.type_hints import to_typed_value

Writer = Callable[[Any], bytes]
"""Returns a serialized VariableValue."""

_NATIVE_DEPTH_MAX = 8
"""Nesting of blocks from which an array or a map is left to the general code."""

_compact_json = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, check_circular=False, default=to_json_step
).encode


class Form(Enum):
    """The ways in which a value is written."""

    DECLARED = auto()
    """In the type of the contract that belongs to its annotation."""
    UNCHECKED = auto()
    """The same, but no validator is asked whether it would accept the value."""
    RESULT = auto()
    """As JSON, like the result of a run."""
    SHOWN = auto()
    """As JSON, without asking validators."""


def compile_writer(annotation: Any, form: Form) -> Callable[[Callable[[Any], Any]], Writer]:
    """Returns a function that makes a writer from the general one, which gets all unusual values."""
    source = Source()
    with source.block("def make(write_unusual)"):
        with source.block("def write(value)"):
            with source.block("try"):
                source.add(f"return {_Statements(source, form).value(annotation, 'value')}")
            with source.block("except Exception"):  # the general code meets the same error, and explains it
                source.add("pass")
            source.add("return write_unusual(value)")
        source.add("return write")
    make: Callable[[Callable[[Any], Any]], Writer] = source.compile("make")
    return make


class _Statements:
    """Appends the statements that serialize a value. Each method returns an expression for the bytes."""

    def __init__(self, source: Source, form: Form) -> None:
        self._source = source
        self._checks = Checks(source, reads_back=form in (Form.DECLARED, Form.RESULT))
        self._is_native = form in (Form.DECLARED, Form.UNCHECKED)
        self._short_varints = source.constant(wire.SHORT_VARINTS)
        self._varint = source.constant(wire.varint)

    def value(self, annotation: Any, name: str) -> str:
        """Serializes a VariableValue."""
        source = self._source
        written = source.assign("b''")
        with source.block(f"if {name} is not None"):
            source.add(f"{written} = {self._present_value(unwrapped(annotation), name)}")
        return written

    def _present_value(self, plain: Any, name: str) -> str:
        source = self._source
        if is_compiled_model(plain):
            return self._field(wire.JSON_OBJ, self._checks.model_text(plain, name))
        if plain is bytes:
            source.require(f"type({name}) is bytes")
            return self._field(wire.BYTES, name)
        if container := container_of(plain):
            return self._container(plain, container.parts, name)
        self._checks.present_value(plain, name)
        if choices := choices_of(plain):
            return self._choice(choices, name)
        if plain is Any or plain is object:
            source.require(f"type({name}) is str")
            return self._field(wire.STR, f"{name}.encode()")
        return self._single(plain, name)

    def _single(self, cls: Any, name: str) -> str:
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
        if cls in (Decimal, UUID, date):
            return self._field(wire.STR, f"str({name}).encode()")
        if cls is datetime and self._is_native:
            source.require(f"{name}.tzinfo is {source.constant(UTC)}")
            span = source.assign(f"{name} - {source.constant(datetime.fromtimestamp(0, UTC))}")
            fields = f"{{'seconds': {span}.days * 86400 + {span}.seconds, 'nanos': {span}.microseconds * 1000}}"
            return f"{message}(utc_timestamp={fields}).SerializeToString()"
        source.require(f"hasattr({name}, '__dataclass_fields__')")
        return self._json(wire.JSON_OBJ, name)

    def _choice(self, choices: list[Any], name: str) -> str:
        """Looks up the bytes of a member of an enum or a Literal."""
        key = id if isinstance(choices[0], Enum) else lambda choice: choice
        definition = codec_for(str).definition
        written = {key(choice): to_typed_value(choice, definition).SerializeToString() for choice in choices}
        return f"{self._source.constant(written)}[{f'id({name})' if key is id else name}]"

    def _container(self, plain: Any, parts: tuple[Any, ...], name: str) -> str:
        source = self._source
        declared = codec_for(plain).definition.WhichOneof("defined_type") if self._is_native else None
        is_list = container_of(plain).cls is list  # type: ignore[union-attr]
        if declared == "inline_array_def" and is_list and source.depth < _NATIVE_DEPTH_MAX:
            return self._array(parts[0], name)
        if declared == "inline_map_def" and source.depth < _NATIVE_DEPTH_MAX:
            return self._map(parts[0], parts[1], name)
        if declared in ("inline_array_def", "inline_map_def"):
            source.give_up()
        elif is_list and is_compiled_model(parts[0]):
            return self._json_array_of_models(parts[0], name)
        else:
            self._checks.present_value(plain, name)
        return self._json(wire.JSON_ARR if is_list else wire.JSON_OBJ, name)

    def _array(self, annotation: Any, name: str) -> str:
        source = self._source
        source.require(f"type({name}) is list")
        items = source.assign("[]")
        item = source.variable()
        with source.block(f"for {item} in {name}"):
            source.add(f"{items}.append({self._field(wire.ITEM, self.value(annotation, item))})")
        return self._field(wire.ARRAY, f"b''.join({items})")

    def _map(self, key_annotation: Any, item_annotation: Any, name: str) -> str:
        source = self._source
        source.require(f"type({name}) is dict")
        entries = source.assign("[]")
        key = source.variable()
        item = source.variable()
        with source.block(f"for {key}, {item} in {name}.items()"):
            written_key = self._field(wire.ENTRY_KEY, self.value(key_annotation, key))
            written_item = self._field(wire.ENTRY_VALUE, self.value(item_annotation, item))
            source.add(f"{entries}.append({self._field(wire.ITEM, f'{written_key} + {written_item}')})")
        return self._field(wire.MAP, f"b''.join({entries})")

    def _json_array_of_models(self, cls: type, name: str) -> str:
        source = self._source
        source.require(f"type({name}) is list")
        texts = source.assign("[]")
        item = source.variable()
        with source.block(f"for {item} in {name}"):
            source.add(f"{texts}.append({self._checks.model_text(cls, item)})")
        return self._field(wire.JSON_ARR, f"b'[%b]' % b','.join({texts})")

    def _json(self, tag: bytes, name: str) -> str:
        return self._field(tag, f"{self._source.constant(_compact_json)}({name}).encode()")

    def _field(self, tag: bytes, expression: str) -> str:
        """Puts a tag and the length before some bytes."""
        content = self._source.assign(expression)
        size = self._source.assign(f"len({content})")
        length = f"{self._short_varints}[{size}] if {size} < {wire.SHORT_MAX} else {self._varint}({size})"
        return f"{tag!r} + ({length}) + {content}"
