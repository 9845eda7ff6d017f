"""Describes the classes of a value whose receiver's annotation is unknown, so that the server can compare them."""

from __future__ import annotations

import dataclasses
import functools
import json
import operator
from collections.abc import Callable
from types import GenericAlias
from typing import Any

from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.notes.senders import SenderKind, with_sender
from littlehorse._values.schemas import schema_of
from littlehorse.model.type_definition_pb2 import VariableValue


def annotation_of_records(value: object) -> Any:
    """Returns the annotation of a dataclass or a model, or of containers with such records; None for other values."""
    if not isinstance(value, list | tuple | dict):
        return type(value) if dataclasses.is_dataclass(type(value)) or is_pydantic_model(type(value)) else None
    items = value.values() if isinstance(value, dict) else value
    parts = (item for item in items if type(item) not in (str, int, float, bool))
    if not (found := dict.fromkeys(filter(None, map(annotation_of_records, parts)))):
        return None
    item = functools.reduce(operator.or_, found)
    return GenericAlias(dict, (str, item)) if isinstance(value, dict) else GenericAlias(list, item)


def sent_by_python(written: VariableValue, value: object, has_schema: bool = True) -> VariableValue:
    """Names the sender of the `written` form of a value. Records have their schema, and plain data has none.

    Without `has_schema`, only plain data gets a sender, because the caller has compared the records itself.
    """
    annotation = annotation_of_records(value)
    if annotation is None:
        return with_sender(written, SenderKind.PYTHON) if type(value) in (dict, list, tuple) else written
    return with_sender(written, SenderKind.PYTHON, _schema_text(annotation)) if has_schema else written


def sent_by_workflow(written: VariableValue, value: object, has_earlier_rules: Callable[[], bool]) -> VariableValue:
    """Like `sent_by_python`. Code that 0.4.0 has deployed must not fail for a field that its receiver ignores."""
    annotation = annotation_of_records(value)
    if annotation is not None and has_earlier_rules():
        return with_sender(written, SenderKind.CHECKED, _schema_text(annotation))
    return sent_by_python(written, value)


@functools.lru_cache(256)
def _schema_text(annotation: Any) -> str:
    return json.dumps(schema_of(annotation), separators=(",", ":"))
