"""Tells the caller of a task which of its rows that task has saved, so that no change is saved twice (03/E-2215).

The caller gives each row in the arguments a *ticket*, and keeps a list of the changes that it has sent. The outcome of
the task has a *receipt*: the tickets of the rows that a session has committed, with the keys that they have got.
It also has their other changes (`row_updates.py`), unless those may be secret or do not fit.
"""

from __future__ import annotations

import copy
import functools
import json
import sys
import weakref
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from typing import Any, TypeVar

from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.values.converter.codec_builder import ANYTHING
from littlehorse.values.notes import orm, records, rows
from littlehorse.values.notes.annotations import codecs_in, full_codec_for, is_passable
from littlehorse.values.notes.describing import Describer, is_kept
from littlehorse.values.notes.format import Kind, compact, encode_notes, notes_of, with_notes
from littlehorse.values.notes.messages import Unpassable, json_data
from littlehorse.values.notes.parts import Part
from littlehorse.values.notes.restoring import Rules, restore
from littlehorse.values.passing.row_updates import UpdateRecorder, Updates, apply_updates

T = TypeVar("T")

RECEIPT = "saved"
"""The key of a receipt, in the note of a result and in the data of an exception."""

SentChanges = list[tuple[Any, bool, dict[str, Any]]]
"""For each ticket, the row, whether it was new, and the values of its unsaved attributes. A run stores this."""

Keys = dict[int, dict[str, Any]]
"""For the ticket of each saved row, the key columns that have changed."""

_NONE = "none"
"""The type of a placeholder for the result None, which cannot have notes itself."""

_PLACEHOLDER_NOTE_START = f'{{"type":"{_NONE}","{RECEIPT}":'.encode()

_FAILURE_RECEIPT_LENGTH_MAX = 8 * 1024
"""Size of a receipt that leaves room for the rest of an exception. It suffices for several hundred rows."""

_RESULT_WITH_UPDATES_BYTES_MAX = 1024 * 1024
"""Size of a result and its receipt that is well below the limit of a value, so that updates cannot fail a task."""

_EMPTY_OBJECT = VariableValue(json_obj='{"value":null}')
_PLACEHOLDERS: dict[object, VariableValue] = {
    None: _EMPTY_OBJECT,
    "inline_array_def": VariableValue(array={}),
    "inline_map_def": VariableValue(map={}),
    VariableType.JSON_OBJ: _EMPTY_OBJECT,
    VariableType.JSON_ARR: VariableValue(json_arr="[]"),
    VariableType.STR: VariableValue(str=""),
    VariableType.INT: VariableValue(int=0),
    VariableType.DOUBLE: VariableValue(double=0),
    VariableType.BOOL: VariableValue(bool=False),
    VariableType.BYTES: VariableValue(bytes=b""),
    VariableType.TIMESTAMP: VariableValue(utc_timestamp={}),
}

_log = Log("workflow")

current_rows: ContextVar[ReceivedRows | None] = ContextVar("current_rows", default=None)
"""The rows of the attempt that a worker executes."""

_owners: weakref.WeakValueDictionary[int, ReceivedRows] = weakref.WeakValueDictionary()
"""By the ids of their rows."""


def may_have_rows(annotations: Iterable[Any]) -> bool:
    """Returns whether the values of some annotations can contain a row."""
    if "sqlalchemy.orm" not in sys.modules:
        return False
    codecs = (codec for each in filter(is_passable, annotations) for codec in codecs_in(full_codec_for(each)))
    classes = (cls for codec in codecs for cls in codec.classes())
    return any(cls is object or hasattr(cls, "_sa_registry") or records.is_plain_class(cls) for cls in classes)


def _call_with(variable: ContextVar[Any], value: object, function: Callable[..., T], *arguments: Any) -> T:
    token = variable.set(value)
    try:
        return function(*arguments)
    finally:
        variable.reset(token)


# ---- The caller


class SentRows:
    """The rows in the arguments of one call."""

    def __init__(self) -> None:
        self._tickets = rows.RowNumbers()

    def write(self, writer: Callable[..., T], *arguments: Any) -> T:
        """Calls a writer, whose rows get tickets."""
        return _call_with(rows.sent_tickets, self._tickets, writer, *arguments)

    def changes(self) -> SentChanges:
        """Returns what `mark_saved` needs."""
        return [(row, orm.identity_of(row) is None, _unsaved_values(row)) for row in self._tickets]


def _unsaved_values(row: Any) -> dict[str, Any]:
    relationships = orm.relationships_of(row)
    values = {}
    for name in rows.unsaved_attributes(row):
        value = vars(row)[name]
        if name in relationships:
            values[name] = orm.members_of(value) if relationships[name].uselist else value
        else:
            values[name] = copy.deepcopy(value) if rows.is_changed_in_place(value) else value
    return values


def mark_saved(changes: SentChanges, saved: Keys, updates: Updates) -> None:
    """Updates the caller's rows. What it has changed since the call stays unsaved."""
    updated = []
    for ticket, keys in saved.items():
        row, was_new, sent = changes[ticket]
        if was_new and orm.identity_of(row) is not None:
            advice = "Await the task that saves a new row before you pass that row to others"
            _log.warning("Two concurrent tasks have each inserted the same %s. %s", type(row).__name__, advice)
        elif orm.session_of(row) is None:  # the session of a direct caller keeps its own history
            _mark_columns(row, sent, keys)
            updated.append(ticket)
    for ticket in updated:
        row, _, sent = changes[ticket]
        _mark_relationships(row, sent)
    apply_updates(updates, [row for row, _, _ in changes], updated)


def _mark_columns(row: Any, sent: dict[str, Any], keys: dict[str, Any]) -> None:
    previous = orm.previous_values(row)
    columns = orm.loaded_columns(row)
    for name in columns.keys() & sent.keys():
        if rows.is_changed_in_place(sent[name]):
            previous[name] = sent[name]
        elif is_kept(columns[name], sent[name]):
            previous.pop(name, None)
    for name in (orm.generated_columns(row) & keys.keys()) - previous.keys():
        vars(row)[name] = keys[name]
    names = orm.key_columns(row)
    stored = dict(zip(names, orm.identity_of(row) or (), strict=False)) | sent | keys
    orm.set_history(row, [stored[name] for name in names], previous)
    orm.expire(row, orm.unloaded_columns(row))


def _mark_relationships(row: Any, sent: dict[str, Any]) -> None:
    previous = orm.previous_values(row)
    related = orm.loaded_relationships(row)
    for name in related.keys() & sent.keys():
        if type(sent[name]) is list:
            previous[name] = [member for member in sent[name] if orm.identity_of(member) is not None]
            is_saved = list(map(id, previous[name])) == list(map(id, orm.members_of(related[name])))
        else:
            previous[name] = sent[name]
            is_saved = sent[name] is related[name]
        if is_saved:
            del previous[name]
    orm.set_history(row, orm.identity_of(row), previous)


def _read_receipt(receipt: list[Any]) -> tuple[Keys, Updates]:
    """Reverses `ReceivedRows.receipt`. Raises some Exception for any other list."""
    data, note = receipt
    saved, updates = restore(encode_notes(Kind.REQUIRED, note), Part(data, ANYTHING, data), Rules())
    return saved, updates


def without_placeholder(result: VariableValue) -> VariableValue:
    """Returns the result of a task for display: NULL if it only carries the receipt for None."""
    return VariableValue() if notes_of(result).startswith(_PLACEHOLDER_NOTE_START, 1) else result


def take_receipt(result: VariableValue, changes: SentChanges, is_masked: bool) -> VariableValue:
    """Applies the receipt in the result of a task, if it has one, and returns the result without it."""
    notes = notes_of(result)
    first, *added_by_server = notes[1:].split(b"\n")
    note = json.loads(first or "null")
    if not isinstance(note, dict) or RECEIPT not in note:
        return result
    saved, updates = _read_receipt(note.pop(RECEIPT))
    mark_saved(changes, saved, {} if is_masked else updates)  # a column may have the masked result
    if note.get("type") == _NONE:
        return VariableValue()
    return _with_other_notes(result, notes[:1] + b"\n".join([compact(note or None).encode(), *added_by_server]))


def take_receipt_of_failure(exception_data: dict[str, Any], changes: SentChanges) -> None:
    """Applies the receipt of a task that has raised an exception after its commit."""
    if RECEIPT in exception_data:
        try:
            mark_saved(changes, *_read_receipt(json.loads(exception_data[RECEIPT])))
        except (LookupError, TypeError, ValueError) as error:  # a mask may have replaced a part of it
            _log.warning("A failed task has saved rows whose keys cannot be read (%s)", type(error).__name__)


def _with_other_notes(message: VariableValue, notes: bytes) -> VariableValue:
    bare = copy.copy(message)
    bare.DiscardUnknownFields()
    return with_notes(bare, notes)


# ---- The task


class ReceivedRows:
    """The rows in the arguments of one attempt. `is_masked` says whether any of its inputs is."""

    def __init__(self, is_masked: bool = False) -> None:
        self._is_masked = is_masked
        self._rows: dict[int, Any] = {}
        self._first_columns: dict[int, dict[str, Any]] = {}
        self._tickets: dict[int, int] = {}
        self._unsaved: set[int] = set()
        self._recorder: UpdateRecorder | None = None
        self.saved: Keys = {}
        self.updates: Updates = {}

    def read(self, reader: Callable[..., T], *arguments: Any) -> T:
        """Calls a reader, and watches the rows with tickets that it creates."""
        value = _call_with(rows.received_tickets, self._rows, reader, *arguments)
        if self._rows:
            self._watch()
        return value

    def _watch(self) -> None:
        self._tickets = {id(row): ticket for ticket, row in self._rows.items()}
        for ticket, row in self._rows.items():
            _listen_to_sessions()
            _owners[id(row)] = self
            self._first_columns[ticket] = orm.loaded_columns(row)
            if rows.unsaved_attributes(row):
                self._unsaved.add(ticket)
        if not self._is_masked:  # any column may be computed from a masked input
            self._recorder = UpdateRecorder(self._rows)

    def on_flush(self, changed: Iterable[Any]) -> None:
        """Has a session write each assignment, because the database may have other values than the caller has sent."""
        for row in changed:
            if (ticket := self._tickets.get(id(row))) is None:
                continue
            if self._recorder is not None:
                self._recorder.on_flush(ticket, row)
            for name in orm.previous_values(row):
                value = vars(row)[name]
                # A container that has arrived has a previous value without having been assigned.
                if not rows.is_changed_in_place(value) or value is not self._first_columns[ticket].get(name):
                    orm.force_write(row, name)

    def on_commit(self, session: object) -> None:
        """Records the rows of a session, which is about to expire their columns."""
        if self._recorder is not None:
            self._recorder.on_commit(session)
            self.updates = self._recorder.updates
        for ticket, row in self._rows.items():
            if orm.session_of(row) is not session or orm.identity_of(row) is None:
                continue
            columns = orm.loaded_columns(row)
            first = self._first_columns[ticket]
            keys = {name: columns[name] for name in orm.generated_columns(row) & columns.keys()}
            keys = self.saved.get(ticket, {}) | keys
            changed = {name: key for name, key in keys.items() if key != first.get(name)}
            if changed or ticket in self._unsaved or ticket in self.saved or ticket in self.updates:
                self.saved[ticket] = changed

    def call_in_process(self, execute: Callable[[Callable[[], Any]], Any], call: Callable[[], Any]) -> Any:
        """Has `execute` pickle a call together with its rows, and takes over what the other process has saved."""
        if not self._rows:
            return execute(call)
        result, self.saved, self.updates = execute(functools.partial(self._call_as_copy, call))
        return result

    def _call_as_copy(self, call: Callable[[], Any]) -> tuple[Any, Keys, Updates]:
        self._watch()
        current_rows.set(self)
        return call(), self.saved, self.updates

    @property
    def is_secret(self) -> bool:
        """Whether the task may have made a key from a masked input."""
        return self._is_masked and any(isinstance(key, str) for keys in self.saved.values() for key in keys.values())

    def receipt(self, length_max: int) -> list[Any]:
        """Returns the JSON data of `saved` and, if they fit, of `updates`, and its note. Raises Unpassable."""
        if self.updates:
            describer = Describer()
            try:
                receipt = _embed([self.saved, self.updates], describer)
            except Unpassable as error:
                reason = error.reason
            else:
                if describer.kind is not Kind.SECRET and len(compact(receipt)) <= length_max:
                    return receipt
                reason = "it has a secret" if describer.kind is Kind.SECRET else "it is too large"
            _log.warning("The caller of a task does not learn what that has changed in its rows: %s", reason)
        return _embed([self.saved, {}], Describer())

    def receipt_of_failure(self) -> dict[str, str]:
        """Returns the entry for the data of an exception, which any client can read."""
        if not self.saved:
            return {}
        try:
            text = compact(self.receipt(_FAILURE_RECEIPT_LENGTH_MAX))
        except Unpassable as error:
            reason = error.reason
        else:
            if len(text) <= _FAILURE_RECEIPT_LENGTH_MAX and not self.is_secret:
                return {RECEIPT: text}
            reason = "their keys may be masked" if self.is_secret else "there are too many"
        _log.warning("The caller of a failed task does not learn which rows it has saved: %s", reason)
        return {}

    def add_receipt(self, written: bytes, declared: TypeDefinition) -> bytes:
        """Returns a serialized result of a `declared` type with the receipt, if anything was saved."""
        if not self.saved:
            return written
        result = VariableValue.FromString(written)
        if result.WhichOneof("value") is None:
            case = declared.WhichOneof("defined_type")
            result = _PLACEHOLDERS.get(declared.primitive_type if case == "primitive_type" else case, result)
            notes = encode_notes(Kind.REQUIRED, _NONE)
        else:
            notes = notes_of(result) or encode_notes(Kind.OPTIONAL, {})
        kind = Kind.SECRET if self.is_secret else Kind(notes[:1])
        note = json.loads(notes[1:])
        note = {"type": note} if isinstance(note, str) else note
        note[RECEIPT] = self.receipt(_RESULT_WITH_UPDATES_BYTES_MAX - len(written))
        return _with_other_notes(result, encode_notes(kind, note)).SerializeToString()


def _embed(value: Any, describer: Describer) -> list[Any]:
    data = json_data(value)
    return [data, describer.describe(value, Part(data, ANYTHING, data))]


@functools.cache
def _listen_to_sessions() -> None:
    from sqlalchemy import event
    from sqlalchemy.orm import Session

    event.listen(Session, "after_attach", _on_attach)
    event.listen(Session, "before_flush", _on_flush)
    event.listen(Session, "after_commit", _on_commit)


def _on_attach(session: Any, row: object) -> None:
    if (owner := _owners.get(id(row))) is not None:
        session.info.setdefault(__name__, weakref.WeakSet()).add(owner)


def _on_flush(session: Any, _context: object, _instances: object) -> None:
    for owner in session.info.get(__name__, ()):
        owner.on_flush([*session.new, *session.dirty])


def _on_commit(session: Any) -> None:
    if not session.in_nested_transaction():  # the release of a savepoint can still be rolled back
        for owner in session.info.get(__name__, ()):
            owner.on_commit(session)
