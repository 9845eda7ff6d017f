"""Lets the times in the arguments of an external task keep their zones (03/E-6310).

A TIMESTAMP is only an instant. Other languages ignore the notes, but the task of another Python application needs them.
That application may lack the sender's libraries, so the notes name only the classes of the standard library.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from littlehorse._values.passing.sending import has_timestamps, send_to_other_program, with_zones
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

_COLLECTIONS = (list, tuple, set, frozenset)
_SCALARS = (type(None), str, bool, int, float, Decimal)


def send_with_zones(
    value: object, annotation: object, declared: TypeDefinition, encodes_files: bool = True
) -> VariableValue:
    """Like `send_to_other_program`, with the notes of times. Records beside them might need notes with secrets."""
    written = send_to_other_program(value, annotation, declared, encodes_files)
    if not has_timestamps(declared):
        return written
    leaves = list(_leaves(value))
    has_time = any(isinstance(leaf, datetime) for leaf in leaves)
    if not (has_time and all(isinstance(leaf, datetime) or type(leaf) in _SCALARS for leaf in leaves)):
        return written
    return with_zones(written, _with_standard_times(value), annotation, declared)


def _leaves(value: object) -> Iterator[object]:
    if isinstance(value, dict):
        yield from _leaves(list(value.items()))
    elif isinstance(value, _COLLECTIONS):
        for item in value:
            yield from _leaves(item)
    else:
        yield value


def _with_standard_times(value: object) -> Any:
    """Returns a value with plain containers and times. A zone of any other class becomes its offset."""
    if isinstance(value, dict):
        return {_with_standard_times(key): _with_standard_times(item) for key, item in value.items()}
    if isinstance(value, _COLLECTIONS):
        collection = next(cls for cls in _COLLECTIONS if isinstance(value, cls))
        return collection(map(_with_standard_times, value))
    if not isinstance(value, datetime):
        return value
    if isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return datetime.combine(value, datetime.time(value), ZoneInfo(value.tzinfo.key))
    offset = value.utcoffset()
    return datetime.combine(value, datetime.time(value), None if offset is None else timezone(offset))
