"""Finds the data of a run in a row of an ORM, without importing that ORM (11/E-6617).

A row of SQLAlchemy loads and drops its attributes as its session likes, and a replay reads it from the database again.
Only what is not yet committed is therefore data of the run. A row of Django keeps whatever it has loaded, and does not
know what has changed, so its related rows are data like its fields.
"""

from __future__ import annotations

import sys
from typing import Any

_STATE = "_sa_instance_state"


def is_row(value: object) -> bool:
    """Returns whether a value is a row of SQLAlchemy, or has the data of rows of Django."""
    return is_tracked_row(value) or is_django_row(type(value)) or is_query_set(type(value))


def is_django_row(kind: type) -> bool:
    """Returns whether a class is a model of Django, or a part of a row: its related rows, or how it fetches them."""
    module = sys.modules.get("django.db.models.base")
    fetch_mode = getattr(sys.modules.get("django.db.models.fetch_modes"), "FetchMode", ())
    return issubclass(kind, (getattr(module, "Model", ()), getattr(module, "ModelState", ()), fetch_mode))


def is_query_set(kind: type) -> bool:
    """Returns whether a class is a query of Django, which keeps the rows that it has loaded."""
    return issubclass(kind, getattr(sys.modules.get("django.db.models.query"), "QuerySet", ()))


def loaded_rows(query_set: object) -> dict[str, object]:
    """Returns the only field of a query that is data. Reading it loads nothing."""
    return {"_result_cache": vars(query_set).get("_result_cache")}


def is_tracked_row(value: object) -> bool:
    """Returns whether a value is a row of SQLAlchemy."""
    return hasattr(type(value), "_sa_class_manager") and _STATE in vars(value)


def uncommitted_fields(row: object) -> dict[str, object]:
    """Returns the attributes of a tracked row that its database lacks, and the single rows to which it refers."""
    state = vars(row)[_STATE]
    is_flushed = _is_flushed(state)

    def is_included(name: str, value: object) -> bool:
        if name not in state.mapper.attrs:
            return name != _STATE
        if is_flushed or is_tracked_row(value) or state.attrs[name].history.has_changes():
            return True
        related: Any = value if name in state.mapper.relationships and value is not None else ()
        rows = related.values() if isinstance(related, dict) else related
        return any(vars(each)[_STATE].modified or _is_flushed(vars(each)[_STATE]) for each in rows)

    return {name: value for name, value in list(vars(row).items()) if is_included(name, value)}


def is_loaded_relation(holder: object, name: str) -> bool:
    """Returns whether a field is another row that a tracked row has merely loaded."""
    if not (is_tracked_row(holder) and is_tracked_row(vars(holder).get(name))):
        return False
    state = vars(holder)[_STATE]
    return name in state.mapper.relationships and not state.attrs[name].history.has_changes()


def is_mapped(holder: object, name: str) -> bool:
    """Returns whether a field is a column or a relationship of a tracked row."""
    return is_tracked_row(holder) and name in vars(holder)[_STATE].mapper.attrs


def discard_change(row: object, name: str) -> None:
    """Gives a mapped field the value of the database again. To delete it would write NULL."""
    state = vars(row)[_STATE]
    history = state.attrs[name].history
    if history.deleted and name not in state.mapper.relationships:
        setattr(row, name, history.deleted[0])
    elif history.has_changes() and state.persistent:
        state.session.expire(row, [name])


def _is_flushed(state: Any) -> bool:
    """Returns whether an open transaction has written a row. The session has no public list of these."""
    transaction = state.session and state.session.get_transaction()
    return any(state in getattr(transaction, name, ()) for name in ("_new", "_dirty"))
