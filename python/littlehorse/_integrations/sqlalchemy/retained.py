"""Says what the state of a run has of a row, and of the collection in a relationship.

A *row* is an instance of a mapped class. `state.py` explains what is known about it besides its values.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from sqlalchemy.orm.collections import CollectionAdapter, InstrumentedDict, InstrumentedList, InstrumentedSet

from littlehorse._integrations.sqlalchemy import state
from littlehorse._values.notes.messages import Unpassable, json_data

# Among the attributes of a row, these names stand for what is known about it.
_IDENTITY = "<identity>"
_ASSIGNED = "<assigned>"
_UNLOADED = "<unloaded>"
_PREVIOUS = "<previous>"
_STALE = "<stale>"
_ROLLED_BACK = "<rolled back>"
_HANDED = "<handed>"

_OWNERLESS: dict[str | None, type] = {None: InstrumentedList, "set": InstrumentedSet, "dict": InstrumentedDict}
"""The classes of the collections that no row has any more, by what stands in place of their relationship's name."""


def retained_attributes(row: object) -> dict[str, object]:
    """Returns what a run stores of a row: its loaded attributes, and its history under the special names above."""
    fields = state.loaded_columns(row) | state.loaded_relationships(row) | _reconstructed(row)
    previous = state.previous_values(row)
    fields[_IDENTITY] = state.identity_of(row)
    fields[_UNLOADED] = tuple(sorted(state.unloaded_columns(row)))
    fields[_ASSIGNED] = tuple(sorted(name for name, value in previous.items() if value is state.UNKNOWN))
    fields |= {_PREVIOUS + name: value for name, value in previous.items() if value is not state.UNKNOWN}
    marks = state.marks_of(row)
    marked = {_STALE: marks.stale, _ROLLED_BACK: marks.rolled_back, _HANDED: marks.handed}
    return fields | {key: tuple(sorted(names)) for key, names in marked.items() if names}


def _reconstructed(row: object) -> dict[str, object]:
    """Returns the data that a `@reconstructor` has given a row. Anything else, such as a lock, stays behind."""
    mapper = state.state_of(row).mapper
    if mapper._reconstructor is None:
        return {}
    return {name: value for name, value in vars(row).items() if name not in mapper.attrs and _is_data(value)}


def _is_data(value: object) -> bool:
    try:
        json_data(value)
    except Unpassable:
        return False
    return True


def fill_retained(row: object, fields: dict[str, Any]) -> None:
    """Reverses `retained_attributes`."""
    identity = fields.pop(_IDENTITY, None)
    state.expire(row, fields.pop(_UNLOADED, ()))
    marks = state.marks_of(row)
    marks.stale = set(fields.pop(_STALE, ()))
    marks.rolled_back = set(fields.pop(_ROLLED_BACK, ()))
    marks.handed = set(fields.pop(_HANDED, ()))
    previous = dict.fromkeys(fields.pop(_ASSIGNED, ()), state.UNKNOWN)
    for name in [name for name in fields if name.startswith(_PREVIOUS)]:
        previous[name.removeprefix(_PREVIOUS)] = fields.pop(name)
    for name in {*state.loaded_relationships(row), *state.loaded_columns(row)} - fields.keys():
        del vars(row)[name]
    vars(row).update(fields)
    state.set_history(row, identity, previous)


def is_collection_class(cls: type) -> bool:
    """Returns whether a class is that of the collections in relationships."""
    return issubclass(cls, (list, set, dict)) and hasattr(cls, "_sa_adapter")


def collection_parts(collection: Any) -> list[object]:
    """Returns the three arguments of `blank_collection`, followed by the members.

    The third argument marks a default collection: a new row returns it, but keeps it only once it gets a member.
    """
    members = list(collection.items() if isinstance(collection, dict) else collection)
    adapter = collection._sa_adapter
    row = None if adapter is None or adapter.invalidated else adapter.owner_state.obj()
    if row is None:
        kind = next((base.__name__ for base in (set, dict) if isinstance(collection, base)), None)
        return [None, kind, False, *members]
    return [row, adapter.attr.key, adapter.empty, *members]


def blank_collection(row: object, name: str | None, is_default: bool) -> object:
    """Returns an empty collection for a relationship. Raises LookupError if `name` is no relationship."""
    if row is None or name is None:
        return _OWNERLESS[name]()
    attribute = state.relationships_of(row)[name].class_attribute.impl
    collection = attribute.collection_factory()
    adapter: Any = CollectionAdapter(attribute, state.state_of(row), collection)
    if is_default:
        adapter._set_empty(collection)
    return collection


def fill_collection(collection: object, members: Sequence[object]) -> None:
    """Sets the members without reporting a change to SQLAlchemy."""
    base: Any = next(base for base in (list, set, dict) if isinstance(collection, base))
    base.clear(collection)
    base.__init__(collection, members)
