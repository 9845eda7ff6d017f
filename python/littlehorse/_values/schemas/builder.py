"""Builds the schema of an annotation. A type whose stored form is not known accepts any value.

A record becomes a definition in `$defs`, to which its uses refer, so that a class can contain itself. `complete` adds
these definitions after all schemas are built. Inside a Pydantic model, the model's options change how even a `str` or a
`float` is read, so `_config` has the options of the nearest enclosing model, and is empty outside any model. The
keywords that JSON Schema lacks, such as `UNCHECKED`, are described in `converter/json_schema.py`.

A *setting* is a default that the program takes from its environment instead of its source. It may be secret or differ
between workers, so no schema contains it.
"""

from __future__ import annotations

import collections
import collections.abc as abc
import contextlib
import dataclasses
import functools
import itertools
import json
import operator
import re
import types
import typing
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import STRICT, Enum, Flag
from typing import Any, get_args, get_origin
from uuid import UUID

from littlehorse._values.classes import (
    NO_DEFAULT,
    Field,
    ValidatedField,
    config_of,
    is_attrs_class,
    is_base_model,
    is_declarative_class,
    is_named_tuple,
    is_pydantic_model,
    is_root_model,
    is_typeddict,
    is_validated,
    reads_bytes_as_text,
    record_fields,
    required_keys,
    validated_fields,
)
from littlehorse._values.converter import UnsupportedAnnotation, json_text
from littlehorse._values.converter.codec_builder import all_aliases_of
from littlehorse._values.converter.json_schema import (
    ALIASES,
    BASE64,
    FIELDS,
    FORMAT_BOUNDS,
    INTEGER,
    LAX,
    MEMBERS,
    OWN_DEFAULTS,
    PARTIAL,
    STREAMED,
    STRIPPED,
    UNCHECKED,
    Schema,
    key_schema,
    text_schema,
)
from littlehorse._values.converter.reflection import (
    Container,
    container_of,
    field_annotations,
    hints_of,
    is_alias,
    is_union,
    row_of,
    unqualified,
)
from littlehorse._values.files.content import CONTENT, FileContent
from littlehorse._values.notes.files import has_base64_files
from littlehorse._values.passing.answers import writable_answer
from littlehorse._values.passing.conditions import flattened, is_field_info
from littlehorse._values.passing.conditions import has_validators as has_annotated_validators
from littlehorse._values.passing.unions import has_validators, unions_in
from littlehorse._values.schemas.constraints import constrained, notes
from littlehorse._values.schemas.defaults import is_restored, shows_secret, with_base64
from littlehorse._values.schemas.settings import settings_in
from littlehorse.lh_struct import is_lh_struct

_FORMATS = {
    bytes: "byte",
    date: "date",
    datetime: "date-time",
    Decimal: "decimal",
    time: "time-of-day",
    timedelta: "day-duration",
    UUID: "uuid",
}
_SINGLE: dict[Any, Schema] = {
    None: {"type": "null"},
    types.NoneType: {"type": "null"},
    bool: {"type": "boolean"},
    int: INTEGER,
    float: {"type": "number"},
    str: {"type": "string"},
    **{cls: text_schema(format) for cls, format in _FORMATS.items()},
}
_PYDANTIC_TYPES: dict[str, Schema] = {
    "AwareDatetime": _SINGLE[datetime] | {FORMAT_BOUNDS: {"hasZone": True}},
    "NaiveDatetime": _SINGLE[datetime] | {FORMAT_BOUNDS: {"hasZone": False}},
    **dict.fromkeys(("FutureDatetime", "PastDatetime"), _SINGLE[datetime]),
    **dict.fromkeys(("FutureDate", "PastDate"), _SINGLE[date]),
    **dict.fromkeys(("AnyHttpUrl", "AnyUrl", "EmailStr", "HttpUrl"), _SINGLE[str]),
}
_TEXT_VALIDATORS = ("BeforeValidator", "PlainValidator", "WrapValidator")
_EMPTY_FACTORIES = (list, dict, set, frozenset, tuple)


class SchemaBuilder:
    """Builds schemas that share their definitions.

    With `has_defaults`, the schemas include the defaults of fields. Only the schemas for values from other programs
    need them, and a default may be a setting that should not be stored without need. No schema has the secret default
    of a field.

    The server fills omitted fields from a schema that `is_stored`, so that schema leaves to the reader each default
    that its JSON does not restore. A writer keeps those in its own schema, to recognise a field that was not changed.

    By default, Pydantic reads the `bytes` of a model from JSON as UTF-8 text. `text_bytes` is their schema.
    """

    def __init__(self, has_defaults: bool = True, is_stored: bool = False, text_bytes: Schema = _SINGLE[str]) -> None:
        self._has_defaults = has_defaults
        self._is_stored = is_stored
        self._text_bytes = text_bytes
        self._definitions: dict[str, Schema] = {}
        self._names: dict[Any, str] = {}
        """The name of each class's definition. A type alias is listed with an empty name while it is being expanded."""
        self._tagged: dict[str, tuple[str, str]] = {}
        """The copies of definitions that require a union's tag, each with the name of its original and the tag.

        Only `complete` makes the copies, because an original may be unfinished until then.
        """
        self._config: abc.Mapping[str, Any] = {}  # of the model whose fields are being described

    def complete(self, schema: Schema) -> Schema:
        """Adds the collected definitions to a schema of this builder, as its `$defs`."""
        for name, (original, tag) in self._tagged.items():
            self._definitions[name] = _requiring(self._definitions[original], tag)
        return {**schema, "$defs": self._definitions} if self._definitions else schema

    def schema(self, annotation: Any) -> Schema:
        """Returns the schema of an annotation."""
        annotation = unqualified(annotation)
        origin, arguments = get_origin(annotation), get_args(annotation)
        if origin is typing.Annotated:
            return self._annotated(arguments[0], arguments[1:])
        if is_alias(annotation):
            return self._alias(annotation)
        if origin is typing.Literal:
            named = {each.name: each for each in arguments if isinstance(each, Enum)}
            return _with_members(_choices([it.value if isinstance(it, Enum) else it for it in arguments]), named)
        if is_union(annotation):
            members = [self.schema(each) for each in arguments]
            # The empty schema accepts any value, and so does a union that has it as a member.
            return {} if {} in members else {"anyOf": members}
        if container := container_of(annotation) or (self._config and _container_in_model(annotation)):
            return self._container(container)
        if annotation is None or (isinstance(annotation, type) and origin is None):
            return self._single(annotation) if annotation in _SINGLE else self._class(annotation)
        return {}

    def field(self, annotation: object, default: object, metadata: abc.Iterable[object] = ()) -> Schema:
        """Returns the schema of a field or a parameter. One whose default is None allows it, as in `x: str = None`."""
        schema = self._annotated(annotation, metadata)
        if default is None and not self._config and not _allows_null(schema):
            schema = {"anyOf": [schema, {"type": "null"}]}
        if default is NO_DEFAULT or not self._has_defaults:
            return schema
        try:
            return schema | {"default": json.loads(json_text(default))}
        except TypeError, ValueError, RecursionError:  # e.g. an infinity, which the reader supplies
            return schema

    def _record_field(self, annotation: object, default: object, info: Any = None, is_filled: bool = True) -> Schema:
        """Like `field`, for a field of a record. `is_filled` says whether the server uses the record's defaults."""
        schema = self.field(annotation, default, [] if info is None else [info])
        if "default" in schema and not self._can_have_default(annotation, default, schema["default"], info, is_filled):
            del schema["default"]
        return schema

    def _can_have_default(self, annotation: object, default: object, data: object, info: Any, is_filled: bool) -> bool:
        if shows_secret(annotation, default, data):
            return False
        if not (self._is_stored and is_filled):
            return True
        if not self._config and has_annotated_validators(annotation):  # they must not get the default
            return False
        if self._text_bytes == _SINGLE[str]:
            return is_restored(annotation, default, data, self._config, info)
        # This is a form. It would take the text that a model in the default writes for its bytes for base64.
        try:
            is_written_alike = json.loads(json_text(writable_answer(default))) == data
        except TypeError, ValueError:
            return False
        return is_written_alike and is_restored(annotation, default, data, with_base64(self._config), info)

    def _annotated(self, annotation: object, metadata: abc.Iterable[object]) -> Schema:
        schema, metadata = self.schema(annotation), list(flattened(metadata))
        if annotation is bytes and any(type(each).__name__ == "EncodedBytes" for each in metadata):
            schema = _SINGLE[bytes] | {UNCHECKED: True}  # Pydantic's `Base64Bytes` decodes its text itself
        if any(type(each).__name__ in _TEXT_VALIDATORS for each in metadata):
            schema = _without_files(schema)
        for tag in (getattr(each, "discriminator", None) for each in metadata):
            schema = self._with_tag(schema, tag) if isinstance(tag, str) else schema
        return constrained(schema, metadata, self._config)

    def _with_tag(self, schema: Schema, tag: str) -> Schema:
        """Returns a discriminated union whose members need their tag, even if it has a default (03/E-1376)."""
        if "anyOf" in schema:
            return schema | {"anyOf": [self._with_tag(each, tag) for each in schema["anyOf"]]}
        name = schema.get("$ref", "").removeprefix("#/$defs/")
        if not name or tag in self._definitions[name].get("required", ()):
            return schema
        self._tagged[f"{name}-{tag}"] = name, tag
        self._definitions[f"{name}-{tag}"] = {}
        return schema | {"$ref": f"#/$defs/{name}-{tag}"}

    def _alias(self, alias: Any) -> Schema:
        if alias in self._names:  # it contains itself
            return {}
        self._names[alias] = ""
        schema = self.schema(alias.__value__)
        del self._names[alias]
        return schema

    def _single(self, cls: Any) -> Schema:
        if cls is bytes and self._config and reads_bytes_as_text(self._config):
            is_file = self._text_bytes == _SINGLE[str] and has_base64_files(self._config)
            return self._text_bytes | {UNCHECKED: True} | (BASE64 if is_file else {})
        has_own_encoding = {
            str: self._config.get("coerce_numbers_to_str"),
            bytes: bool(self._config),  # Pydantic has several encodings
            timedelta: self._config.get("strict"),  # it writes years, which the server reads only in lax models
            float: self._config.get("ser_json_inf_nan", "null") != "null",
        }
        options = {"minLength": "str_min_length", "maxLength": "str_max_length"} if cls is str else {}
        lengths = {keyword: self._config[it] for keyword, it in options.items() if self._config.get(it) is not None}
        lengths |= {STRIPPED: True} if lengths and self._config.get("str_strip_whitespace") else {}
        return _SINGLE[cls] | lengths | ({UNCHECKED: True} if has_own_encoding.get(cls) else {})

    def _container(self, container: Container) -> Schema:
        if container.is_row:
            return self._row(container.parts, len(container.parts))
        parts = [self.schema(each) for each in container.parts]
        if container.cls is dict:
            return {"type": "object", "propertyNames": key_schema(parts[0]), "additionalProperties": parts[1]}
        return {"type": "array", "items": parts[0]} | (
            {"uniqueItems": True} if container.cls in (set, frozenset) else {}
        )

    def _row(self, annotations: abc.Sequence[object], required: int) -> Schema:
        items = [self.schema(each) for each in annotations]
        return {"type": "array", "prefixItems": items, "minItems": required, "maxItems": len(items)}

    def _class(self, cls: Any) -> Schema:
        if issubclass(cls, Enum):
            return _enum(cls)
        if cls.__module__.startswith("pydantic.") and cls.__name__ in _PYDANTIC_TYPES:
            return dict(_PYDANTIC_TYPES[cls.__name__])
        if is_base_model(cls) or is_declarative_class(cls):  # the fields depend on the instance
            return {}
        is_record = is_pydantic_model(cls) or is_typeddict(cls) or dataclasses.is_dataclass(cls)
        if not (is_named_tuple(cls) or is_record) or is_lh_struct(cls):  # a StructDef describes its own values
            return {}
        # The model around a file decides how its bytes are written.
        key = (cls, json.dumps(self._single(bytes))) if issubclass(cls, FileContent) else cls
        if key not in self._names:
            try:
                hints = {} if is_validated(cls) else hints_of(cls)
            except UnsupportedAnnotation:  # only the model around it can resolve them
                return {}
            name = re.sub("[^A-Za-z0-9_]", "_", cls.__name__)
            name = self._names[key] = f"{name}-{len(self._names)}" if name in self._definitions else name
            self._definitions[name] = {}  # the class may contain itself
            self._definitions[name] = {"title": cls.__name__, **self._definition(cls, hints)}
        return {"$ref": f"#/$defs/{self._names[key]}"}

    def _definition(self, cls: type, hints: dict[str, object]) -> Schema:
        if is_validated(cls):
            outer = self._config
            # The key "title" keeps the dict from being empty, because an empty `_config` means that no model encloses a
            # field.
            self._config = {"title": "", **config_of(cls)}
            try:
                return self._model(cls)
            finally:
                self._config = outer
        if is_named_tuple(cls):
            row = row_of(cls)
            required = sum(field.is_required for field in record_fields(cls).values())
            return self._row(list(row.values()), required) | {FIELDS: list(row)}
        return self._typed_dict(cls, hints) if is_typeddict(cls) else self._dataclass(cls, hints)

    def _typed_dict(self, cls: type, hints: dict[str, object]) -> Schema:
        required = required_keys(cls, hints)
        schema = _record({name: self.schema(each) for name, each in hints.items()}, required)
        return schema | ({PARTIAL: True} if len(required) < len(hints) else {})

    def _dataclass(self, cls: type, hints: dict[str, object]) -> Schema:
        properties, required = dict[str, Schema](), []
        for name, field in record_fields(cls).items():
            default = NO_DEFAULT if name in settings_in(cls) else _fixed_default(field)
            texts = notes(*(field.metadata.get(key) for key in ("label", "description", "multiline")))
            if is_field_info(default):  # only a model around the class reads it
                properties[name] = {}
                continue
            schema = self._record_field(hints[name], default, is_filled=bool(field.parameter)) | texts
            properties[name] = {key: it for key, it in schema.items() if field.parameter or key != "default"}
            aliases = [[it] for it in all_aliases_of(cls, field)]
            properties[name] |= {ALIASES: aliases} if aliases else {}
            properties[name] |= {STREAMED: True} if name == CONTENT and issubclass(cls, FileContent) else {}
            properties[name] |= {} if field.parameter else {"readOnly": True}
            required += [name] if field.parameter and field.is_required else []
        return _record(properties, required)

    def _model(self, cls: Any) -> Schema:
        fields, decorators = validated_fields(cls), cls.__pydantic_decorators__
        # A validator that runs before or instead of the check of the type may accept any input for these fields.
        converted = {
            name
            for each in (*decorators.field_validators.values(), *decorators.validators.values())
            if each.info.mode != "after"
            for name in (fields if "*" in each.info.fields else each.info.fields)
        }
        properties, required, is_filled = {}, [], not has_validators(cls)
        for name, field in fields.items():
            stored, aliases = self._names_of(field)
            is_setting = field.default is not NO_DEFAULT and name in settings_in(cls)
            default = NO_DEFAULT if is_setting or field.is_excluded else _fixed_default(field)
            schema = self._record_field(field.annotation, default, field.info, is_filled)
            schema = _without_files(schema) if name in converted else schema
            properties[stored] = schema | ({ALIASES: aliases} if aliases else {})
            properties[stored] |= {UNCHECKED: True} if name in converted else {}
            required += [stored] if field.is_required else []
        schema = properties["root"] if is_root_model(cls) else _record(properties, required)
        whole = (*decorators.model_validators.values(), *decorators.root_validators.values())
        has_own_encoding = getattr(cls, "__pydantic_custom_init__", False) or any(
            it.info.mode != "after" for it in whole
        )
        # One field's alias may be another field's name. If the server renamed such keys, Pydantic would rename them
        # a second time, so the model is marked as unchecked.
        has_swap = any(
            path[0] in properties.keys() - {name} for name, it in properties.items() for path in it.get(ALIASES, ())
        )
        marks = {UNCHECKED: has_own_encoding or has_swap, OWN_DEFAULTS: not is_filled}
        closed = {"additionalProperties": False} if self._config.get("extra") == "forbid" else {}
        schema = schema | {"additionalProperties": {}} if self._config.get("extra") == "allow" else schema
        return schema | closed | {LAX: not self._config.get("strict")} | {key: True for key, it in marks.items() if it}

    def _names_of(self, field: ValidatedField) -> tuple[str, list[list[str | int]]]:
        """Returns the name under which a model writes a field, and the other paths at which it reads it."""
        paths = list(field.paths)
        written_as = field.info.serialization_alias
        if self._config.get("serialize_by_alias") and written_as is not None and [written_as] in paths:
            return written_as, [*paths, [field.name]]
        return field.name, [] if paths == [[field.name]] else paths


def _container_in_model(annotation: object) -> Container | None:
    """Returns a container of `collections` in a model as the list or the dict that has the same JSON."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin in (collections.OrderedDict, collections.defaultdict) and arguments:
        return Container(dict, arguments)
    return Container(list, arguments) if origin is collections.deque and arguments else None


def _without_files(schema: Any) -> Any:
    """Removes `BASE64` from the schema of a field whose validator gets the text, and may decode it itself."""
    if isinstance(schema, dict):
        return {
            key: part if key == "default" else _without_files(part) for key, part in schema.items() if key not in BASE64
        }
    return list(map(_without_files, schema)) if isinstance(schema, list) else schema


def _record(properties: dict[str, Schema], required: list[str]) -> Schema:
    return {"type": "object", "properties": properties, "required": required}


def _requiring(record: Schema, name: str) -> Schema:
    if name not in record.get("properties", ()):
        return record
    field = {keyword: it for keyword, it in record["properties"][name].items() if keyword != "default"}
    required = list(dict.fromkeys([*record["required"], name]))
    return record | {"properties": record["properties"] | {name: field}, "required": required}


def _choices(values: list[object]) -> Schema:
    return {"enum": values} if all(isinstance(each, (str, int, type(None))) for each in values) else {}


def _with_members(schema: Schema, members: abc.Mapping[str, Enum]) -> Schema:
    values = {name: each.value for name, each in members.items() if isinstance(each.value, (str, int))}
    is_evident = all(str(value).upper() == name.upper() for name, value in values.items())
    return schema if is_evident or not schema else schema | {MEMBERS: values}


def _enum(cls: Any) -> Schema:
    if settings_in(cls):
        return {}
    if issubclass(cls, Flag):
        bits = functools.reduce(operator.or_, (member.value for member in cls.__members__.values()), 0)
        bounds = {"minimum": ~bits, "maximum": bits} if cls._boundary_ is STRICT and bits > 0 else {}
        return _with_members(INTEGER | bounds, cls.__members__)
    schema = _with_members(_choices([member.value for member in cls]), cls.__members__)
    return schema | ({UNCHECKED: True} if _has_own_lookup(cls) else {})


def _has_own_lookup(cls: type) -> bool:
    return any("_missing_" in vars(each) for each in cls.__mro__ if each.__module__ != "enum")


def is_completed_by_reader(annotation: object) -> bool:
    """Returns whether the server cannot complete some values of an annotation, because that needs Python code.

    Such code is a default that is a setting, the factory of a default, or the `_missing_` method of an enum.
    """
    pending, seen = [annotation], set()
    while pending:
        for member in itertools.chain.from_iterable(unions_in(pending.pop())):
            cls = get_origin(member) or member
            if not isinstance(cls, type) or cls in seen:
                continue
            seen.add(cls)
            if settings_in(cls):
                return True
            fields = {} if is_attrs_class(cls) else validated_fields(cls) or record_fields(cls)  # attrs has no schema
            has_factory = any(field.factory not in (None, *_EMPTY_FACTORIES) for field in fields.values())
            if has_factory or (issubclass(cls, Enum) and _has_own_lookup(cls)):
                return True
            with contextlib.suppress(UnsupportedAnnotation):  # the converter reports it
                pending += (
                    hints_of(cls) if is_typeddict(cls) or is_named_tuple(cls) else field_annotations(cls)
                ).values()
    return False


def _allows_null(schema: Schema) -> bool:
    if "anyOf" in schema:
        return any(map(_allows_null, schema["anyOf"]))
    return schema.get("type", "null") == "null" and None in schema.get("enum", [None]) and "$ref" not in schema


def _fixed_default(field: Field) -> object:
    """Returns the default of a field, unless each instance may have another one."""
    return field.factory() if field.factory is not None and field.factory in _EMPTY_FACTORIES else field.default
