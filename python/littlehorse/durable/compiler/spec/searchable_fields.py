"""Declares the index of a searchable field, such as `order.customer.email` (07/E-2613)."""

from __future__ import annotations

from typing import Any

from littlehorse._values.readers.schema_values import field_name, field_type, json_types
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.fields import field_schemas, without_lists
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN
from littlehorse.model import JsonIndex, ThreadVarDef, VariableType

_CONTAINERS = (VariableType.JSON_OBJ, VariableType.JSON_ARR)


def add_index(variable: ThreadVarDef, field: str, annotation: Annotation) -> None:
    """Makes a field of a variable searchable. Raises ValueError if its type has no such field with a single value."""
    name, *keys = field.split(".")
    if variable.var_def.type_def.primitive_type not in _CONTAINERS:
        raise ValueError(f"{name} is no record that is stored as JSON")
    root = schema_of(Any if annotation is UNKNOWN else annotation, has_defaults=False)
    schemas = list(without_lists(root, root))
    for depth, written in enumerate(keys):
        # The index has a field under its stored name, which for a model may be an alias.
        key = keys[depth] = next((field_name(written, each) for each in schemas if "properties" in each), written)
        found = field_schemas(schemas, key, root)
        if not found:
            known = ", ".join(sorted({known for schema in schemas for known in schema.get("properties", ())}))
            raise ValueError(f"{name} has no field {key}" + (f"; it has {known}" if known else ""))
        schemas = found
        name = f"{name}.{key}"
    leaf = {"anyOf": schemas}
    if json_types(leaf, root) - {"null"} == {"object"}:
        raise ValueError(f"{name} is a record: name one of its fields")
    index = JsonIndex(field_path=".".join(["$", *keys]), field_type=field_type(leaf, root))
    if index not in variable.json_indexes:
        variable.json_indexes.append(index)
