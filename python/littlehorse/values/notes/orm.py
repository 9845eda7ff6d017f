"""Reads and sets what SQLAlchemy knows about a *row*, an instance of a mapped class (03/E-2213).

That is its identity, its loaded relationships, and what has changed since it was loaded. Its session stays behind.
Nothing here sends a query or fires an event, so the two sides of a relationship are set separately.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from littlehorse.values.converter.json_values import is_pydantic_model

UNKNOWN: Any = object()
"""The previous value of an attribute that was assigned without having been loaded."""


def is_row_class(cls: type) -> bool:
    """Returns whether a class is a model with a table."""
    return "_sa_class_manager" in vars(cls) and (is_pydantic_model(cls) or hasattr(cls, "_sa_registry"))


def is_declarative_class(cls: type) -> bool:
    """Returns whether a class is such a model of SQLAlchemy itself, and not of SQLModel."""
    return is_row_class(cls) and not is_pydantic_model(cls)


def _state(row: Any) -> Any:
    return vars(row)["_sa_instance_state"]


def identity_of(row: Any) -> tuple[Any, ...] | None:
    """Returns the primary key under which the database has a row; None for a new row."""
    identity: tuple[Any, ...] | None = _state(row).identity
    return identity


def relationships_of(row: Any) -> Mapping[str, Any]:
    """Returns the relationships of a row's class by name."""
    return dict(_state(row).mapper.relationships.items())


def column_names(row: Any) -> set[str]:
    """Returns the attributes of a row that are columns."""
    return set(_state(row).mapper.column_attrs.keys())


def loaded_columns(row: Any) -> dict[str, Any]:
    """Returns the columns that have a value."""
    names = column_names(row)
    return {name: value for name, value in vars(row).items() if name in names}


def loaded_relationships(row: Any) -> dict[str, Any]:
    """Returns the relationships that have a value: a row, None or a collection."""
    return {name: vars(row)[name] for name in relationships_of(row) if name in vars(row)}


def members_of(collection: Any) -> list[Any]:
    """Returns the rows in a collection of any class."""
    return list(collection._sa_adapter)


def previous_values(row: Any) -> dict[str, Any]:
    """Returns what the attributes that may have changed had before. A collection had a plain list."""
    from sqlalchemy.orm import LoaderCallableStatus

    return {
        name: UNKNOWN if isinstance(value, LoaderCallableStatus) else value
        for name, value in _state(row).committed_state.items()
        if name in vars(row)
    }


def unloaded_columns(row: Any) -> set[str]:
    """Returns the columns whose values only the database has."""
    return set() if identity_of(row) is None else column_names(row) - vars(row).keys()


def expired_columns(row: Any) -> set[str]:
    """Returns the columns that a session would load when they are read."""
    return set(_state(row).expired_attributes)


def expire(row: Any, names: Iterable[str]) -> None:
    """Reverses `expired_columns`."""
    _state(row).expired_attributes = set(names)


def set_history(row: Any, identity: Iterable[Any] | None, previous: Mapping[str, Any]) -> None:
    """Makes a row detached, or new if it has no identity."""
    from sqlalchemy.orm import NO_VALUE

    state = _state(row)
    state.key = None if identity is None else state.mapper.identity_key_from_primary_key(tuple(identity))
    state.committed_state = {name: NO_VALUE if value is UNKNOWN else value for name, value in previous.items()}
    state.modified = bool(previous)


def key_columns(row: Any) -> list[str]:
    """Returns the names of the attributes that form the identity."""
    mapper = _state(row).mapper
    return [mapper.get_property_by_column(column).key for column in mapper.primary_key]


def generated_columns(row: Any) -> set[str]:
    """Returns the attributes that a flush assigns and a later one depends on: keys and the version counter."""
    mapper = _state(row).mapper
    columns = mapper.columns.items()
    return {
        *key_columns(row),
        *(name for name, column in columns if column.foreign_keys or column is mapper.version_id_col),
    }


def force_write(row: Any, name: str) -> None:
    """Has the next flush write an assigned column or reference, even if its value seems unchanged."""
    from sqlalchemy.orm import NO_VALUE

    state = _state(row)
    mapper = state.mapper
    if name in mapper.relationships:
        can_force = mapper.relationships[name].direction.name == "MANYTOONE"
    else:  # the previous key and version select the row
        can_force = name not in key_columns(row) and mapper.columns.get(name) is not mapper.version_id_col
    if can_force and not state.attrs[name].history.has_changes():
        state.committed_state[name] = NO_VALUE


def session_of(row: Any) -> object:
    """Returns the session that has a row, or None."""
    return _state(row).session


def set_related(row: Any, name: str, value: Any) -> None:
    """Sets a relationship to a row, None or a list of rows, as if it had been loaded."""
    from sqlalchemy.orm.attributes import set_committed_value

    set_committed_value(row, name, value)


def mark_parents(row: Any, name: str, added: list[Any]) -> None:
    """Records the new members of a changed relationship, from which a flush decides which rows are orphans."""
    relationship = relationships_of(row)[name]
    attribute = relationship.class_attribute.impl
    if attribute.trackparent:
        for member in added:
            attribute.sethasparent(_state(member), _state(row), True)
    if relationship.direction.name != "MANYTOONE":
        return
    for reverse in relationship._reverse_property:  # its collection may not be loaded
        token = id(reverse.class_attribute.impl.parent_token)
        if added or vars(row)[name] is None:
            _state(row).parents[token] = _state(added[0]) if added else False


def is_collection_class(cls: type) -> bool:
    """Returns whether a class is that of the lists in relationships."""
    return (cls.__module__, cls.__name__) == ("sqlalchemy.orm.collections", "InstrumentedList")


def place_of(collection: Any) -> tuple[Any, str | None, bool]:
    """Returns the row and the relationship of a list, and whether it is the default that a new row has not kept yet."""
    adapter = collection._sa_adapter
    row = None if adapter is None or adapter.invalidated else adapter.owner_state.obj()
    return (None, None, False) if row is None else (row, adapter.attr.key, adapter.empty)


def blank_collection(row: Any, name: str | None, is_default: bool) -> Any:
    """Reverses `place_of`. Raises LookupError for another attribute."""
    from sqlalchemy.orm.collections import CollectionAdapter, InstrumentedList

    collection: Any = InstrumentedList()
    if name is not None:
        attribute = relationships_of(row)[name].class_attribute.impl
        adapter: Any = CollectionAdapter(attribute, _state(row), collection)
        if is_default:
            adapter._set_empty(collection)
    return collection
