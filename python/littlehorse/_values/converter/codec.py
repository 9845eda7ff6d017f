"""Codecs: each describes the values of one annotation in the contract and in JSON, and converts them back.

`codec_for` creates the codec of an annotation once, and reuses it for every value.
"""

from __future__ import annotations

import base64
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextvars import ContextVar
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from google.protobuf.json_format import ParseDict, ParseError

from littlehorse._values.converter.json_values import TEXT_WRITERS, duration_of
from littlehorse._values.files.name import blob_named
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.utils import extract_value


class UnsupportedAnnotation(ValueError):
    """An annotation whose values cannot be converted; the message names the field with the unsupported type."""

    def __init__(self, reason: str, path: tuple[str, ...] = ()) -> None:
        where = f"Field '{'.'.join(path)}': " if path else ""
        super().__init__(f"{where}{reason}")
        self.reason = reason
        self.path = path

    def inside(self, name: str) -> UnsupportedAnnotation:
        """Returns the same error for the type that contains a field of this name."""
        return UnsupportedAnnotation(self.reason, (name, *self.path))


class ValueMismatch(ValueError):
    """Data that does not match its annotation; the message names the position in the data."""

    def __init__(self, reason: str, path: tuple[str, ...] = ()) -> None:
        super().__init__(f"{'.'.join(path)}: {reason}" if path else reason)
        self.reason = reason
        self.path = path

    def inside(self, name: object) -> ValueMismatch:
        """Returns the same error for the object or array that contains the data under this name."""
        return ValueMismatch(self.reason, (str(name), *self.path))


class TypeCodec(ABC):
    """The representation of the values of one annotation."""

    definition: TypeDefinition
    """The type of these values in the contract."""

    stands_alone = True
    """Whether the values have a type of their own in the contract.

    If not, a list or a dict of them is stored as JSON instead of as a native array or map.
    """

    changes_data = True
    """Whether `from_json` changes JSON data. Containers skip elements that it leaves unchanged."""

    @abstractmethod
    def from_json(self, data: object) -> object:
        """Converts JSON data that is not null, or the result of `extract_value`. Raises ValueMismatch."""

    @abstractmethod
    def matches(self, data: object) -> bool:
        """Returns whether the data may represent such a value. A union uses it to find the matching member."""

    def read(self, value: VariableValue) -> Any:
        """Converts a value to Python; NULL is None. Raises ValueMismatch, and SerdeException for invalid JSON."""
        data = extract_value(value)
        return None if data is None else self.from_json(data)

    @abstractmethod
    def classes(self) -> tuple[type, ...]:
        """Returns the classes that the annotation names; `object` for Any."""

    def parts(self) -> list[TypeCodec]:
        """Returns the codecs of its fields, items or members."""
        return []


def item_from_json(codec: TypeCodec, data: object, name: object) -> object:
    """Converts an element of a container; null is None, like NULL."""
    if data is None:
        return None
    try:
        return codec.from_json(data)
    except ValueMismatch as mismatch:
        raise mismatch.inside(name) from mismatch.__cause__


class JsonCodec(TypeCodec):
    """Values that JSON supports, or any values if `kinds` is empty. They are not checked, as in Python."""

    changes_data = False

    def __init__(self, variable_type: VariableType, *kinds: type) -> None:
        self.definition = TypeDefinition(primitive_type=variable_type)
        self.kinds = kinds
        self.stands_alone = bool(kinds)

    def from_json(self, data: object) -> object:
        return data

    def matches(self, data: object) -> bool:
        return not self.kinds or type(data) in self.kinds

    def classes(self) -> tuple[type, ...]:
        return self.kinds or (object,)


class IntCodec(JsonCodec):
    """`int`. A deployment may have widened the type of an input to DOUBLE (02/E-1312)."""

    def __init__(self) -> None:
        super().__init__(VariableType.INT, int)

    def read(self, value: VariableValue) -> Any:
        return int(value.double) if value.HasField("double") and value.double.is_integer() else super().read(value)


keeps_integers = ContextVar("keeps_integers", default=False)
"""Whether 2 inside JSON stays an `int` where `float` is declared. Workflows set this, to behave like plain Python."""


class FloatCodec(JsonCodec):
    """`float`. JSON and callers may use 2 for 2.0."""

    changes_data = True

    def __init__(self) -> None:
        super().__init__(VariableType.DOUBLE, float)

    def read(self, value: VariableValue) -> Any:
        return float(value.int) if value.HasField("int") else super().read(value)

    def from_json(self, data: object) -> object:
        return float(data) if type(data) is int and not keeps_integers.get() else data


class TextCodec(TypeCodec):
    """Types whose values are represented by text, also inside JSON."""

    definition = TypeDefinition(primitive_type=VariableType.STR)

    def __init__(self, kind: type, parse: Callable[[str], Any]) -> None:
        self.kind = kind
        self._parse = parse
        self._write = TEXT_WRITERS[kind]

    def from_json(self, data: object) -> object:
        if isinstance(data, self.kind):
            return data
        try:
            return self._parse(str(data))  # a Decimal may be a JSON number
        except (ValueError, ArithmeticError) as error:
            raise ValueMismatch(f"{data!r} is not of type {self.kind.__name__}") from error

    def matches(self, data: object) -> bool:
        try:
            return isinstance(data, str) and self._write(self._parse(data)) == data
        except ValueError, ArithmeticError:
            return False

    def classes(self) -> tuple[type, ...]:
        return (self.kind,)


TEXTS = tuple(
    TextCodec(kind, parse)
    for kind, parse in (
        (date, date.fromisoformat),
        (time, time.fromisoformat),
        (timedelta, duration_of),
        (Decimal, Decimal),
        (UUID, UUID),
    )
)


class DatetimeCodec(TypeCodec):
    """`datetime`. A variable is an instant, and is read as UTC. JSON preserves the zone, or that there is none."""

    definition = TypeDefinition(primitive_type=VariableType.TIMESTAMP)

    def read(self, value: VariableValue) -> Any:
        if value.HasField("utc_timestamp"):
            return value.utc_timestamp.ToDatetime(tzinfo=UTC)
        return super().read(value)

    def from_json(self, data: Any) -> object:
        if isinstance(data, datetime):
            return data.replace(tzinfo=UTC)  # `extract_value` returns UTC without a zone
        try:
            return datetime.fromisoformat(data)
        except (TypeError, ValueError) as error:
            raise ValueMismatch(f"{data!r} is not a datetime") from error

    def matches(self, data: object) -> bool:
        try:
            return isinstance(data, str) and datetime.fromisoformat(data).isoformat() == data
        except ValueError:
            return False

    def classes(self) -> tuple[type, ...]:
        return (datetime,)


class BytesCodec(TypeCodec):
    """`bytes`; base64 text inside JSON."""

    definition = TypeDefinition(primitive_type=VariableType.BYTES)

    def from_json(self, data: Any) -> object:
        if isinstance(data, bytes):
            return data
        try:
            return base64.b64decode(data, validate=True)
        except (TypeError, ValueError) as error:
            if blob_named(data):
                raise ValueMismatch("is an uploaded file, which only a durable.File can take") from None
            raise ValueMismatch(f"{data!r} is not base64 text") from error

    def matches(self, data: object) -> bool:
        return isinstance(data, (str, bytes))

    def classes(self) -> tuple[type, ...]:
        return (bytes,)


class FileContentCodec(BytesCodec):
    """The content of a `File`: bytes, or the name of a blob, which stays a text."""

    def from_json(self, data: Any) -> object:
        return data if blob_named(data) else super().from_json(data)


class WfRunIdCodec(TypeCodec):
    """`WfRunId`; inside JSON the object of protobuf's JSON format."""

    definition = TypeDefinition(primitive_type=VariableType.WF_RUN_ID)

    def from_json(self, data: Any) -> object:
        if isinstance(data, WfRunId):
            return data
        try:
            return ParseDict(data, WfRunId(), ignore_unknown_fields=True)
        except (ParseError, TypeError, AttributeError) as error:
            raise ValueMismatch(f"{data!r} is not a WfRunId") from error

    def matches(self, data: object) -> bool:
        return isinstance(data, dict) and "id" in data and set(data) <= {"id", "parentWfRunId"}

    def classes(self) -> tuple[type, ...]:
        return (WfRunId,)


class ChoiceCodec(TypeCodec):
    """A fixed set of values: an Enum or a Literal. Raises UnsupportedAnnotation if their types differ."""

    def __init__(self, name: str, members: list[tuple[Any, Any]], parse: Callable[[Any], Any] | None = None) -> None:
        self._name = name
        # The key includes the type, because `True == 1` in Python.
        self.members = {(type(data), data): value for data, value in members}
        self._parse = parse
        self.definition = TypeDefinition(primitive_type=_type_of(name, [data for data, _value in members]))

    def from_json(self, data: object) -> object:
        try:
            if (type(data), data) in self.members:
                return self.members[type(data), data]
            if self._parse is not None:
                return self._parse(data)  # aliases, combined flags and `_missing_`
        except (TypeError, ValueError) as error:
            raise ValueMismatch(f"{data!r} is not of type {self._name}") from error
        raise ValueMismatch(f"{data!r} is not of type {self._name}")

    def matches(self, data: object) -> bool:
        return isinstance(data, (str, int)) and (type(data), data) in self.members

    def classes(self) -> tuple[type, ...]:
        return tuple(dict.fromkeys(map(type, self.members.values())))


def _type_of(name: str, values: list[object]) -> VariableType:
    """Returns the common type of the values: STR, INT or BOOL."""
    kinds = {bool if isinstance(value, bool) else int if isinstance(value, int) else type(value) for value in values}
    if values and all(isinstance(value, str) for value in values):
        return VariableType.STR
    if kinds == {int}:
        return VariableType.INT
    if kinds == {bool}:
        return VariableType.BOOL
    raise UnsupportedAnnotation(f"{name} is not supported: its values are neither all text nor all int")


def enum_codec(enum: type[Enum]) -> ChoiceCodec:
    """Returns the codec of an Enum, whose members are represented by their values."""
    return ChoiceCodec(enum.__qualname__, [(member.value, member) for member in enum], enum)
