"""Codecs of types with named fields: dataclasses, TypedDicts, struct classes inside JSON, pydantic models.

The data may be that of another version of the program: unknown fields are ignored, missing fields get their defaults.
"""

from __future__ import annotations

import contextlib
import json
from abc import abstractmethod
from collections.abc import Callable
from typing import Any

from littlehorse._values.classes import has_declared_fields, is_typeddict, record_fields
from littlehorse._values.converter.as_sent import is_skipped, reader_as_sent, record_as_sent
from littlehorse._values.converter.codec import (
    ChoiceCodec,
    TypeCodec,
    UnsupportedAnnotation,
    ValueMismatch,
    item_from_json,
)
from littlehorse.lh_struct import deserialize_struct, get_struct_def_name
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import StructDefId
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

type _Validate = Callable[..., object]


class ObjectCodec(TypeCodec):
    """An object with named fields. `fields` and `required` are set after creation, because types may be circular."""

    definition = TypeDefinition(primitive_type=VariableType.JSON_OBJ)

    def __init__(self, kind: type) -> None:
        self.kind = kind
        self.fields: dict[str, TypeCodec] = {}
        self.required: frozenset[str] = frozenset()
        self.aliases: dict[str, str] = {}
        """Maps each alias or former name to the name of its field."""

    def _renamed(self, data: dict[str, object]) -> dict[str, object]:
        if not self.aliases:
            return data
        return {self.aliases[name]: data[name] for name in self.aliases.keys() & data.keys()} | data

    @abstractmethod
    def from_json(self, data: object) -> object: ...

    def matches(self, data: object) -> bool:
        return (
            isinstance(data, dict)
            and self.required <= self._renamed(data).keys()
            and all(
                data[name] is None or codec.matches(data[name])
                for name, codec in self.fields.items()
                if isinstance(codec, ChoiceCodec) and name in data
            )
        )

    def classes(self) -> tuple[type, ...]:
        return (dict if is_typeddict(self.kind) else self.kind,)

    def parts(self) -> list[TypeCodec]:
        return list(self.fields.values())

    def distance(self, data: dict[str, Any]) -> tuple[int, int]:
        """Returns the numbers of unknown and of missing fields. A union chooses the member with the smallest."""
        names = {self.aliases.get(each, each) for each in data}
        return len(names - self.fields.keys()), len(self.fields.keys() - names)

    def is_distinguishable_from(self, other: ObjectCodec) -> bool:
        """Returns whether data of the two types always differ: by field names, or by a field with distinct choices."""
        return self.fields.keys() != other.fields.keys() or any(
            isinstance(codec, ChoiceCodec)
            and isinstance(other_codec := other.fields[name], ChoiceCodec)
            and not codec.members.keys() & other_codec.members.keys()
            for name, codec in self.fields.items()
        )


class RecordCodec(ObjectCodec):
    """A class with a function `make` that creates instances from their fields."""

    def __init__(self, kind: type, make: Callable[[dict[str, Any]], Any], keeps_unknown: bool = False) -> None:
        super().__init__(kind)
        self.make = make
        self._keeps_unknown = keeps_unknown

    def from_json(self, data: object) -> object:
        if not isinstance(data, dict):
            return data
        data = self._renamed(data)
        values = {name: item_from_json(codec, data[name], name) for name, codec in self.fields.items() if name in data}
        if self._keeps_unknown:
            values = data | values
        elif missing := self.required - data.keys():
            names = ", ".join(sorted(missing))
            raise ValueMismatch(
                f"{self.kind.__qualname__} needs {names}, which the data does not have; consider a default value"
            )
        if is_skipped(self.kind):
            return record_as_sent(self.kind, values)
        return self.constructed(self.make, values)

    def constructed(self, make: Callable[[dict[str, Any]], Any], values: dict[str, Any]) -> object:
        """Returns the instance that `make` creates. Raises ValueMismatch if the class refuses the values."""
        try:
            return make(values)
        except (TypeError, ValueError) as error:  # checks of the class itself
            raise ValueMismatch(f"not a valid {self.kind.__qualname__}: {error}") from error


class StructCodec(RecordCodec):
    """A class of `@lh_struct_def`: a Struct as a variable, an object with its attributes inside JSON."""

    def __init__(self, kind: type, make: Callable[[dict[str, Any]], Any]) -> None:
        super().__init__(kind, make)
        # The version -1 asks the server for the latest version of the StructDef.
        self.definition = TypeDefinition(struct_def_id=StructDefId(name=get_struct_def_name(kind), version=-1))

    def read(self, value: VariableValue) -> Any:
        return deserialize_struct(value.struct, self.kind) if value.HasField("struct") else super().read(value)


class PydanticCodec(ObjectCodec):
    """A pydantic model. Pydantic itself reads and writes it, by the names of the fields."""

    def __init__(self, kind: Any, definition: TypeDefinition) -> None:
        super().__init__(kind)
        self.definition = definition
        self._read = kind.model_validate_json
        self._read_objects = kind.model_validate
        fields = record_fields(kind).values()
        self.required = frozenset(field.name for field in fields if field.is_required)
        self.aliases = {alias: field.name for field in fields for alias in field.other_names}

    def read(self, value: VariableValue) -> Any:
        text = value.json_obj
        return self._from_text(text) if text.startswith("{") else super().read(value)

    def from_json(self, data: object) -> object:
        return self._from_text(None, data)

    def read_by(self, validator: Any, data: object) -> object:
        """Like `from_json`, with another `SchemaValidator` than that of the class."""
        return self._parse(None, data, validator.validate_json, validator.validate_python)

    def _from_text(self, text: str | None, data: object = None) -> object:
        if is_skipped(self.kind):
            reader = reader_as_sent(self.kind)
            # Data that the fields no longer fit is left to the validators, which may convert the data of an old run.
            with contextlib.suppress(ValueMismatch):
                return self._parse(text, data, reader.validate_json, reader.validate_python)
        return self._parse(text, data, self._read, self._read_objects)

    def _parse(self, text: str | None, data: object, read: _Validate, read_objects: _Validate) -> object:
        try:
            try:
                text = text or json.dumps(data)
            except TypeError:
                if not _has_objects(data):
                    raise
                # Files and finished records are objects already. The rest is still JSON, which only a lax model reads.
                return read_objects(data, strict=False, by_alias=True, by_name=True)
            # Parsed as JSON, because strict models accept text as dates in JSON only.
            return read(text, by_alias=True, by_name=True)
        except (TypeError, ValueError) as error:
            raise ValueMismatch(f"not a valid {self.kind.__qualname__}: {invalid_fields(error)}") from error


def _has_objects(data: object) -> bool:
    parts = data.values() if isinstance(data, dict) else data if isinstance(data, list) else ()
    return isinstance(data, bytes) or has_declared_fields(type(data)) or any(map(_has_objects, parts))


def invalid_fields(error: Exception) -> str:
    """Returns the fields of a ValidationError with their problems, without its values and links."""
    errors = getattr(error, "errors", None)
    if not callable(errors):
        return str(error)
    return "; ".join(": ".join(filter(None, [".".join(map(str, each["loc"])), each["msg"]])) for each in errors())


def definition_of_model(kind: object) -> TypeDefinition:
    """Returns the type of a model in the contract.

    Raises UnsupportedAnnotation if Pydantic cannot read the whole model back from its JSON, or if that JSON is neither
    an object nor an array.
    """
    written_as = _checked_schema(kind).get("type", "object")
    if written_as not in ("array", "object"):  # a RootModel
        raise UnsupportedAnnotation(f"Type {kind} not supported: it is neither an object nor a list")
    return TypeDefinition(primitive_type=VariableType.JSON_ARR if written_as == "array" else VariableType.JSON_OBJ)


def _checked_schema(kind: Any) -> dict[str, object]:
    """Returns the JSON schema of a model. Raises UnsupportedAnnotation if pydantic cannot write and read a field."""
    from pydantic import TypeAdapter  # must be installed, because the caller passes a model
    from pydantic.errors import PydanticUserError

    def schema_of(annotation: Any) -> dict[str, Any]:
        return TypeAdapter(annotation).json_schema(mode="serialization")

    try:
        schema = schema_of(kind)
    except PydanticUserError as error:
        for name, field in record_fields(kind).items():
            try:
                schema_of(field.annotation)
            except PydanticUserError:
                raise UnsupportedAnnotation(
                    "this type is not supported: pydantic cannot write it as JSON", (name,)
                ) from error
        raise UnsupportedAnnotation(f"{kind} is not supported: {error}") from error
    for part in (schema, *schema.get("$defs", {}).values()):
        for name, field in part.get("properties", {}).items():
            _check_field(name, field)
    return schema


def _check_field(name: str, schema: object) -> None:
    """Raises UnsupportedAnnotation for types that pydantic writes in a format that it cannot read."""
    if not isinstance(schema, dict):
        return
    if schema.get("format") == "binary":
        raise UnsupportedAnnotation(
            "bytes are not supported in this model: pydantic treats them as text. Set ser_json_bytes='base64' and "
            "val_json_bytes='base64' in its configuration",
            (name,),
        )
    if schema.get("format") == "password":
        raise UnsupportedAnnotation(
            "secrets are not supported: pydantic writes them as asterisks. Use str, and mask the parameter or the "
            "result; or let the task read the secret itself",
            (name,),
        )
    for part in (schema.get("items"), schema.get("additionalProperties"), *schema.get("anyOf", ())):
        _check_field(name, part)
