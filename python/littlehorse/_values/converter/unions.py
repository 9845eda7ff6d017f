"""The codec of unions: finds the member by the structure of the JSON data. Ambiguous unions are rejected."""

from __future__ import annotations

import itertools
from typing import Any

from littlehorse._values.classes import has_declared_fields
from littlehorse._values.converter.codec import (
    BytesCodec,
    ChoiceCodec,
    DatetimeCodec,
    JsonCodec,
    TextCodec,
    TypeCodec,
    ValueMismatch,
    WfRunIdCodec,
)
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.records import ObjectCodec
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.utils import extract_value

WRAPPER = "value"
"""The only key of the JSON object that represents a value of a union without a common type."""

_NUMBERS = {VariableType.INT, VariableType.DOUBLE}


class UnionCodec(TypeCodec):
    """A union of types whose representations must be distinguishable."""

    def __init__(self, members: list[TypeCodec]) -> None:
        # Choices are checked first, because the general type would match their values, too.
        self.members = sorted(members, key=lambda member: not isinstance(member, ChoiceCodec))
        shared = _shared_type(self.members)
        self.stands_alone = shared is not None
        self.definition = shared or TypeDefinition(primitive_type=VariableType.JSON_OBJ)

    def is_ambiguous(self) -> bool:
        """Returns whether some data might represent more than one member."""
        return any(_may_overlap(first, second) for first, second in itertools.combinations(self.members, 2))

    def read(self, value: VariableValue) -> Any:
        data = extract_value(value)
        if not self.stands_alone and isinstance(data, dict) and data.keys() == {WRAPPER}:
            data = data[WRAPPER]  # data without the wrapper, as a workflow may pass it, is accepted, too
        return None if data is None else self.from_json(data)

    def from_json(self, data: object) -> object:
        candidates = [member for member in self.members if member.matches(data)]
        if not candidates:  # data of other programs may have another format, e.g. 2026-12-20T10:00:00Z
            return self._first_convertible(data)
        if isinstance(data, dict):
            candidates.sort(key=lambda member: member.distance(data) if isinstance(member, ObjectCodec) else (0, 0))
        return candidates[0].from_json(data)

    def _first_convertible(self, data: object) -> object:
        if has_declared_fields(type(data)) and isinstance(data, self.classes()):  # a finished record in plain data
            return data
        for member in self.members:
            try:
                value = member.from_json(data)
            except ValueMismatch:
                continue
            if value is not data:  # codecs return data of another type unchanged
                return value
        if isinstance(data, (dict, list)) or not any(isinstance(member, JsonCodec) for member in self.members):
            raise ValueMismatch(f"{data!r} matches none of the types of its union")
        return data  # plain values are not checked outside unions either

    def matches(self, data: object) -> bool:
        return any(member.matches(data) for member in self.members)

    def classes(self) -> tuple[type, ...]:
        return tuple(cls for member in self.members for cls in member.classes())

    def parts(self) -> list[TypeCodec]:
        return self.members


def _shared_type(members: list[TypeCodec]) -> TypeDefinition | None:
    """Returns the type of the contract that all members share."""
    definitions = [member.definition for member in members]
    if all(definition == definitions[0] for definition in definitions):
        return definitions[0] if all(member.stands_alone for member in members) else None
    kinds = {definition.primitive_type for definition in definitions}
    if all(isinstance(member, JsonCodec) for member in members) and kinds == _NUMBERS:
        return TypeDefinition(primitive_type=VariableType.DOUBLE)  # it accepts INT, too
    return None


def _json_kind(codec: TypeCodec) -> str:
    """Returns the category of the JSON data of this codec, as far as it is known without examining the data."""
    if isinstance(codec, (ListCodec, TupleCodec)):
        return "array"
    if isinstance(codec, (DictCodec, ObjectCodec, WfRunIdCodec)):
        return "object"
    if isinstance(codec, BytesCodec) or (isinstance(codec, JsonCodec) and str in codec.kinds):
        return "any text"
    return "special text" if isinstance(codec, (TextCodec, DatetimeCodec)) else "number"


def _may_overlap(first: TypeCodec, second: TypeCodec) -> bool:
    """Returns whether some data may represent different values of both members."""
    if isinstance(first, ChoiceCodec):
        return any(
            second.matches(data) and _is_other(second, data, value) for (_, data), value in first.members.items()
        )
    kinds = {_json_kind(first), _json_kind(second)}
    if kinds == {"object"}:
        return not (
            isinstance(first, ObjectCodec) and isinstance(second, ObjectCodec) and first.is_distinguishable_from(second)
        )
    return kinds in ({"array"}, {"any text"}, {"any text", "special text"})


def _is_other(codec: TypeCodec, data: object, value: object) -> bool:
    """Returns whether the codec converts this data to another value."""
    try:
        return bool(codec.from_json(data) != value)
    except ValueMismatch:
        return True
