"""Gives the user tasks of agents a field for each argument of a call, or for each part of an answer (11/E-5623).

All tools of an agent share one form, whose text field takes JSON. The notes say what that JSON must contain.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._text.agent_notes import parse_call, parse_question
from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter.json_schema import Schema, record_schema
from littlehorse._values.readers.json_text import read_json
from littlehorse._web.dashboard.forms.fields import fields_of
from littlehorse._web.dashboard.forms.sources import Form, answer_form
from littlehorse.model import UserTaskRun, VariableValue

UNCHANGED = VariableValue(str="{}")
"""Stands for the original arguments while a form is read. It is not sent, since older workers refuse any edit."""

_JSON_TYPES: Mapping[type, str] = {str: "string", bool: "boolean", int: "number", float: "number"}
_AMOUNT_MAX = 10**12
"""A larger integer is probably an id, which a field for decimals could round."""


class ShownTask(NamedTuple):
    """A user task as the inbox shows it."""

    notes: str
    form: Form
    saved: Mapping[str, VariableValue]


def shown_task(task: InboxTask) -> ShownTask:
    """Returns the notes, the form and the saved answers of any user task."""
    plain = ShownTask(task.task.notes, answer_form(task), task.task.results)
    kind = (task.form.name.rpartition("-")[2], *plain.form.fields)
    if kind == ("approval", "approved", "reason", "arguments") and not task.form_schema:
        return _approval(plain)
    return _question(plain) if kind == ("question", "answer") and not task.form_schema else plain


def has_literal_notes(task: UserTaskRun) -> bool:
    """Returns whether the notes are a call, whose approver must see every character of the arguments."""
    return task.user_task_def_id.name.endswith("-approval") and parse_call(task.notes) is not None


def _approval(plain: ShownTask) -> ShownTask:
    call = parse_call(plain.notes)
    changes = _saved_json(plain.saved.get("arguments", UNCHANGED))
    if call is None or not all(name.isidentifier() for name in call.arguments):
        return plain
    if not isinstance(changes, dict) or changes.keys() - call.arguments.keys():
        return plain
    original, current = call.arguments, call.arguments | changes
    types = {name: _schema_of(value) for name, value in current.items()}
    required = [name for name, value in current.items() if value is not None and str(value).strip()]
    schema = record_schema(types, required) | {"title": "Arguments"}

    def value_of(name: str, content: Any) -> VariableValue:
        if name != "arguments":
            return plain.form.value_of(name, content)
        if not isinstance(content, dict) or content.keys() - original.keys() or set(required) - content.keys():
            raise ValueError(f"must have these fields: {', '.join(original)}")
        content = {key: _like(original[key], value) for key, value in content.items()}
        changed = {key: value for key, value in content.items() if write_json(value) != write_json(original[key])}
        return VariableValue(str=write_json(changed)) if changed or changes else UNCHANGED

    def content_of(name: str, value: VariableValue) -> object:
        return current if name == "arguments" else plain.form.content_of(name, value)

    fields = fields_of(record_schema({"arguments": schema}, ["arguments"])) if original else {}
    fields |= {name: plain.form.fields[name] for name in ("approved", "reason")}
    notes = f"The agent wants to call {call.tool}.\n\n{call.remark}".strip()
    saved = {"arguments": UNCHANGED, **plain.saved} if original else plain.saved
    return ShownTask(notes, Form(fields, value_of, content_of), saved)


def _schema_of(argument: object) -> Schema:
    """A whole amount gets a field for decimals, because a model writes 10 for a price of 10.00."""
    if isinstance(argument, int) and abs(argument) > _AMOUNT_MAX:
        return {"type": "integer"}
    return {"type": _JSON_TYPES[type(argument)]} if type(argument) in _JSON_TYPES else {}


def _like(original: object, value: object) -> object:
    """Keeps an integer an integer, if the new value is whole."""
    return int(value) if type(original) is int and isinstance(value, float) and value.is_integer() else value


def _question(plain: ShownTask) -> ShownTask:
    if (parsed := parse_question(plain.notes)) is None:
        return plain
    question, schema = parsed
    if schema.get("type") == "string" and "enum" not in schema:
        return plain._replace(notes=question)
    root: Schema = record_schema({"answer": schema}, ["answer"]) | {"$defs": schema.get("$defs", {})}
    try:
        field = replace(fields_of(root)["answer"], title=plain.form.fields["answer"].title, is_nullable=False)
    except LookupError, TypeError, AttributeError, RecursionError:  # a graph can give any dict as a schema
        return plain
    if schema.get("type") == "string":
        return ShownTask(question, replace(plain.form, fields={"answer": field}), plain.saved)
    form = Form(
        {"answer": field},
        value_of=lambda _, content: VariableValue(str=write_json(content)),
        content_of=lambda _, value: _saved_json(value),
    )
    return ShownTask(question, form, plain.saved)


def _saved_json(value: VariableValue) -> object:
    try:
        return read_json(value.str)
    except ValueError:  # other clients can save any text
        return value.str
