"""Gives JSON its meaning as a value for a Python workflow or task, whichever interface it comes from (03/E-5301).

Inputs, events, corrections and supplied results all pass through `ExpectedValue`. An interface only turns its own
syntax into JSON, and words the errors. The server then checks the value against the same schema.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from littlehorse.client.catalog.schemas import converted_with, jsonable, struct_ids, time_in, to_exact_json
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import TypeDefinition, VariableValue, WfSpec
from littlehorse.values.converter.json_schema import Schema
from littlehorse.values.notes.format import notes_of
from littlehorse.values.passing.sending import send_content
from littlehorse.values.readers.composites import StructDefs
from littlehorse.values.readers.schema_values import has_several_types, screened, sent_value


@dataclass(frozen=True, slots=True)
class ExpectedValue:
    """What the receiver of a value has declared."""

    schema: Schema
    """The schema of its annotation, with its `$defs`. An empty schema accepts any value."""
    declared: TypeDefinition = field(default_factory=TypeDefinition)
    """Its type in the contract, if it has one."""
    struct_defs: StructDefs | None = None

    def read(self, content: object, drops_unknown: bool = False) -> VariableValue:
        """Converts JSON that a program has written. Raises ValueMismatch, for example for an unknown field."""
        return sent_value(screened(content, [self.schema], self.schema, drops_unknown), self.schema, self.schema)

    def read_typed(self, content: object) -> VariableValue:
        """Converts JSON that a person or an assistant has written. Raises ValueError that contains only the reason.

        Where the contract declares a number or a time, it may also be text in any form that `lh` reads.
        """
        if self.declared.WhichOneof("defined_type") is None or has_several_types(self.schema):
            return self.read(content)
        content = screened(content, [self.schema], self.schema)
        try:
            value = converted_with(content, self.declared, self.struct_defs)
        except ValueError:
            if not self.schema.keys() - {"$defs", "default"}:
                raise
            return self.read(content)  # the server names the wrong part in the terms of the schema
        times: list[datetime] = []
        with_times = _with_times(value, content, times)
        if not any(time.utcoffset() for time in times):
            return value
        if self.schema and not isinstance(with_times, datetime):
            return self.read(jsonable(with_times))  # the server keeps the offsets in a container (03/E-5300)
        # Without a schema, nothing says which attributes of a Struct the notes would have to name.
        return value if struct_ids(self.declared) else send_content(with_times, self.declared)


def for_repair(correction: VariableValue, version: WfSpec) -> VariableValue:
    """Returns a value for a bulk repair, which stores no type notes. Times with an offset therefore become text."""
    if notes_of(correction) and schemas_of(version):
        return sent_value(to_exact_json(correction), {}, {})
    return correction


def _with_times(value: VariableValue, content: Any, times: list[datetime]) -> Any:
    """Returns a value that was converted from `content` as Python data, with the offsets that its times had there.

    The times are also appended to `times`.
    """
    match value.WhichOneof("value"):
        case "utc_timestamp":
            times.append(time_in(str(content)))
            return times[-1]
        case "array":
            return [_with_times(item, given, times) for item, given in zip(value.array.items, content, strict=True)]
        case "map":
            return {
                _with_times(entry.key, key, times): _with_times(entry.value, given, times)
                for entry, (key, given) in zip(value.map.entries, content.items(), strict=True)
            }
        case "struct":
            fields = value.struct.struct.fields
            return {name: _with_times(fields[name].value, given, times) for name, given in content.items()}
    return to_exact_json(value)
