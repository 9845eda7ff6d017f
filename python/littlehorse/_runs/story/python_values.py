"""Shows the values of a Python workflow without the tags and the fields that only its run needs."""

from __future__ import annotations

import json
from datetime import timedelta, timezone
from typing import Any

from littlehorse._definitions.spec_extensions import EXCEPTION_TAG, TASK_TAG, TYPE_TAG
from littlehorse._runs.story.model import Problem
from littlehorse._runs.story.resumable.step_context import traceback_entries
from littlehorse.model import VariableValue
from littlehorse.utils import to_variable_value

_MARKS = (TYPE_TAG, TASK_TAG, '"classes"')
"""A JSON text without any of these is shown as it is."""


def readable(value: VariableValue) -> VariableValue:
    """Returns a value in the form that it has under an annotation, and an exception or a task as a text."""
    text = value.json_obj or value.json_arr
    if not any(mark in text for mark in _MARKS):
        return value
    shown = _plain(json.loads(text))
    if isinstance(shown, dict | list):
        text = json.dumps(shown, ensure_ascii=False, separators=(",", ":"))
        return VariableValue(json_obj=text) if isinstance(shown, dict) else VariableValue(json_arr=text)
    return to_variable_value(shown)


def raised_in(output: VariableValue) -> Problem | None:
    """Returns the exception that a branch has handed to its TaskGroup or `gather` in place of a result."""
    failure = _failure_in(output)
    if not _is_failure(failure):
        return None
    text = _exception_text(failure)
    return Problem(failure["name"], str(failure.get("message", text)), text)


def raised_class(output: VariableValue) -> str:
    """Returns the class of the exception that a branch has ended with, or else the name of its failure."""
    failure = _failure_in(output)
    return str([*failure["classes"], failure["name"]][0]).rpartition(".")[2] if _is_failure(failure) else ""


def raising_function(output: VariableValue) -> str:
    """Returns the outermost function in the traceback of the exception that a branch has ended with, if any."""
    failure = _failure_in(output)
    entries = traceback_entries(failure["fields"]) if _is_failure(failure) else ()
    return entries[0][2] if entries else ""


def _failure_in(output: VariableValue) -> Any:
    return json.loads(output.json_obj).get(EXCEPTION_TAG) if EXCEPTION_TAG in output.json_obj else None


def _plain(data: Any) -> Any:
    if isinstance(data, list):
        return [_plain(item) for item in data]
    if not isinstance(data, dict):
        return data
    if _is_failure(data):
        return _exception_text(data)
    if data.keys() == {EXCEPTION_TAG} and _is_failure(data[EXCEPTION_TAG]):
        return _exception_text(data[EXCEPTION_TAG])
    if data.keys() == {TASK_TAG} and isinstance(data[TASK_TAG], int):
        return f"<task of thread {data[TASK_TAG]}>"
    if data.keys() == {TYPE_TAG} and (content := _untagged(data[TYPE_TAG])) is not None:
        return content
    return {key: _plain(item) for key, item in data.items()}


def _untagged(tagged: Any) -> Any:
    """Returns what the first compiler's steps have stored with its type; None for data that only has the same key."""
    match tagged:
        case ["dict", [*pairs]] if all(isinstance(pair, list) and len(pair) == 2 for pair in pairs):
            return {key if isinstance(key, str) else json.dumps(key): item for key, item in _plain(pairs)}
        case ["class", str(name)]:
            return f"<class {name.removeprefix(':')}>"
        case ["zone", str(name)]:
            return name
        case ["zone", int(seconds) | float(seconds)] if abs(seconds) < timedelta(days=1).total_seconds():
            return str(timezone(timedelta(seconds=seconds)))
        case ["zoned", [str(time), str(zone), fold]]:
            return f"{time} {zone}{' (fold=1)' if fold else ''}"
        case [[str(), str() | None, *_], content]:
            return _plain(content)
    return None


def _is_failure(data: Any) -> bool:
    match data:
        case {"name": str(), "classes": list(classes), "text": str(), "fields": dict()}:
            return "BaseException" in classes or (not classes and "message" in data)
    return False


def _exception_text(failure: Any) -> str:
    """Returns an exception like its `repr`, with its text as the argument."""
    if not failure["classes"]:  # no exception of Python
        return f"{failure['name']}: {failure['message']}"
    name, fields = str(failure["classes"][0]).rpartition(".")[2], failure["fields"]
    members = fields.get("exceptions")
    if "BaseExceptionGroup" in failure["classes"] and isinstance(members, list) and all(map(_is_failure, members)):
        return f"{name}({fields.get('message')!r}, [{', '.join(map(_exception_text, members))}])"
    text = failure["text"]
    # The text of a KeyError is a `repr` already.
    return f"{name}({text if not text or 'KeyError' in failure['classes'] else repr(text)})"
