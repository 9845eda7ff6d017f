"""Writes and applies the entry of each row in the table of a value (`_values/notes/rows.py`).

A *row* is an instance of a mapped class. Its *entry* has what the row's JSON lacks: its identity, its unsaved changes
and its relationships.

The *table* is the list of these entries, and not a table of the database. Entries refer to each other by their numbers
in that list. The sender calls `entry_of` for each row. The receiver reads the rows from the JSON, and `RowLinker` then
applies their entries, and creates the related rows that only the table has.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any, TypedDict

from sqlalchemy.exc import MissingGreenlet
from sqlalchemy.orm.exc import DetachedInstanceError

from littlehorse._integrations.sqlalchemy import sessions, state
from littlehorse._values.classes import declared_fields, is_declarative_class
from littlehorse._values.libraries import EXPIRED_ROW_ADVICE
from littlehorse._values.notes import records
from littlehorse._values.notes.classes import find_class, name_of_class
from littlehorse._values.notes.rows import UnpassableRow, received_tickets, sent_tickets

Link = int | list[int] | None
"""The value of a relationship: the number of a row in the table, a list of such numbers, or None."""


class Entry(TypedDict, total=False):
    """One row of the table. Empty keys are left out."""

    identity: list[Any]
    changed: list[str]
    """The attributes that the next flush must write."""
    related: dict[str, Link]
    previous: dict[str, Link]
    """What changed relationships had before, if that was loaded."""
    before: dict[str, object]
    """The same for changed columns."""
    stale: list[str]
    rolled_back: list[str]
    handed: list[str]
    """See `state.Marks`."""
    unloaded: list[str]
    """The columns without a value. A model of Pydantic would give them their defaults."""
    given: list[str]
    """The unloaded columns that count as set in such a model."""
    ticket: int
    """Its number among the rows in all arguments of a task."""
    model: str
    """Only a row that the JSON lacks has this key and the following ones."""
    columns: dict[str, Any]
    unset: list[str]


def columns_of(row: object) -> dict[str, object]:
    """Returns the columns to pass. Raises what SQLAlchemy raises if it cannot load those that are needed."""
    is_model = not is_declarative_class(type(row))
    if state.session_of(row) is None:
        must_load = is_model and not state.loaded_columns(row)  # the error says that a commit has expired it
    else:
        must_load = is_model or state.state_of(row).expired
    for name in sorted(state.unloaded_columns(row)) if must_load else ():
        if is_model or not state.state_of(row).mapper.column_attrs[name].deferred:
            try:
                getattr(row, name)
            except (DetachedInstanceError, MissingGreenlet) as error:
                raise type(error)(f"{error.args[0]}. {EXPIRED_ROW_ADVICE}") from error
    return state.loaded_columns(row)


def link_of(value: object, number_of: Callable[[object], int]) -> Link:
    """Returns the link for a row, None or a list of rows."""
    if type(value) is list:
        return list(map(number_of, value))
    return None if value is None else number_of(value)


def entry_of(row: object, number_of: Callable[[object], int], is_in_json: bool) -> Entry:
    """Returns the entry of a row. Raises UnpassableRow."""
    _require_no_queued_members(row)
    entry = Entry()
    relationships = state.relationships_of(row)
    previous = state.previous_values(row)
    marks = state.marks_of(row) if state.has_marks(row) else state.Marks()
    if (identity := state.identity_of(row)) is not None:
        entry["identity"] = list(identity)
    for name, value in state.loaded_relationships(row).items():
        members = state.members_of(value) if relationships[name].uselist else value
        entry.setdefault("related", {})[name] = link_of(members, number_of)
    for name in state.unsaved_attributes(row):
        if name in relationships or identity is not None:
            entry.setdefault("changed", []).append(name)
        if previous.get(name, state.UNKNOWN) is state.UNKNOWN:
            continue
        if name in relationships:
            entry.setdefault("previous", {})[name] = link_of(previous[name], number_of)
        elif sent_tickets.get() is not None or name in marks.stale:  # any other sender may have missed a commit
            entry.setdefault("before", {})[name] = previous[name]
    if marks.stale:
        entry["stale"] = sorted(marks.stale)
    if marks.rolled_back:
        entry["rolled_back"] = sorted(marks.rolled_back)
    if marks.handed:
        entry["handed"] = sorted(marks.handed)
    if not is_in_json:
        entry["model"] = name_of_class(type(row))
        entry["columns"] = state.loaded_columns(row)
        entry["unset"] = records.unset_fields(row)
    elif not is_declarative_class(type(row)) and (unloaded := state.unloaded_columns(row)):
        entry["unloaded"] = sorted(unloaded)
        if given := unloaded.intersection(declared_fields(type(row))).difference(records.unset_fields(row)):
            entry["given"] = sorted(given)
    return entry


def _require_no_queued_members(row: object) -> None:
    """Refuses the unsaved changes of a write-only relationship, unless the row's own session will write them."""
    known = state.state_of(row)
    if known.session is not None:
        return
    for name in known.committed_state.keys() & (known.mapper.relationships.keys() - state.relationships_of(row).keys()):
        history = known.committed_state[name]
        if history.deleted_items or (history.added_items and not known.mapper.relationships[name].back_populates):
            raise UnpassableRow(f"{type(row).__name__}.{name} has unsaved changes: {sessions.ADVICE}")


class RowLinker:
    """Completes the rows that have been read from the JSON. A table of any other shape raises some Exception."""

    def __init__(self, table: list[Entry] | dict[int, Entry], rows: dict[int, Any], are_complete: bool = False) -> None:
        """If the rows `are_complete`, only those that `follow` creates get their entries."""
        self._table = table
        self._rows = rows
        self._pending = [] if are_complete else [number for number, row in rows.items() if not state.has_marks(row)]

    def link(self) -> None:
        """Applies the entries of the pending rows, and of all rows that they lead to."""
        for number in self._pending:  # it grows
            self._apply(self._table[number], self._rows[number])
        for number in self._pending:
            _on_arrived(self._rows[number])

    def _apply(self, entry: Entry, row: Any) -> None:
        if "ticket" in entry and (known := received_tickets.get()) is not None:
            known[entry["ticket"]] = row
        for name in state.column_names(row).intersection(entry.get("unloaded", ())):
            vars(row).pop(name, None)
            if name in entry.get("given", ()):
                row.__pydantic_fields_set__.add(name)
        relationships = state.relationships_of(row)
        related = {name: self.follow(link, relationships[name]) for name, link in entry.get("related", {}).items()}
        for name, value in related.items():
            state.set_related(row, name, value)
        previous = _previous_columns(entry, row)
        for name in related.keys() & entry.get("changed", ()):
            links = entry.get("previous", {})
            previous[name] = self.follow(links[name], relationships[name]) if name in links else state.UNKNOWN
            before = set(map(id, _as_list(previous[name])))
            state.mark_parents(row, name, [member for member in _as_list(related[name]) if id(member) not in before])
        state.set_history(row, entry.get("identity"), previous)
        state.expire(row, state.unloaded_columns(row))
        marks = state.marks_of(row)
        marks.stale = state.expirable_attributes(row).intersection(entry.get("stale", ()))
        marks.rolled_back = set(entry.get("rolled_back", ()))
        marks.handed = set(entry.get("handed", ()))

    def follow(self, link: Link, relationship: Any) -> Any:
        """Returns the value of a relationship. `link` completes its new rows."""
        if isinstance(link, list) != relationship.uselist:
            raise ValueError(f"{relationship} has another shape")
        if isinstance(link, list):
            return [self._row(number, relationship.mapper.class_) for number in link]
        return None if link is None else self._row(link, relationship.mapper.class_)

    def _row(self, number: int, target: type) -> Any:
        if number not in self._rows:
            self._rows[number] = _new_row(self._table[number], target)
            self._pending.append(number)
        if not isinstance(self._rows[number], target):
            raise ValueError(f"it is no {target.__qualname__}")
        return self._rows[number]


def _on_arrived(row: object) -> None:
    """Calls the `@reconstructor` of a stored row, as loading it would."""
    if state.identity_of(row) is None:
        return
    known = state.state_of(row)
    with contextlib.suppress(DetachedInstanceError):  # what it would compute is as unavailable as its columns
        if received_tickets.get() is not None:
            sessions.prepare(row)
        elif known.mapper._reconstructor is not None:  # a run cannot hold what other listeners add
            known.mapper._reconstructor(row)


def _as_list(value: Any) -> list[Any]:
    if value is None or value is state.UNKNOWN:
        return []
    return value if type(value) is list else [value]


def _new_row(entry: Entry, target: type) -> Any:
    cls = find_class(entry["model"], [target])
    if not issubclass(cls, target):
        raise ValueError(f"it is no {target.__qualname__}")
    row = records.blank_record(cls)
    names = state.column_names(row)
    vars(row).update({name: value for name, value in entry["columns"].items() if name in names})
    if not is_declarative_class(cls):
        row.__pydantic_fields_set__.update(declared_fields(cls).keys() - set(entry["unset"]))
    return row


def _previous_columns(entry: Entry, row: object) -> dict[str, Any]:
    """Returns the values with which a flush compares the columns. An unknown one makes it write the column."""
    columns = state.loaded_columns(row)
    if "identity" not in entry:
        return dict.fromkeys(columns, state.UNKNOWN)
    before = entry.get("before", {}) | dict(zip(state.key_columns(row), entry["identity"], strict=True))
    previous = {name: state.copy_of(value) for name, value in columns.items() if state.is_changed_in_place(value)}
    return previous | {name: before.get(name, state.UNKNOWN) for name in columns.keys() & entry.get("changed", ())}
