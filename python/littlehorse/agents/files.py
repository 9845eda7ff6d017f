"""Passes the files of Pydantic models into and out of an agent (11/E-6609).

Type notes say which texts of a value are the base64 of a file (03/E-6302). The workflow of an agent keeps its
dependencies and its output inside other values, where the server drops such notes. So an agent whose types have files
gets two more tasks, whose whole input or whole result is that value.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Mapping
from typing import Any, cast

from pydantic import PydanticUserError, TypeAdapter

from littlehorse._values.notes.files import FILES, Base64Text, note_of_files
from littlehorse._values.notes.format import Kind, encode_notes, notes_of, with_notes
from littlehorse.model import VariableValue
from littlehorse.worker import WorkerContext

Schema = Mapping[str, Any]

BASE64_LENGTH_MIN = 16
"""A shorter text without padding is more likely a word, such as `test`, than a file."""

_HEXADECIMAL = re.compile("[0-9A-Fa-f]*")


def has_files(annotation: Any) -> bool:
    """Returns whether a type is a record with `bytes` that Pydantic reads as text."""
    try:
        schema = TypeAdapter[Any](annotation).json_schema()
    except PydanticUserError:  # the compiler reports types that have no JSON form
        return False
    return ("properties" in schema or "$ref" in schema) and '"format": "binary"' in json.dumps(schema)


def input_task(deps_type: Any) -> Callable[..., Any]:
    """Returns the task whose result has the notes of the dependencies, if they have a binary file."""
    adapter = TypeAdapter[Any](deps_type)
    schemas = [adapter.json_schema(by_alias=by_alias) for by_alias in (True, False)]

    async def find_files(deps: dict[str, Any], context: WorkerContext) -> dict[str, Any]:
        value = context._scheduled_task.variables[0].value
        notes = notes_of(value)
        if notes.startswith(Kind.SECRET.value):  # every reader of the run sees this result
            notes = b""
        if b'"bytes"' not in notes:
            data = json.loads(value.json_obj or "null")
            for schema in schemas:
                data = _with_marked_files(data, schema, schema.get("$defs", {}))
            note = note_of_files(data)
            notes = encode_notes(Kind.OPTIONAL, {FILES: True} | note) if isinstance(note, dict) else b""
        return {"notes": notes.hex()}

    return find_files


def deps_in(wrapper: Mapping[str, Any]) -> object:
    """Returns the input `deps` as JSON data; as a VariableValue with its notes if it has a binary file."""
    if not (notes := wrapper.get("noted", {}).get("notes")):
        return wrapper.get("value")
    return with_notes(VariableValue(json_obj=json.dumps(wrapper["value"])), bytes.fromhex(notes))


def noted_output(output: VariableValue) -> str:
    """Returns an output with its type notes, as the input of `return_output`."""
    return base64.b64encode(output.SerializeToString()).decode()


async def return_output(output: str) -> dict[str, Any]:
    """Returns an output with its files. A worker sends a value of the contract as it is, with its notes."""
    return cast(dict[str, Any], VariableValue.FromString(base64.b64decode(output)))


def _with_marked_files(data: Any, schema: Schema, definitions: Mapping[str, Schema]) -> Any:
    """Returns JSON data whose binary files are `Base64Text`."""
    if "$ref" in schema:
        return _with_marked_files(data, definitions[schema["$ref"].rpartition("/")[2]], definitions)
    for member in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        data = _with_marked_files(data, member, definitions)
    if isinstance(data, str):
        return Base64Text(data) if schema.get("format") == "binary" and _is_binary_file(data) else data
    if isinstance(data, list) and isinstance(schema.get("items"), dict):
        return [_with_marked_files(item, schema["items"], definitions) for item in data]
    if isinstance(data, dict):
        others = schema.get("additionalProperties")
        fields, default = schema.get("properties", {}), others if isinstance(others, dict) else {}
        return {key: _with_marked_files(item, fields.get(key, default), definitions) for key, item in data.items()}
    return data


def _is_binary_file(text: str) -> bool:
    """Returns whether a text without a note is the base64 of bytes that no other text could stand for."""
    if (len(text) < BASE64_LENGTH_MIN and not text.endswith("=")) or _HEXADECIMAL.fullmatch(text):
        return False
    try:
        base64.b64decode(text, validate=True).decode()
    except ValueError as error:
        return isinstance(error, UnicodeDecodeError)
    return False
