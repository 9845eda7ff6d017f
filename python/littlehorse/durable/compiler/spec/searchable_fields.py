"""Declares the index of a searchable field, such as `order.customer.email` (07/E-2613)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN
from littlehorse.model import JsonIndex, ThreadVarDef, VariableType
from littlehorse.values.converter.json_schema import Schema
from littlehorse.values.readers.schema_values import field_type, json_types
from littlehorse.values.schemas import schema_of
from littlehorse.values.schemas.comparison import members_of

_CONTAINERS = (VariableType.JSON_OBJ, VariableType.JSON_ARR)
_LISTS_MAX = 8
"""Number of nested lists that are examined. A type may be a list of itself."""


def add_index(variable: ThreadVarDef, field: str, annotation: Annotation) -> None:
    """Makes a field of a variable searchable. Raises ValueError if its type has no such field with a single value."""
    name, *keys = field.split(".")
    if variable.var_def.type_def.primitive_type not in _CONTAINERS:
        raise ValueError(f"{name} is no record that is stored as JSON")
    root = schema_of(Any if annotation is UNKNOWN else annotation, has_defaults=False)
    schemas = list(_without_lists(root, root))
    for key in keys:
        found = [part for schema in schemas if (part := _field_of(schema, key)) is not None]
        if not found:
            known = ", ".join(sorted({known for schema in schemas for known in schema.get("properties", ())}))
            raise ValueError(f"{name} has no field {key}" + (f"; it has {known}" if known else ""))
        schemas = [member for part in found for member in _without_lists(part, root)]
        name = f"{name}.{key}"
    leaf = {"anyOf": schemas}
    if json_types(leaf, root) - {"null"} == {"object"}:
        raise ValueError(f"{name} is a record: name one of its fields")
    variable.json_indexes.append(JsonIndex(field_path=".".join(["$", *keys]), field_type=field_type(leaf, root)))


def _field_of(schema: Schema, key: str) -> Schema | None:
    """Returns the schema of a field of a record, of the values of a dict, or of any value; None for other types."""
    if "properties" in schema:
        return schema["properties"].get(key)  # type: ignore[no-any-return]
    if schema.get("type", "object") != "object" or "const" in schema:
        return None
    values = schema.get("additionalProperties")
    return values if isinstance(values, dict) else {}


def _without_lists(schema: Schema, root: Schema, depth: int = _LISTS_MAX) -> Iterator[Schema]:
    """Yields the alternatives of a schema. The index has each item of a list, so its items stand for it."""
    for member in members_of(schema, root):
        if member.get("type") == "array" and depth:
            yield from _without_lists(member.get("items") or {}, root, depth - 1)
        else:
            yield member
