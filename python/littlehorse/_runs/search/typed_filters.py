"""Parses the filters that people type, such as `total>=99,50` or `customer in ann,bob` (07/E-5220)."""

from __future__ import annotations

import csv
import re
from datetime import UTC
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.search.declared import DeclaredValue, primitive_type_of
from littlehorse._runs.search.kinds import NUMBERS, Kind
from littlehorse._runs.search.query import ANY_OF, BOUNDS, EQUALS, IS, any_of_filter, bound_filter, null_filter
from littlehorse._text.typed_text import plain, trimmed
from littlehorse._values.readers.composites import StructDefs
from littlehorse._values.readers.numbers import read_decimal
from littlehorse._values.readers.timestamps import local_zone, parse_date, parse_datetime, parse_span, to_local
from littlehorse._values.readers.variables import read_searched
from littlehorse.model import VariableMatch, VariableType, VariableValue

_OPERATOR = re.compile(r"[<>!]=|[<>=]|\si[ns]\s")
_HOUR_NS = 3600 * 10**9


class TypedFilter(NamedTuple):
    """A filter whose values are still texts."""

    name: str
    comparison: str
    texts: list[str]

    @classmethod
    def parse(cls, text: str) -> TypedFilter:
        """Parses one filter. Raises ValueError with the reason alone, so that callers can add the context."""
        text.encode()  # raises a ValueError if the shell has passed on bytes that are not UTF-8
        found = _OPERATOR.search(text)
        if found is None or found[0] == "!=":
            raise ValueError("write NAME=VALUE, 'NAME in A,B', 'NAME is null', or a bound in quotes such as 'NAME>=5'")
        name, comparison, rest = trimmed(text[: found.start()]), found[0].strip(), text[found.end() :]
        if comparison == IS and trimmed(rest) != "null":
            raise ValueError("only null can follow 'is'; for other values, write NAME=VALUE")
        if comparison != ANY_OF:
            return cls(name, comparison, [rest if comparison == EQUALS else trimmed(rest)])
        if not trimmed(rest) or trimmed(rest)[0] in "[(":
            raise ValueError("list the values with commas and without brackets, as in 'NAME in A,B'")
        try:
            texts = next(csv.reader([trimmed(rest)], skipinitialspace=True, strict=True))
        except csv.Error as error:
            raise ValueError("its values must be one line of CSV") from error
        return cls(name, comparison, list(map(trimmed, texts)))

    def to_match(self, declared: DeclaredValue | None, struct_defs: StructDefs | None = None) -> VariableMatch:
        """Converts the texts by their declared type; without one, the server reads them. Raises ValueError."""
        if self.comparison == IS:
            return null_filter(self.name)
        values = [self._value(text, declared, struct_defs) for text in self.texts]
        if self.comparison in BOUNDS:
            return bound_filter(self.name, self.comparison, values[0])
        return any_of_filter(self.name, values)

    def _value(self, text: str, declared: DeclaredValue | None, struct_defs: StructDefs | None) -> VariableValue:
        if declared is None:
            return VariableValue(str=text)
        if text == "null" and declared.kind not in (Kind.TEXT, Kind.UNKNOWN):
            return VariableValue()
        is_json = trimmed(text).startswith(("[", "{")) and not declared.keys
        if not is_json:
            if declared.kind is Kind.TIME:
                return self._time(text, declared)
            if declared.kind is Kind.DATE:
                return VariableValue(str=parse_date(text).isoformat())
            if declared.kind is Kind.BOOLEAN and not _has_declared_type(declared):
                return VariableValue(str=plain(text).lower())
            if declared.kind is Kind.DECIMAL or (declared.kind in NUMBERS and not _has_declared_type(declared)):
                return VariableValue(str=str(read_decimal(text)))
        if is_json or _has_declared_type(declared):
            return read_searched(text, declared.definition.var_def.type_def, struct_defs)
        return VariableValue(str=text)

    def _time(self, text: str, declared: DeclaredValue) -> VariableValue:
        """Converts a typed time. A bound that is only a date includes or excludes the whole day."""
        try:
            span = parse_span(text)
        except ValueError:
            if self.comparison in BOUNDS or not declared.allows_naive_times:
                raise
            # The local clocks may skip or repeat a time that a run has stored without a zone.
            with local_zone(UTC):
                return VariableValue(str=parse_datetime(text).as_written.isoformat())
        is_end_of_day = self.comparison in ("<=", ">") and span.last_ns - span.first_ns > _HOUR_NS
        moment = Timestamp()
        moment.FromNanoseconds(span.last_ns if is_end_of_day else span.first_ns)
        if not declared.is_python:
            return VariableValue(utc_timestamp=moment)
        # Stored times without a zone are compared with the local time.
        return VariableValue(str=to_local(moment.ToDatetime(tzinfo=UTC)).isoformat())


def _has_declared_type(declared: DeclaredValue) -> bool:
    """Returns whether a searched scalar has the type of the variable, and is not a part of it."""
    if declared.keys or declared.is_list or not declared.is_kind_certain:
        return False
    return not declared.is_python or primitive_type_of(declared.definition) != VariableType.JSON_OBJ
