"""Describes the fields of forms, and converts answers to their types."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter import json_text
from littlehorse._values.converter.json_values import to_json_step
from littlehorse._values.passing.answers import is_written_by_field, omitted_keys, writable_answer
from littlehorse._values.readers.finished_answers import changed_answers, changed_defaults
from littlehorse._values.readers.json_text import read_json, reason_text
from littlehorse._values.readers.schema_values import by_field_name, field_name
from littlehorse._values.schemas import record_schema_of
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.values import read, to_request_value
from littlehorse.model import UserTaskField, VariableValue
from littlehorse.utils import to_type

UserTaskStatus = Literal["UNASSIGNED", "ASSIGNED", "DONE", "CANCELLED"]
"""Assigned to a group only, assigned to a user, completed, or cancelled."""

OPEN: tuple[UserTaskStatus, ...] = ("UNASSIGNED", "ASSIGNED")
"""The statuses in which a task still has to be completed."""


@dataclass(frozen=True, slots=True)
class Field:
    """A field of a form."""

    name: str
    """Name of the field; the key of its answer."""
    label: str
    """Display name."""
    type: type
    """Type of the answer: str, int, float, bool or datetime."""
    required: bool
    """Whether the form cannot be completed without an answer."""
    description: str
    """Further explanation, or an empty string."""


def field_of(field: UserTaskField) -> Field:
    """Converts a field of the contract."""
    return Field(field.name, field.display_name or field.name, to_type(field.type), field.required, field.description)


def needs_schema(fields: tuple[Field, ...], answers: Mapping[str, Any]) -> bool:
    """Returns whether only the form's schema says how to send an answer, as for an alias, or JSON in a text field."""
    types = {field.name: field.type for field in fields}
    return not answers.keys() <= types.keys() or any(
        it is None or (types[name] is str and not _is_only_text(it))
        for name, it in answers.items()
        if not isinstance(it, VariableValue)
    )


def _is_only_text(answer: Any) -> bool:
    """Returns whether an answer is a text that the server cannot take for JSON."""
    if not isinstance(answer, str):
        return False
    text = answer.strip()
    return text not in ("true", "false", "null") and not text.startswith(tuple('"[{-0123456789'))


def may_have_json(results: Mapping[str, VariableValue]) -> bool:
    """Returns whether only the form's schema says how to read some results."""
    return any(each.HasField("str") and not _is_only_text(each.str) for each in results.values())


def answers_in(results: Mapping[str, VariableValue], task: InboxTask | None) -> dict[str, Any]:
    """Returns the results of a user task. With its schema, a field that has JSON is parsed (03/E-1377)."""
    if task is None or not task.form_schema:
        return {name: read(value) for name, value in results.items()}
    from littlehorse.client.catalog.answers import Answers  # slow to import

    answers: dict[str, Any] = json.loads(write_json(Answers(task).contents(results)))
    return answers


def answers_by_schema(task: InboxTask, answers: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns the answers as values of the contract, if their form has a schema. Raises InvalidRequest.

    Text for a field whose values are never text is their JSON.
    """
    if not task.form_schema:
        return answers
    from littlehorse.client.catalog.answers import Answers  # slow to import

    form = Answers(task)
    try:
        answers = by_field_name(answers, form.schema)
        ready = {
            name: it
            for name, it in answers.items()
            if isinstance(it, VariableValue) or (isinstance(it, str) and form.takes_no_text(name))
        }
        others = {name: writable_answer(it) for name, it in answers.items() if name not in ready}
        return ready | form.read(read_json(json_text(others)))
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidRequest(f"The answers cannot be sent: {reason_text(error, *answers.values())}") from error


def answers_of(instance: Any, task: InboxTask, is_draft: bool) -> dict[str, Any]:
    """Returns the values of an instance, without the defaults of fields that an older form lacks (09/E-1396).

    The default of an omitted field is only sent to complete a task that has no value for that field (06/E-5320).
    Raises InvalidRequest if the workflow's validation would change a value that has already been validated (06/E-8051).
    """
    if changed := changed_answers(instance):
        raise InvalidRequest(
            f"The workflow validates each answer, which would change {', '.join(changed)} of this "
            f"{type(instance).__name__} a second time. Pass a dict with the values that a person would enter"
        )
    values = writable_answer(instance) if is_written_by_field(instance) else to_json_step(instance)
    if omitted := omitted_keys(instance):
        schema = read_json(task.form_schema) if task.form_schema else {"properties": {}}
        kept = {key for key in omitted if is_draft or field_name(key, schema) in task.task.results}
        kept |= changed_defaults(instance)
        values = {key: value for key, value in values.items() if key not in kept}
    names = {field.name for field in task.form.fields}
    if values.keys() <= names:
        return dict(values)
    declared, written = record_schema_of(type(instance)).get("properties", {}), json.loads(json_text(values))
    # `...` equals no JSON value, so a field without a default is always kept.
    return {it: values[it] for it in values if it in names or written[it] != declared.get(it, {}).get("default", ...)}


def answers_for(fields: tuple[Field, ...], answers: Mapping[str, Any]) -> dict[str, VariableValue]:
    """Converts answers to the types of their fields; None empties a field.

    Raises InvalidRequest for a field that the form does not have.
    """
    by_name = {field.name: field for field in fields}
    if unknown := sorted(answers.keys() - by_name.keys()):
        raise InvalidRequest(f"The form has no field {', '.join(unknown)}; it has {', '.join(by_name) or 'none'}")
    return {
        name: to_request_value(
            float(value) if by_name[name].type is float and type(value) is int else value, name, has_notes=False
        )
        for name, value in answers.items()
    }
