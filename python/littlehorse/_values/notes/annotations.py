"""Creates the codec of any annotation whose values can be passed, if necessary with type notes.

`converter.codec_for` accepts only the annotations whose JSON is unambiguous, because shortcuts and functions without
`@task` have nothing but the JSON. It refuses `Decimal | str`, for example. `full_codec_for` accepts that union too,
because a note can name the member, and it also accepts registered types and plain classes. An annotation that both
functions accept has the same representation in both.

*Type notes* travel beside the JSON of a value and say what the JSON loses (`format.py`).
"""

from __future__ import annotations

import collections.abc
import contextlib
import functools
import importlib
import inspect
import json
import typing
from datetime import UTC, date, datetime
from enum import Enum
from types import GenericAlias, NoneType
from typing import Any, get_args, get_origin

from google.protobuf.message import Message

from littlehorse._text.class_names import class_name
from littlehorse._values.classes import (
    attributes_of,
    declared_fields,
    has_declared_fields,
    is_attrs_class,
    is_base_model,
    is_declarative_class,
    is_named_tuple,
    is_pydantic_model,
    is_root_model,
    is_typeddict,
    validated_fields,
)
from littlehorse._values.converter.codec import TypeCodec, UnsupportedAnnotation, ValueMismatch
from littlehorse._values.converter.codec_builder import ANYTHING, CodecBuilder, substitute, type_arguments_of
from littlehorse._values.converter.containers import DictCodec
from littlehorse._values.converter.records import ObjectCodec, PydanticCodec, RecordCodec, StructCodec, invalid_fields
from littlehorse._values.converter.reflection import Container, hints_of, is_alias, unqualified, unwrapped
from littlehorse._values.converter.unions import UnionCodec
from littlehorse._values.notes import records
from littlehorse._values.notes.classes import class_encoding
from littlehorse._values.notes.derived import derived_encoding, remember_metadata, require_pydantic, schema_annotation
from littlehorse._values.notes.exceptions import EXCEPTION_ENCODING
from littlehorse._values.notes.messages import data_of_message, json_data
from littlehorse._values.notes.stand_ins import advice_for
from littlehorse._values.registry import TypeEncoding, encoding_of
from littlehorse._values.registry.protobuf import message_encoding
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

_PYDANTIC_TIMES = {
    **dict.fromkeys(("AwareDatetime", "FutureDatetime", "PastDatetime"), datetime),
    **dict.fromkeys(("FutureDate", "PastDate"), date),
}
"""The classes of the values of Pydantic's annotations that only add a condition."""

_CALLABLE: Any = collections.abc.Callable


class AnyArgument:
    """Stands for `Any` as the annotation of a parameter.

    The contract needs one type for each parameter, so such an argument is stored as the object `{"value": ...}`.
    """


class EncodingCodec(TypeCodec):
    """The codec of a registered type. A value is stored as the simpler value that its encoding converts it to."""

    def __init__(self, encoding: TypeEncoding, simpler: TypeCodec) -> None:
        self.encoding = encoding
        self.simpler = simpler
        self.definition = simpler.definition
        self.stands_alone = simpler.stands_alone

    def read(self, value: VariableValue) -> Any:
        data = data_of_message(value)
        return None if data is None else self.from_json(data)

    def from_json(self, data: object) -> object:
        if isinstance(data, self.encoding.cls) and type(data) not in (str, int, float, list, dict):
            return data
        simpler = self.simpler.from_json(data)
        try:
            return self.encoding.build(simpler)
        except Exception as error:  # the function of a registered type may raise anything
            raise ValueMismatch(f"not a valid {self.encoding.cls.__qualname__}: {invalid_fields(error)}") from error

    def matches(self, data: object) -> bool:
        try:
            return self.simpler.matches(data) and self.from_json(data) is not None
        except ValueMismatch:
            return False

    def classes(self) -> tuple[type, ...]:
        return (self.encoding.cls,)

    def parts(self) -> list[TypeCodec]:
        return [self.simpler]


class EnumCodec(TypeCodec):
    """An enum whose values are not all text or all whole numbers."""

    definition = TypeDefinition(primitive_type=VariableType.JSON_OBJ)
    stands_alone = False

    def __init__(self, kind: type[Enum]) -> None:
        self.kind = kind
        self._by_text: dict[str, Enum] = {}
        for member in kind:
            with contextlib.suppress(ValueError):  # such a member cannot be passed
                self._by_text.setdefault(json.dumps(json_data(member)), member)

    def from_json(self, data: object) -> object:
        if not self.matches(data):
            raise ValueMismatch(f"{data!r} is not of type {self.kind.__qualname__}")
        return self._by_text[json.dumps(data)]

    def matches(self, data: object) -> bool:
        return json.dumps(data, default=repr) in self._by_text

    def classes(self) -> tuple[type, ...]:
        return (self.kind,)


class _ZonedStructCodec(StructCodec):
    """A struct class whose times are read in UTC. The published client gives them no zone (03/E-3130)."""

    def read(self, value: VariableValue) -> object:
        struct = super().read(value)
        return _in_utc(struct) if value.HasField("struct") else struct


def _in_utc(value: object) -> object:
    if isinstance(value, datetime):
        return value.replace(tzinfo=value.tzinfo or UTC)
    if type(value) is list:
        return list(map(_in_utc, value))
    if type(value) is dict:
        return {_in_utc(key): _in_utc(item) for key, item in value.items()}
    for name, field in attributes_of(value).items() if is_lh_struct(type(value)) else ():
        object.__setattr__(value, name, _in_utc(field))
    return value


class FullCodecBuilder(CodecBuilder):
    """Extends the builder for plain JSON with codecs for the annotations that need type notes."""

    _struct_codec = _ZonedStructCodec

    def __init__(self) -> None:
        super().__init__()
        self._aliases: list[Any] = []

    def build(self, annotation: object) -> TypeCodec:
        codec = self.codec(annotation)
        # A union with one member stores its values as `{"value": ...}`, which gives them a type in the contract.
        is_wrapped = not codec.stands_alone and codec is not ANYTHING and not isinstance(codec, UnionCodec)
        return UnionCodec([codec]) if is_wrapped else codec

    def codec(self, annotation: object) -> TypeCodec:
        alias = _alias_in(annotation)
        if alias is None:
            return self._codec_of_type(annotation)
        if alias in self._aliases:  # it contains itself
            return ANYTHING
        self._aliases.append(alias)
        try:
            parameters = dict(zip(getattr(get_origin(alias), "__type_params__", ()), get_args(alias), strict=False))
            return self.codec(substitute(alias.__value__, parameters))
        finally:
            self._aliases.pop()

    def _codec_of_type(self, annotation: object) -> TypeCodec:
        plain = unwrapped(annotation)
        if plain is AnyArgument:
            return UnionCodec([ANYTHING])
        if (
            plain is None
            # The built-in function `any` is a common slip for `Any`.
            or plain is any
            or isinstance(plain, (str, typing.ForwardRef))
            or plain is typing.LiteralString
        ):
            return self.codec(str) if plain is typing.LiteralString else ANYTHING
        try:
            return super().codec(annotation)
        except UnsupportedAnnotation:
            cls = get_origin(plain) or plain
            if get_origin(plain) is typing.Literal:
                return UnionCodec([ANYTHING])
            if isinstance(cls, type) and (encoding := remember_metadata(cls, annotation)):
                return self._encoding(encoding, ())
            raise

    def _union(self, arguments: tuple[object, ...]) -> TypeCodec:
        """Returns the codec of a union, without the members that cannot be passed. At least one member must remain."""
        members = []
        errors = []
        for argument in (argument for argument in arguments if argument is not NoneType):
            try:
                members.append(self.codec(argument))
            except UnsupportedAnnotation as error:
                errors.append(error)
        if not members:
            raise errors[0]
        return ANYTHING if ANYTHING in members else _union_of(members)

    def _container(self, container: Container) -> TypeCodec:
        if container.cls is not dict:
            return super()._container(container)
        key, item = map(self.codec, container.parts)
        try:
            return DictCodec(key, item)
        except UnsupportedAnnotation:  # its keys are the texts of their JSON
            return DictCodec(self.codec(str), item)

    def _class(self, plain: object, kind: type, arguments: tuple[Any, ...]) -> TypeCodec:
        """Returns the codec of a class. For `Page[int]`, `plain` is that whole annotation, and `kind` is `Page`.

        The first rule that applies wins. After the special cases, the order is: an encoding for exactly this class, the
        declared fields of a model or another record, a derived or inherited encoding, and the attributes of a plain
        class. So a subclass with declared fields keeps them, even if its base class has an encoding.

        `UnionCodec([ANYTHING])` accepts any value, and stores it as `{"value": ...}`. It serves the classes that do not
        say what their instances are, such as `BaseModel` or a protocol.
        """
        if plain in self._classes:
            return self._classes[plain]
        encoding = encoding_of(kind)
        if kind is type:
            return self._encoding(class_encoding(*map(unwrapped, arguments[:1])), ())
        if encoding is not None and encoding.cls is Message:
            return self._encoding(message_encoding(kind), ())
        if encoding is EXCEPTION_ENCODING and not has_declared_fields(kind):
            return self._encoding(encoding, ())
        if is_base_model(kind):
            return UnionCodec([ANYTHING])
        if kind.__module__ == "pydantic.types" and kind.__name__ in _PYDANTIC_TIMES:
            return self.codec(_PYDANTIC_TIMES[kind.__name__])
        if issubclass(kind, Enum):
            try:
                return super()._class(plain, kind, arguments)
            except UnsupportedAnnotation:
                return EnumCodec(kind)
        if is_lh_struct(kind) or is_named_tuple(kind) or is_typeddict(kind):
            return super()._class(plain, kind, arguments)
        if getattr(kind, "_is_protocol", False) or kind.__module__ in ("collections.abc", "numbers", "typing"):
            if kind is _CALLABLE or kind.__name__.endswith(("Iterator", "Generator", "Awaitable", "Coroutine")):
                raise UnsupportedAnnotation(f"a {kind.__name__} cannot be passed: pass the data that it stands for")
            return UnionCodec([ANYTHING])
        if (
            encoding is not None
            and encoding.is_passed
            and (encoding.cls is kind or class_name(encoding.cls) == class_name(kind))
        ):
            return self._encoding(encoding, arguments)
        if is_pydantic_model(kind):
            return self._model(plain, kind)
        if has_declared_fields(kind):
            return self._record(plain, kind, arguments)
        if found := derived_encoding(kind) or (encoding if encoding is not None and encoding.is_passed else None):
            return self._encoding(found, arguments)
        if records.is_plain_class(kind):
            return RecordCodec(kind, functools.partial(_plain_object, kind), keeps_unknown=True)
        raise UnsupportedAnnotation(f"values of the class {kind.__qualname__} cannot be passed: {advice_for(kind)}")

    def _encoding(self, encoding: TypeEncoding, arguments: tuple[object, ...]) -> TypeCodec:
        simpler = encoding.data_annotation
        if encoding.cls is collections.Counter and arguments:
            # `Counter[K]` is stored as `dict[K, int]`.
            arguments = (*arguments, int)
        is_container = encoding.cls.__module__ == "collections" and bool(arguments)
        return EncodingCodec(encoding, self.codec(GenericAlias(simpler, arguments) if is_container else simpler))

    def _model(self, plain: object, kind: Any) -> TypeCodec:
        """Returns the codec of a Pydantic model.

        Pydantic reads and writes the model itself. The codecs of its fields only serve to find and apply their notes.
        """
        require_pydantic(kind)
        codec = self._classes[plain] = PydanticCodec(kind, TypeDefinition(primitive_type=VariableType.JSON_OBJ))
        if is_root_model(kind) or kind.__pydantic_decorators__.model_serializers:
            written_as = schema_annotation(kind, dict)
            codec.definition = self.codec(written_as).definition
            codec.stands_alone = written_as is not Any
        for name, field in validated_fields(kind).items():
            try:
                codec.fields[name] = self._field(name, field.info.rebuild_annotation())
            except UnsupportedAnnotation:
                if field.is_required and schema_annotation(kind, None) is None:
                    raise
                codec.fields[name] = ANYTHING
        return codec

    def _record(self, plain: object, kind: type, arguments: tuple[object, ...]) -> TypeCodec:
        declared = declared_fields(kind)
        if not is_attrs_class(kind):
            try:
                return super()._class(plain, kind, arguments)
            except UnsupportedAnnotation as error:
                # An error with a path concerns one of the fields, so the other way of construction below cannot help.
                if error.path:
                    raise
        # Its constructor needs more than its fields, or it belongs to attrs.
        codec = RecordCodec(kind, functools.partial(records.construct, kind))
        codec.required = frozenset(
            name
            for name, parameter in inspect.signature(kind).parameters.items()
            if parameter.default is parameter.empty and name in declared
        )
        return self._with_fields(plain, codec, type_arguments_of(kind, arguments))

    def _field_annotations(self, kind: type) -> dict[str, object]:
        hints = _readable_hints(kind)
        if is_attrs_class(kind):
            return {name: hints.get(name, field.annotation) for name, field in declared_fields(kind).items()}
        return {name: hints.get(name, Any) for name in self._field_names(kind, hints)}

    def _record_field(self, codec: ObjectCodec, name: str, annotation: object) -> TypeCodec:
        """Returns the codec of a field.

        An unsupported annotation is an error only if the field is required, because an optional field may never be set.
        """
        try:
            return super()._record_field(codec, name, annotation)
        except UnsupportedAnnotation:
            if name in codec.required:
                raise
            return ANYTHING


def _has_working_objects(codec: TypeCodec) -> bool:
    """Returns whether a codec is for objects that a program works with, rather than for plain values."""
    if isinstance(codec, EncodingCodec):
        return codec.encoding.is_working_object
    if isinstance(codec, ObjectCodec):
        return is_declarative_class(codec.kind) or records.is_plain_standard_class(codec.kind)
    return not isinstance(codec, UnionCodec) and any(map(_has_working_objects, codec.parts()))


def _union_of(members: list[TypeCodec]) -> UnionCodec:
    """Returns the codec of a union, whose type in the contract follows from its plain values alone.

    A working object is left out if it would change that type. It then travels with its type notes.
    """
    whole = UnionCodec(members)
    plain = UnionCodec([member for member in members if not _has_working_objects(member)] or members)
    return whole if (whole.definition, whole.stands_alone) == (plain.definition, plain.stands_alone) else plain


def _alias_in(annotation: object) -> Any:
    """Returns the `type X = ...` that an annotation is, with its arguments; None for anything else."""
    plain = unqualified(annotation)
    if get_origin(plain) is typing.Annotated:
        return _alias_in(get_args(plain)[0])
    present = [member for member in get_args(plain) if member is not NoneType]
    if len(present) == 1 and NoneType in get_args(plain) and get_origin(plain) is typing.Union:
        return _alias_in(present[0])
    return plain if is_alias(plain) or is_alias(get_origin(plain)) else None


def _readable_hints(kind: type) -> dict[str, object]:
    """Returns the annotations of a class, with Any for those whose names exist only for type checkers."""
    with contextlib.suppress(UnsupportedAnnotation):
        return hints_of(kind)
    hints: dict[str, Any] = {}
    for base in reversed(kind.__mro__):
        for name, annotation in _written_annotations(base).items():
            holder = type(base.__name__, (), {"__annotations__": {name: annotation}, "__module__": base.__module__})
            try:
                hints |= hints_of(holder)
            except UnsupportedAnnotation:
                hints[name] = Any
    return hints


def _written_annotations(cls: type) -> dict[str, object]:
    try:
        return dict(inspect.get_annotations(cls))
    except NameError:  # from Python 3.14 on, reading them evaluates them
        annotationlib = importlib.import_module("annotationlib")
        return dict(annotationlib.get_annotations(cls, format=annotationlib.Format.STRING))


def _plain_object(cls: type, attributes: dict[str, object]) -> object:
    instance = records.blank_record(cls)
    for name, value in attributes.items():
        records.set_field(instance, name, value)
    return instance


@functools.lru_cache(maxsize=4096)
def _cached_codec(annotation: object, spelling: str) -> TypeCodec:
    return FullCodecBuilder().build(annotation)


def full_codec_for(annotation: object) -> TypeCodec:
    """Returns the codec of an annotation. Raises UnsupportedAnnotation, which names the field that cannot be passed."""
    try:
        hash(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        return FullCodecBuilder().build(annotation)
    # `A | B` equals `B | A`, but the order of the members matters for reading. So the text is a part of the cache key.
    return _cached_codec(annotation, "" if isinstance(annotation, type) else repr(annotation))


def declared_type(annotation: object) -> TypeDefinition:
    """Returns the type of the contract for an annotation; an empty one for Any. Raises UnsupportedAnnotation."""
    definition = TypeDefinition()
    if not accepts_anything(annotation):
        definition.CopyFrom(full_codec_for(annotation).definition)  # a copy, because callers may set `masked`
    return definition


def is_passable(annotation: object) -> bool:
    """Returns whether an annotation, or the lack of one, allows values that can be passed."""
    if annotation in (None, NoneType) or isinstance(annotation, str):
        return False
    try:
        return annotation is inspect.Signature.empty or bool(full_codec_for(annotation))
    except UnsupportedAnnotation:
        return False


def accepts_anything(annotation: object) -> bool:
    """Returns whether an annotation is missing, or says nothing about its values. Raises nothing."""
    return annotation is inspect.Signature.empty or (is_passable(annotation) and full_codec_for(annotation) is ANYTHING)


def codecs_in(codec: TypeCodec) -> list[TypeCodec]:
    """Returns a codec and those of its parts, at any depth."""
    found = {id(codec): codec}
    pending = [codec]
    while pending:
        for part in pending.pop().parts():
            if id(part) not in found:
                found[id(part)] = part
                pending.append(part)
    return list(found.values())


def record_classes_in(signature: inspect.Signature) -> set[type]:
    """Returns the classes of the records in the parameters and the result of a function, at any depth."""
    annotations = (*(parameter.annotation for parameter in signature.parameters.values()), signature.return_annotation)
    known = (it for it in annotations if is_passable(it) and it is not inspect.Signature.empty)
    return {codec.kind for it in known for codec in codecs_in(full_codec_for(it)) if isinstance(codec, ObjectCodec)}


def has_secrets(annotation: object) -> bool:
    """Returns whether an annotation has a secret type, such as `SecretStr`, at any depth. Raises nothing."""
    is_known = is_passable(annotation) and annotation is not inspect.Signature.empty
    codecs = codecs_in(full_codec_for(annotation)) if is_known else []
    return any(isinstance(codec, EncodingCodec) and codec.encoding.is_secret for codec in codecs)


def has_aliases(annotation: object) -> bool:
    """Returns whether an annotation has a field that other languages get under another name. Raises nothing."""
    return bool(_classes_with_aliases(annotation))


def models_without_written_aliases(annotation: object) -> list[type]:
    """Returns the classes in an annotation whose fields have aliases, but whose JSON has the names of the fields."""
    configs = {cls: getattr(cls, "model_config", {}) for cls in _classes_with_aliases(annotation)}
    return [cls for cls, config in configs.items() if not config.get("serialize_by_alias")]


def _classes_with_aliases(annotation: object) -> list[type]:
    is_known = is_passable(annotation) and annotation is not inspect.Signature.empty
    classes = [cls for codec in codecs_in(full_codec_for(annotation)) for cls in codec.classes()] if is_known else []
    return [cls for cls in classes if any(field.alias for field in declared_fields(cls).values())]
