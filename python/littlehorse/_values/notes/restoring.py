"""Applies type notes to what an annotation has read from the JSON.

The JSON is first read by its annotation, as if there were no notes. `_Restorer` then walks through the notes, and
replaces or corrects each part that has a note. For example, the note `{"parts": {"total": "decimal"}}` turns the text
in the entry `total` into a Decimal. `format.py` lists the keys of a note, and `describing.py` writes them.

A value can have several lines of notes, which are applied one after the other. For each part, `_Restorer.restore`
first handles the keys that wrap another note (`hints`, `original`, `as`, `factory`) and the zones of a Struct
(`times`). Otherwise `_target` decides which class the part gets, and the part is rebuilt as a registered type, a
scalar, a member of an enum, or a record or container with parts of its own.

Notes are untrusted input, because any client may have written them. They can only choose among the registered types and
the program's records (`classes.py`). A record's constructor and validators run only if the annotation names its class
or a base class. Any other record is filled field by field, which runs nothing but hashes and default factories.
"""

from __future__ import annotations

import contextlib
import copy
import json
from collections import abc, defaultdict
from dataclasses import dataclass, replace
from datetime import datetime
from enum import Enum, Flag
from typing import Any

from littlehorse._values.classes import (
    attributes_of,
    declared_fields,
    former_names,
    has_declared_fields,
    is_named_tuple,
    is_pydantic_model,
    is_root_model,
    is_row_class,
    origin_of,
    record_fields,
    validated_fields,
)
from littlehorse._values.converter import TypeCodec, ValueMismatch
from littlehorse._values.converter.as_sent import has_code
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.notes import records, stand_ins
from littlehorse._values.notes.classes import find_class, name_of_class
from littlehorse._values.notes.constants import names_of_constant, resolve_constant
from littlehorse._values.notes.derived import derived_encoding_named
from littlehorse._values.notes.files import FILES, with_decoded_files
from littlehorse._values.notes.format import (
    AS_SENT,
    AS_WRITTEN,
    CONTAINERS,
    LONG_INT,
    MASKED,
    NEW_FIELDS,
    NUMBER_KEY,
    SCALARS,
    UNVALIDATED,
    Kind,
    Note,
    compact,
    decode_notes,
)
from littlehorse._values.notes.messages import json_data
from littlehorse._values.notes.parts import MISSING, Failed, Part, codec_of_key
from littlehorse._values.notes.rows import Table, earlier_rows, received_tickets
from littlehorse._values.registry import TypeEncoding, encoding_named
from littlehorse._values.registry.hooks import orm
from littlehorse._values.registry.standard import DICT_SUBCLASSES
from littlehorse.lh_struct import is_lh_struct

_EMBEDDED_BYTES_MAX = 64 << 20
"""Maximum size of all values that are copied out of the notes of one value.

One note can apply to every item of a long list, so a small input could otherwise produce a huge value.
"""

_WITHOUT_PARTS = ({MASKED}, {AS_SENT}, {NEW_FIELDS})
"""The keys of the lines that say nothing about the parts of a value."""


@dataclass(frozen=True)
class Rules:
    """How a receiver treats notes."""

    checks_records: bool = False
    """Whether a record is validated even if a note has bypassed its validators. Arguments need that."""
    prefers_annotation: bool = False
    """Whether the annotation wins if a note names another class. The sender may not have known the annotation."""
    makes_unnamed_records: bool = True
    """Whether a record or an enum under Any gets its class. Otherwise it stays JSON."""
    is_lenient: bool = False
    """Whether a part stays as it was read if this program lacks its class."""
    is_hint: bool = False
    """Whether the sender did not know the annotation, so that what it has sent as plain data was never validated."""


def restore(notes: bytes, part: Part, rules: Rules) -> Any:
    """Returns the value of a part with notes. Raises ValueMismatch, and whatever its annotation raises for the JSON."""
    try:
        lines, kind = decode_notes(notes), notes[:1]
        for note in lines:
            if isinstance(note, dict) and NEW_FIELDS in note:
                kind = note[NEW_FIELDS].encode()
        is_optional = kind in (Kind.UNSET_FIELDS.value, Kind.OPTIONAL.value)
        if kind == Kind.UNSET_FIELDS.value:  # such notes cannot make refused data valid
            _as_read(part := part.read())
        for note in filter(_names_files, lines):
            part = Part(with_decoded_files(part.data, note), part.codec)
        for note in lines:
            if isinstance(note, dict) and (note.keys() in _WITHOUT_PARTS or "sender" in note or FILES in note):
                note = None  # it is only for the server, or has been applied
            is_hint = isinstance(note, dict) and "hints" in note
            own_rules = Rules(
                rules.checks_records,
                rules.prefers_annotation or is_hint,
                rules.makes_unnamed_records and not is_hint,
                rules.is_lenient or is_optional or is_hint,
                is_hint,
            )
            value = _Restorer(own_rules).restore_whole(note["hints"] if is_hint else note, part)  # type: ignore[index]
            part = part._replace(current=value)
    except _Unreadable as unreadable:
        raise unreadable.error from unreadable.error.__cause__
    except ValueMismatch:
        raise
    except Exception as error:  # a registered function may raise anything, and so may notes of any other shape
        raise ValueMismatch(f"its type notes do not fit it ({type(error).__name__})") from error
    return part.current


def _names_files(note: object) -> bool:
    return isinstance(note, dict) and FILES in note


class _Unreadable(Exception):
    """Carries the error with which an annotation has refused the JSON."""

    def __init__(self, error: Exception) -> None:
        self.error = error


def _as_read(part: Part) -> Any:
    value = part.read().current
    if isinstance(value, Failed):
        raise _Unreadable(value.error)
    return value


class _Restorer:
    def __init__(self, rules: Rules) -> None:
        self._rules = rules
        self._checks_floats = rules.prefers_annotation and rules.checks_records
        """Whether the present part is unchecked by its sender, so that NaN in it may break a bound (03/E-6309)."""
        self._is_plain_data = rules.is_hint
        """Whether the present part is outside any finished record, so that its validators have the last word."""
        self._embedded_bytes = 0
        self._rows: dict[int, Any] = {}

    def restore_whole(self, note: Any, part: Part) -> object:
        """Returns a whole value. If its note has a table of ORM rows, the rows are linked as that table says."""
        # A row that has already arrived in an earlier argument of the same call must remain one object.
        if isinstance(note, dict) and "rows" in note and received_tickets.get():
            self._rows = earlier_rows(self._table(note))
        value = self.restore(note, part)
        if self._rows:
            orm().link(self._table(note), self._rows)
        return value

    def _table(self, note: dict[str, Any]) -> Table:
        table: Table = _Restorer(Rules(is_lenient=self._rules.is_lenient))._embedded(note["rows"])
        return table

    def restore(self, note: Any, part: Part) -> Any:
        """Returns the value of a part."""
        part = part.read()
        if note is None or part.data is MISSING:
            return _as_read(part)
        note = {"type": note} if isinstance(note, str) else note
        if "hints" in note:
            return self._hinted(note["hints"], part)
        if "original" in note:
            return self._subclass(note, part)
        if "as" in note or "factory" in note:
            return self._dict_subclass(note, part)
        if "times" in note:
            return self._struct(note["times"], _as_read(part))
        try:
            target = self._target(note, part)
        except LookupError as error:
            if not self._rules.is_lenient:
                raise ValueMismatch(error.args[0]) from None
            target = None
        if isinstance(target, TypeEncoding):
            return self._registered(target, note, part)
        if isinstance(target, str):
            return _scalar(target, part.data)
        if target is not None and issubclass(target, Enum):
            return self._member(target, note, part)
        return self._composite(target, note, part)

    def _hinted(self, note: Note, part: Part) -> object:
        """Restores a part whose note was found without the annotation."""
        outer = self._rules, self._is_plain_data
        self._rules = replace(self._rules, prefers_annotation=True, makes_unnamed_records=False, is_hint=True)
        self._is_plain_data = True
        try:
            return self.restore(note, part)
        finally:
            self._rules, self._is_plain_data = outer

    def _subclass(self, note: dict[str, Any], part: Part) -> object:
        """Returns an instance of a subclass of the program's own, or else a stand-in."""
        inner = {key: content for key, content in note.items() if key not in ("original", "state")}
        value = self.restore(inner or None, part)
        original = stand_ins.Original(*note["original"])
        is_converted = self._rules.prefers_annotation and not part.is_any and not original.compares_differently
        if type(value) not in stand_ins.BASES or is_converted:
            return value
        # The value becomes a stand-in if the note has no `state`, or if this program lacks the class.
        with contextlib.suppress(LookupError):
            state = note["state"]
            cls = find_class(original.name, ())
            if stand_ins.can_rebuild(cls) and issubclass(cls, type(value)):
                instance = stand_ins.rebuilt(cls, value)
                for name, embedded in state.items():
                    records.set_field(instance, name, self._embedded(embedded))
                return instance
        return stand_ins.stand_in(value, *original)

    def _dict_subclass(self, note: dict[str, Any], part: Part) -> object:
        """Returns one of `DICT_SUBCLASSES`."""
        inner = {key: content for key, content in note.items() if key not in ("as", "factory")}
        value = self.restore(inner or None, part)
        if "as" in note and type(value) is dict:
            name, details = note["as"]
            if (encoding := encoding_named(name)).cls in DICT_SUBCLASSES:
                value = encoding.build(value, details)
        if "factory" in note and type(value) is defaultdict and value.default_factory is None:
            value.default_factory = stand_ins.missing_function("custom factory of a defaultdict")
        return value

    def _struct(self, times: dict[str, Any], struct: object) -> object:
        """Gives the times in a Struct their zones."""
        fields = attributes_of(struct) if is_lh_struct(type(struct)) else {}
        for name in times.keys() & fields.keys():
            if isinstance(moment := fields[name], datetime):
                details = self._embedded(times[name]["with"])
                object.__setattr__(struct, name, encoding_named("datetime").build(moment.isoformat(), details))
            else:
                self._struct(times[name].get("times", {}), fields[name])
        return struct

    def _target(self, note: dict[str, Any], part: Part) -> Any:
        """Returns the encoding, class or scalar type that a note asks for. Raises LookupError or ValueMismatch.

        Returns None if the part keeps the class in which it was read, because the note names no class or the rules let
        the annotation win.
        """
        if "class" in note:
            cls = find_class(note["class"], part.codec.classes())
            # The note wins if the annotation allows its class. If the two conflict, the rules decide.
            if part.names(cls) or (part.is_any and self._rules.makes_unnamed_records):
                return cls
            if part.is_any or self._rules.prefers_annotation:
                return None
            self._require_unchecked(part, cls)
            return cls
        if (name := note.get("type")) is None:
            return None
        codec = part.encoding_codec(name)
        target: Any = name if name in SCALARS else CONTAINERS.get(name) or (codec and codec.encoding)
        target = target or derived_encoding_named(name) or encoding_named(name)
        if isinstance(target, TypeEncoding) and not target.is_passed:
            raise LookupError(f"a {name} cannot be passed")
        cls = _class_of(target, part.data)
        if part.is_any or part.names(cls) or isinstance(part.current, cls):
            return target
        if self._rules.prefers_annotation and not _is_misread(cls, part.current):
            return None
        # Unread data is a field of a record that is filled field by field, and that record is validated as a whole.
        if part.current is not part.data:
            self._require_unchecked(part, cls)
        return target

    def _require_unchecked(self, part: Part, cls: type) -> None:
        """Raises ValueMismatch if a note gives an argument another class where a record is declared.

        The argument would otherwise bypass the validators of that record.
        """
        named = [named for named in part.codec.classes() if has_declared_fields(named)]
        if named and self._rules.checks_records:
            reason = f"it is a {cls.__qualname__}, but must be a {named[0].__qualname__}"
            raise ValueMismatch(f"{reason}: convert it, or change the annotation")

    def _embedded(self, embedded: list[object], codec: TypeCodec = ANYTHING) -> Any:
        """Returns a value that is embedded in a note as `[data]` or `[data, note]`."""
        text = json.dumps(embedded[0])  # each item gets a copy of its own
        self._embedded_bytes += len(text)
        if self._embedded_bytes > _EMBEDDED_BYTES_MAX:
            raise ValueMismatch("its type notes make it too large")
        data = json.loads(text)
        return self.restore(embedded[1] if len(embedded) > 1 else None, Part(data, codec, data))

    def _registered(self, encoding: TypeEncoding, note: dict[str, Any], part: Part) -> Any:
        embedded = note.get("secret" if encoding.is_secret else "with")
        details = None if embedded is None else self._embedded(embedded)
        simpler = part.data if encoding.data_annotation is str else self.restore(note.get("of"), part.simpler(encoding))
        return encoding.build(simpler, details)

    @staticmethod
    def _member(cls: Any, note: dict[str, Any], part: Part) -> Any:
        if note.get("member") in cls.__members__:
            return cls.__members__[note["member"]]
        if issubclass(cls, Flag) and type(part.data) is int:
            return cls(part.data)
        return _as_read(part)

    def _composite(self, cls: Any, note: dict[str, Any], part: Part) -> Any:
        """Restores a record or a container. If `cls` is None, it keeps the class in which it was read."""
        if cls is None and self._is_plain_data and type(part.data) is dict and any(map(has_code, part.codec.classes())):
            data, note = self._with_instances(note, part)
            part = part if data is part.data else Part(data, part.codec).read()
        if cls is None:
            # The notes of its parts may make a container readable. A record that has refused the data stays refused.
            is_repaired = isinstance(part.current, Failed) and not note.get("raw") and _may_be_container(part)
            cls = type(part.data if is_repaired else _as_read(part))
        if self._rules.is_lenient and part.is_any and note.get("raw") and _lacks_fields(cls, note, part.data):
            cls = dict  # only workers get its excluded fields (03/E-7165)
        if records.is_record_class(cls):
            outer = self._checks_floats, self._is_plain_data
            # An instance of the same class stays as its sender had it, because Pydantic does not check an assignment.
            is_instance = note.get("class") == name_of_class(cls)
            self._checks_floats &= not is_instance
            self._is_plain_data &= not is_instance
            try:
                return self._record(cls, note, part)
            finally:
                self._checks_floats, self._is_plain_data = outer
        if issubclass(cls, dict) and type(part.data) is dict:
            return self._mapping(cls, note, part)
        if type(part.data) is list and (cls in CONTAINERS.values() or is_named_tuple(cls)) and cls is not dict:
            return self._items(cls, note, part)
        if type(part.data) is list and hasattr(part.current, "maxlen"):  # a list has been converted to a deque
            return cls(self._items(list, note, part._replace(current=list(part.current))), part.current.maxlen)
        return _as_read(part)

    def _with_instances(self, note: dict[str, Any], part: Part) -> tuple[Any, dict[str, Any]]:
        """Returns plain data with the finished records in it as instances, and the notes that remain.

        The class that reads the data does not validate these records again, and its validators see them as they are.
        """
        if type(part.data) not in (dict, list) or "class" in note:
            return part.data, note
        parts, instances = part.inner_parts(), {}
        if "at" in note:
            notes = dict(zip(parts, (note["each"][position] for position in note["at"]), strict=False))
        elif "each" in note:
            notes = dict.fromkeys(parts, note["each"][0])
        else:
            notes = {part.field_name(key): it for key, it in note.get("parts", {}).items()}
        for key, inner in parts.items():
            if _corrects_finished_record(notes.get(key), inner):
                instances[key] = self._part(notes.pop(key), inner, key)
            elif isinstance(notes.get(key), dict):
                instances[key], notes[key] = self._with_instances(notes[key], inner)
        if all(it is parts[key].data for key, it in instances.items()):
            return part.data, note
        data = {key: it.data for key, it in parts.items()} | instances
        rest = {key: it for key, it in note.items() if key not in ("at", "each")} | {"parts": notes}
        return data if type(part.data) is dict else list(data.values()), rest

    def _part(self, note: object, part: Part, key: object) -> object:
        try:
            return self.restore(note, part)
        except ValueMismatch as mismatch:
            raise mismatch.inside(key) from mismatch.__cause__

    def _items(self, cls: type, note: dict[str, Any], part: Part) -> object:
        count = len(part.data)
        if "each" not in note:
            notes = [note.get("parts", {}).get(str(index)) for index in range(count)]
        elif "at" not in note:
            notes = note["each"][:1] * count
        else:
            notes = [note["each"][position] for position in note["at"]]
        if len(notes) != count:  # the server has removed the duplicates of a set
            return _as_read(part)
        parts = zip(notes, part.items(count), strict=True)
        items = [self._part(inner_note, inner, index) for index, (inner_note, inner) in enumerate(parts)]
        if not is_named_tuple(cls):
            return cls(items)
        fields = list(record_fields(cls).values())
        if missing := [field.name for field in fields[count:] if field.is_required]:
            raise ValueMismatch(f"{cls.__qualname__} needs {', '.join(missing)}, which the data does not have")
        return tuple.__new__(cls, [*items[: len(fields)], *(field.default for field in fields[count:])])

    def _mapping(self, cls: object, note: dict[str, Any], part: Part) -> object:
        key_codec = part.key_codec()
        restored = {}
        for text, (key, inner) in part.entries().items():
            if text in note.get("keys", ()):
                embedded = note["keys"][text]
                key = self._embedded(embedded, codec_of_key(embedded[0], key_codec))
            elif note.get("key") == NUMBER_KEY and not (self._rules.prefers_annotation and not part.is_any):
                key = json.loads(text)
            elif "key" in note and note["key"] != NUMBER_KEY:
                key = self.restore(note["key"], Part(text, key_codec, key))
            inner_note = note["each"][0] if "each" in note else note.get("parts", {}).get(text)
            restored[key] = self._part(inner_note, inner, text)
        if cls is dict:
            return restored
        part.current.clear()  # the annotation has converted it to a subclass
        for key, item in restored.items():
            part.current[key] = item
        return part.current

    def _record(self, cls: type, note: dict[str, Any], part: Part) -> object:
        """Restores a record, and applies the notes of its fields.

        Usually the class has read the JSON, and the notes only correct some fields. With the key `raw`, the fields are
        set straight from the JSON, because the class cannot or must not read it.
        """
        whole = part.as_record(cls)
        # `raw` counts only for the class that the sender has named. Any other class reads the JSON itself.
        is_raw = bool(note.get("raw")) and "class" in note and note["class"] == name_of_class(cls)
        is_read = origin_of(type(whole.current)) is origin_of(cls)
        record = records.blank_record(cls) if is_raw and not is_read else _as_read(whole)
        if names_of_constant(record):  # an earlier line of notes has chosen a constant, which must not change
            return record
        read_fields = None if is_raw else records.fields_of(record)
        notes = dict(note.get("parts", {}))
        if "each" in note and type(part.data) is dict:  # it was sent as a dict
            notes = dict.fromkeys(part.data, note["each"][0])
        if is_raw:
            notes = dict.fromkeys(["root"] if is_root_model(cls) else _keys_of(part.data)) | notes
        is_unfinished = (self._is_plain_data or UNVALIDATED in note) and has_code(cls)
        for written_name, inner_note in notes.items():
            name = _current_name(cls, whole.codec, written_name)
            inner = whole.field(cls, written_name, read_fields)
            # If the field was renamed, the JSON may have it under either name, and the record has the current name.
            if inner.data is MISSING or inner.current is MISSING:
                renamed = whole.field(cls, name, read_fields)
                inner = renamed._replace(data=inner.data) if renamed.data is MISSING else renamed
            if inner.data is not MISSING and not (is_unfinished and _must_stay(inner, inner_note, name)):
                records.set_field(record, name, self._part(inner_note, inner, name))
        own = note.get("own", {})
        for name, embedded in own.items():
            records.set_field(record, name, self._embedded(embedded, whole.field(cls, name, None).codec))
        self._complete(record, whole.codec, note, is_raw)
        if (is_raw or own) and self._rules.checks_records and part.names(cls):
            records.require_valid(record, own.keys())
        if self._checks_floats and records.names_special_float(notes):
            _require_float_bounds(record)
        if "row" in note and is_row_class(cls) and note.get("class", name_of_class(cls)) == name_of_class(cls):
            return self._shared_row(record, *note["row"])
        return resolve_constant(record, note["constant"]) if "constant" in note else record

    def _shared_row(self, row: object, number: int) -> object:
        """Returns the one object for an ORM row's number, so that a row which occurs twice keeps its identity."""
        first = self._rows.setdefault(number, row)
        if type(first) is not type(row):
            raise ValueMismatch("its type notes give one number to rows of two classes")
        return first

    def _complete(self, record: Any, codec: TypeCodec, note: dict[str, Any], is_raw: bool) -> None:
        """Restores what a record has besides the values of its fields."""
        cls = type(record)
        if is_pydantic_model(cls):
            fields_set = record.__pydantic_fields_set__
            if "extra" in note:
                for name in records.extra_fields(record).keys() - set(note["extra"]["names"]):
                    del record.__pydantic_extra__[name]
                    fields_set.discard(name)
            given = [*record.__dict__, *records.extra_fields(record)] if is_raw else note.get("own", ())
            fields_set.update(records.fields_of(record).keys() & given)
            fields_set.difference_update(_current_name(cls, codec, name) for name in note.get("unset", ()))
            for name in note.get("private", {}).keys() & cls.__private_attributes__.keys():
                record.__pydantic_private__[name] = self._embedded(note["private"][name])
        for name, embedded in note.get("attributes", {}).items():
            if records.may_be_attribute(cls, name) and hasattr(record, "__dict__"):
                record.__dict__[name] = self._embedded(embedded)
        if is_raw:
            records.add_missing_defaults(record)


def _corrects_finished_record(note: Note, part: Part) -> bool:
    """Returns whether a note describes a record of an annotated class with code, which would not read it as it is."""
    if not isinstance(note, dict) or "class" not in note or note.keys().isdisjoint(("own", "parts", "raw")):
        return False
    try:
        cls = find_class(note["class"], part.codec.classes())
    except LookupError:  # the annotated class reads the JSON
        return False
    return has_code(cls) and part.names(cls)


def _must_stay(field: Part, note: Note, name: str) -> bool:
    """Returns whether a note would undo what the code of a record has made of a field. Raises ValueMismatch."""
    is_changed = _was_changed(field)
    if is_changed and '"secret":' in compact(note):
        raise ValueMismatch("its validator would get stars for the secret: send the model, not a dict").inside(name)
    return is_changed


def _was_changed(field: Part) -> bool:
    data = copy.deepcopy(field.data)  # a validator may change a finished record in it
    unvalidated = Part(data, field.codec).read().current
    if isinstance(unvalidated, Failed):
        return True
    try:
        return bool(json_data(unvalidated) != json_data(field.current))
    except TypeError, ValueError:  # only a validator can have made a value without JSON
        return True


def _lacks_fields(cls: type, note: dict[str, Any], data: object) -> bool:
    """Returns whether neither the JSON of a model nor its note has a field that is excluded and required."""
    needed = (name for name, field in validated_fields(cls).items() if field.is_excluded and field.is_required)
    return type(data) is dict and any(name not in data and name not in note.get("own", ()) for name in needed)


def _may_be_container(part: Part) -> bool:
    """Returns whether the annotation of a part allows a container of the kind that its JSON has."""
    kind = abc.Mapping if type(part.data) is dict else abc.Collection
    named = (cls for cls in part.codec.classes() if not (has_declared_fields(cls) or cls in (str, bytes)))
    return part.is_any or any(issubclass(cls, kind) for cls in named)


def _require_float_bounds(record: Any) -> None:
    """Raises ValueMismatch if NaN or an infinity in a given field breaks a bound of a Pydantic class."""
    unset = records.unset_fields(record)
    given = {name: value for name, value in records.fields_of(record).items() if name not in unset}
    if reason := records.broken_float_bound(type(record), given):
        raise ValueMismatch(reason)


def _scalar(name: str, data: Any) -> Any:
    """Returns the value of a part whose note names one of `SCALARS`."""
    if name == AS_WRITTEN:
        return data
    return int(data) if name == LONG_INT else float(name)


def _current_name(cls: type, codec: TypeCodec, written_name: str) -> str:
    """Returns the name of a field that its sender may know by a former one, which the class keeps as an alias."""
    if written_name in declared_fields(cls):
        return written_name
    aliases: dict[str, str] = getattr(codec, "aliases", None) or former_names(cls)
    return aliases.get(written_name, written_name)


def _is_misread(cls: type, read: object) -> bool:
    """Returns whether `read` would behave differently from the original container of the class `cls`.

    For example, the JSON of `range(0, 10, 1)` would be read as the list `[0, 10, 1]`.
    """
    if cls is range:  # its JSON has only its ends
        return type(read) in (list, tuple, set, frozenset)
    return type(read) is dict and issubclass(cls, abc.Mapping) and not issubclass(cls, dict)


def _keys_of(data: object) -> list[str]:
    return list(data) if type(data) is dict else []


def _class_of(target: Any, data: object) -> type:
    if isinstance(target, TypeEncoding):
        return target.cls
    if isinstance(target, str):
        return {AS_WRITTEN: type(data), LONG_INT: int}.get(target, float)
    cls: type = target
    return cls
