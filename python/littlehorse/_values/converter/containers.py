"""Codecs of lists, sets, tuples and dicts: native arrays and maps if their elements have a type of the contract."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from littlehorse._values.converter.codec import TypeCodec, UnsupportedAnnotation, ValueMismatch, item_from_json
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import InlineArrayDef, InlineMapDef, TypeDefinition, VariableValue

_TYPES_OF_KEYS = (
    VariableType.STR,
    VariableType.INT,
    VariableType.DOUBLE,
    VariableType.BOOL,
    VariableType.BYTES,
    VariableType.TIMESTAMP,
)
_READ_AS_JSON = (VariableType.INT, VariableType.DOUBLE, VariableType.BOOL)


class ListCodec(TypeCodec):
    """Any number of elements of one type: `list[T]`, `set[T]`, `tuple[T, ...]`."""

    def __init__(self, element: TypeCodec, make: type) -> None:
        self.element = element
        self.changes_data = element.changes_data or make is not list
        self.make = make
        if element.stands_alone:
            self.definition = TypeDefinition(inline_array_def=InlineArrayDef(array_type=element.definition))
        else:
            self.definition = TypeDefinition(primitive_type=VariableType.JSON_ARR)

    def read(self, value: VariableValue) -> Any:
        if value.HasField("array"):
            return self.make([self.element.read(item) for item in value.array.items])
        return super().read(value)

    def from_json(self, data: object) -> object:
        if not self.changes_data or not isinstance(data, list):
            return data  # values of another type stay unchanged, as everywhere
        return self.make([item_from_json(self.element, item, index) for index, item in enumerate(data)])

    def matches(self, data: object) -> bool:
        return isinstance(data, list)

    def classes(self) -> tuple[type, ...]:
        return (self.make,)

    def parts(self) -> list[TypeCodec]:
        return [self.element]


class TupleCodec(TypeCodec):
    """A fixed number of elements with individual types: `tuple[A, B]` and NamedTuples, whose fields may change."""

    definition = TypeDefinition(primitive_type=VariableType.JSON_ARR)

    def __init__(self, kind: type, elements: list[TypeCodec], required: int) -> None:
        self.elements = elements
        self.kind = kind
        self._required = required
        self.make: Callable[[list[Any]], Any] = tuple if kind is tuple else lambda items: kind(*items)
        """Returns the tuple with these items."""

    def from_json(self, data: object) -> object:
        if not isinstance(data, list):
            return data
        if len(data) < self._required:
            raise ValueMismatch(f"{len(data)} elements are too few: {self._required} are needed")
        return self.make([item_from_json(codec, item, i) for i, (codec, item) in enumerate(zip(self.elements, data))])  # noqa: B905

    def matches(self, data: object) -> bool:
        return isinstance(data, list)

    def classes(self) -> tuple[type, ...]:
        return (self.kind,)

    def parts(self) -> list[TypeCodec]:
        return self.elements


class DictCodec(TypeCodec):
    """`dict[K, V]`. The keys of a JSON object are text, whatever their type is."""

    def __init__(self, key: TypeCodec, value: TypeCodec) -> None:
        if key.definition.primitive_type not in _TYPES_OF_KEYS or not key.definition.HasField("primitive_type"):
            raise UnsupportedAnnotation("keys of this type are not supported: a key is text, a number or a time")
        self.key = key
        self.value = value
        self._key_is_text = key.definition.primitive_type not in _READ_AS_JSON
        self.changes_data = key.changes_data or value.changes_data or not self._key_is_text
        if value.stands_alone and key.stands_alone:
            types = InlineMapDef(key_type=key.definition, value_type=value.definition)
            self.definition = TypeDefinition(inline_map_def=types)
        else:
            self.definition = TypeDefinition(primitive_type=VariableType.JSON_OBJ)

    def read(self, value: VariableValue) -> Any:
        if value.HasField("map"):
            return {self.key.read(entry.key): self.value.read(entry.value) for entry in value.map.entries}
        return super().read(value)

    def from_json(self, data: object) -> object:
        if not self.changes_data or not isinstance(data, dict):
            return data
        return {self.key_from_json(key): item_from_json(self.value, item, key) for key, item in data.items()}

    def key_from_json(self, key: object) -> object:
        """Converts a key of a JSON object. Raises ValueMismatch."""
        if self._key_is_text or not isinstance(key, str):
            return item_from_json(self.key, key, key)
        try:
            return item_from_json(self.key, json.loads(key), key)
        except ValueError as error:
            raise ValueMismatch(f"the key {key!r} is not a number") from error

    def matches(self, data: object) -> bool:
        return isinstance(data, dict)

    def classes(self) -> tuple[type, ...]:
        return (dict,)

    def parts(self) -> list[TypeCodec]:
        return [self.key, self.value]
