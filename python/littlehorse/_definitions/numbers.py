"""Compares types that differ only in `INT` and `DOUBLE`, between which a deployment can change (02/E-1312)."""

from __future__ import annotations

from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition


def innermost(definition: TypeDefinition) -> TypeDefinition:
    """Returns the type of the values inside arrays and maps, or else the type itself."""
    if definition.HasField("inline_array_def"):
        return innermost(definition.inline_array_def.array_type)
    return innermost(definition.inline_map_def.value_type) if definition.HasField("inline_map_def") else definition


def widened(definition: TypeDefinition) -> TypeDefinition:
    """Returns a copy with DOUBLE for INT, also in the values of arrays and maps."""
    result = TypeDefinition()
    result.CopyFrom(definition)
    if (inner := innermost(result)).primitive_type == VariableType.INT:
        inner.primitive_type = VariableType.DOUBLE
    return result


def take_numbers(definition: TypeDefinition, other: TypeDefinition) -> bool:
    """Gives a type the kind of number of another one. Returns False if that changes nothing."""
    ours, theirs = innermost(definition), innermost(other)
    if is_changed := {ours.primitive_type, theirs.primitive_type} == {VariableType.INT, VariableType.DOUBLE}:
        ours.primitive_type = theirs.primitive_type
    return is_changed
