"""Reads the bounds and options that Pydantic and `annotated_types` put into `Annotated`. It imports neither."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any

from littlehorse.values.converter.json_schema import BOUNDS, LAX, MULTILINE, UNCHECKED, Schema

_NUMBERS = {
    "ge": "minimum",
    "gt": "exclusiveMinimum",
    "le": "maximum",
    "lt": "exclusiveMaximum",
    "multiple_of": "multipleOf",
}
_KEYWORDS = {
    "integer": _NUMBERS,
    "number": _NUMBERS,
    "decimal": _NUMBERS | {"max_digits": "maxDigits", "decimal_places": "decimalPlaces"},
    "string": {"min_length": "minLength", "max_length": "maxLength", "pattern": "pattern"},
    "array": {"min_length": "minItems", "max_length": "maxItems"},
    "object": {"min_length": "minProperties", "max_length": "maxProperties"},
}
"""Keywords for the attributes of constraints, by type."""

_NARROWING = ("AfterValidator", "Discriminator", "PlainSerializer", "Tag", "UuidVersion", "WrapSerializer")
"""Metadata that changes a schema of Pydantic without making it accept more."""


def flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    """Yields the metadata, each followed by the constraints that it contains."""
    for each in metadata:
        if getattr(each, "__is_annotated_types_grouped_metadata__", False):
            yield from flattened(each)
        else:
            yield each
            yield from flattened(each.metadata if is_field_info(each) else ())


def is_field_info(value: Any) -> bool:
    """Returns whether this is the result of Pydantic's `Field`."""
    return any(cls.__name__ == "FieldInfo" for cls in type(value).__mro__)


def constrained(schema: Schema, metadata: list[Any], config: Mapping[str, Any]) -> Schema:
    """Returns a schema with the keywords for flattened metadata, under the configuration of the model around it."""
    names = [type(each).__name__ for each in metadata]
    # Later constraints apply to the result of the validator.
    direct = metadata[: names.index("AfterValidator")] if "AfterValidator" in names else metadata
    strips = config.get("str_strip_whitespace") or any(getattr(it, "strip_whitespace", None) for it in metadata)
    schema = _bounded(schema, direct, bool(strips), config.get("regex_engine", "rust-regex") == "rust-regex")
    for each, name in zip(metadata, names, strict=True):
        is_own_rule = hasattr(each, "__get_pydantic_core_schema__") and name not in _NARROWING
        if is_own_rule or getattr(each, "coerce_numbers_to_str", None):
            schema[UNCHECKED] = True
        if isinstance(is_strict := getattr(each, "strict", None), bool):
            schema[LAX] = not is_strict
        if is_field_info(each):
            extra = each.json_schema_extra if isinstance(each.json_schema_extra, dict) else {}
            schema |= notes(each.title, each.description, extra.get("multiline"))
    return schema


def notes(title: Any, description: Any, is_multiline: Any) -> Schema:
    """Returns the keywords that tell people about a field."""
    texts = {"title": title, "description": description}
    found: Schema = {keyword: text for keyword, text in texts.items() if text and isinstance(text, str)}
    return found | ({MULTILINE: True} if is_multiline else {})


def _bounded(schema: Schema, metadata: list[Any], strips: bool, has_patterns: bool) -> Schema:
    if "anyOf" in schema:
        return {**schema, "anyOf": [_bounded(each, metadata, strips, has_patterns) for each in schema["anyOf"]]}
    kind = schema.get("format", "string") if schema.get("type") == "string" else schema.get("type", "")
    if kind == "string" and strips:  # the bounds apply to a shorter text
        keywords = {"min_length": "minLength"}
    else:
        keywords = _KEYWORDS.get(kind, {})
    bounds: Schema = {}
    for each in metadata:
        for attribute, keyword in keywords.items():
            bound = getattr(each, attribute, None)
            if keyword == "pattern":
                bounds |= {keyword: bound} if isinstance(bound, str) and has_patterns else {}
            elif isinstance(bound, (int, float, Decimal)) and math.isfinite(bound):
                is_text = kind == "decimal" and attribute in _NUMBERS
                bounds[keyword] = str(bound) if is_text else float(bound) if type(bound) is Decimal else bound
    return schema | ({BOUNDS: schema.get(BOUNDS, {}) | bounds} if kind == "decimal" and bounds else bounds)
