"""Prepares the JSON of a form's fields for a report, in which a description replaces each file (06/E-5770)."""

from __future__ import annotations

import base64
import hashlib
import json
import math
from collections.abc import Callable
from contextlib import suppress

from littlehorse.values.converter.json_schema import Schema
from littlehorse.values.readers.schema_values import members_of, parts_at


def reported_field(name: str, content: object, form: Schema, describe_file: Callable[[bytes], object]) -> object:
    """Returns the content of a field with a description in place of each file. `form` is the schema of all fields."""

    def described(content: object, schemas: list[Schema]) -> object:
        members = [member for schema in schemas for member in members_of(schema, form)]

        def part(name: str | int, inner: object) -> object:
            return described(inner, [schema for member in members for schema in parts_at(member, name)])

        if isinstance(content, dict):
            return {name: part(name, inner) for name, inner in content.items()}
        if isinstance(content, list):
            return [part(position, inner) for position, inner in enumerate(content)]
        formats = {member.get("format") for member in members if member.get("type") == "string"}
        if isinstance(content, str) and formats == {"byte"}:
            with suppress(ValueError):  # a mask is no base64, and stays as it is
                return describe_file(base64.b64decode(content, altchars=b"-_", validate=True))
        return content

    return described(finite(content), parts_at(form, name))


def finite(content: object) -> object:
    """Replaces NaN and infinities, which JSON lacks, by text."""
    if isinstance(content, dict):
        return {name: finite(inner) for name, inner in content.items()}
    if isinstance(content, list):
        return [finite(inner) for inner in content]
    return json.dumps(content) if isinstance(content, float) and not math.isfinite(content) else content


def fingerprint(data: bytes) -> dict[str, object]:
    """Identifies a file, whose content would fit into no cell of a spreadsheet."""
    return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}
