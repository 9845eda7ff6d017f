"""Converts run descriptions and messages to JSON for the page. Long text is truncated, with a note."""

from __future__ import annotations

import base64
import dataclasses
import json
import math
import re
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.files import files_in_value
from littlehorse._text.run_ids import run_name
from littlehorse._values.files.descriptions import with_described_files, without_blob_names
from littlehorse._values.files.name import PREFIX, BlobName
from littlehorse.model import VariableValue, WfRunId, WfSpecId

# In characters. Lists show the beginning of a text, details as much as a person can read.
LIST_TEXT_MAX = 300
DETAIL_TEXT_MAX = 64 << 10
# Fields of forms have the whole value, because users edit it. A stored value is smaller than this.
FORM_TEXT_MAX = 64 << 20

_JSON_TOKENS = re.compile(r'"(?:[^"\\]|\\.)*"|[\[\]{},:]|[^\s\[\]{},:"]+')


def truncate(text: str, most: int) -> str:
    """Truncates a text, and appends its original length."""
    return text if len(text) <= most else f"{text[:most]}… (cut: {most:,} of {len(text):,} characters)"


def to_milliseconds(time: Timestamp) -> int:
    """Returns milliseconds since 1970, the unit of JavaScript."""
    return time.ToMilliseconds()


def version(id: WfSpecId) -> str:
    """Formats the version of a workflow."""
    return f"{id.major_version}.{id.revision}"


def value_text(value: VariableValue) -> str:
    """Like `exact_text`, but an uploaded file appears by its name and its size."""
    return with_described_files(exact_text(value))


def exact_text(value: VariableValue) -> str:
    """Formats a value as text. Composite values become JSON on several lines."""
    content = _content(value)
    if isinstance(content, str):
        return content
    return json.dumps(content, ensure_ascii=False, indent=None if isinstance(content, int | float) else 2)


def to_json_value(value: Any, most: int = DETAIL_TEXT_MAX) -> Any:
    """Converts parts of a run description recursively to dictionaries, lists and text."""
    if value is None or isinstance(value, bool | int):
        return value
    if isinstance(value, str):
        return truncate(without_blob_names(value), most)
    if isinstance(value, Timestamp):
        return to_milliseconds(value)
    if isinstance(value, VariableValue):
        return _shown(value, most)
    if isinstance(value, WfRunId):
        return run_name(value)
    if isinstance(value, WfSpecId):
        return {"name": value.name, "version": version(value)}
    if isinstance(value, tuple | list):
        return [to_json_value(part, most) for part in value]
    fields = {field.name: to_json_value(getattr(value, field.name), most) for field in dataclasses.fields(value)}
    return {"is": type(value).__name__} | fields


def _shown(value: VariableValue, most: int) -> dict[str, object]:
    """Returns a value for the page, which begins no correction with a text that `isCut`."""
    exact = exact_text(value)
    text = truncate(with_described_files(exact), most)
    shown: dict[str, object] = {"type": value.WhichOneof("value") or "null", "text": text}
    if PREFIX in exact and most >= DETAIL_TEXT_MAX:
        uploaded = (file for file in files_in_value("", value) if isinstance(file.content, BlobName))
        shown["files"] = [{"name": file.name, "text": file.name, "sha256": file.sha256} for file in uploaded]
    return shown if text == exact else shown | {"isCut": True}


def _content(value: VariableValue) -> Any:
    case = value.WhichOneof("value")
    if case is None:
        return None
    content = getattr(value, case)
    if case in ("json_obj", "json_arr"):
        return _indented(content)
    if case == "double":
        return content if math.isfinite(content) else str(content)
    if case == "bytes":
        return base64.b64encode(content).decode()
    if case == "wf_run_id":
        return run_name(content)
    if case == "utc_timestamp":
        return content.ToJsonString()
    if case == "struct":
        return {name: _part(field.value) for name, field in sorted(content.struct.fields.items())}
    if case == "array":
        return [_part(item) for item in content.items]
    if case == "map":
        return {str(_content(entry.key)): _part(entry.value) for entry in content.entries}
    return content


def _part(value: VariableValue) -> Any:
    """Returns a part of a container. JSON stays a string only if parsing would change it, as with very long numbers."""
    content = _content(value)
    if value.WhichOneof("value") not in ("json_obj", "json_arr"):
        return content
    try:
        parsed = json.loads(content)
        is_unchanged = json.dumps(parsed, ensure_ascii=False, indent=2, allow_nan=False) == content
    except ValueError, RecursionError:
        return content
    return parsed if is_unchanged else content


def _indented(text: str) -> str:
    """Indents JSON text. Numbers keep all their digits, and repeated names stay, so that an edited value loses nothing.

    Invalid JSON stays unchanged, because the server does not validate it either.
    """
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return text
    parts: list[str] = []
    depth = 0
    tokens = _JSON_TOKENS.findall(text)
    for number, token in enumerate(tokens):
        is_empty = token in "[{" and tokens[number + 1] in "]}"
        if token in "]}" and tokens[number - 1] not in "[{":
            depth -= 1
            parts.append("\n" + "  " * depth)
        parts.append(json.dumps(json.loads(token), ensure_ascii=False) if token[0] == '"' else token)
        if token in "[{" and not is_empty:
            depth += 1
            parts.append("\n" + "  " * depth)
        elif token == ",":
            parts.append("\n" + "  " * depth)
        elif token == ":":
            parts.append(" ")
    return "".join(parts)
