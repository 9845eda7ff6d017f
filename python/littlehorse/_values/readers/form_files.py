"""Decodes the files in the answer to a form for its Pydantic model (06/E-5739).

Every interface stores a file as base64. A dataclass decodes that, but a model with Pydantic's default configuration
takes the JSON of `bytes` for UTF-8 text, so the upload b"abc" would arrive as b"YWJj".
"""

from __future__ import annotations

import functools
import json

from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.passing.contents import NotedContent
from littlehorse._values.readers.schema_values import with_converted_files
from littlehorse._values.schemas.builder import SchemaBuilder

_FORMAT = "undecoded-file"
"""Marks these fields in a schema that never leaves this module."""


def with_files(answer: object, form: type, refuses_texts: bool = False) -> object:
    """Returns the JSON data of an answer, with bytes in place of the base64 that the form's class would not decode.

    With `refuses_texts`, it raises ValueMismatch for a file that is no base64.
    """
    if type(answer) is NotedContent:
        return answer._replace(data=with_files(answer.data, form, refuses_texts))
    schema = _schema_with_files(form)
    return answer if schema is None else with_converted_files(answer, [schema], schema, _FORMAT, bytes, refuses_texts)


@functools.lru_cache(maxsize=256)
def _schema_with_files(form: type) -> Schema | None:
    builder = SchemaBuilder(has_defaults=False, text_bytes={"type": "string", "format": _FORMAT})
    schema = builder.complete(builder.schema(form))
    return schema if _FORMAT in json.dumps(schema) else None
