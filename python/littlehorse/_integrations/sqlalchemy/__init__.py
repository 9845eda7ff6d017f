"""Passes and holds the rows of SQLAlchemy and SQLModel, so that tasks see what plain calls would show them.

| File | Contents |
|---|---|
| `state.py` | reads and sets what SQLAlchemy knows about one row |
| `table.py` | writes that into the notes of a value, and applies it |
| `retained.py` | does the same for the state of a run |
| `sessions.py` | expires stale values when a row enters a session, and refuses a lost update |
| `recorder.py` | finds what a task has committed or rolled back |
| `callers.py` | gives that to the rows of its caller |
| `masks.py` | finds the columns to mask |
| `encodings.py` | the results of queries, and mutable containers |
"""

from typing import cast

from littlehorse._integrations.sqlalchemy import callers, encodings, masks, recorder, retained, state, table  # noqa: F401
from littlehorse._values.registry.hooks import Hooks


class _SqlAlchemy:
    """Implements `Orm`."""

    blank_row = staticmethod(state.blank_row)
    column_names = staticmethod(state.column_names)
    encrypted_columns = staticmethod(masks.masked_columns)
    expired_columns = staticmethod(state.expired_columns)
    identity_of = staticmethod(state.identity_of)
    unsaved_values = staticmethod(state.unsaved_values)
    columns_of = staticmethod(table.columns_of)
    entry_of = staticmethod(table.entry_of)
    retained_attributes = staticmethod(retained.retained_attributes)
    fill_retained = staticmethod(retained.fill_retained)
    is_collection_class = staticmethod(retained.is_collection_class)
    collection_parts = staticmethod(retained.collection_parts)
    blank_collection = staticmethod(retained.blank_collection)
    fill_collection = staticmethod(retained.fill_collection)
    apply_report = staticmethod(callers.apply_report)
    hand_over = staticmethod(callers.hand_over)
    recorder_for = staticmethod(recorder.Recorder)

    @staticmethod
    def link(entries: object, rows: dict[int, object]) -> None:
        table.RowLinker(cast(list[table.Entry], entries), rows).link()


HOOKS = Hooks(orm=_SqlAlchemy())
