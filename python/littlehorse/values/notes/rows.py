"""Writes and applies the table with the identities, relationships and changes of the rows in a value (03/E-2213).

The JSON has only the columns of the rows that the value itself contains. The note of each has its number in the table.
Relationships name rows by these numbers, so they may form cycles, and a row that occurs twice arrives as one object.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, TypedDict

from littlehorse.values.notes import orm, records
from littlehorse.values.notes.classes import find_class, name_of_class
from littlehorse.values.notes.messages import Unpassable

Link = int | list[int] | None
"""The value of a relationship."""

sent_tickets: ContextVar[RowNumbers | None] = ContextVar("sent_tickets", default=None)
received_tickets: ContextVar[dict[int, Any] | None] = ContextVar("received_tickets", default=None)
"""The rows in all arguments of the call that is being written or read: see `passing/saved_rows.py`."""

written_rows: ContextVar[list[Any] | None] = ContextVar("written_rows", default=None)
"""A list that collects the rows of the values that are being written."""


class UnpassableRow(Unpassable):
    """A related row cannot be passed. Sending the value without notes would hide that."""


class Entry(TypedDict, total=False):
    """One row of the table. Empty keys are left out."""

    identity: list[Any]
    changed: list[str]
    """The attributes that the next flush must write."""
    related: dict[str, Link]
    previous: dict[str, Link]
    """What changed relationships had before, if that was loaded."""
    ticket: int
    """Its number among the rows in all arguments of a task."""
    model: str
    """Only a row that the JSON lacks has this key and the following ones."""
    columns: dict[str, Any]
    unset: list[str]


class RowNumbers:
    """Numbers the rows of one value."""

    def __init__(self) -> None:
        self._rows: list[Any] = []
        self._numbers: dict[int, int] = {}

    def __len__(self) -> int:
        return len(self._rows)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._rows)

    def number(self, row: Any) -> int:
        """Returns the number of a row, and gives it one if necessary."""
        if id(row) not in self._numbers:
            self._numbers[id(row)] = len(self._rows)
            self._rows.append(row)
        return self._numbers[id(row)]

    def table(self) -> list[Entry]:
        """Returns the entries of the rows that have a number, and of all that those lead to."""
        count_in_json = len(self._rows)
        table = []
        for number, row in enumerate(self._rows):  # it grows
            entry = self._entry(row)
            if (tickets := sent_tickets.get()) is not None:
                entry["ticket"] = tickets.number(row)
            if number >= count_in_json:
                entry["model"] = name_of_class(type(row))
                entry["columns"] = orm.loaded_columns(row)
                entry["unset"] = records.unset_fields(row)
            table.append(entry)
        if (written := written_rows.get()) is not None:
            written.extend(self._rows)
        return table

    def _entry(self, row: Any) -> Entry:
        entry = Entry()
        relationships = orm.relationships_of(row)
        previous = orm.previous_values(row)
        if (identity := orm.identity_of(row)) is not None:
            entry["identity"] = list(identity)
        for name, value in orm.loaded_relationships(row).items():
            members = orm.members_of(value) if relationships[name].uselist else value
            entry.setdefault("related", {})[name] = self._link(members)
        for name in unsaved_attributes(row):
            if name in relationships or identity is not None:
                entry.setdefault("changed", []).append(name)
            if name in relationships and previous[name] is not orm.UNKNOWN:
                entry.setdefault("previous", {})[name] = self._link(previous[name])
        return entry

    def _link(self, value: Any) -> Link:
        if type(value) is list:
            return list(map(self.number, value))
        return None if value is None else self.number(value)


def unsaved_attributes(row: Any) -> list[str]:
    """Returns the columns and relationships that the next flush must write."""
    previous = orm.previous_values(row)
    columns = orm.loaded_columns(row)
    if orm.identity_of(row) is None:
        return list(previous | columns)
    compared = [name for name in columns if is_changed_in_place(previous.get(name))]
    unchanged = {name for name in compared if previous[name] == columns[name]}
    return [name for name in previous if name not in unchanged]


def earlier_rows(table: list[Entry]) -> dict[int, Any]:
    """Returns the rows of a table that an earlier argument of the same task has, by their numbers."""
    known = received_tickets.get() or {}
    return {number: known[entry["ticket"]] for number, entry in enumerate(table) if entry.get("ticket") in known}


def is_changed_in_place(value: Any) -> bool:
    """Returns whether code can change the value of a column without assigning it."""
    return isinstance(value, (dict, list))


class RowLinker:
    """Completes the rows that have been read from the JSON. A table of any other shape raises some Exception."""

    def __init__(self, table: list[Entry] | dict[int, Entry], rows: dict[int, Any], are_complete: bool = False) -> None:
        """If the rows `are_complete`, only those that `follow` creates get their entries."""
        self._table = table
        self._rows = rows
        self._pending = [] if are_complete else list(rows)

    def link(self) -> None:
        """Applies the entries of those rows, and of all that they lead to."""
        for number in self._pending:  # it grows
            self._apply(self._table[number], self._rows[number])

    def _apply(self, entry: Entry, row: Any) -> None:
        if "ticket" in entry and (known := received_tickets.get()) is not None:
            known[entry["ticket"]] = row
        relationships = orm.relationships_of(row)
        related = {name: self.follow(link, relationships[name]) for name, link in entry.get("related", {}).items()}
        for name, value in related.items():
            orm.set_related(row, name, value)
        previous = _previous_columns(entry, row)
        for name in related.keys() & entry.get("changed", ()):
            links = entry.get("previous", {})
            previous[name] = self.follow(links[name], relationships[name]) if name in links else orm.UNKNOWN
            before = set(map(id, _as_list(previous[name])))
            orm.mark_parents(row, name, [member for member in _as_list(related[name]) if id(member) not in before])
        orm.set_history(row, entry.get("identity"), previous)
        orm.expire(row, orm.unloaded_columns(row))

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


def _as_list(value: Any) -> list[Any]:
    if value is None or value is orm.UNKNOWN:
        return []
    return value if type(value) is list else [value]


def _new_row(entry: Entry, target: type) -> Any:
    cls = find_class(entry["model"], [target])
    if not issubclass(cls, target):
        raise ValueError(f"it is no {target.__qualname__}")
    row = records.blank_record(cls)
    names = orm.column_names(row)
    vars(row).update({name: value for name, value in entry["columns"].items() if name in names})
    if not orm.is_declarative_class(cls):
        row.__pydantic_fields_set__.update(records.declared_fields(cls).keys() - set(entry["unset"]))
    return row


def _previous_columns(entry: Entry, row: Any) -> dict[str, Any]:
    """Returns the values with which a flush compares the columns.

    An assigned column is written whatever it had before, because a task may have saved a copy of the row since then.
    """
    columns = orm.loaded_columns(row)
    if "identity" not in entry:
        return dict.fromkeys(columns, orm.UNKNOWN)
    key = dict(zip(orm.key_columns(row), entry["identity"], strict=True))
    previous = {name: copy.deepcopy(value) for name, value in columns.items() if is_changed_in_place(value)}
    return previous | {name: key.get(name, orm.UNKNOWN) for name in columns.keys() & entry.get("changed", ())}
