"""Reads the result of a job whose task has no schema, so that the server has stored it as another language wrote it.

Such a result has its decimals as numbers, and its files as base64 without type notes (03/E-6307).
"""

from __future__ import annotations

import json
from typing import Any

from littlehorse._text.json_numbers import read_stored_json, write_json
from littlehorse._values.boundaries import CLIENT_RULES
from littlehorse._values.converter.json_schema import BASE64, Schema
from littlehorse._values.notes.format import notes_of
from littlehorse._values.passing.contents import read_data
from littlehorse._values.readers.form_files import with_files
from littlehorse._values.readers.schema_values import with_decimal_texts
from littlehorse._values.schemas import schema_of
from littlehorse.client.values import by_annotation
from littlehorse.model import VariableValue


@by_annotation
def _schema_with_conversions(annotation: Any) -> Schema | None:
    schema = schema_of(annotation, has_defaults=False)
    text = json.dumps(schema)
    return schema if '"decimal"' in text or json.dumps(BASE64)[1:-1] in text else None


def may_be_foreign(output: VariableValue, annotation: Any) -> bool:
    """Returns whether a result is JSON without notes, of which an annotation would lose digits or files."""
    is_json = output.WhichOneof("value") in ("json_obj", "json_arr")
    return is_json and annotation is not Any and not notes_of(output) and bool(_schema_with_conversions(annotation))


def read_foreign(output: VariableValue, annotation: Any, *, encodes_files: bool) -> Any:
    """Converts a result that `may_be_foreign`. Without `encodes_files`, its files are text. Raises SerdeException."""
    schema = _schema_with_conversions(annotation) or {}
    exact = with_decimal_texts(read_stored_json(output.json_obj or output.json_arr), [schema], schema)
    data = json.loads(write_json(exact))
    if encodes_files:
        data = with_files(data, annotation)
    return read_data(data, annotation, "The result", CLIENT_RULES)
