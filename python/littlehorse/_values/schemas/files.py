"""Finds the files in schemas: the `bytes` of models, which are base64 outside Python (03/E-6302)."""

from __future__ import annotations

from inspect import Signature

from littlehorse._values.converter.json_schema import BASE64
from littlehorse._values.schemas import function_schemas


def has_files(schema: object) -> bool:
    """Returns whether a stored schema, or any part of it, describes a file."""
    if isinstance(schema, dict):
        return schema.items() >= BASE64.items() or any(map(has_files, schema.values()))
    return isinstance(schema, list) and any(map(has_files, schema))


def takes_files(signature: Signature) -> bool:
    """Returns whether the argument of any parameter may contain a file."""
    return has_files(function_schemas(signature, has_defaults=False)["inputs"])
