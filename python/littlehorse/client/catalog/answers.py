"""Describes the answers of a user task, and converts JSON to its results and back."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import NAIVE_TIMES, Schema, record_schema
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.schema_values import (
    allows_null,
    answer_content,
    answer_value,
    by_field_name,
    json_types,
    screened,
)
from littlehorse.client.catalog.schemas import converted, schema_of, to_json
from littlehorse.model import TypeDefinition, VariableValue


class Answers:
    """The form of a user task. Without a stored schema, it has one that is derived from its UserTaskDef."""

    def __init__(self, task: InboxTask) -> None:
        self.is_checked = bool(task.form_schema)
        """Whether the server checks answers against `schema`."""
        stored = read_json(task.form_schema or "{}")
        self.keeps_naive_times = bool(stored.get(NAIVE_TIMES))
        """Whether the dashboard leaves a time without a zone as it is (03/E-5301)."""
        self._types = {each.name: TypeDefinition(primitive_type=each.type) for each in task.form.fields}
        properties = {}
        for each in task.form.fields:
            schema = stored.get("properties", {}).get(each.name, schema_of(self._types[each.name], {}))
            properties[each.name] = schema | {"title": each.display_name or each.name}
            properties[each.name] |= {"description": each.description} if each.description else {}
        required = [each.name for each in task.form.fields if each.required]
        self.schema: Schema = record_schema(properties, required) | {"$defs": stored.get("$defs", {})}

    def value_of(self, name: str, content: Any) -> VariableValue:
        """Converts the answer to a field. Raises ValueError that contains only the reason."""
        if self.is_checked:
            schema = self.schema["properties"][name]
            return answer_value(screened(content, [schema], self.schema), schema, self.schema)
        return converted(content, self._types[name], {})

    def content_of(self, name: str, value: VariableValue) -> Any:
        """Returns the JSON of a saved result."""
        schema = self.schema["properties"].get(name) if self.is_checked else None
        return to_json(value) if schema is None else answer_content(to_json(value), schema, self.schema)

    def takes_null(self, name: str) -> bool:
        """Returns whether null is an answer to a field, and not the lack of one (03/E-1350)."""
        return self.is_checked and allows_null(self.schema["properties"][name], self.schema)

    def takes_no_text(self, name: str) -> bool:
        """Returns whether the form has this field, and text is none of its values."""
        return not json_types(self.schema["properties"].get(name, {}), self.schema) & {"string", "any"}

    def read(self, answers: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts answers; null is no answer to a field whose annotation excludes it. Raises ValueMismatch."""
        answers = by_field_name(answers, self.schema)
        if unknown := ", ".join(sorted(answers.keys() - self._types.keys())):
            raise ValueMismatch(f"has no field {unknown[:100]}; it has: {', '.join(self._types) or 'none'}")
        results: dict[str, VariableValue] = {}
        for name, content in answers.items():
            if content is None and self.is_checked and not self.takes_null(name):
                continue
            try:
                results[name] = self.value_of(name, content)
            except ValueMismatch as mismatch:
                raise mismatch.inside(name) from None
            except ValueError as error:
                raise ValueMismatch(f"is invalid: {error}", (name,)) from None
        return results

    def contents(self, results: Mapping[str, VariableValue]) -> dict[str, Any]:
        """Returns the JSON of all saved results."""
        return {name: self.content_of(name, value) for name, value in results.items()}
