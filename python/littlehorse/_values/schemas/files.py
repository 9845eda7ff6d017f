"""Finds the files in schemas: the `bytes` of models, which are base64 outside Python (03/E-6302)."""

from __future__ import annotations

from inspect import Signature
from typing import Any

from littlehorse._values.converter.json_schema import BASE64
from littlehorse._values.schemas import function_schemas


def has_files(schema: object) -> bool:
    """Returns whether a stored schema, or any part of it, describes a file."""
    if isinstance(schema, dict):
        return schema.items() >= BASE64.items() or any(map(has_files, schema.values()))
    return isinstance(schema, list) and any(map(has_files, schema))


def without_files(schema: Any) -> Any:
    """Returns a stored schema, or any part of it, in which the files are text, as they were up to 0.4.0."""
    if isinstance(schema, dict):
        return {key: without_files(part) for key, part in schema.items() if BASE64.get(key, ...) != part}
    return list(map(without_files, schema)) if isinstance(schema, list) else schema


def takes_files(signature: Signature) -> bool:
    """Returns whether the argument of any parameter may contain a file."""
    return has_files(function_schemas(signature, has_defaults=False)["inputs"])
