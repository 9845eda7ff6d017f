"""Converts the values with which `ask` fills in its form, and adds them to the answers of a test."""

from __future__ import annotations

import functools
import json
from collections.abc import Collection, Mapping
from typing import Any

from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_values import json_text, to_json_value
from littlehorse._values.passing.answers import dumped_names, holds_secret, writable_answer
from littlehorse._values.passing.contents import content_of
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.schema_values import (
    allows_null,
    answer_content,
    answer_value,
    by_field_name,
    field_name,
)
from littlehorse._values.schemas import record_schema_of
from littlehorse.model import VariableValue

_schema_of = functools.lru_cache(maxsize=256)(record_schema_of)


def prefilled_results(form: Any, prefill: Any) -> dict[str, VariableValue]:
    """Returns the results with which a user task begins (03/E-1270). Raises TypeError, which quotes no value."""
    if prefill is None:
        return {}
    if not isinstance(prefill, (form, Mapping)):
        raise TypeError(f"prefill is a {form.__name__} or a dict of some of its fields, not {type(prefill).__name__}")
    schema, results = _schema_of(form), {}
    fields = schema["properties"]
    try:
        values = by_field_name(prefill if isinstance(prefill, Mapping) else _without_secrets(prefill), schema)
    except ValueMismatch as mismatch:
        raise TypeError(f"The form {form.__name__} cannot be filled in: {mismatch}") from None
    for name, value in values.items():
        if name not in fields:
            raise TypeError(f"The form {form.__name__} has no field {name!r}; it has: {', '.join(fields) or 'none'}")
        if value is None and not allows_null(fields[name], schema):
            continue
        try:
            if holds_secret(value):
                continue  # the user must not see it, and stars would come back as the answer
            results[name] = answer_value(read_json(json_text(writable_answer(value))), fields[name], schema)
        except TypeError, ValueError, RecursionError:
            raise TypeError(f"{form.__name__}.{name} cannot be filled in with this {type(value).__name__}") from None
    return results


def kept_values(form: Any, omitted: Collection[str], results: Mapping[str, VariableValue]) -> dict[str, Any]:
    """Returns the JSON data that the omitted keys of an answer keep from the prefilled results (06/E-5320)."""
    schema, kept = _schema_of(form), {}
    for key in omitted:
        if (name := field_name(key, schema)) in results:
            content = answer_content(content_of(results[name]), schema["properties"][name], schema)
            kept[key] = json.loads(write_json(content))
    return kept


def _without_secrets(instance: object) -> dict[str, Any]:
    """Returns the JSON data of a filled-in form, without the fields that have a secret in them."""
    attributes = {key: name for name, key in dumped_names(type(instance)).items()}
    values = to_json_value(writable_answer(instance))
    return {key: values[key] for key in values if not holds_secret(getattr(instance, attributes.get(key, key), None))}
