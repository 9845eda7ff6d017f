"""Reads the contents of events and the answers of forms, which other programs have written."""

from __future__ import annotations

import dataclasses
import re
from datetime import UTC
from typing import Any

from littlehorse.exceptions import SerdeException
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.text.keys import Key, id_of_key, key_text
from littlehorse.utils import extract_value
from littlehorse.values.converter import codec_for
from littlehorse.values.converter.json_values import to_json_value
from littlehorse.values.converter.type_hints import to_typed_value
from littlehorse.values.passing.annotations import class_of, known_fields, type_of
from littlehorse.values.passing.passage import passed
from littlehorse.values.passing.types import NUMBERS, Kind, Type

_DEPTH_MAX = 80
"""Maximum number of runs above each other (03/E-1166)."""


def as_sent(content: Any) -> Any:
    """Returns the JSON data that a run gets for the content that a client sends. Raises SerdeException."""
    sent = to_typed_value(content, TypeDefinition())
    return to_json_value(sent.utc_timestamp.ToDatetime(UTC) if sent.HasField("utc_timestamp") else extract_value(sent))


def read_data(data: Any, annotation: Any, what: str) -> Any:
    """Returns JSON data as a value of the annotated type. Raises SerdeException, whose text begins with `what`."""
    expected = type_of(annotation)
    if data is None and not expected.may_be_none:
        raise SerdeException(f"{what} is empty, but must be {expected}")
    try:
        value = None if data is None else codec_for(annotation).from_json(data)
        _require_type(value, expected, "it")
        # The sender may have called the constructor, too. A default need not have the class that is read back.
        return passed(value, must_be_equal=False)
    except ValueError as error:
        reason = str(error).removeprefix(f"not a valid {expected}: ")
        raise SerdeException(f"{what} is not a valid {expected}: {reason}") from error


def _require_type(value: Any, expected: Type, place: str) -> None:
    """Raises ValueError for a part of another class than its annotation, which the converter does not check."""
    kind, parts = expected.kind, expected.args
    allowed: Any = (bool, int, float)[: NUMBERS.index(kind) + 1] if kind in NUMBERS else class_of(expected)
    if value is None or allowed is None:
        return
    if not issubclass(type(value), allowed):
        raise ValueError(f"{place} is of the class {type(value).__qualname__}, but must be {expected}")
    for name, field in known_fields(expected.cls).items() if dataclasses.is_dataclass(value) else ():
        _require_type(getattr(value, name), field, f"{expected.cls.__qualname__}.{name}")
    for at, item in enumerate(value.values() if kind is Kind.DICT else value) if parts else ():
        _require_type(item, parts[min(at, len(parts) - 1) if kind is Kind.ROW else -1], f"an item of {place}")


def recipient(run_id: str | None, run_key: Key | None, key: Key | None) -> tuple[str | None, str | None]:
    """Returns the run's id or else the correlation key that an event is sent to. Raises TypeError or ValueError."""
    if [run_id, run_key, key].count(None) != 2:
        raise TypeError("send_event() needs exactly one of run_id, run_key and key")
    if not isinstance(run_id, (str, type(None))):
        raise TypeError(f"run_id is a str, not {type(run_id).__name__}")
    if run_id is not None and run_id.count("_") >= _DEPTH_MAX:
        raise ValueError(f"run_id has more than {_DEPTH_MAX} parts, which no run has")
    return run_id if run_key is None else id_of_key(run_key), None if key is None else key_text(key)


def form_name(form: type) -> str:
    """Returns the name of the UserTaskDef of a form."""
    return "-".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", form.__name__)).lower()
