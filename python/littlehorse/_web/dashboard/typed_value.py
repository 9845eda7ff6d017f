"""Converts text of the page to a value of the type that a variable declares."""

from __future__ import annotations

from littlehorse._values.readers.variables import read_searched
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client.catalog.schemas import declared_type as type_of
from littlehorse.model import VariableDef, VariableType, VariableValue

_SEARCHABLE = (VariableType.STR, VariableType.INT, VariableType.DOUBLE, VariableType.BOOL)


def typed_value(text: str, declared: VariableDef, name: str) -> VariableValue:
    """Returns the value to search for. Raises RequestError for invalid text, and for types that cannot be searched."""
    kind = type_of(declared)
    if kind.WhichOneof("defined_type") != "primitive_type" or kind.primitive_type not in _SEARCHABLE:
        raise RequestError(400, "no search", f"Runs cannot be searched by {name}, which is not a plain value.")
    try:
        return read_searched(text, kind)
    except ValueError as error:
        expected = VariableType.Name(kind.primitive_type)
        raise RequestError(
            400, "no value", f"{text[:100]!r} is not a value of {name}, which is {expected}: {error}."
        ) from error
