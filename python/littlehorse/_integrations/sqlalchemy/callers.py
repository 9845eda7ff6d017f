"""Gives the rows of a caller what a task has reported about its copies (03/E-2215).

A *row* is an instance of a mapped class, and its *ticket* is its number among the rows in the arguments of one call. An
attribute is *stale* if the database may have another value by now (`state.py`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from littlehorse._integrations.sqlalchemy import state
from littlehorse._integrations.sqlalchemy.table import Entry, RowLinker
from littlehorse._values.notes.describing import is_kept
from littlehorse._values.registry.hooks import Keys, SentChanges
from littlehorse.logs import Log

_log = Log("workflow")


def apply_report(sent: SentChanges, saved: Keys, updates: dict[int, Entry], is_complete: bool) -> set[str]:
    """Applies the report of a task to the caller's rows, and returns the names of the columns that have come back.

    What the caller has changed since the call stays unsaved. Unless the report `is_complete`, any row that it does not
    describe may have been committed, and becomes stale.
    """
    rows = {}
    for ticket, (row, was_new, values) in enumerate(sent):
        if was_new and ticket in saved and state.identity_of(row) is not None:
            advice = "Await the task that saves a new row before you pass that row to others"
            _log.warning("Two concurrent tasks have each inserted the same %s. %s", type(row).__name__, advice)
        elif state.session_of(row) is None:  # the session of a direct caller keeps its own history
            rows[ticket] = row
            if ticket in saved:
                _mark_columns(row, values, saved[ticket])
    for ticket in rows.keys() & saved.keys():
        _mark_relationships(rows[ticket], sent[ticket][2])
        state.marks_of(rows[ticket]).handed = set()
    linker = RowLinker(updates, {ticket: row for ticket, (row, _, _) in enumerate(sent)}, are_complete=True)
    for ticket, row in rows.items():
        if ticket in updates:
            _update(row, updates[ticket], linker, sent[ticket][2])
        elif ticket in saved or not is_complete:
            state.marks_of(row).stale = state.expirable_attributes(row)
    linker.link()
    return {
        name
        for ticket, entry in updates.items()
        for name in entry.get("columns", {})
        if name not in saved.get(ticket, ())
    }


def hand_over(rows: Iterable[object]) -> None:
    """Records that another run has got copies of some rows, and will not report whether it saves them.

    A changed column now counts as saved. The next session checks that against the database.
    """
    for row in rows:
        marks = state.marks_of(row)
        unsaved = state.unsaved_attributes(row)
        marks.stale = state.expirable_attributes(row)
        if state.identity_of(row) is None:
            marks.handed.update(state.key_columns(row))
            continue
        marks.handed.update(unsaved)
        for name, value in state.loaded_columns(row).items():
            if name in unsaved:
                _set_column(row, name, state.copy_of(value))


def _update(row: object, entry: Entry, linker: RowLinker, sent: dict[str, object]) -> None:
    unsaved = state.unsaved_values(row)
    columns = state.column_names(row)
    relationships = state.relationships_of(row)
    for name, value in entry.get("columns", {}).items():
        if name in columns and name not in unsaved:
            _set_column(row, name, value)
    for name, link in entry.get("related", {}).items():
        # A new member that the task has removed was never saved, but the caller must not add it again.
        if name in relationships and (name not in unsaved or unsaved[name] == sent.get(name, state.UNKNOWN)):
            _set_relationship(row, name, linker.follow(link, relationships[name]))
            state.state_of(row).committed_state.pop(name, None)
    for name in state.expirable_attributes(row).intersection(entry.get("unloaded", ())):
        if name not in unsaved or unsaved[name] == sent.get(name, state.UNKNOWN):
            del vars(row)[name]
    state.set_history(row, state.identity_of(row), state.previous_values(row))
    state.expire(row, state.unloaded_columns(row))
    marks = state.marks_of(row)
    # A change that is still unsaved rests on a value that the task may have replaced.
    outdated = {*marks.stale, *entry.get("columns", ())}.intersection(unsaved)
    marks.stale = state.expirable_attributes(row) & {*entry.get("stale", vars(row)), *outdated}
    marks.rolled_back = set(entry.get("rolled_back", ()))


def _mark_columns(row: object, sent: dict[str, Any], keys: dict[str, Any]) -> None:
    """Marks the columns that were `sent` as saved, and sets the `keys` that the database has generated.

    A column that the caller has changed again since the call stays unsaved.
    """
    previous = state.previous_values(row)
    columns = state.loaded_columns(row)
    for name in columns.keys() & sent.keys():
        if state.is_changed_in_place(sent[name]) or not is_kept(columns[name], sent[name]):
            previous[name] = sent[name]
        else:
            previous.pop(name, None)
    for name in (state.generated_columns(row) & keys.keys()) - previous.keys():
        vars(row)[name] = keys[name]
    names = state.key_columns(row)
    stored = dict(zip(names, state.identity_of(row) or (), strict=False)) | sent | keys
    state.set_history(row, [stored[name] for name in names], previous)
    state.expire(row, state.unloaded_columns(row))


def _mark_relationships(row: object, sent: dict[str, Any]) -> None:
    """Marks the relationships that were `sent` as saved, unless the caller has changed them since the call."""
    previous = state.previous_values(row)
    related = state.loaded_relationships(row)
    for name in related.keys() & sent.keys():
        if type(sent[name]) is list:
            previous[name] = [member for member in sent[name] if state.identity_of(member) is not None]
            is_saved = list(map(id, previous[name])) == list(map(id, state.members_of(related[name])))
        else:
            previous[name] = sent[name]
            is_saved = sent[name] is related[name]
        if is_saved:
            del previous[name]
    state.set_history(row, state.identity_of(row), previous)


def _set_column(row: object, name: str, value: object) -> None:
    """Changes a container in place, because a variable may refer to it."""
    previous = state.previous_values(row)
    previous.pop(name, None)
    if state.is_changed_in_place(value):
        previous[name] = state.copy_of(value)
    current = vars(row).get(name)
    if isinstance(current, dict) and isinstance(value, dict):
        dict.clear(current)  # the methods of a mutable type would report a change
        dict.update(current, value)
    elif isinstance(current, list) and isinstance(value, list):
        list.__setitem__(current, slice(None), value)
    else:
        vars(row)[name] = value
    state.set_history(row, state.identity_of(row), previous)


def _set_relationship(row: object, name: str, value: object) -> None:
    current = vars(row).get(name)
    if isinstance(current, list) and isinstance(value, list):
        list.__setitem__(current, slice(None), value)  # fires no event
    else:
        state.set_related(row, name, value)
