"""Finds the paths of the fields that the server must mask in a parameter or a result (03/E-3110).

These are the fields with a secret type, and those that the option `masked` names. For example, `masked=["card.number"]`
gives the path `["number"]` in the parameter `card`, and a further path for each alias of that field.

Sometimes the annotation does not show where a field is in the JSON, as when a model has its own serializer. The path
then ends at the enclosing part, so that too much is masked rather than too little. The empty path masks the whole
value.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from inspect import Signature
from typing import Any

from littlehorse._values.classes import declared_fields, is_root_model, validated_fields
from littlehorse._values.converter import TypeCodec
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.records import ObjectCodec
from littlehorse._values.converter.unions import WRAPPER, UnionCodec
from littlehorse._values.notes.annotations import EncodingCodec, codecs_in, full_codec_for, is_passable
from littlehorse._values.notes.secrets import ANY_KEY, Path
from littlehorse._values.passing.sending import is_wrapped
from littlehorse.lh_struct import is_lh_struct


def masked_paths(annotation: object, name: str, masked: Iterable[str]) -> list[Path]:
    """Returns the paths to mask in the parameter or the result that is called `name`.

    Raises ValueError if `masked` names a field that the annotation lacks.
    """
    if not is_passable(annotation):
        return []
    codec = full_codec_for(Any if annotation is Signature.empty else annotation)
    paths = list(_secret_paths(codec, ()))
    for field in sorted(field for field in masked if field.startswith(f"{name}.")):
        found = list(_named_paths(codec, field.split(".")[1:]))
        if not found:
            raise ValueError(f"masked names {field}, but {name} has no such field")
        paths += found
    # The empty path masks the whole value, which makes all other paths redundant.
    if [] in paths:
        return [[]]
    # The value of a union may be stored inside `{"value": ...}`, so each path is also masked below that key.
    return [*paths, *([WRAPPER, *path] for path in paths if is_wrapped(codec))]


def _has_secrets(codec: TypeCodec) -> bool:
    return any(isinstance(part, EncodingCodec) and part.encoding.is_secret for part in codecs_in(codec))


def _secret_paths(codec: TypeCodec, enclosing: tuple[TypeCodec, ...]) -> Iterator[Path]:
    if not _has_secrets(codec):
        return
    inner = (*enclosing, codec)
    # A class that contains itself has secrets at paths of any length, so this whole part is masked.
    if codec in enclosing:
        yield []
    elif isinstance(codec, (ListCodec, TupleCodec, UnionCodec)):
        for part in codec.parts():
            yield from _secret_paths(part, inner)
    elif isinstance(codec, DictCodec) and not _has_secrets(codec.key):
        yield from ([ANY_KEY, *path] for path in _secret_paths(codec.value, inner))
    elif isinstance(codec, ObjectCodec) and _has_fixed_keys(codec.kind):
        for name, field in codec.fields.items():
            yield from _in_field(codec, name, _secret_paths(field, inner))
    else:
        yield []


def _named_paths(codec: TypeCodec, keys: Sequence[str]) -> Iterator[Path]:
    if not keys:
        yield []
    elif isinstance(codec, (ListCodec, UnionCodec)):
        for part in codec.parts():
            yield from _named_paths(part, keys)
    elif isinstance(codec, DictCodec):
        yield from ([keys[0], *path] for path in _named_paths(codec.value, keys[1:]))
    elif isinstance(codec, ObjectCodec) and codec.fields and _has_fixed_keys(codec.kind):
        if keys[0] in codec.fields:
            yield from _in_field(codec, keys[0], _named_paths(codec.fields[keys[0]], keys[1:]))
    elif object in codec.classes():
        yield list(keys)
    elif isinstance(codec, (ObjectCodec, TupleCodec)):
        yield []


def _in_field(codec: ObjectCodec, name: str, paths: Iterable[Path]) -> Iterator[Path]:
    """Yields paths below each name that a field can have in JSON."""
    names = {name, *(alias for alias, own in codec.aliases.items() if own == name)}
    if (field := declared_fields(codec.kind).get(name)) and field.alias:
        names.add(field.alias)
    is_converted = name in _converted_fields(codec.kind) or ANY_KEY in _converted_fields(codec.kind)
    for path in paths:
        yield from ([key] if is_converted else [key, *path] for key in sorted(names))


def _converted_fields(cls: type) -> set[str]:
    """Returns the fields of a model whose JSON may have another shape, because of a validator or a serializer."""
    if (decorators := getattr(cls, "__pydantic_decorators__", None)) is None:
        return set()
    converters = (*decorators.field_validators.values(), *decorators.field_serializers.values())
    return {name for converter in converters if converter.info.mode != "after" for name in converter.info.fields}


def _has_fixed_keys(cls: type) -> bool:
    """Returns whether each field of a record is in its JSON under one of its names."""
    if (decorators := getattr(cls, "__pydantic_decorators__", None)) is None:
        return not is_lh_struct(cls)
    validators = (*decorators.model_validators.values(), *decorators.root_validators.values())
    has_alias_path = any(len(field.paths) > len(field.other_names) for field in validated_fields(cls).values())
    has_own_shape = decorators.model_serializers or any(validator.info.mode != "after" for validator in validators)
    return not (
        has_own_shape or has_alias_path or is_root_model(cls) or getattr(cls, "__pydantic_custom_init__", False)
    )
