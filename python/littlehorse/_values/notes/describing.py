"""Finds the type notes of a value, by comparing it with what its receiver reads from the JSON alone.

`Describer` walks through the original value and, in step, through a `Part`, which has the JSON and what the receiver
would read from it. Where the two agree, no note is needed. Where they differ, the note says how to get the original:

| Value | Annotation | Read from the JSON | Note |
|---|---|---|---|
| `Decimal("1.5")` | `Decimal` | `Decimal("1.5")` | none |
| `Decimal("1.5")` | `Any` | `"1.5"` | `"decimal"` |
| `(1, 2)` | `Any` | `[1, 2]` | `{"type": "tuple"}`, shortened to `"tuple"` |
| `(1, 2)` | `list[int]` | `[1, 2]` | none |

The last row is a *conversion* to the annotated class, which is intended, and so gets no note. If the JSON lacks a part
altogether, such as an excluded field of a model, the note of the record around it *embeds* that part's data.
`format.py` lists the keys of a note, and `restoring.py` applies them.

In this module, `value` is the original, `part.data` is its JSON, and `part.current` (often called `arrived`) is what
the receiver reads without a note. Besides returning notes, the methods raise `Describer.kind` through `_depends`. The
kind tells the server whether a worker that ignores notes may still get the value. `is_kept` uses the same walk only to
compare two values, and then `part.data` is MISSING.
"""

from __future__ import annotations

import math
from collections import abc
from datetime import UTC, datetime, time
from decimal import Decimal
from enum import Enum, auto
from types import NoneType
from typing import Any

from littlehorse._text.class_names import class_name
from littlehorse._values.classes import (
    attributes_of,
    declared_fields,
    is_named_tuple,
    is_pydantic_model,
    is_row_class,
    is_validated,
    origin_of,
    validated_fields,
)
from littlehorse._values.converter import TypeCodec, UnsupportedAnnotation
from littlehorse._values.converter.as_sent import collecting, has_code
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.notes import records, stand_ins
from littlehorse._values.notes.annotations import EncodingCodec, full_codec_for
from littlehorse._values.notes.classes import name_of_class
from littlehorse._values.notes.constants import names_of_constant
from littlehorse._values.notes.derived import has_own_validator
from littlehorse._values.notes.exceptions import EXCEPTION_ENCODING
from littlehorse._values.notes.files import contains_bytes
from littlehorse._values.notes.format import (
    AS_WRITTEN,
    CONTAINERS,
    LONG_INT,
    NUMBER_KEY,
    UNKNOWN_FIELDS,
    UNVALIDATED,
    Kind,
    Note,
    compact,
)
from littlehorse._values.notes.messages import (
    ITEMS,
    JsonWriter,
    Unpassable,
    base_scalar,
    json_data,
    passed_encoding,
    simpler_value,
)
from littlehorse._values.notes.parts import MISSING, Failed, Part, codec_of_key
from littlehorse._values.notes.rows import RowNumbers, UnpassableRow
from littlehorse._values.notes.stand_ins import accepts_objects, original_of
from littlehorse._values.registry import TypeEncoding, encoding_named
from littlehorse._values.registry.hooks import orm
from littlehorse._values.registry.standard import DICT_SUBCLASSES, is_plain_zone, loses_factory
from littlehorse.lh_struct import fields_of as struct_fields
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import VariableValue

_SCALARS = (NoneType, bool, int, float, str)
_JSON_CLASSES = (bool, int, float, str, list, dict)
_KINDS = list(Kind)


class _Reader(Enum):
    """What has read a part from the JSON."""

    OUTSIDE_MODEL = auto()
    PYDANTIC = auto()
    CODEC_IN_MODEL = auto()
    """The part is in a model, but a note makes the receiver read it again, with the codec of its annotation."""


class _NotInJson(Unpassable):
    """A part cannot be restored from the JSON. The record around it catches this, and embeds the part in its note."""

    def __init__(self) -> None:
        super().__init__("its JSON does not have all of it")


def is_kept(value: object, arrived: object, codec: TypeCodec = ANYTHING, is_entrance: bool = False) -> bool:
    """Returns whether a value has arrived as it was sent, apart from conversions to its annotation."""
    try:
        return Describer(is_entrance=is_entrance).describe(value, Part(MISSING, codec, arrived)) is None
    except Unpassable:
        return False


def _is_same_scalar(value: object, other: object) -> bool:
    return type(value) is type(other) and (repr(value) == repr(other) if type(value) is float else value == other)


def _is_number_outside_json(value: object) -> bool:
    """Returns whether a value is NaN, an infinity or an integer beyond 64 bits, which are written as null or text."""
    return type(value) in (int, float) and json_data(value) != value


def _is_json(value: Any) -> bool:
    """Returns whether JSON loses nothing of a value."""
    if type(value) is dict:
        return all(type(key) is str and _is_json(item) for key, item in value.items())
    if type(value) is list:
        return all(map(_is_json, value))
    return type(value) in _SCALARS and not _is_number_outside_json(value)


def _is_same_when_encoded(encoding: TypeEncoding, value: Any, other: Any) -> bool:
    """Returns whether `other` is an intact copy of a value of a registered type, judging by their encoded data."""
    if encoding.from_data is None:
        return is_kept(simpler_value(encoding, value), other)
    if not isinstance(other, encoding.cls) and type(other) is not type(value):
        return False
    if getattr(passed_encoding(type(other)), "name", encoding.name) != encoding.name:
        return False
    if not is_kept(simpler_value(encoding, value), simpler_value(encoding, other)):
        return False
    if encoding.cls in (datetime, time) and is_plain_zone(value.tzinfo) and is_plain_zone(other.tzinfo):
        return bool(value.fold == other.fold)
    return is_kept(encoding.details(value), encoding.details(other))


def _is_conversion(value: object, part: Part) -> bool:
    """Returns whether a single value has become an equal one of the annotated class."""
    arrived = part.current
    if arrived is None or arrived is MISSING or isinstance(arrived, Failed) or type(arrived) is type(value):
        return False
    if part.is_any or type(value) in part.codec.classes():
        return False
    if isinstance(value, Enum):
        return not isinstance(arrived, Enum) and _is_same_scalar(value.value, arrived)
    if isinstance(value, int) and type(arrived) in (int, float, Decimal):
        return bool((float(value) if type(arrived) is float else value) == arrived)
    if type(arrived) in _JSON_CLASSES and isinstance(value, type(arrived)):  # the float of NumPy, or a safe string
        return is_kept(type(arrived)(value) if type(arrived) in (list, dict) else base_scalar(value), arrived)
    return type(value) in _SCALARS and type(arrived) not in _JSON_CLASSES


def _shortest(note: dict[str, Any]) -> Note:
    """Returns a note without its empty keys. A note with only a `type` becomes that name, and an empty note None."""
    filled = {key: content for key, content in note.items() if content}
    return filled["type"] if filled.keys() == {"type"} else filled or None


def _spelled_out(note: Note) -> dict[str, object]:
    """Reverses `_shortest`."""
    return {"type": note} if isinstance(note, str) else dict(note or {})


def _of_items(notes: list[Note]) -> dict[str, Any]:
    """Returns the keys `each` and `at` for the notes of items."""
    if not any(notes):
        return {}
    texts = list(map(compact, notes))
    distinct = dict(zip(texts, notes, strict=True))
    positions = {text: position for position, text in enumerate(distinct)}
    return {"each": list(distinct.values()), "at": [positions[text] for text in texts] if len(distinct) > 1 else None}


class Describer:
    """Finds the notes of one value.

    With `gives_hints`, the receiver's annotation is unknown. Each record is then described as if the receiver had
    declared the record's own class. With `is_entrance`, the parts outside any model have not been validated yet, so no
    note may undo what their validators return (03/E-8050).
    """

    def __init__(self, gives_hints: bool = False, is_entrance: bool = False) -> None:
        self._gives_hints = gives_hints
        self.is_entrance = is_entrance
        self._is_in_raw_record = False
        self._rows: RowNumbers | None = None
        self._reader = _Reader.OUTSIDE_MODEL
        self.kind = Kind.UNSET_FIELDS
        """How much the value depends on the notes that have been found so far."""
        self.needs_constructors = False
        """Whether a part becomes a record only at the receiver, or has an attribute that cannot be passed."""
        self.has_unknown_fields = False
        """Whether a record has kept fields that its class lacks (`unknown_fields.py`)."""
        self.encrypted_columns: set[str] = set()
        """The names of the encrypted columns of the ORM rows in the value. `describe_whole` sets them."""

    def _depends(self, kind: Kind = Kind.REQUIRED) -> None:
        """Raises `kind` to at least the given kind."""
        self.kind = max(self.kind, kind, key=_KINDS.index)

    @property
    def _awaits_validators(self) -> bool:
        return self.is_entrance and self._reader is _Reader.OUTSIDE_MODEL

    def describe_whole(self, value: object, part: Part) -> Note:
        """Returns the note of a whole value, including the table of its ORM rows (`rows.py`). Raises Unpassable."""
        rows = self._rows = RowNumbers()
        note: Any = self.describe(value, part)
        self._rows = None
        if not rows:
            return note  # type: ignore[no-any-return]
        table = rows.table()
        self.encrypted_columns = {name for cls in set(map(type, rows)) for name in orm().encrypted_columns(cls)}
        if not any(table):  # the rows are new and have only their columns, so they need no table
            return self.describe(value, part)
        inner = Describer()
        try:
            with stand_ins.accepting_objects(False):
                embedded = inner._embedded(table)
        except Unpassable as error:
            raise UnpassableRow(f"a column of a related row cannot be passed: {error}") from None
        # A ticket only lets a task report what it has saved (`passing/saved_rows.py`). The value is right without it.
        self._depends(Kind.OPTIONAL if all(entry.keys() == {"ticket"} for entry in table) else Kind.REQUIRED)
        self._depends(inner.kind)
        return {**note, "rows": embedded}

    def describe(self, value: object, part: Part) -> Note:
        """Returns the note of a part; None if it arrives without one. Raises Unpassable.

        The order of the tests matters, because a value can pass several. A member of a `StrEnum` is also a `str`, and
        an `OrderedDict` is also a mapping. So the general tests for scalars, mappings and items come last.
        """
        if part.current is MISSING and self._reader is _Reader.PYDANTIC:
            self._reader = _Reader.CODEC_IN_MODEL
            try:
                return self.describe(value, part)
            finally:
                self._reader = _Reader.PYDANTIC
        part = part.read()
        cls = type(value)
        if type(part.current) is not cls and _is_converted_to_record(part) and not records.is_record_class(cls):
            self.needs_constructors = True
        if self._awaits_validators and (validating := _validating_class(value, part)):
            return self._input_of(validating, part)
        if cls in _SCALARS:
            return self._scalar(value, part)
        if isinstance(value, Enum):
            return self._member(value, part)
        if value is part.current and isinstance(value, type):
            return None
        if cls not in _JSON_CLASSES and not part.encoding_codec(class_name(cls)) and (original := original_of(value)):
            return self._subclass(value, original, part)
        if (encoding := passed_encoding(cls)) is not None:
            return (self._dict_subclass if cls in DICT_SUBCLASSES else self._registered)(encoding, value, part)
        if is_lh_struct(cls):
            return self._struct(value, part)
        if cls in (WfRunId, VariableValue):  # the contract decides what is kept of them
            return None
        if records.is_record_class(cls):
            return self._record(value, part)
        if isinstance(value, _SCALARS):
            return self._scalar(base_scalar(value), part)
        if isinstance(value, abc.Mapping):
            return self._mapping(value, part)
        if isinstance(value, ITEMS):
            return self._items(value, part)
        if type(part.current) is cls:  # the serializer and the validator of a model know it
            return None
        if accepts_objects.get():
            return self.describe(stand_ins.object_stand_in(value), part)
        return json_data(value)  # type: ignore[no-any-return]  # raises the error for its class

    def _must_note_files(self, value: object, part: Part) -> bool:
        """Returns whether the `bytes` in a value need notes even if they arrive without them.

        A codec reads them as base64. The server takes those of a model for UTF-8 unless they have a note, and would
        encode them a second time (03/E-6303).
        """
        return self._reader is _Reader.CODEC_IN_MODEL and part.data is not MISSING and contains_bytes(value)

    def _embedded(self, value: object, codec: TypeCodec = ANYTHING) -> list[object]:
        """Returns a value in the way that a note embeds it: its JSON data, followed by its own note if it needs one."""
        data = json_data(value)
        note = self.describe(value, Part(data, codec, data))
        return [data] if note is None else [data, note]

    def _subclass(self, value: object, original: stand_ins.Original, part: Part) -> Note:
        """Describes a stand-in, or an instance of a subclass of a class that JSON has."""
        cls = type(value)
        plain = stand_ins.base_value(value)
        arrived = original_of(part.current)
        if arrived is not None and arrived.name == original.name:
            return self.describe(plain, part._replace(current=stand_ins.base_value(part.current)))
        inner = self.describe(plain, part)
        # Under `Any`, the class is always noted. Where the base class is declared, it is noted only if the plain value
        # would behave differently, as a dict with case-insensitive keys does.
        is_own = stand_ins.can_rebuild(cls)
        matters = original.compares_differently or (is_own and bool(original.refused))
        if not (part.is_any or (matters and type(part.current) is type(plain))):  # it is converted to its annotation
            return inner
        self._depends(Kind.OPTIONAL)
        note = _spelled_out(inner)
        note["original"] = original
        if is_own:
            name_of_class(cls)
            state = (
                self._attributes(attributes_of, value, None, Kind.OPTIONAL)
                if getattr(value, "__dict__", None) is not value
                else None
            )
            if state is not None and state.keys() == attributes_of(value).keys():
                note["state"] = state
        return note

    def _struct(self, struct: object, part: Part) -> Note:
        """Describes the times in a Struct, which has them in UTC. Its StructDef decides about everything else."""
        if not (self._gives_hints or is_lh_struct(type(part.current))):
            return None
        notes: dict[str, Note] = {}
        for field in struct_fields(type(struct)):
            value = getattr(struct, field.python_name, None)
            arrived = getattr(part.current, field.python_name, None)
            zone = arrived.tzinfo if isinstance(arrived, datetime) else UTC
            if isinstance(value, datetime) and value.tzinfo != zone:
                notes[field.python_name] = {"with": Describer()._embedded(encoding_named("datetime").details(value))}
            elif is_lh_struct(type(value)):
                notes[field.python_name] = self._struct(value, Part(MISSING, ANYTHING, arrived))
        times = {name: note for name, note in notes.items() if note}
        if times:
            self._depends(Kind.OPTIONAL)
        return _shortest({"times": times})

    # ---- Single values

    def _input_of(self, cls: type, part: Part) -> Note:
        """Describes the input of a class with its own validator, whose result the receiver must keep."""
        read = Part(part.data, part.codec).read() if self._is_in_raw_record else part
        if isinstance(read.current, Failed):
            raise Unpassable(f"its receiver could not read it: {read.current.error}")
        if not self._is_in_raw_record:
            return None
        self._depends()
        return class_name(cls)

    def _scalar(self, value: object, part: Part) -> Note:
        if _is_same_scalar(value, part.current) or _is_conversion(value, part):
            return None
        if isinstance(part.current, Failed) and _is_same_scalar(value, part.data):
            raise Unpassable(f"its receiver could not read it: {part.current.error}")
        self._depends()
        if _is_same_scalar(value, part.data):
            return AS_WRITTEN
        if type(value) is float and not math.isfinite(value) and part.data is not MISSING:
            return repr(value)
        if type(value) is int and part.data == json_data(value):
            return LONG_INT
        raise _NotInJson

    def _member(self, member: Enum, part: Part) -> Note:
        if part.current is member or _is_conversion(member, part):
            return None
        cls = type(member)
        is_named = member.name in cls.__members__
        if part.data is MISSING or not (is_named or _is_same_scalar(member.value, part.data)):
            raise _NotInJson
        self._depends()
        return _shortest({"class": name_of_class(cls), "member": member.name if is_named else None})

    def _registered(self, encoding: TypeEncoding, value: object, part: Part) -> Note:
        """Describes a value of a registered type, such as a Decimal or a deque."""
        if encoding.from_data is None:
            return self.describe(simpler_value(encoding, value), part)
        if encoding is EXCEPTION_ENCODING and part.data is MISSING and isinstance(part.current, BaseException):
            return None  # it is only being compared, and may arrive as a stand-in for its class
        has_arrived = _is_same_when_encoded(encoding, value, part.current) or _is_conversion(value, part)
        if has_arrived and not self._must_note_files(value, part):
            return None
        # A registered container may be converted to another declared container, such as a deque to a `list[int]`.
        is_container = isinstance(value, (dict, abc.MutableSequence)) and type(part.current) in (dict, list)
        is_container |= (
            encoding.is_working_object and isinstance(value, tuple) and not isinstance(part.codec, EncodingCodec)
        )
        if is_container and not part.is_any and type(value) not in part.codec.classes():  # it is converted
            return self.describe(simpler_value(encoding, value), part)
        if part.data is MISSING:
            raise _NotInJson
        # Earlier releases have passed an instance of a subclass as an instance of its base class. Their workers may
        # keep doing so, so the note is only optional, and what `_in_encoding` has added to `kind` is taken back. That
        # does not hold for a time that has arrived with another offset.
        has_arrived_as_base = type(part.current) in type(value).__mro__[1:] and part.current == value
        kind_before = self.kind
        note = self._in_encoding(encoding, value, part)
        if has_arrived_as_base and not (isinstance(value, datetime) and value.utcoffset() != part.current.utcoffset()):
            self.kind = kind_before
        self._depends(Kind.OPTIONAL if has_arrived_as_base and self.kind is kind_before else Kind.REQUIRED)
        if encoding.is_secret:
            self._depends(Kind.SECRET)
        return note

    def _dict_subclass(self, encoding: TypeEncoding, value: object, part: Part) -> Note:
        """Describes a `Counter`, a `defaultdict` or an `OrderedDict`.

        These keep their class even where `dict` is declared. Earlier releases ignore the keys that this method adds.
        """
        arrived = part.current
        added: dict[str, object] = {}
        is_declared = part.is_any or type(value) in part.codec.classes()
        if is_declared or type(arrived) not in (dict, type(value)):
            note = self._registered(encoding, value, part)
        else:  # the annotation reads its items
            note = self.describe(simpler_value(encoding, value), part._replace(current=dict(arrived)))
            if type(arrived) is dict:
                added["as"] = [encoding.name, encoding.details(value)]
        is_rebuilt = bool(note or added)
        if loses_factory(value) and (is_rebuilt or getattr(arrived, "default_factory", MISSING) is None):
            added["factory"] = "lost"
        if not added:
            return note
        if part.data is MISSING:
            raise _NotInJson
        self._depends(Kind.OPTIONAL)
        return _spelled_out(note) | added

    def _in_encoding(self, encoding: TypeEncoding, value: object, part: Part) -> Note:
        """Returns the note that names a value's encoding, with the details and inner notes that the JSON lacks."""
        simpler = simpler_value(encoding, value)
        details = encoding.details(value)
        note: dict[str, Any] = {"type": encoding.name}
        if type(simpler) is not str:
            note["of"] = self.describe(simpler, part.simpler(encoding))
        elif self._is_built(encoding, value, part.data, None):  # the JSON may spell it in another way
            return encoding.name
        elif not self._is_built(encoding, value, part.data, details):
            raise _NotInJson
        if details is not None:
            note["secret" if encoding.is_secret else "with"] = self._embedded(details)
        return _shortest(note)

    @staticmethod
    def _is_built(encoding: TypeEncoding, value: object, data: object, details: object) -> bool:
        """Returns whether an encoding rebuilds the value from this data and these details."""
        try:
            return _is_same_when_encoded(encoding, value, encoding.build(data, details))
        except Exception:  # the function of a registered type may raise anything
            return False

    # ---- Containers

    def _part(self, value: object, part: Part, key: object) -> Note:
        try:
            return self.describe(value, part)
        except _NotInJson:
            raise
        except Unpassable as error:
            raise error.in_item(key) from None

    def _is_kept(self, value: object, arrived: object, codec: TypeCodec) -> bool:
        return is_kept(value, arrived, codec, self._awaits_validators)

    def _container_type(self, value: Any, cls: type, part: Part, is_kept_as: tuple[type, ...]) -> str | None:
        """Returns the class name for a container's note; None if the receiver reads the right class without it.

        `cls` is the class of the original. `is_kept_as` has the classes in which its items count as having arrived.
        """
        arrived = part.current
        is_declared = part.is_any or cls in part.codec.classes()
        is_complete = isinstance(arrived, is_kept_as) and len(arrived) == len(value)  # type: ignore[arg-type]
        if is_complete and (type(arrived) is cls or not is_declared):
            return None
        is_convertible = any(issubclass(named, is_kept_as) for named in part.codec.classes())
        if isinstance(arrived, Failed) and not (is_declared or is_convertible):
            raise Unpassable(f"its receiver could not read it: {arrived.error}")
        if type(part.data) is not (dict if cls is dict else list) or len(part.data) != len(value):
            raise _NotInJson
        self._depends()
        return cls.__name__

    def _items(self, value: Any, part: Part) -> Note:
        cls = next((base for base in CONTAINERS.values() if isinstance(value, base)), list)
        is_row = is_named_tuple(type(value)) and (part.is_any or part.names(type(value)))
        if type(value) is list and not part.is_any and _is_converted_to_record(part):
            return None
        name = self._container_type(
            value, type(value) if is_row else cls, part, (list, tuple, set, frozenset, abc.MutableSequence)
        )
        # The items of a set arrive in any order, so each is looked up by equality instead of by its position.
        if name is None and isinstance(part.current, (set, frozenset)):
            arrived = {item: item for item in part.current}
            codec = part.items(1)[0].codec
            if not self._must_note_files(value, part) and all(
                isinstance(item, abc.Hashable) and self._is_kept(item, arrived.get(item, MISSING), codec)
                for item in value
            ):
                return None
            if type(part.data) is not list or len(part.data) != len(value):
                raise _NotInJson
            name = type(part.current).__name__ if isinstance(value, (set, frozenset)) else None
            self._depends(Kind.OPTIONAL if name else Kind.UNSET_FIELDS)
        elif name is None and not isinstance(part.current, (list, tuple)):
            part = part._replace(current=list(part.current))
        parts = zip(value, part.items(len(value)), strict=True)
        notes = [self._part(item, inner, index) for index, (item, inner) in enumerate(parts)]
        head = {"class": name_of_class(type(value))} if is_row and name else {"type": name}
        return _shortest(head | _of_items(notes))

    def _mapping(self, value: abc.Mapping[Any, Any], part: Part) -> Note:
        """Describes a mapping: its class, the keys that do not arrive as they were, and its values.

        Notes refer to an entry by the text of its key in the JSON. Keys that are no texts are matched by position.
        """
        if not part.is_any and dict not in part.codec.classes():
            if self._reader is _Reader.OUTSIDE_MODEL and _would_validate_again(value, part):
                return self._mapping_with_instances(value, part)
            if _is_converted_to_record(part):
                return self._mapping_as_record(value, part)
        name = self._container_type(value, dict, part, (dict,))
        has_json = type(part.data) is dict and len(part.data) == len(value)
        writer = JsonWriter()
        if not has_json:
            part = part._replace(data=dict.fromkeys(map(writer.key_text, part.current), MISSING))
        entries = part.entries()
        texts = list(value) if value.keys() == entries.keys() else list(entries)
        notes = {
            text: self._part(item, entries[text][1], key)
            for text, (key, item) in zip(texts, value.items(), strict=True)
        }
        note: dict[str, Any] = {"type": name}
        key_codec = part.key_codec()
        if not all(self._is_kept(key, entries[text][0], key_codec) for text, key in zip(texts, value, strict=True)):
            if not has_json:
                raise _NotInJson
            note |= self._keys(dict(zip(texts, value, strict=True)), key_codec)
        shared = _of_items(list(notes.values()))
        is_uniform = len(notes) > 1 and shared and not shared["at"]
        if is_uniform:
            return _shortest(note | shared)
        return _shortest(note | {"parts": {text: inner for text, inner in notes.items() if inner}})

    def _keys(self, keys: dict[str, object], codec: TypeCodec) -> dict[str, Any]:
        """Returns the entries of a dict's note that restore its keys, which JSON has turned into text."""
        self._depends()
        embedded = {text: self._embedded(key, codec_of_key(json_data(key), codec)) for text, key in keys.items()}
        if all(_is_number_key(text, key) for text, key in embedded.items()):
            return {"key": NUMBER_KEY}
        notes = [key[1] if len(key) > 1 else AS_WRITTEN for key in embedded.values()]
        is_uniform = notes.count(notes[0]) == len(notes) and all(key[0] == text for text, key in embedded.items())
        return {"key": notes[0]} if is_uniform else {"keys": embedded}

    def _mapping_with_instances(self, value: abc.Mapping[object, object], part: Part) -> Note:
        """Describes a dict for a record as hints, so that the record's class gets the finished records in it."""
        self.needs_constructors = True
        self._depends()
        gave_hints, self._gives_hints = self._gives_hints, True
        try:
            return {"hints": self.describe(value, Part(part.data, ANYTHING, part.data))}
        finally:
            self._gives_hints = gave_hints

    def _mapping_as_record(self, value: abc.Mapping[object, object], part: Part) -> Note:
        """Describes a dict that the receiver converts to the annotated record.

        A note must not undo what the record's validators do. So it only says what the JSON has lost before they get
        it, such as the zone of a time.
        """
        cls = type(part.current)
        if has_code(cls) and part.data is MISSING:  # it is only being compared
            return None
        whole = part.as_record(cls)
        if has_code(cls):
            with collecting(set()):
                parsed = Part(whole.data, whole.codec).read()
            whole = parsed if type(parsed.current) is cls else whole
        read_fields = records.fields_of(whole.current)
        typed = {name: item for name, item in value.items() if name in read_fields and type(item) not in _SCALARS}
        if has_code(cls) or is_validated(cls):
            typed = {name: item for name, item in typed.items() if not _is_json(item)}
        notes = {name: self._part(item, whole.field(cls, name, read_fields), name) for name, item in typed.items()}
        aliases = getattr(whole.codec, "aliases", {})
        for key, item in value.items():
            name = aliases.get(key, key)
            if name in read_fields and _is_number_outside_json(item):
                field = whole.field(cls, name, read_fields)._replace(data=json_data(item))
                notes[str(key)] = self._part(item, field, key)
        if records.names_special_float(notes) and (reason := records.broken_float_bound(cls, value)):
            raise Unpassable(f"its receiver could not read it: {reason}")
        parts = {name: note for name, note in notes.items() if note}
        return _shortest({"parts": parts, UNVALIDATED: bool(parts) and has_code(cls)})

    # ---- Records

    def _record(self, record: Any, part: Part) -> Note:
        """Describes a record, which the receiver gets in one of three ways.

        * The annotation reads it as its own class (`is_read`). The note only corrects fields.
        * The annotation reads something else, such as a base class, but the record's class can read the JSON. The note
          names that class.
        * The class cannot or must not read the JSON (`is_raw`). The note also has the key `raw`.
        """
        cls = type(record)
        self.has_unknown_fields |= UNKNOWN_FIELDS in getattr(record, "__dict__", ())
        is_hint = self._gives_hints and part.is_any
        if is_hint:
            part = Part(part.data, _codec_of(cls))
        is_read = origin_of(type(part.current)) is origin_of(cls)
        if part.data is MISSING and not is_read:
            raise _NotInJson
        whole = part.as_record(cls)
        # A record is raw if its class has not read the JSON. The receiver then sets its fields one by one.
        is_raw = origin_of(type(whole.current)) is not origin_of(cls)
        if is_raw or not (is_read or is_hint):
            self._depends()
        note: dict[str, Any] = {"class": None if is_read else name_of_class(cls), "raw": is_raw}
        outer_reader, was_in_raw_record = self._reader, self._is_in_raw_record
        self._is_in_raw_record = is_raw
        if is_validated(cls):
            self._reader = _Reader.PYDANTIC
        elif outer_reader is _Reader.PYDANTIC and not is_read:
            self._reader = _Reader.CODEC_IN_MODEL
        try:
            note |= self._fields(record, whole, None if is_raw else records.fields_of(whole.current))
        finally:
            self._reader, self._is_in_raw_record = outer_reader, was_in_raw_record
        note["finished"] = self._awaits_validators and bool(note["parts"]) and _is_changed_by_constructor(cls, whole)
        arrived = None if is_raw else whole.current
        if is_pydantic_model(cls):
            unset = records.unset_fields(record)
            is_known = not (is_raw or note["own"]) and unset == records.unset_fields(arrived)
            note["unset"] = None if is_known else unset
            extra = list(records.extra_fields(record))
            if extra != list(records.extra_fields(arrived)) or (is_raw and cls.model_config.get("extra") == "allow"):
                self._depends()
                note["extra"] = {"names": extra}
        if self._rows is not None and is_row_class(cls):
            note["row"] = [self._rows.number(record)]
        if part.data is not MISSING and (names := names_of_constant(record)):
            self._depends(Kind.OPTIONAL)
            note["constant"] = names
        note["attributes"] = self._attributes(records.other_attributes, record, arrived, Kind.OPTIONAL)
        note["private"] = self._attributes(records.private_attributes, record, arrived, Kind.SECRET)
        return _shortest(note)

    def _fields(self, record: object, whole: Part, read_fields: dict[str, object] | None) -> dict[str, Any]:
        """Returns the keys `parts`, `own` and `public` of a record's note. `own` has the fields that the JSON lacks."""
        notes: dict[str, Note] = {}
        own: dict[str, list[Any]] = {}
        public: list[str] = []
        for name, value in records.fields_of(record).items():
            part = whole.field(type(record), name, read_fields)
            key = name
            if part.data is MISSING and read_fields is not None and (alias := _written_alias(record, name, whole)):
                key, part = alias, part._replace(data=whole.data[alias])
            try:
                try:
                    notes[key] = self.describe(value, part)
                except _NotInJson:
                    if whole.data is MISSING:
                        raise
                    field = validated_fields(type(record)).get(name)
                    is_excluded = field is not None and field.is_excluded
                    self._depends(Kind.SECRET if is_excluded else Kind.REQUIRED)
                    public += [] if is_excluded else [name]
                    own[name] = self._embedded(value, part.codec)
            except _NotInJson:
                raise
            except Unpassable as error:
                raise error.in_field(name) from None
        return {"parts": {name: note for name, note in notes.items() if note}, "own": own, "public": public}

    def _attributes(
        self, attributes_of: abc.Callable[[Any], dict[str, Any]], record: object, arrived: object, kind: Kind
    ) -> dict[str, list[Any]]:
        """Embeds the attributes of a record that are no fields, and that the receiver's copy `arrived` lacks.

        An attribute that cannot be passed, such as a lock or a client, is skipped and left to the constructor.
        """
        restored = attributes_of(arrived)
        found = {}
        for name, value in attributes_of(record).items():
            inner = Describer()
            try:
                with stand_ins.accepting_objects(False):
                    if not is_kept(value, restored.get(name, MISSING)):
                        found[name] = inner._embedded(value)
                        self._depends(Kind.SECRET if inner.kind is Kind.SECRET else kind)
            except Unpassable:
                self.needs_constructors |= name not in restored
        return found


def _written_alias(record: object, name: str, whole: Part) -> str | None:
    """Returns the alias under which the JSON has a field with a file, so that its note need not embed the file."""
    field = declared_fields(type(record)).get(name) if is_pydantic_model(type(record)) else None
    alias = field.alias if field else None
    is_read = (
        isinstance(whole.data, dict) and alias in whole.data and getattr(whole.codec, "aliases", {}).get(alias) == name
    )
    return alias if is_read and contains_bytes(getattr(record, name)) else None


def _is_number_key(text: str, embedded: list[object]) -> bool:
    """Returns whether a key is the number, the boolean or the null that its text spells."""
    data, *note = embedded
    return not note and type(data) not in (str, list, dict) and compact(data) == text


def _is_converted_to_record(part: Part) -> bool:
    return not isinstance(part.current, Failed) and records.is_record_class(type(part.current))


def _validating_class(value: object, part: Part) -> type | None:
    """Returns the annotated class with its own validator of which a value is the input, and not yet the result."""
    if part.is_any and isinstance(value, str) and hasattr(value, "__get_pydantic_core_schema__"):
        part = Part(part.data, _codec_of(type(value))).read()
    classes = part.codec.classes()
    found = None if value is None or part.is_any else next(filter(has_own_validator, classes), None)
    if found is None:
        return None
    if type(value) in classes:  # `Currency("eur")` is no result if the class reads its values as plain texts
        is_input = has_own_validator(type(value)) and isinstance(value, str) and type(part.current) is str
        return type(value) if is_input else None
    return found if _is_json(value) else None


def _is_changed_by_constructor(cls: type, whole: Part) -> bool:
    """Returns whether the `__post_init__` of a dataclass has changed the fields that it has read."""
    if whole.data is MISSING or is_validated(cls) or not has_code(cls):
        return False
    with collecting(set()):
        parsed = Part(whole.data, whole.codec).read()
    return not is_kept(parsed.current, whole.current)


def _would_validate_again(value: object, part: Part) -> bool:
    """Returns whether the annotated record would change or refuse a finished record in the dict that is sent for it."""
    if part.data is MISSING or not any(map(has_code, part.codec.classes())):
        return False
    objects = list(records.objects_in(value))
    finished = (it for it in objects if records.is_record_class(type(it)) and has_code(type(it)))
    return not any(is_row_class(type(it)) for it in objects) and any(map(_is_changed_by_reading, finished))


def _is_changed_by_reading(record: object) -> bool:
    data = json_data(record)
    again = Part(data, _codec_of(type(record))).read().current
    return isinstance(again, Failed) or json_data(again) != data


def _codec_of(cls: type) -> TypeCodec:
    try:
        return full_codec_for(cls)
    except UnsupportedAnnotation:  # its fields may still hold what can be passed
        return ANYTHING
