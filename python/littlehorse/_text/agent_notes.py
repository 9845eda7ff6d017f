"""Writes the notes of an agent's user tasks, and reads them again, so that the inbox can show fields (11/E-5620).

The first line of an approval is the whole call. The last line of a question has the JSON Schema of its answer.
"""

import json
import re
from collections.abc import Mapping
from typing import NamedTuple

_NAME = re.compile(r"[\w.-]+")
_SCHEMA_LINE = "\n\nSchema of the answer: "
_HIDDEN = re.compile("[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Characters that would break or reorder the line, or that UTF-8 cannot encode."""


class ShownCall(NamedTuple):
    """The parts of the notes of an approval."""

    tool: str
    arguments: dict[str, object]
    remark: str


def format_call(tool: str, arguments: Mapping[str, object]) -> str:
    """Formats a call as in Python, with JSON values, on one line."""
    pairs = (f"{_format_name(name)}={_format_value(value)}" for name, value in arguments.items())
    return f"{_format_name(tool)}({', '.join(pairs)})"


def parse_call(notes: str) -> ShownCall | None:
    """Returns the call with which notes begin; None unless `format_call` has written the whole first line."""
    line, _, remark = notes.partition("\n")
    arguments: dict[str, object] = {}
    try:
        tool, end = _parse_name(line, 0)
        start = end + len("(")
        while start < len(line) - len(")"):
            name, end = _parse_name(line, start)
            arguments[name], end = json.JSONDecoder().raw_decode(line, end + len("="))
            start = end + len(", ")
        return ShownCall(tool, arguments, remark.strip()) if format_call(tool, arguments) == line else None
    except ValueError, RecursionError:
        return None


def format_question(question: str, schema: Mapping[str, object]) -> str:
    """Returns the notes of a question."""
    return question + _SCHEMA_LINE + _format_value(schema)


def parse_question(notes: str) -> tuple[str, dict[str, object]] | None:
    """Returns the question and the schema of its answer; None for other notes."""
    question, separator, line = notes.rpartition(_SCHEMA_LINE)
    try:
        schema = json.loads(line)
    except ValueError, RecursionError:
        return None
    return (question, schema) if separator and isinstance(schema, dict) else None


def _format_name(name: str) -> str:
    return name if _NAME.fullmatch(name) else _format_value(name)


def _format_value(value: object) -> str:
    return _HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))


def _parse_name(line: str, start: int) -> tuple[str, int]:
    if found := _NAME.match(line, start):
        return found[0], found.end()
    name, end = json.JSONDecoder().raw_decode(line, start)
    return str(name), end
