"""Builds the parts of JSON Schemas that describe values in the form that the converter gives them inside JSON."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

Schema = dict[str, Any]

INTEGER: Schema = {"type": "integer", "format": "int64", "minimum": -(2**63), "maximum": 2**63 - 1}

_ZONE = "(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])"
_ID = "[A-Za-z0-9]([A-Za-z0-9-]{0,4094}[A-Za-z0-9])?"
_SECONDS = r"[0-9]{1,9}(\.[0-9]{1,6})?S"
_CLOCK = f"T([0-9]{{1,9}}H([0-9]{{1,9}}M)?({_SECONDS})?|[0-9]{{1,9}}M({_SECONDS})?|{_SECONDS})"

PATTERNS = {
    "byte": "([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?",
    "day-duration": f"-?P([0-9]{{1,8}}D({_CLOCK})?|{_CLOCK})",
    "decimal": r"-?[0-9]{1,100}(\.[0-9]{1,100})?([eE][+-]?[0-9]{1,3})?",
    "integer-text": "0|-?[1-9][0-9]{0,17}",
    # Each parent is a level of a message, and protobuf reads at most 100 levels.
    "run-id": f"{_ID}(_{_ID}){{0,63}}",
    "time-of-day": rf"([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9](\.[0-9]{{1,6}})?)?{_ZONE}?",
}
"""Regular expressions of the formats that JSON Schema does not define. Its own `duration` has months, and its `time`
needs a zone."""

ALIASES = "x-aliases"
"""The keyword for the other places of a field in data of other programs: paths, of which the first present is read."""

AS_SENT = "x-as-sent"
"""Marks a schema whose values the server does not normalise, because several different annotations may read them."""
BASE64: Schema = {"contentEncoding": "base64"}
"""Marks the `bytes` of a model, which Python writes as UTF-8 where it can, and all others as base64 (03/E-6302)."""
BOUNDS = "x-bounds"
"""The keyword for the bounds of a decimal: those of numbers, as texts, and `maxDigits` and `decimalPlaces`."""
FIELDS = "x-fields"
"""The keyword for the names of the items of a named tuple."""
FINITE = "x-finite"
"""Marks a number that excludes NaN and the infinities. It is inside `BOUNDS`, where the workers of 0.4.0 ignore it."""
FORMAT_BOUNDS = "x-format-bounds"
"""The keyword for the bounds of a time or a duration, as texts, with `hasZone`, and for the `version` of a UUID."""
LAX = "x-lax"
"""The keyword that says whether Pydantic's conversions, such as "5" to 5, apply in a part and in those inside it."""
MEMBERS = "x-members"
"""The keyword for the values of an enum by their names. It is left out if each value only spells its name."""
MULTILINE = "x-multiline"
"""Marks a text of several lines."""
NAIVE_TIMES = "x-naive-times"
"""Marks the root of a form in which a time that is typed without a zone stays so. It is never stored (03/E-5301)."""
OWN_DEFAULTS = "x-own-defaults"
"""Marks a record whose defaults the server does not fill in, because validators would see them."""
PARTIAL = "x-partial"
"""Marks a record whose optional fields may be missing. The converter writes all fields of any other one."""
STREAMED = "x-streamed"
"""Marks the content of a `durable.File`, which may be the name of a blob instead of base64 (03/E-9401)."""
STRIPPED = "x-stripped"
"""Marks a text whose length and pattern are checked without the spaces around it."""
UNCHECKED = "x-unchecked"
"""Marks a part that code of the user converts. Its other keywords only inform people."""
WRAPPED = "x-wrapped"
"""Marks a parameter or a result that the contract has inside `{"value": ...}`."""


def text_schema(format: str) -> Schema:
    """Returns the schema of texts in a format of JSON Schema or of `PATTERNS`."""
    schema = {"type": "string", "format": format}
    return {**schema, "pattern": f"^({PATTERNS[format]})$"} if format in PATTERNS else schema


def record_schema(properties: dict[str, Schema], required: Iterable[str] = ()) -> Schema:
    """Returns the schema of objects that have no other properties than these."""
    return {"type": "object", "properties": properties, "required": list(required), "additionalProperties": False}


def or_null(schema: Schema) -> Schema:
    """Returns a schema that accepts null, too."""
    return {"anyOf": [schema, {"type": "null"}]}


def key_schema(schema: Schema) -> Schema:
    """Returns the schema of such values as keys of an object, which are text."""
    if schema.get(UNCHECKED):
        return {"type": "string"}
    if "enum" in schema:
        keys = [each if isinstance(each, str) else json.dumps(each) for each in schema["enum"]]
        return {"enum": keys} | ({MEMBERS: schema[MEMBERS]} if MEMBERS in schema else {})
    if schema.get("type") == "boolean":
        return {"enum": ["true", "false"]}
    if schema.get("type") == "integer":
        return text_schema("integer-text")
    return schema if schema.get("type") == "string" else {"type": "string"}


def may_lack_zone(schema: Schema) -> bool:
    """Returns whether a schema is that of a `datetime` which may have a zone or none."""
    return schema.get("format") == "date-time" and "hasZone" not in schema.get(FORMAT_BOUNDS, {})
