"""Prepares the JSON of a form's fields for a report, in which a description replaces each file (06/E-5770)."""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Callable

from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.files.name import BlobName
from littlehorse._values.readers.schema_values import parts_at, with_converted_files


def reported_field(
    name: str, content: object, form: Schema, describe_file: Callable[[bytes | BlobName], object]
) -> object:
    """Returns the content of a field with a description in place of each file. `form` is the schema of all fields."""
    return with_converted_files(
        finite(content), parts_at(form, name), form, "byte", describe_file, convert_blob=describe_file
    )


def finite(content: object) -> object:
    """Replaces NaN and infinities, which JSON lacks, by text."""
    if isinstance(content, dict):
        return {name: finite(inner) for name, inner in content.items()}
    if isinstance(content, list):
        return [finite(inner) for inner in content]
    return json.dumps(content) if isinstance(content, float) and not math.isfinite(content) else content


def fingerprint(data: bytes | BlobName) -> dict[str, object]:
    """Identifies a file, whose content would fit into no cell of a spreadsheet."""
    if isinstance(data, BlobName):
        return {"size": data.size, "sha256": data.sha256}
    return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}
