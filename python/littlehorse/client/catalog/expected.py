"""Gives JSON its meaning as a value for a Python workflow or task, whichever interface it comes from (03/E-5301).

Inputs, events, corrections and supplied results all pass through `ExpectedValue`. An interface only turns its own
syntax into JSON, and words the errors. The server then checks the value against the same schema.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime

from littlehorse._values.converter.json_schema import UNCHECKED, Schema
from littlehorse._values.notes.senders import SenderKind, with_sender
from littlehorse._values.readers.composites import StructDefs
from littlehorse._values.readers.schema_values import (
    has_several_types,
    screened,
    sent_value,
    with_decimal_texts,
)
from littlehorse._values.readers.timestamps import WrittenTime, local_zone, parse_time
from littlehorse.client.catalog.readers import reader_of
from littlehorse.client.catalog.schemas import converted_with, time_in
from littlehorse.client.catalog.time_notes import TimeDescriber, may_have_times, with_time_note
from littlehorse.model import TypeDefinition, VariableValue

_ISO_DATE = re.compile("[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ]|$)")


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
        return with_sender(self._read(content, drops_unknown), _sender_kind(drops_unknown))

    def _read(self, content: object, drops_unknown: bool) -> VariableValue:
        content = screened(content, [self.schema], self.schema, drops_unknown)
        if may_have_times(self.declared):
            times = TimeDescriber(_iso_time, self.schema, self.struct_defs)
            with_zones, note = times.describe(content, self.declared, self.schema)
            if times.has_naive_times:  # the server keeps offsets by itself (03/E-5300)
                return with_time_note(sent_value(with_zones, self.schema, self.schema), note)
        return sent_value(content, self.schema, self.schema)

    def read_declared(self, content: object, drops_unknown: bool = False) -> VariableValue:
        """Like `read`, for a schema that is derived from the declared type, and that the server therefore lacks.

        The receiver may be written in any language, so a time needs a zone. Raises ValueError.
        """
        return with_sender(self._converted(reader_of(self.schema, drops_unknown)(content)), _sender_kind(drops_unknown))

    def read_typed(self, content: object) -> VariableValue:
        """Converts JSON that a person or an assistant has written. Raises ValueError that contains only the reason.

        Where the contract declares a number or a time, it may also be text in any form that `lh` reads.
        """
        if self.schema.get(UNCHECKED):
            content = with_decimal_texts(content, [self.schema], self.schema)
        if self.declared.WhichOneof("defined_type") is None or has_several_types(self.schema):
            return self.read(content)
        content = screened(content, [self.schema], self.schema)
        try:
            return with_sender(self._converted(content), SenderKind.JSON)
        except ValueError:
            # If the schema constrains nothing, the server would not find the mistake either.
            if self.schema.get(UNCHECKED) or not self.schema.keys() - {"$defs", "default"}:
                raise
            return self.read(content)  # the server names the wrong part in the terms of the schema

    def _converted(self, content: object) -> VariableValue:
        value = converted_with(content, self.declared, self.struct_defs)
        if not may_have_times(self.declared):
            return value
        _, note = TimeDescriber(time_in, self.schema, self.struct_defs).describe(content, self.declared, self.schema)
        return with_time_note(value, note)


def _sender_kind(drops_unknown: bool) -> SenderKind:
    return SenderKind.FOREIGN if drops_unknown else SenderKind.JSON


def aware_time_json(text: str) -> str:
    """Returns the JSON of a time that a person has typed into a field with the local zone. Raises ValueError."""
    instant = time_in(text, needs_zone=True).instant
    # Unlike a `datetime`, a TIMESTAMP has nanoseconds.
    return instant.isoformat() if instant.utcoffset() else parse_time(text).ToJsonString()


def naive_time_json(text: str) -> str:
    """Returns the JSON of a time that a person has typed, and that must have no zone. Raises ValueError."""
    with local_zone(UTC):  # its clocks skip no hour
        time = time_in(text)
    if not time.is_naive:
        raise ValueError("write it without a time zone")
    return time.as_written.isoformat()


def written_time_json(text: str) -> str:
    """Returns the JSON of a time that a person has typed, with a zone only if it has one. Raises ValueError."""
    with local_zone(UTC):  # its clocks skip no hour
        time = time_in(text)
        return time.as_written.isoformat() if time.is_naive else aware_time_json(text)


def _iso_time(text: str, needs_zone: bool) -> WrittenTime:
    """Parses a time that a program has written. The instant of a naive time does not depend on the server's zone."""
    time = datetime.fromisoformat(text.upper())
    if not _ISO_DATE.match(text) or (needs_zone and time.tzinfo is None):
        raise ValueError("it is not a time with a zone")
    instant = time.replace(tzinfo=time.tzinfo or UTC)
    if not datetime.min.replace(tzinfo=UTC) <= instant <= datetime.max.replace(tzinfo=UTC):
        raise ValueError("it is not within the years 1 to 9999 of UTC")
    return WrittenTime(instant, is_naive=time.tzinfo is None)
