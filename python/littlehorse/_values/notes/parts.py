"""Walks from a value to its parts. The sender and the receiver of a note must take exactly the same steps.

A note only says how a part differs from what the receiver reads without it. So both sides must agree on what that is,
down to the member of a union that reads each part. `describing.py` and `restoring.py` therefore both use `Part`.

A *note* is the data beside a value's JSON that says what the JSON loses (`format.py`).
"""

from __future__ import annotations

import contextlib
from typing import Any, NamedTuple

from littlehorse._values.classes import (
    is_root_model,
    origin_of,
)
from littlehorse._values.converter import TypeCodec, UnsupportedAnnotation, ValueMismatch
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.converter.containers import DictCodec, ListCodec, TupleCodec
from littlehorse._values.converter.records import ObjectCodec
from littlehorse._values.converter.unions import UnionCodec
from littlehorse._values.notes.annotations import EncodingCodec, full_codec_for
from littlehorse._values.notes.classes import is_kind_of
from littlehorse._values.registry import TypeEncoding

MISSING: Any = object()
"""Stands for data that the JSON lacks, and for a value that has not been read."""


class Failed:
    """Stands for a value that its annotation cannot read."""

    def __init__(self, error: Exception) -> None:
        self.error = error


class Part(NamedTuple):
    """One position in a value, such as a field or an item, as the receiver sees it."""

    data: Any
    """The JSON data at this position; MISSING if the JSON has none."""
    codec: TypeCodec
    """The codec of the annotation that applies here."""
    current: Any = MISSING
    """What has been read from the data: a value, a `Failed`, or MISSING if it has not been read yet."""

    def read(self) -> Part:
        """Returns the part with `current` set, by reading its data unless that was done with the value around it."""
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
        """Returns the member of the annotation whose codec is one of the `kinds`, preferring one that fits the data."""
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
        """Maps the text of each key in a JSON object to the key as it was read, and to the part for its value."""
        member = self._member((DictCodec, ObjectCodec))
        read = self.current if isinstance(self.current, dict) else {}
        # Keys that were converted, for example to numbers, can be matched with their texts only by position.
        has_texts = all(type(key) is str for key in read) and read.keys() >= self.data.keys()
        keys = list(self.data) if has_texts else _positions(list(read), len(self.data))
        found = {}
        for (text, data), key in zip(self.data.items(), keys, strict=True):
            codec = member.value if isinstance(member, DictCodec) else getattr(member, "fields", {}).get(text, ANYTHING)
            found[text] = _read_key(member, text) if key is MISSING else key, Part(data, codec, read.get(key, MISSING))
        return found

    def inner_parts(self) -> dict[str, Part]:
        """Returns the unread parts of an array or an object, by their keys in a note. A key may be a field's alias."""
        if type(self.data) is list:
            return {str(at): it for at, it in enumerate(Part(self.data, self.codec).items(len(self.data)))}
        member = self._member((DictCodec, ObjectCodec))
        if isinstance(member, ObjectCodec):
            fields = member.fields
            return {key: Part(it, fields.get(member.aliases.get(key, key), ANYTHING)) for key, it in self.data.items()}
        return {key: Part(it, ANYTHING if member is None else member.value) for key, it in self.data.items()}

    def field_name(self, key: str) -> str:
        """Returns the key that the JSON has for a key in a note. The server replaces an alias by the field's name."""
        member = self._member(ObjectCodec)
        return key if member is None or key in self.data else member.aliases.get(key, key)

    def key_codec(self) -> TypeCodec:
        """Returns the codec of the keys of an object."""
        member = self._member(DictCodec)
        return ANYTHING if member is None else member.key

    def simpler(self, encoding: TypeEncoding) -> Part:
        """Returns the part for the simpler value of a registered type."""
        member = self.encoding_codec(encoding.name)
        return Part(self.data, ANYTHING, self.data) if member is None else Part(self.data, member.simpler)

    def encoding_codec(self, name: str) -> EncodingCodec | None:
        """Returns the member of the annotation that uses the encoding with this name, if any."""
        members = (member for member in _members(self.codec) if isinstance(member, EncodingCodec))
        return next((member for member in members if member.encoding.name == name), None)

    def as_record(self, cls: type) -> Part:
        """Returns the part as it is when it is read as a record of the class `cls`.

        The class reads the data only if the annotation names it or a base class, so that a note cannot run the code of
        other classes. Otherwise `current` is a `Failed`, unless it already is such a record.
        """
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
        """Returns the part for a field of a record.

        `read_fields` has the fields of the record that was read. Without it, the field's value is its plain JSON data.
        """
        if is_root_model(cls):
            data = self.data
        else:
            data = self.data.get(name, MISSING) if isinstance(self.data, dict) else MISSING
        codec = getattr(self.codec, "fields", {}).get(name, ANYTHING)
        return Part(data, codec, data if read_fields is None else read_fields.get(name, MISSING))


def codec_of_key(data: object, codec: TypeCodec) -> TypeCodec:
    """Returns the codec for a key that is embedded in a note.

    The key codec of a dict knows a composite key, such as a tuple, only as text, so it cannot read that key's data.
    """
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
