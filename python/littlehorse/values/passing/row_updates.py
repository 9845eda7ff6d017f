"""Finds what a task has committed to the rows of its arguments, and gives that to the caller's rows (03/E-2215)."""

from __future__ import annotations

import copy
from typing import Any

from littlehorse.values.notes import orm, records, rows
from littlehorse.values.notes.classes import name_of_class
from littlehorse.values.notes.describing import is_kept

Updates = dict[int, rows.Entry]
"""The changed columns and relationships by ticket. A row that the task has linked to them has a negative number."""


def _snapshot_of(row: Any) -> dict[str, Any]:
    """Returns the loaded attributes of a row, in a form that later changes do not affect."""
    values = orm.loaded_columns(row)
    values |= {name: copy.deepcopy(value) for name, value in values.items() if rows.is_changed_in_place(value)}
    relationships = orm.relationships_of(row)
    for name, value in orm.loaded_relationships(row).items():
        values[name] = orm.members_of(value) if relationships[name].uselist else value
    return values


class UpdateRecorder:
    """The updates of the rows that a task has received, which are given by their tickets."""

    def __init__(self, received: dict[int, Any]) -> None:
        self._rows = list(received.items())
        self._numbers = {id(row): ticket for ticket, row in received.items()}
        self._known = {ticket: _snapshot_of(row) for ticket, row in received.items()}
        # An attribute that the task only loads, such as a deferred column, is no update.
        self._unloaded = {
            ticket: (orm.unloaded_columns(row) | orm.relationships_of(row).keys()) - vars(row).keys()
            for ticket, row in received.items()
        }
        self.updates: Updates = {}

    def on_flush(self, ticket: int, row: Any) -> None:
        """Notes the attributes that are about to be written."""
        self._unloaded[ticket] -= orm.previous_values(row).keys()

    def on_commit(self, session: object) -> None:
        """Records the rows of a session."""
        for number, row in self._rows:  # it grows
            if orm.session_of(row) is session and orm.identity_of(row) is not None:
                self._record(number, row)

    def _record(self, number: int, row: Any) -> None:
        known = self._known.setdefault(number, {})
        relationships = orm.relationships_of(row)
        for name, value in _snapshot_of(row).items():
            before = known.get(name, orm.UNKNOWN)
            if value is before or name in self._unloaded.get(number, ()):
                continue
            known[name] = value
            if name not in relationships:
                if before is orm.UNKNOWN or not is_kept(value, before):
                    self.updates.setdefault(number, {}).setdefault("columns", {})[name] = value
            elif type(before) is not list or list(map(id, before)) != list(map(id, value)):
                self.updates.setdefault(number, {}).setdefault("related", {})[name] = self._link(value)

    def _link(self, value: Any) -> rows.Link:
        if type(value) is list:
            return list(map(self._number, value))
        return None if value is None else self._number(value)

    def _number(self, row: Any) -> int:
        if id(row) not in self._numbers:
            number = -len(self._rows)
            self._numbers[id(row)] = number
            self._rows.append((number, row))
            entry = rows.Entry(model=name_of_class(type(row)), columns=orm.loaded_columns(row))
            entry["unset"] = records.unset_fields(row)
            if (identity := orm.identity_of(row)) is not None:
                entry["identity"] = list(identity)
            self.updates[number] = entry
        return self._numbers[id(row)]


def apply_updates(updates: Updates, sent: list[Any], tickets: list[int]) -> None:
    """Updates the `sent` rows that have these tickets, except for attributes with unsaved changes."""
    linker = rows.RowLinker(updates, dict(enumerate(sent)), are_complete=True)
    for ticket in filter(updates.__contains__, tickets):
        row = sent[ticket]
        unsaved = rows.unsaved_attributes(row)
        columns = orm.column_names(row)
        relationships = orm.relationships_of(row)
        for name, value in updates[ticket].get("columns", {}).items():
            if name in columns and name not in unsaved:
                _set_column(row, name, value)
        for name, link in updates[ticket].get("related", {}).items():
            if name in relationships and name not in unsaved:
                _set_relationship(row, name, linker.follow(link, relationships[name]))
        orm.expire(row, orm.unloaded_columns(row))
    linker.link()


def _set_column(row: Any, name: str, value: Any) -> None:
    """Changes a container in place, because a variable may refer to it."""
    previous = orm.previous_values(row)
    previous.pop(name, None)
    if rows.is_changed_in_place(value):
        previous[name] = copy.deepcopy(value)
    current = vars(row).get(name)
    if isinstance(current, dict) and isinstance(value, dict):
        current.clear()
        current.update(value)
    elif isinstance(current, list) and isinstance(value, list):
        current[:] = value
    else:
        vars(row)[name] = value
    orm.set_history(row, orm.identity_of(row), previous)


def _set_relationship(row: Any, name: str, value: Any) -> None:
    current = vars(row).get(name)
    if isinstance(current, list):
        list.__setitem__(current, slice(None), value)  # fires no event
    else:
        orm.set_related(row, name, value)
