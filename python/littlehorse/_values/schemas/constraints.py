"""Reads the bounds and options that Pydantic and `annotated_types` put into `Annotated`. It imports neither."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

from littlehorse._values.converter.json_schema import (
    BOUNDS,
    FINITE,
    FORMAT_BOUNDS,
    LAX,
    MULTILINE,
    STRIPPED,
    UNCHECKED,
    Schema,
)
from littlehorse._values.converter.json_values import to_json_step
from littlehorse._values.passing.conditions import is_field_info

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

_ORDERED = {"date": date, "date-time": datetime, "day-duration": timedelta, "time-of-day": time}
"""The classes of the bounds of formats."""

_NARROWING = ("AfterValidator", "Discriminator", "PlainSerializer", "Tag", "UuidVersion", "WrapSerializer")
"""Metadata that changes a schema of Pydantic without making it accept more."""


def constrained(schema: Schema, metadata: list[Any], config: Mapping[str, object]) -> Schema:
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


def notes(title: object, description: object, is_multiline: object) -> Schema:
    """Returns the keywords that tell people about a field."""
    texts = {"title": title, "description": description}
    found: Schema = {keyword: text for keyword, text in texts.items() if text and isinstance(text, str)}
    return found | ({MULTILINE: True} if is_multiline else {})


def _bounded(schema: Schema, metadata: list[object], strips: bool, has_patterns: bool) -> Schema:
    if "anyOf" in schema:
        return {**schema, "anyOf": [_bounded(each, metadata, strips, has_patterns) for each in schema["anyOf"]]}
    kind = schema.get("format", "string") if schema.get("type") == "string" else schema.get("type", "")
    if kind in _ORDERED or kind == "uuid":
        limits = schema.get(FORMAT_BOUNDS, {}) | _format_bounds(kind, metadata)
        return schema | ({FORMAT_BOUNDS: limits} if limits else {})
    if kind in ("number", "decimal") and any(getattr(each, "allow_inf_nan", None) is False for each in metadata):
        schema = schema | {BOUNDS: schema.get(BOUNDS, {}) | {FINITE: True}}
    bounds: Schema = {STRIPPED: True} if kind == "string" and strips else {}
    for each in metadata:
        for attribute, keyword in _KEYWORDS.get(kind, {}).items():
            bound = getattr(each, attribute, None)
            if keyword == "pattern":
                is_compiled = isinstance(bound, re.Pattern) and bound.flags == re.UNICODE  # without further flags
                bounds |= {keyword: bound} if isinstance(bound, str) and has_patterns else {}
                bounds |= {keyword: getattr(bound, "pattern", "")} if is_compiled else {}
            elif isinstance(bound, (int, float, Decimal)) and math.isfinite(bound):
                is_text = kind == "decimal" and attribute in _NUMBERS
                bounds[keyword] = str(bound) if is_text else float(bound) if type(bound) is Decimal else bound
    return schema | ({BOUNDS: schema.get(BOUNDS, {}) | bounds} if kind == "decimal" and bounds else bounds)


def _format_bounds(format: str, metadata: list[object]) -> Schema:
    if format == "uuid":
        return next(({"version": each.uuid_version} for each in metadata if hasattr(each, "uuid_version")), {})
    return {
        keyword: to_json_step(bound)
        for each in metadata
        for attribute, keyword in _NUMBERS.items()
        if type(bound := getattr(each, attribute, None)) is _ORDERED[format]
    }
