"""Takes the steps from a value to its parts. The sender and the receiver of a note must take the same ones.

A `Part` has the JSON of a part, the codec of its annotation, and what reading the whole value has made of it.
"""

from __future__ import annotations

import contextlib
from typing import Any, NamedTuple

from littlehorse.values.classes import (
    is_root_model,
    origin_of,
)
from littlehorse.values.converter import TypeCodec, UnsupportedAnnotation, ValueMismatch
from littlehorse.values.converter.codec_builder import ANYTHING
from littlehorse.values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse.values.converter.records import ObjectCodec
from littlehorse.values.converter.unions import UnionCodec
from littlehorse.values.notes.annotations import EncodingCodec, full_codec_for
from littlehorse.values.notes.classes import is_kind_of
from littlehorse.values.registry import TypeEncoding

MISSING: Any = object()
"""Stands for data that the JSON lacks, and for a value that has not been read."""


class Failed:
    """Stands for a value that its annotation cannot read."""

    def __init__(self, error: Exception) -> None:
        self.error = error


class Part(NamedTuple):
    """A place in a value."""

    data: Any
    codec: TypeCodec
    current: Any = MISSING

    def read(self) -> Part:
        """Returns the part with what its own annotation reads, unless the value around it has been read."""
        if self.current is not MISSING or self.data is MISSING:
            return self
        try:
            return self._replace(current=None if self.data is None else self.codec.from_json(self.data))
        except Exception as error:  # a validator may raise anything
            return self._replace(current=Failed(error))

    @property
    def is_any(self) -> bool:
        """Whether its annotation allows every value."""
        return object in self.codec.classes()

    def names(self, cls: type) -> bool:
        """Returns whether its annotation names a class or a base class of it. Any names none."""
        return is_kind_of(cls, self.codec.classes())

    def _member(self, kinds: type | tuple[type, ...]) -> Any:
        """Returns the member of its annotation that has one of some codecs, preferably one that fits the data."""
        fitting = [member for member in _members(self.codec) if isinstance(member, kinds)]
        if len(fitting) > 1:
            fitting.sort(key=lambda member: not member.matches(self.data))
        return fitting[0] if fitting else None

    def items(self, count: int) -> list[Part]:
        """Returns the parts of an array."""
        member = self._member((ListCodec, TupleCodec))
        if isinstance(member, TupleCodec):
            codecs = [*member.elements, *[ANYTHING] * count][:count]
        else:
            codecs = [ANYTHING if member is None else member.element] * count
        return list(map(Part, _positions(self.data, count), codecs, _positions(self.current, count)))

    def entries(self) -> dict[str, tuple[Any, Part]]:
        """Returns for each key of an object what has been read for that key, and the part."""
        member = self._member((DictCodec, ObjectCodec))
        read = self.current if isinstance(self.current, dict) else {}
        has_texts = all(type(key) is str for key in read) and read.keys() >= self.data.keys()
        keys = list(self.data) if has_texts else _positions(list(read), len(self.data))
        found = {}
        for (text, data), key in zip(self.data.items(), keys, strict=True):
            codec = member.value if isinstance(member, DictCodec) else getattr(member, "fields", {}).get(text, ANYTHING)
            found[text] = _read_key(member, text) if key is MISSING else key, Part(data, codec, read.get(key, MISSING))
        return found

    def key_codec(self) -> TypeCodec:
        """Returns the codec of the keys of an object."""
        member = self._member(DictCodec)
        return ANYTHING if member is None else member.key

    def simpler(self, encoding: TypeEncoding) -> Part:
        """Returns the part for the simpler value of a registered type."""
        member = self.encoding_codec(encoding.name)
        return Part(self.data, ANYTHING, self.data) if member is None else Part(self.data, member.simpler)

    def encoding_codec(self, name: str) -> EncodingCodec | None:
        """Returns the member of its annotation that has an encoding."""
        members = (member for member in _members(self.codec) if isinstance(member, EncodingCodec))
        return next((member for member in members if member.encoding.name == name), None)

    def as_record(self, cls: type) -> Part:
        """Returns the part as that of a record. Only a class that the annotation names reads it."""
        origin = origin_of(cls)
        members = (member for member in _members(self.codec) if isinstance(member, ObjectCodec))
        codec: TypeCodec | None = next((member for member in members if origin_of(member.kind) is origin), None)
        if codec is None and self.names(cls):
            with contextlib.suppress(UnsupportedAnnotation):  # its fields may still hold what can be passed
                codec = full_codec_for(cls)
        if origin_of(type(self.current)) is origin:
            return Part(self.data, codec or ANYTHING, self.current)
        if codec is None:
            return Part(self.data, ANYTHING, Failed(ValueMismatch(f"it is no {cls.__qualname__}")))
        return Part(self.data, codec).read()

    def field(self, cls: type, name: str, read_fields: dict[str, Any] | None) -> Part:
        """Returns the part of a record's field. Without `read_fields`, it is taken from the JSON as it is."""
        if is_root_model(cls):
            data = self.data
        else:
            data = self.data.get(name, MISSING) if isinstance(self.data, dict) else MISSING
        codec = getattr(self.codec, "fields", {}).get(name, ANYTHING)
        return Part(data, codec, data if read_fields is None else read_fields.get(name, MISSING))


def codec_of_key(data: object, codec: TypeCodec) -> TypeCodec:
    """Returns the codec of an embedded key. That of a dict knows only the text of a key with several parts."""
    return ANYTHING if type(data) in (list, dict) else codec


def _members(codec: TypeCodec) -> list[TypeCodec]:
    if isinstance(codec, UnionCodec):
        return [inner for member in codec.members for inner in _members(member)]
    return [codec]


def _positions(items: object, count: int) -> list[Any]:
    return list(items) if isinstance(items, (list, tuple)) and len(items) == count else [MISSING] * count


def _read_key(member: TypeCodec | None, text: str) -> Any:
    try:
        return member.key_from_json(text) if isinstance(member, DictCodec) else text
    except ValueError:
        return text
