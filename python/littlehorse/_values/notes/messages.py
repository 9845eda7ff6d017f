"""Converts any value to JSON data and to a `VariableValue`, according to its own type."""

from __future__ import annotations

import json
import math
from collections import abc
from contextlib import suppress
from copy import copy
from datetime import UTC, datetime
from enum import Enum, auto
from typing import Any

from littlehorse._values.classes import (
    declared_fields,
    has_declared_fields,
    is_pydantic_model,
    is_root_model,
)
from littlehorse._values.converter.json_values import base64_text, dump_json, to_json_value
from littlehorse._values.notes import records
from littlehorse._values.notes.derived import derived_encoding, known_derived_encoding
from littlehorse._values.notes.files import Base64Text, fields_with_files
from littlehorse._values.notes.stand_ins import StandIn, accepts_objects, advice_for, base_value, object_stand_in
from littlehorse._values.registry import TypeEncoding, encoding_of
from littlehorse._values.registry.standard import local_offset
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import Array, Map, TypeDefinition, VariableValue
from littlehorse.utils import extract_value, to_variable_value

DEPTH_MAX = 64
"""Nesting of JSON that the server accepts. It also ends the walk through a value that contains itself."""

ITEMS = (list, tuple, set, frozenset, abc.Set, abc.ValuesView)
"""The classes whose values are arrays."""

_PLACE_LENGTH_MAX = 120
_INTS = range(-(2**63), 2**63)
_SCALARS = (bool, int, float, str)


class Unpassable(ValueError):
    """A part of a value that cannot be passed. The message names its place."""

    def __init__(self, reason: str, path: str = "") -> None:
        place = path.removeprefix(".")
        place = place if len(place) <= _PLACE_LENGTH_MAX else f"{place[:_PLACE_LENGTH_MAX]}…"
        super().__init__(f"at {place}: {reason}" if path else reason)
        self.reason = reason
        self.path = path

    def in_field(self, name: str) -> Unpassable:
        """Returns the same error for the record that has the part in a field."""
        return Unpassable(self.reason, f".{name}{self.path}")

    def in_item(self, key: object) -> Unpassable:
        """Returns the same error for the container that has the part under an index or a key."""
        return Unpassable(self.reason, f"[{key!r}]{self.path}")


def passed_encoding(cls: type) -> TypeEncoding | None:
    """Returns the encoding in which the values of a class are passed; None for JSON's classes, records and enums."""
    if cls in _SCALARS or cls in (list, tuple, set, frozenset, dict) or issubclass(cls, Enum):
        return None
    if has_declared_fields(cls) and records.is_record_class(cls):
        return None
    encoding = encoding_of(cls)
    if encoding is not None and encoding.is_passed:
        return encoding
    return derived_encoding(cls) if hasattr(cls, "__get_pydantic_core_schema__") else known_derived_encoding(cls)


def simpler_value(encoding: TypeEncoding, value: object) -> Any:
    """Returns the simpler value to which an encoding converts a value, such as a UUID's text. Raises Unpassable."""
    try:
        return encoding.to_data(value)
    except Exception as error:  # the function of a registered type may raise anything
        raise Unpassable(f"this {type(value).__qualname__} cannot be converted: {error}") from error


def base_scalar(value: object) -> Any:
    """Returns an instance of a subclass of `str`, `int` or `float` as one of that class."""
    base: Any = next(base for base in _SCALARS if isinstance(value, base))
    return value if type(value) is base else base.__getnewargs__(value)[0]


class ComputedFields(Enum):
    """Which computed fields of Pydantic models are written. Only programs without the model's class need them."""

    NONE = auto()
    IF_IGNORED = auto()
    """They are written only if the models ignore unknown fields.

    Otherwise a worker that does not apply notes would refuse them, or keep them as extra fields.
    """
    ALL = auto()

    def are_written(self, model: type) -> bool:
        """Returns whether the JSON of a model has computed fields."""
        computing = records.computes_fields(model)
        are_ignored = all(cls.model_config.get("extra", "ignore") == "ignore" for cls in computing)
        return bool(computing) and (self is ComputedFields.ALL or (self is ComputedFields.IF_IGNORED and are_ignored))


class JsonWriter:
    """Turns values into JSON data. NaN and the infinities become null, and an integer beyond 64 bits becomes text.

    With `shows_secrets`, a secret type is written as its content instead of as stars. That is for values that have no
    notes to carry the content. With `uses_aliases`, fields are written under their aliases, for an external task.
    With `encodes_files`, the files in models are base64.
    """

    def __init__(
        self,
        computed_fields: ComputedFields = ComputedFields.NONE,
        *,
        shows_secrets: bool = False,
        uses_aliases: bool = False,
        encodes_files: bool = False,
    ) -> None:
        self._computed_fields = computed_fields
        self._shows_secrets = shows_secrets
        self._uses_aliases = uses_aliases
        self._encodes_files = encodes_files
        self._is_in_model = False

    def data(self, value: Any, depth: int = 0) -> Any:
        """Returns the data of a value. Raises Unpassable."""
        cls = type(value)
        if value is None or cls is bool:
            return value
        if cls is str:
            return _require_encodable(value)
        if cls is bytes and self._encodes_files:
            return Base64Text(base64_text(value))
        if cls is int:
            return value if value in _INTS else _long_text(value)
        if cls is float:
            return value if math.isfinite(value) else None
        if depth > DEPTH_MAX:
            raise Unpassable(
                f"it contains itself, or has more than {DEPTH_MAX} levels: pass an id in place of the part"
            )
        if isinstance(value, Enum):
            return self.data(value.value, depth + 1)
        if isinstance(value, StandIn):
            return self.data(base_value(value), depth + 1)
        if (encoding := passed_encoding(cls)) is not None:
            return self.data(self._simpler(encoding, value), depth + 1)
        if is_lh_struct(cls) or cls is WfRunId:
            return to_json_value(value)
        if records.is_record_class(cls):
            return self._record(value, depth + 1)
        if isinstance(value, _SCALARS):
            return self.data(base_scalar(value))
        if isinstance(value, abc.Mapping):
            return self._entries(value, depth + 1)
        if isinstance(value, ITEMS):
            return [self._item(item, index, depth + 1) for index, item in enumerate(value)]
        if accepts_objects.get():
            return self.data(object_stand_in(value), depth + 1)
        raise Unpassable(f"a value of the class {cls.__qualname__} cannot be passed: {advice_for(cls)}")

    def _simpler(self, encoding: TypeEncoding, value: object) -> object:
        return encoding.details(value) if encoding.is_secret and self._shows_secrets else simpler_value(encoding, value)

    def _item(self, item: object, key: object, depth: int) -> object:
        try:
            return self.data(item, depth)
        except Unpassable as error:
            raise error.in_item(key) from None

    def key_text(self, key: object) -> str:
        """Returns the key of a JSON object. Raises Unpassable."""
        if self._is_in_model and type(key) is bytes:
            with suppress(UnicodeDecodeError):
                return key.decode()  # as in Pydantic: only values can be files
        data = self.data(key)
        return str(data) if isinstance(data, str) else dump_json(data)

    def _entries(self, mapping: abc.Mapping[object, object], depth: int) -> dict[str, object]:
        entries = {self.key_text(key): self._item(item, key, depth) for key, item in mapping.items()}
        if len(entries) < len(mapping):
            raise Unpassable("two of its keys look the same in JSON, as 1 and '1' do: use keys of one type")
        return entries

    def _record(self, record: Any, depth: int) -> object:
        cls = type(record)
        try:
            fields = records.fields_of(record)
        except Exception as error:  # an ORM cannot load a column
            raise Unpassable(f"this {cls.__qualname__} cannot be read: {error}") from error
        is_model = is_pydantic_model(cls) and not self._shows_secrets
        files = fields_with_files(record) if is_model and self._encodes_files else {}
        writer = self._for_model() if files else self
        if is_model and not (files and is_root_model(cls)):
            # Pydantic writes computed fields only without `round_trip`. If that fails, the model is tried without them.
            for is_round_trip in (False, True) if self._computed_fields.are_written(cls) else (True,):
                try:
                    dumped = record.model_dump(
                        mode="json",
                        round_trip=is_round_trip,
                        by_alias=self._uses_aliases or None,
                        exclude=set(files) or None,
                        warnings=False,
                    )
                except Exception:  # its fields are written one by one below, which names the cause
                    continue
                written = self.data(dumped, depth - 1)
                return written | writer._fields(cls, files, depth, True) if files else written
        has_aliases = self._uses_aliases or (is_model and bool(cls.model_config.get("serialize_by_alias")))
        data = writer._fields(cls, fields, depth, has_aliases)
        return data["root"] if is_root_model(cls) else data

    def _for_model(self) -> JsonWriter:
        """Returns a writer for the fields of a model that has files."""
        writer = copy(self)
        writer._is_in_model = True
        return writer

    def _fields(self, cls: type, fields: dict[str, Any], depth: int, has_aliases: bool) -> dict[str, object]:
        data = {}
        for name, value in fields.items():
            field = declared_fields(cls).get(name) if has_aliases else None
            try:
                data[(field and field.alias) or name] = self.data(value, depth)
            except Unpassable as error:
                raise error.in_field(name) from None
        return data

    def message(self, value: object, definition: TypeDefinition) -> VariableValue:
        """Returns a value as a VariableValue, as a native array or map where `definition` asks for that.

        Otherwise the value's own class decides the type. The result is not checked against `definition`.
        """
        kind = definition.WhichOneof("defined_type")
        is_text = kind == "primitive_type" and definition.primitive_type == VariableType.STR
        # Bytes and times have their own types in the contract, so they are encoded only where text is declared.
        while not (isinstance(value, (bytes, datetime)) and not is_text) and (encoding := passed_encoding(type(value))):
            value = self._simpler(encoding, value)
        if kind == "inline_array_def" and isinstance(value, ITEMS):
            items = enumerate(value)
            return VariableValue(
                array=Array(items=[self._part(item, at, definition.inline_array_def.array_type) for at, item in items])
            )
        if kind == "inline_map_def" and isinstance(value, abc.Mapping):
            # This call only refuses keys that look the same in JSON.
            self._entries(dict.fromkeys(value), 0)
            return VariableValue(map=Map(entries=[self._entry(key, item, definition) for key, item in value.items()]))
        if isinstance(value, datetime):
            return _timestamp(value)
        if type(value) is float or isinstance(value, (bytes, VariableValue, WfRunId)) or is_lh_struct(type(value)):
            return to_variable_value(value)
        return json_message(self.data(value))

    def _part(self, item: object, key: object, definition: TypeDefinition) -> VariableValue:
        try:
            return self.message(item, definition)
        except Unpassable as error:
            raise error.in_item(key) from None

    def _entry(self, key: object, item: object, definition: TypeDefinition) -> Map.Entry:
        types = definition.inline_map_def
        is_text = types.key_type.primitive_type == VariableType.STR
        written_key = VariableValue(str=self.key_text(key)) if is_text else self.message(key, types.key_type)
        return Map.Entry(key=written_key, value=self._part(item, key, types.value_type))


def _require_encodable(text: str) -> str:
    if not text.isascii() and any("\ud800" <= character <= "\udfff" for character in text):
        raise Unpassable(f"{text[:60]!a} contains half a character (a lone surrogate): pass bytes")
    return text


def _long_text(number: int) -> str:
    try:
        return str(number)
    except ValueError:
        raise Unpassable("the number has too many digits: pass bytes") from None


def _timestamp(value: datetime) -> VariableValue:
    try:
        instant = datetime.combine(datetime.date(value), datetime.time(value), UTC) - local_offset(value)
    except OverflowError:
        raise Unpassable("the time is outside the years 1 to 9999 in UTC") from None
    return to_variable_value(instant)


def json_message(data: object) -> VariableValue:
    """Returns JSON data as a value of the contract."""
    if type(data) is dict:
        return VariableValue(json_obj=dump_json(data))
    if type(data) is list:
        return VariableValue(json_arr=dump_json(data))
    return to_variable_value(str(data) if type(data) is Base64Text else data)


def data_of_message(message: VariableValue) -> Any:
    """Returns a value of the contract as JSON data, which is the same for all its encodings. Raises SerdeException."""
    case = message.WhichOneof("value")
    if case == "utc_timestamp":
        return message.utc_timestamp.ToDatetime(UTC).isoformat()
    if case == "array":
        return [data_of_message(item) for item in message.array.items]
    if case == "map":
        keys = [data_of_message(entry.key) for entry in message.map.entries]
        texts = [key if type(key) is str else json.dumps(key) for key in keys]
        return dict(zip(texts, (data_of_message(entry.value) for entry in message.map.entries), strict=True))
    content = extract_value(message)
    return to_json_value(content) if case in ("bytes", "struct", "wf_run_id") else content


json_data = JsonWriter().data
