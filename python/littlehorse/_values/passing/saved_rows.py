"""Tells the caller of a task which of its ORM rows that task has saved, so that no change is saved twice (03/E-2215).

    order = Order(total=5)   # a new row
    await save(order)        # inserts its copy of the row
    await confirm(order)     # must not insert the row again

In plain Python, `save` would update the caller's own object. A task gets only a copy, so what it has saved must travel
back. The caller gives each row in the arguments a number, its *ticket*, and keeps a list of the changes that it has
sent. The outcome of the task carries a *receipt*: the tickets of the rows that a session has committed, with the
primary keys that they have got. The receipt also has the other changes of these rows, unless they may be secret or are
too large. It then has only the names of these attributes, which the caller unloads. Only workers can read it.

    caller:  SentRows.write, SentRows.changes                          after_result or after_failure
                   │ arguments with tickets                                  ▲ outcome with the receipt
    task:    ReceivedRows.read ──► the function ──► add_receipt or receipt_of_failure
"""

from __future__ import annotations

import copy
import functools
import json
import sys
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple, TypeVar

from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.libraries import ORM
from littlehorse._values.notes import records, rows
from littlehorse._values.notes.annotations import codecs_in, full_codec_for, is_passable
from littlehorse._values.notes.describing import Describer
from littlehorse._values.notes.format import Kind, compact, encode_notes, notes_of, with_notes
from littlehorse._values.notes.messages import Unpassable, json_data
from littlehorse._values.notes.parts import Part
from littlehorse._values.notes.restoring import Rules, restore
from littlehorse._values.registry.hooks import Keys, RowRecorder, SentChanges, Updates, orm
from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

T = TypeVar("T")

RECEIPT = "saved"
"""The key of a receipt, in the note of a result and in the data of an exception."""


HideFields = Callable[[set[str]], None]
"""A function that gets the names of the columns whose values have come back in a receipt.

No code has passed these values explicitly, so clients must not see them.
"""

_NONE = "none"
"""The type in the note of a placeholder, which carries the receipt for the result None. NULL cannot have notes."""

_PLACEHOLDER_NOTE_START = f'{{"type":"{_NONE}","{RECEIPT}":'.encode()

_FAILURE_RECEIPT_LENGTH_MAX = 8 * 1024
"""Size of a receipt that leaves room for the rest of an exception. It suffices for several hundred rows."""

_RESULT_WITH_UPDATES_BYTES_MAX = 1024 * 1024
"""Size of a result and its receipt that is well below the limit of a value, so that updates cannot fail a task."""

_SEVERAL_ROWS = -(2**31)
"""The ticket of an update that lists its own `tickets`. Earlier releases ignore it, because no row links to it."""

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


def may_have_rows(annotations: Iterable[Any]) -> bool:
    """Returns whether the values of some annotations can contain a row."""
    if ORM.module not in sys.modules:
        return False
    codecs = (codec for each in filter(is_passable, annotations) for codec in codecs_in(full_codec_for(each)))
    classes = (cls for codec in codecs for cls in codec.classes())
    return any(cls is object or hasattr(cls, ORM.base_attribute) or records.is_plain_class(cls) for cls in classes)


def _call_with[T](variable: ContextVar[Any], value: object, function: Callable[..., T], *arguments: object) -> T:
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

    def write(self, writer: Callable[..., T], *arguments: object) -> T:
        """Calls a writer, whose rows get tickets."""
        return _call_with(rows.sent_tickets, self._tickets, writer, *arguments)

    def changes(self) -> SentChanges:
        """Returns the unsaved changes of the rows, which the caller must keep until the call has ended."""
        return [(row, orm().identity_of(row) is None, orm().unsaved_values(row)) for row in self._tickets]


def _without_values(updates: Updates, saved: Keys) -> Updates:
    """Returns the updates without any values of columns or relationships.

    The changed attributes become unloaded, so that reading one raises an error instead of giving its old value. The
    other attributes of their rows count as stale. The keys in `saved` reach the caller anyway.
    """
    # A negative ticket stands for a row that the caller has not sent.
    bare = {ticket: entry for ticket, entry in updates.items() if ticket >= 0}
    for ticket, entry in bare.items():
        if changed := {*entry.get("columns", ()), *entry.get("related", ())}:
            bare[ticket] = {
                "unloaded": sorted(changed.difference(saved.get(ticket, ())).union(entry.get("unloaded", ())))
            }
    return bare


def write_for_other_run[T](touch: Callable[[object], object], writer: Callable[..., T], *arguments: object) -> T:
    """Calls the writer of another run's inputs, and returns its result.

    That run sends no receipt, so the rows in the inputs are marked as handed over. The mark changes each row, so the
    row is first passed to `touch`, which tells the activation about the change.
    """
    written: list[object] = []
    inputs = _call_with(rows.written_rows, written, writer, *arguments)
    if written:
        orm().hand_over(list(map(touch, written)))
    return inputs


def _read_receipt(receipt: list[Any]) -> tuple[Keys, Updates]:
    """Reverses `ReceivedRows.receipt`. It may raise any exception for a list that is no receipt."""
    data, note = receipt
    saved, updates = restore(encode_notes(Kind.REQUIRED, note), Part(data, ANYTHING, data), Rules())
    return saved, updates


def without_placeholder(result: VariableValue) -> VariableValue:
    """Returns the result of a task for display: NULL if it only carries the receipt for None."""
    # The first byte of the notes is their `Kind`, so the note begins at index 1.
    return VariableValue() if notes_of(result).startswith(_PLACEHOLDER_NOTE_START, 1) else result


def after_result(result: VariableValue, changes: SentChanges, is_masked: bool, hide: HideFields) -> VariableValue:
    """Updates the arguments of a task by the receipt in its result, and returns the result without the receipt."""
    notes = notes_of(result)
    first, *added_by_server = notes[1:].split(b"\n")
    note = json.loads(first or "null")
    if not isinstance(note, dict) or RECEIPT not in note:
        return result
    saved, updates = _read_receipt(note.pop(RECEIPT))
    if is_masked:  # a column may have the masked result
        updates = _without_values(updates, saved)
    hide(orm().apply_report(changes, saved, updates, bool(updates)))
    if note.get("type") == _NONE:
        return VariableValue()
    return _with_other_notes(result, notes[:1] + b"\n".join([compact(note or None).encode(), *added_by_server]))


def after_failure(exception_data: dict[str, str], changes: SentChanges, hide: HideFields) -> None:
    """Updates the rows in the arguments of a task that has not returned a result.

    The task may have committed them even if its failure has no receipt.
    """
    try:
        saved, updates = _read_receipt(json.loads(exception_data[RECEIPT])) if RECEIPT in exception_data else ({}, {})
        if (shared := updates.get(_SEVERAL_ROWS)) is not None:
            updates = dict.fromkeys(shared["tickets"], shared)
        hide(orm().apply_report(changes, saved, updates, False))
    except (LookupError, TypeError, ValueError) as error:  # a mask may have replaced a part of it
        _log.warning("A failed task has saved rows whose keys cannot be read (%s)", type(error).__name__)
        orm().apply_report(changes, {}, {}, False)


def _with_other_notes(message: VariableValue, notes: bytes) -> VariableValue:
    bare = copy.copy(message)
    bare.DiscardUnknownFields()
    return with_notes(bare, notes)


# ---- The task


class _CopyOutcome(NamedTuple):
    """The result of a call in another process, and what that process has saved."""

    result: Any
    saved: Keys
    updates: Updates


class ReceivedRows:
    """The ORM rows in the arguments of one attempt. `is_masked` says whether any input of the attempt is masked."""

    def __init__(self, is_masked: bool = False, is_retry: bool = False) -> None:
        self._is_masked = is_masked
        self._is_retry = is_retry
        self._rows: dict[int, object] = {}
        self._unsaved: set[int] = set()
        """The tickets of the rows that have arrived with unsaved values."""
        self._recorder: RowRecorder | None = None
        """Watches the rows while the function runs. `_finish` moves its findings to `saved` and `updates`."""
        self.saved: Keys = {}
        self.updates: Updates = {}

    def _finish(self, has_failed: bool) -> None:
        if self._recorder is not None:
            self.saved, updates = self._recorder.report(has_failed)
            # Any column may be computed from a masked input.
            self.updates = _without_values(updates, self.saved) if self._is_masked else updates
            self._recorder = None

    def update_caller(self, changes: SentChanges, has_failed: bool) -> None:
        """Updates the rows of a direct caller, as a receipt would do in a run."""
        self._finish(has_failed)
        if changes:
            orm().apply_report(changes, self.saved, self.updates, not has_failed)

    def read(self, reader: Callable[..., T], *arguments: object) -> T:
        """Calls a reader, and watches the rows with tickets that it creates."""
        value = _call_with(rows.received_tickets, self._rows, reader, *arguments)
        if self._rows:
            self._unsaved = {ticket for ticket, row in self._rows.items() if orm().unsaved_values(row)}
            self._recorder = orm().recorder_for(self._rows, self._is_retry)
            self._recorder.watch()
        return value

    def call_in_process(self, execute: Callable[[Callable[[], Any]], Any], call: Callable[[], Any]) -> Any:
        """Executes a call in another process, and takes over what that process has saved.

        The call is pickled together with this object, so that the other process watches its own copies of the rows.
        """
        if not self._rows:
            return execute(call)
        result, self.saved, self.updates = execute(functools.partial(self._call_as_copy, call))
        self._recorder = None
        return result

    def _call_as_copy(self, call: Callable[[], Any]) -> _CopyOutcome:
        assert self._recorder is not None
        self._recorder.watch()
        current_rows.set(self)
        result = call()
        self._finish(has_failed=False)
        return _CopyOutcome(result, self.saved, self.updates)

    @property
    def is_secret(self) -> bool:
        """Whether the task may have made a key from a masked input."""
        return self._is_masked and any(isinstance(key, str) for keys in self.saved.values() for key in keys.values())

    def receipt(self, length_max: int) -> list[Any]:
        """Returns the receipt as JSON data with its note. Raises Unpassable.

        It has `updates` only if they contain no secret and the receipt fits in `length_max`. Otherwise it has the
        keys in `saved`, and only the names of the changed attributes.
        """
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
            _log.warning("The caller of a task cannot read what that has changed in its rows: %s", reason)
        return _embed([self._needed_keys(), _without_values(self.updates, self.saved)], Describer())

    def _needed_keys(self) -> Keys:
        return {ticket: keys for ticket, keys in self.saved.items() if keys or ticket in self._unsaved}

    def receipt_of_failure(self) -> dict[str, str]:
        """Returns the entry for the data of an exception."""
        self._finish(has_failed=True)
        if not self.saved:
            return {}
        reason = "their keys may be masked" if self.is_secret else "there are too many"
        try:
            receipts = () if self.is_secret else self._receipts_of_failure()
            if text := next((it for it in map(compact, receipts) if len(it) <= _FAILURE_RECEIPT_LENGTH_MAX), ""):
                return {RECEIPT: text}
        except Unpassable as error:
            reason = error.reason
        _log.warning("The caller of a failed task does not learn which rows it has saved: %s", reason)
        text = compact(_embed([{}, self._unloading_all({})], Describer()))
        return {RECEIPT: text} if len(text) <= _FAILURE_RECEIPT_LENGTH_MAX else {}

    def _receipts_of_failure(self) -> Iterator[list[Any]]:
        """Yields ever shorter receipts that have the keys."""
        yield self.receipt(_FAILURE_RECEIPT_LENGTH_MAX)
        yield _embed([self._needed_keys(), self._unloading_all(self.saved)], Describer())

    def _unloading_all(self, saved: Keys) -> Updates:
        """Returns updates that unload each changed attribute in all saved rows, whichever of them has changed."""
        entries = _without_values(self.updates, saved).values()
        names = {name for entry in entries for name in entry.get("unloaded", ())}
        return {_SEVERAL_ROWS: {"unloaded": sorted(names), "tickets": list(self.saved)}}

    def add_receipt(self, written: bytes, declared: TypeDefinition) -> bytes:
        """Adds the receipt to a serialized result, if the task has saved or changed any row.

        `declared` is the result type of the TaskDef, which the placeholder for None must have.
        """
        self._finish(has_failed=False)
        if not (self.saved or self.updates):
            return written
        result = VariableValue.FromString(written)
        if result.WhichOneof("value") is None:
            case = declared.WhichOneof("defined_type")
            result = _PLACEHOLDERS.get(declared.primitive_type if case == "primitive_type" else case, result)
            notes = encode_notes(Kind.REQUIRED, _NONE)
        else:
            notes = notes_of(result) or encode_notes(Kind.OPTIONAL, {})
        kind = Kind.SECRET if self.is_secret else Kind(notes[:1])
        lines = notes[1:].split(b"\n")
        masks = [line for line in lines if line.startswith(b'{"masked":')]
        note = json.loads(lines[0]) if len(masks) < len(lines) else {}
        note = {"type": note} if isinstance(note, str) else note
        note[RECEIPT] = self.receipt(_RESULT_WITH_UPDATES_BYTES_MAX - len(written))
        return _with_other_notes(result, b"\n".join([encode_notes(kind, note), *masks])).SerializeToString()


def _embed(value: object, describer: Describer) -> list[Any]:
    data = json_data(value)
    return [data, describer.describe(value, Part(data, ANYTHING, data))]
