"""Converts Python values and datetimes to messages of the contract, and back."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import lru_cache, partial
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._definitions.calls import BINDING_INPUT, checked_binding, keywords_as_inputs
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.compiled import Reader, converter_for
from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse._values.notes.format import notes_of, with_notes
from littlehorse._values.notes.secrets import STARS, secret_contents
from littlehorse._values.passing.booleans import written_with_numbers
from littlehorse._values.passing.sending import has_timestamps, send_content
from littlehorse._values.passing.unions import has_validators
from littlehorse._values.readers.json_text import reason_text
from littlehorse._values.schemas.own_classes import sent_by_python
from littlehorse.client.errors import InvalidRequest
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableValue, WfSpec
from littlehorse.utils import with_escaped_json

_ANY_TYPE = TypeDefinition()
_NATIVE_CONTAINERS = ("inline_array_def", "inline_map_def")
_SHOWN_SECRETS = ("*****", STARS)
"""What a client reads in place of a masked field, and of a secret type (03/E-7904)."""
_ANNOTATIONS_MAX = 1024
"""Annotations that a cache holds. A program may create new ones for each call."""


def by_annotation[T](examine: Callable[[Any], T]) -> Callable[[Any], T]:
    """Caches a function of an annotation by its identity: some cannot be hashed, and unions are equal in any order."""
    known: dict[int, tuple[Any, T]] = {}  # it keeps each annotation, so that no other one gets its id

    def cached(annotation: Any) -> T:
        if (found := known.get(id(annotation))) is None:
            if len(known) >= _ANNOTATIONS_MAX:
                known.clear()
            found = known[id(annotation)] = annotation, examine(annotation)
        return found[1]

    return cached


def to_request_value(
    value: Any, name: str, definition: TypeDefinition = _ANY_TYPE, *, has_notes: bool = True
) -> VariableValue:
    """Converts a value for a request; raises InvalidRequest that contains `name`."""
    if type(value) is VariableValue and definition.WhichOneof("defined_type") in _NATIVE_CONTAINERS:
        return _as_native_container(value, name, definition)
    send = partial(send_content, declared=definition, is_entrance=True)
    write = send if has_notes else partial(to_typed_value, definition=definition)
    try:
        written = written_with_numbers(write, value)
    except (SerdeException, ValueError, TypeError) as error:
        raise InvalidRequest(f"{name} cannot be sent: {reason_text(error, value)}") from error
    require_valid_model(value, name)
    return require_real_secrets(written, name)


def require_real_secrets(written: VariableValue, name: str) -> VariableValue:
    """Returns a value. Raises InvalidRequest if it has a secret that was read from a masked result."""
    if any(secret in _SHOWN_SECRETS for secret in secret_contents(written)):
        raise InvalidRequest(
            f"{name} has the stars of a masked value instead of a secret. Only workers can read that secret, so pass "
            "it from one step to the next in a workflow"
        )
    return written


def to_sent_value(
    value: Any, name: str, definition: TypeDefinition = _ANY_TYPE, *, has_schema: bool = True
) -> VariableValue:
    """Like `to_request_value`, for a value that enters a run. See `sent_by_python`."""
    return sent_by_python(to_request_value(value, name, definition), value, has_schema)


def _as_native_container(written: VariableValue, name: str, definition: TypeDefinition) -> VariableValue:
    """Converts JSON that was written before its type was known to a native array or map, with its type notes."""
    if written.WhichOneof("value") not in ("json_arr", "json_obj"):
        return written
    converted = to_request_value(read(written), name, definition)
    notes = notes_of(written)
    if notes and has_timestamps(definition) and (zones := notes_of(converted)):  # JSON had them in its text
        notes += b"\n" + zones[1:]
    converted.DiscardUnknownFields()
    return with_notes(converted, notes)


@lru_cache(256)
def _validates_own_json(cls: Any) -> bool:
    """Returns whether a model has validators that must accept what it writes. A serializer may write anything."""
    if not (is_pydantic_model(cls) and has_validators(cls)):
        return False
    reads_names = "by_name" in inspect.signature(cls.model_validate_json).parameters  # from Pydantic 2.11 on
    return reads_names and "'serialization'" not in repr(cls.__pydantic_core_schema__)


def require_valid_model(value: Any, name: str) -> None:
    """Raises InvalidRequest for a model that its own validators refuse, as after an assignment (03/E-1372)."""
    cls: Any = type(value)
    if _validates_own_json(cls):
        try:
            value.model_validate_json(
                value.model_dump_json(round_trip=True, exclude_unset=True), by_alias=True, by_name=True
            )
        except ValueError as error:
            # The server checks the rest by the receiver's class, which may be another one.
            for each in getattr(error, "errors", list)():
                if each["type"] in ("value_error", "assertion_error"):
                    path = ".".join(map(str, (name, *each["loc"])))
                    raise InvalidRequest(f"Invalid value of {path}: {each['msg']}") from None


def to_request_values(inputs: Mapping[str, Any]) -> dict[str, VariableValue]:
    """Converts the inputs of a run, each by its Python type."""
    return {name: to_sent_value(value, name, has_schema=False) for name, value in inputs.items()}


def to_scheduled_values(values: Mapping[str, VariableValue]) -> dict[str, VariableValue]:
    """Returns the inputs of a schedule in the spelling of all releases, so that an existing schedule is equal."""
    return {name: with_escaped_json(value) for name, value in values.items()}


def inputs_as_declared(inputs: Mapping[str, Any], wf_spec: WfSpec) -> dict[str, VariableValue]:
    """Converts inputs to the declared types: a list or a dict does not tell whether it is a native array or map."""
    declared = {
        variable.var_def.name: variable.var_def.type_def
        for variable in wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs
    }
    given = keywords_as_inputs(inputs, wf_spec)
    if BINDING_INPUT in given.keys() - inputs.keys():  # the outbox has converted each keyword by itself
        further = checked_binding(given[BINDING_INPUT])["kwargs"]
        further |= {name: read(value) for name, value in further.items() if isinstance(value, VariableValue)}
    return {name: to_sent_value(value, name, declared.get(name, _ANY_TYPE)) for name, value in given.items()}


def read(value: VariableValue, annotation: Any = Any) -> Any:
    """Converts to the annotated Python type; times are in UTC. Raises SerdeException if the value does not match."""
    if annotation is Any and value.HasField("utc_timestamp") and not notes_of(value):
        return moment(value.utc_timestamp)
    return _reader_of(annotation)(value)


@by_annotation
def _reader_of(annotation: Any) -> Reader:
    return converter_for(annotation).read_in_client


def moment(timestamp: Timestamp) -> datetime:
    """Converts a timestamp to a datetime in UTC."""
    return timestamp.ToDatetime(tzinfo=UTC)


def timestamp(moment: datetime | None) -> Timestamp | None:
    """Converts a datetime. Raises ValueError if it has no time zone, because it might silently be wrong by hours."""
    if moment is None:
        return None
    if not isinstance(moment, datetime):
        raise TypeError(f"A time must be a datetime with a time zone, not {type(moment).__name__}")
    if moment.tzinfo is None:
        raise ValueError(f"{moment} has no time zone: write datetime.now(UTC), for example")
    message = Timestamp()
    message.FromDatetime(moment)
    return message
