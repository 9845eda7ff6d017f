"""Writes the defaults that differ at each call of their factory, such as a UUID, into the value that omitted them.

    id: UUID = field(default_factory=uuid4)

If the sender omits this field, each reader would compute another id. Writing the first id into the value lets later
readers get the same id. A default counts as varying if a second call of its factory gives another result.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any

from littlehorse._values.classes import declared_fields
from littlehorse._values.converter import TypeCodec
from littlehorse._values.converter.json_values import is_record, json_text
from littlehorse._values.converter.unions import WRAPPER, UnionCodec
from littlehorse._values.files.content import stored_field
from littlehorse.model.type_definition_pb2 import VariableValue


def with_varying_defaults(stored: VariableValue, value: object, codec: TypeCodec) -> VariableValue | None:
    """Returns a copy of `stored` with the varying defaults that `value` got when it was read; None if it got none.

    Other defaults stay omitted, because they may be secret settings. Raises the errors of `json_text`.
    """
    completed = VariableValue()
    completed.CopyFrom(stored)
    is_wrapped = isinstance(codec, UnionCodec) and not codec.stands_alone
    return completed if _complete(completed, {WRAPPER: value} if is_wrapped else value) else None


def _complete(stored: VariableValue, value: object) -> bool:
    if (case := stored.WhichOneof("value")) in ("json_obj", "json_arr"):
        if is_changed := _complete_json(data := json.loads(getattr(stored, case)), value):
            setattr(stored, case, json_text(data))
        return is_changed
    parts = [*stored.array.items, *(entry.value for entry in stored.map.entries)]
    # `sum` visits every part, whereas `any` would stop at the first part that was changed.
    return sum(map(_complete, parts, _items(value))) > 0


def _items(value: object) -> Iterable[object]:
    return value.values() if isinstance(value, dict) else value if isinstance(value, list | tuple) else ()


def _complete_json(data: Any, value: Any) -> bool:
    if not (isinstance(data, dict) and is_record(value)):
        is_by_name = isinstance(data, dict) and isinstance(value, dict) and data.keys() == value.keys()
        return sum(map(_complete_json, _items(data), map(value.get, data) if is_by_name else _items(value))) > 0
    is_changed = sum(_complete_json(part, stored_field(value, name, None)) for name, part in data.items()) > 0
    for name, again in _omitted(data, value):
        if getattr(value, name) != again:
            data[name], is_changed = json.loads(json_text(getattr(value, name))), True
    return is_changed


def _omitted(data: dict[str, object], record: object) -> Iterator[tuple[str, object]]:
    """Yields the fields that a factory has filled, with the result of another call."""
    given = {*data, *getattr(record, "__pydantic_fields_set__", ())}
    for name, field in declared_fields(type(record)).items():
        if field.factory and field.parameter and name not in given:
            yield name, field.default_for(record)
