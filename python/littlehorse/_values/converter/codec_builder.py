"""Creates the codec of an annotation, recursively from the codecs of its parts."""

from __future__ import annotations

import collections.abc
import dataclasses
import inspect
import types
import typing
from datetime import datetime
from enum import Enum
from functools import lru_cache, partial
from typing import Any, TypeVar, get_args, get_origin

from littlehorse._values.classes import (
    Field,
    aliases_in,
    is_named_tuple,
    is_pydantic_model,
    is_typeddict,
    is_validated,
    record_fields,
    required_keys,
    validated_fields,
)
from littlehorse._values.converter.codec import (
    TEXTS,
    BytesCodec,
    ChoiceCodec,
    DatetimeCodec,
    FileContentCodec,
    FloatCodec,
    IntCodec,
    JsonCodec,
    TypeCodec,
    UnsupportedAnnotation,
    WfRunIdCodec,
    enum_codec,
)
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.records import (
    ObjectCodec,
    PydanticCodec,
    RecordCodec,
    StructCodec,
    definition_of_model,
)
from littlehorse._values.converter.reflection import (
    Container,
    container_of,
    field_annotations,
    hints_of,
    is_union,
    row_of,
    unwrapped,
)
from littlehorse._values.converter.unions import UnionCodec
from littlehorse._values.files.content import CONTENT, FileContent
from littlehorse.lh_struct import fields_of, is_lh_struct
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import WfRunId

SEPARATE_MEMBERS = 'give each type a field of its own, or each record a tag such as `kind: Literal["refund"]`'
"""The advice in the error for a union whose members look the same in JSON."""

_SINGLE_VALUES: dict[Any, TypeCodec] = {
    str: JsonCodec(VariableType.STR, str),
    int: IntCodec(),
    bool: JsonCodec(VariableType.BOOL, bool),
    float: FloatCodec(),
    bytes: BytesCodec(),
    datetime: DatetimeCodec(),
    WfRunId: WfRunIdCodec(),
    **{codec.kind: codec for codec in TEXTS},
}
ANYTHING = JsonCodec(VariableType.JSON_OBJ)
_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


@lru_cache(maxsize=1024)
def _cached_codec(annotation: object) -> TypeCodec:
    return CodecBuilder().build(annotation)


def codec_for(annotation: object) -> TypeCodec:
    """Returns the codec of an annotation. Raises UnsupportedAnnotation, which names the unsupported field."""
    try:
        return _cached_codec(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        return CodecBuilder().build(annotation)
    except RecursionError:
        raise UnsupportedAnnotation(f"Type {annotation} not supported: only a class can contain itself") from None


class CodecBuilder:
    """Builds one codec with all its parts. Classes may refer to themselves."""

    _struct_codec: type[StructCodec] = StructCodec

    def __init__(self) -> None:
        self._classes: dict[Any, TypeCodec] = {}
        self._path: list[str] = []
        self._unions: list[tuple[tuple[str, ...], UnionCodec]] = []

    def build(self, annotation: object) -> TypeCodec:
        """Returns the codec of a whole annotation."""
        codec = self.codec(annotation)
        for path, union in self._unions:  # checked last, because it requires the fields of all classes
            if union.is_ambiguous():
                reason = "this union is not supported: values of two of its types can look the same"
                raise UnsupportedAnnotation(f"{reason}; {SEPARATE_MEMBERS}", path)
        return codec

    def codec(self, annotation: object) -> TypeCodec:
        """Returns the codec of a nested annotation, where `Any` and `object` are supported, too."""
        plain = unwrapped(annotation)
        origin, arguments = get_origin(plain), get_args(plain)
        if plain is Any or plain is object or plain is types.NoneType:
            return ANYTHING
        if isinstance(plain, collections.abc.Hashable) and plain in _SINGLE_VALUES:
            return _SINGLE_VALUES[plain]
        if is_union(plain):
            return self._union(arguments)
        if origin is typing.Literal:
            return _literal(arguments)
        if container := container_of(plain):
            return self._container(container)
        if isinstance(kind := origin or plain, type):
            return self._class(plain, kind, arguments)
        raise UnsupportedAnnotation(f"Type {plain} not supported")

    def _union(self, arguments: tuple[object, ...]) -> TypeCodec:
        members = [self.codec(argument) for argument in arguments if argument is not types.NoneType]
        if ANYTHING in members:
            return ANYTHING
        union = UnionCodec(members)
        self._unions.append((tuple(self._path), union))
        return union

    def _container(self, container: Container) -> TypeCodec:
        parts = [self.codec(each) for each in container.parts]
        if container.cls is dict:
            return DictCodec(*parts)
        return TupleCodec(tuple, parts, len(parts)) if container.is_row else ListCodec(parts[0], container.cls)

    def _class(self, plain: object, kind: type, arguments: tuple[Any, ...]) -> TypeCodec:
        if plain not in self._classes:
            if issubclass(kind, Enum):
                return enum_codec(kind)
            if is_lh_struct(kind):
                return self._with_fields(plain, self._struct_codec(kind, partial(_new_struct, kind)), {})
            if is_pydantic_model(kind):
                return self._with_fields(plain, PydanticCodec(kind, definition_of_model(kind)), {})
            if is_named_tuple(kind):
                return self._named_tuple(kind)
            if not (is_typeddict(kind) or dataclasses.is_dataclass(kind)):
                raise UnsupportedAnnotation(f"Type {plain} not supported")
            self._with_fields(plain, _record(kind), type_arguments_of(kind, arguments))
        return self._classes[plain]

    def _named_tuple(self, kind: type) -> TypeCodec:
        """Returns the codec of a NamedTuple, which is represented by an array, as in other JSON libraries."""
        required = sum(field.is_required for field in record_fields(kind).values())
        codec = self._classes[kind] = TupleCodec(kind, [], required)
        codec.elements += [self._field(name, each) for name, each in row_of(kind).items()]
        return codec

    def _with_fields(self, plain: object, codec: ObjectCodec, type_arguments: dict[object, object]) -> TypeCodec:
        """Adds the fields of a class after registering its codec, because fields may refer to the class itself."""
        self._classes[plain] = codec
        hints = self._field_annotations(codec.kind)
        if is_typeddict(codec.kind):
            codec.required = frozenset(required_keys(codec.kind, hints))
        for name, annotation in hints.items():
            codec.fields[name] = self._record_field(codec, name, substitute(annotation, type_arguments))
        return codec

    def _field_annotations(self, kind: type) -> dict[str, object]:
        hints = hints_of(kind)
        return {name: hints.get(name, Any) for name in self._field_names(kind, hints)}

    @staticmethod
    def _field_names(kind: type, hints: dict[str, object]) -> list[str]:
        """Returns the names of the fields that are converted, in order."""
        if is_lh_struct(kind):
            return [field.python_name for field in fields_of(kind)]
        return list(hints if is_typeddict(kind) else record_fields(kind))

    def _record_field(self, codec: ObjectCodec, name: str, annotation: object) -> TypeCodec:
        if name == CONTENT and issubclass(codec.kind, FileContent):
            return FileContentCodec()
        has_own_rules = isinstance(codec, (PydanticCodec, StructCodec))
        return self._field_with_own_rules(name, annotation) if has_own_rules else self._field(name, annotation)

    def _field(self, name: str, annotation: object) -> TypeCodec:
        self._path.append(name)
        try:
            return self.codec(annotation)
        except UnsupportedAnnotation as error:
            raise error.inside(name) from error.__cause__
        finally:
            self._path.pop()

    def _field_with_own_rules(self, name: str, annotation: object) -> TypeCodec:
        """Returns the codec of a field that Pydantic or the StructDef converts and checks.

        Such a field may have a type or a union that this converter does not support, so neither is an error here.
        """
        count = len(self._unions)
        try:
            return self._field(name, annotation)
        except UnsupportedAnnotation:
            return ANYTHING
        finally:
            # Forgetting the unions in this field keeps `build` from checking them for ambiguity.
            del self._unions[count:]


def _literal(values: tuple[object, ...]) -> TypeCodec:
    """Returns the codec of a Literal. One with values of several types is a union."""
    by_type: dict[type, list[tuple[Any, Any]]] = {}
    for value in values:
        if value is not None:
            data = value.value if isinstance(value, Enum) else value
            by_type.setdefault(type(data), []).append((data, value))
    codecs: list[TypeCodec] = [ChoiceCodec(f"Literal{list(values)}", members) for members in by_type.values()]
    return codecs[0] if len(codecs) == 1 else UnionCodec(codecs)


def type_arguments_of(kind: object, arguments: tuple[object, ...]) -> dict[Any, Any]:
    """Returns the types that replace the type variables of a generic class and its bases."""
    known = dict(zip(getattr(kind, "__parameters__", ()), arguments, strict=False))
    for base in getattr(kind, "__orig_bases__", ()):
        base_arguments = tuple(substitute(argument, known) for argument in get_args(base))
        if get_origin(base) not in (None, typing.Generic):
            known = type_arguments_of(get_origin(base), base_arguments) | known
    return known


def substitute(annotation: Any, known: dict[Any, Any]) -> Any:
    """Returns the annotation with its type variables replaced."""
    if isinstance(annotation, TypeVar):
        return known.get(annotation, annotation)
    parameters = getattr(annotation, "__parameters__", ())
    if isinstance(annotation, type) and not get_origin(annotation):  # a generic class without its arguments
        return annotation
    return annotation[tuple(known.get(each, each) for each in parameters)] if parameters and known else annotation


def _record(kind: type) -> RecordCodec:
    """Returns the codec of a dataclass or a TypedDict, without its fields."""
    if is_typeddict(kind):
        return RecordCodec(kind, dict, keeps_unknown=True)
    fields = record_fields(kind).values()
    init_fields = [field.name for field in fields if field.parameter]
    computed = [field.name for field in fields if not field.parameter]
    parameters = inspect.signature(kind).parameters.values()
    needed = frozenset(each.name for each in parameters if each.default is each.empty and each.kind not in _VARIADIC)
    # The signature of a Pydantic dataclass has aliases in place of names, so its fields are consulted instead.
    if has_validator := is_validated(kind):
        needed = frozenset(
            name for name, it in validated_fields(kind).items() if it.is_required and name in init_fields
        )
    if unknown := needed - set(init_fields):
        raise UnsupportedAnnotation(
            f"Type {kind} not supported: its constructor needs {sorted(unknown)}, which is not a field"
        )

    # Many programs omit the fields that are null, so a required field that allows None gets None if it is missing.
    nulls = {name: None for name, hint in hints_of(kind).items() if name in needed and _is_optional(hint)}

    def make(values: dict[str, Any]) -> Any:
        arguments = nulls | {name: values[name] for name in init_fields if name in values}
        instance = _validated_by_names(kind, arguments) if has_validator else kind(**arguments)
        for name in computed:
            if name in values:
                object.__setattr__(instance, name, values[name])  # works for frozen dataclasses, too
        return instance

    record = RecordCodec(kind, make)
    record.required = needed - nulls.keys()
    record.aliases = {alias: field.name for field in fields for alias in all_aliases_of(kind, field)}
    return record


def _validated_by_names(kind: Any, arguments: dict[str, Any]) -> object:
    """Creates a dataclass of Pydantic, whose constructor would ignore the name of a field that has an alias."""
    from pydantic_core import ArgsKwargs

    given, instance = ArgsKwargs((), arguments), object.__new__(kind)
    return kind.__pydantic_validator__.validate_python(given, self_instance=instance, by_alias=False, by_name=True)


def all_aliases_of(kind: object, field: Field) -> list[str]:
    """Returns the former names of a field of a dataclass, and those from Pydantic's `Field`."""
    metadata = getattr(field_annotations(kind).get(field.name), "__metadata__", ())
    return [*field.other_names, *aliases_in(*metadata)]


def _is_optional(annotation: object) -> bool:
    plain = get_args(annotation)[0] if get_origin(annotation) is typing.Annotated else annotation
    return is_union(plain) and types.NoneType in get_args(plain)


def _new_struct(kind: type, values: dict[str, object]) -> object:
    """Creates an instance of a struct class, like `deserialize_struct`."""
    instance: object = object.__new__(kind)
    for field in fields_of(kind):
        setattr(instance, field.python_name, values.get(field.python_name, field.default_or_none))
    return instance
