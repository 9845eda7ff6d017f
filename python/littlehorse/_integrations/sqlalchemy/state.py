"""Reads and sets what SQLAlchemy knows about a *row*, an instance of a mapped class (03/E-2213).

That is its identity, its loaded relationships, and what has changed since it was loaded. Its session stays behind.
Nothing here sends a query or fires an event, so the two sides of a relationship are set separately.

A commit expires a row, but a workflow may still read the values that it last saw. Such attributes are *stale*: they
stay in the row until it enters a session (`sessions.py`).
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy.orm import NO_VALUE, LoaderCallableStatus, class_mapper
from sqlalchemy.orm.attributes import instance_state, set_committed_value

UNKNOWN: Any = object()
"""The previous value of an attribute that was assigned without having been loaded."""


_MARKS = "littlehorse"


@dataclass
class Marks:
    """What we know about a row beyond SQLAlchemy."""

    stale: set[str] = field(default_factory=set)
    """The attributes for which the database may have other values by now."""
    rolled_back: set[str] = field(default_factory=set)
    """The attributes, including keys, that a rollback has expired in a session whose commits expire nothing."""
    handed: set[str] = field(default_factory=set)
    """The unsaved attributes of which another run has got a copy, which it may have saved."""
    expected: dict[str, object] = field(default_factory=dict)
    """In a task: the values that the database must have, so that a flush erases nothing."""
    containers: dict[str, tuple[object, object]] = field(default_factory=dict)
    """In a task: each dict or list whose changes SQLAlchemy does not notice, with a copy of it."""


def state_of(row: object) -> Any:
    """Returns the `InstanceState` of a row."""
    return instance_state(row)


def marks_of(row: object) -> Marks:
    """Returns the marks of a row, after creating them if necessary."""
    marks: Marks = state_of(row).info.setdefault(_MARKS, Marks())
    return marks


def has_marks(row: object) -> bool:
    """Returns whether a row has been passed. Any other one is left to SQLAlchemy."""
    return _MARKS in state_of(row).info


def blank_row(cls: type) -> object:
    """Returns an instance without columns. No constructor runs."""
    return class_mapper(cls).class_manager.new_instance()


def identity_of(row: object) -> tuple[Any, ...] | None:
    """Returns the primary key under which the database has a row; None for a new row."""
    identity: tuple[Any, ...] | None = state_of(row).identity
    return identity


def relationships_of(row: object) -> Mapping[str, Any]:
    """Returns the relationships of a row's class by name, except those that are queries and have no value."""
    relationships = state_of(row).mapper.relationships.items()
    return {name: found for name, found in relationships if found.lazy not in ("write_only", "dynamic")}


def column_names(row: object) -> set[str]:
    """Returns the attributes of a row that are columns."""
    return set(state_of(row).mapper.column_attrs.keys())


def loaded_columns(row: object) -> dict[str, Any]:
    """Returns the columns that have a value."""
    names = column_names(row)
    return {name: value for name, value in vars(row).items() if name in names}


def loaded_relationships(row: object) -> dict[str, Any]:
    """Returns the relationships that have a value: a row, None or a collection."""
    return {name: vars(row)[name] for name in relationships_of(row) if name in vars(row)}


def members_of(collection: Any) -> list[Any]:
    """Returns the rows in a collection of any class."""
    return list(collection._sa_adapter)


def previous_values(row: object) -> dict[str, Any]:
    """Returns what the attributes that may have changed had before. A collection had a plain list."""
    loaded = loaded_columns(row) | loaded_relationships(row)
    return {
        name: UNKNOWN if isinstance(value, LoaderCallableStatus) else value
        for name, value in state_of(row).committed_state.items()
        if name in loaded
    }


def unloaded_columns(row: object) -> set[str]:
    """Returns the columns whose values only the database has."""
    return set() if identity_of(row) is None else column_names(row) - vars(row).keys()


def expired_columns(row: object) -> set[str]:
    """Returns the columns that a session would load when they are read."""
    return set(state_of(row).expired_attributes)


def expire(row: object, names: Iterable[str]) -> None:
    """Reverses `expired_columns`."""
    state_of(row).expired_attributes = set(names)


def set_history(row: object, identity: Iterable[Any] | None, previous: Mapping[str, Any]) -> None:
    """Makes a row detached, or new if it has no identity."""
    state = state_of(row)
    state.key = None if identity is None else state.mapper.identity_key_from_primary_key(tuple(identity))
    state.committed_state = {name: NO_VALUE if value is UNKNOWN else value for name, value in previous.items()}
    state.modified = bool(previous)


def key_columns(row: object) -> list[str]:
    """Returns the names of the attributes that form the identity."""
    mapper = state_of(row).mapper
    return [mapper.get_property_by_column(column).key for column in mapper.primary_key]


def generated_columns(row: object) -> set[str]:
    """Returns the attributes that a flush assigns and a later one depends on: keys and the version counter."""
    mapper = state_of(row).mapper
    columns = mapper.columns.items()
    return {
        *key_columns(row),
        *(name for name, column in columns if column.foreign_keys or column is mapper.version_id_col),
    }


def session_of(row: object) -> object:
    """Returns the session that has a row, or None."""
    return state_of(row).session


def set_related(row: object, name: str, value: Any) -> None:
    """Sets a relationship to a row, None or a list of rows, as if it had been loaded."""
    set_committed_value(row, name, value)


def mark_parents(row: object, name: str, added: list[Any]) -> None:
    """Records the new members of a changed relationship, from which a flush decides which rows are orphans."""
    relationship = relationships_of(row)[name]
    attribute = relationship.class_attribute.impl
    if attribute.trackparent:
        for member in added:
            attribute.sethasparent(state_of(member), state_of(row), True)
    if relationship.direction.name != "MANYTOONE":
        return
    for reverse in relationship._reverse_property:  # its collection may not be loaded
        token = id(reverse.class_attribute.impl.parent_token)
        if added or vars(row)[name] is None:
            state_of(row).parents[token] = state_of(added[0]) if added else False


def unsaved_attributes(row: object) -> list[str]:
    """Returns the columns and relationships that the next flush must write."""
    previous = previous_values(row)
    columns = loaded_columns(row)
    if identity_of(row) is None:
        return list(previous | columns)
    compared = [name for name in columns if is_changed_in_place(previous.get(name))]
    unchanged = {name for name in compared if previous[name] == columns[name]}
    return [name for name in previous if name not in unchanged]


def is_changed_in_place(value: object) -> bool:
    """Returns whether code can change the value of a column without assigning it."""
    return isinstance(value, (dict, list))


def snapshot_of(row: object) -> dict[str, Any]:
    """Returns the loaded attributes of a row, in a form that later changes do not affect."""
    values = loaded_columns(row)
    values |= {name: copy_of(value) for name, value in values.items() if is_changed_in_place(value)}
    relationships = relationships_of(row)
    for name, value in loaded_relationships(row).items():
        values[name] = members_of(value) if relationships[name].uselist else value
    return values


def copy_of(value: object) -> object:
    """Returns the value of a column as a copy that tracks no changes."""
    if isinstance(value, dict):
        return copy.deepcopy(dict(value))
    return copy.deepcopy(list(value)) if isinstance(value, list) else value


def unsaved_values(row: object) -> dict[str, object]:
    """Returns the values of the `unsaved_attributes`."""
    names = unsaved_attributes(row)
    values = snapshot_of(row) if names else {}
    return {name: values[name] for name in names}


def expirable_attributes(row: object) -> set[str]:
    """Returns the loaded attributes that a commit makes stale."""
    if identity_of(row) is None:
        return set()
    return {*loaded_columns(row), *loaded_relationships(row)} - set(key_columns(row))
