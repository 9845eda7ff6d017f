"""Keeps a passed row from overwriting newer data when it enters a session (03/E-3120).

    session.add(account)        # its stale columns expire now, as the earlier commit would have expired them
    account.balance -= 10       # so this loads the present balance

A number or a container that was changed *before* that may have been computed from a stale value. It is written only if
the database still has that value. Rows that have never been passed are not affected.

A *row* is an instance of a mapped class, and a value is *stale* if the database may have another value by now.

The listeners at the end of this module work in two stages, on the `state.Marks` of a row:

1. When the row enters a session, `_on_attach` expires its unchanged stale attributes. For the changes that may depend
   on a stale value, it records in `Marks.expected` what the database must still have.
2. Before a flush or a commit, `_require_expected` locks the row, and raises StaleDataError if it has other values.

`Session.merge` does not attach the row, so its wrapper makes the same check at once.
"""

from __future__ import annotations

import functools
import math
import sys
import weakref
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any

from sqlalchemy import event, select
from sqlalchemy.orm import Mapper, Session
from sqlalchemy.orm.attributes import flag_modified
from sqlalchemy.orm.exc import StaleDataError

from littlehorse._integrations.sqlalchemy import state
from littlehorse._values.notes.messages import json_data

ADVICE = "pass its id, and load the row in the task that changes it"
_NUMBERS = (int, float, Decimal)
_SINGLE_PRECISION = 1e-6

repeated: weakref.WeakSet[object] = weakref.WeakSet()
"""The states of the rows in retries, whose changes an earlier attempt may have saved."""


def prepare(row: object) -> None:
    """Makes a stored row that a task has received like one that it has loaded."""
    previous = state.previous_values(row)
    unsaved = state.unsaved_attributes(row)
    state.set_history(row, state.identity_of(row), {name: previous[name] for name in unsaved})
    for name in state.loaded_columns(row).keys() & unsaved:
        if state.is_changed_in_place(previous[name]):
            state.marks_of(row).expected[name] = previous[name]
    known = state.state_of(row)
    try:
        known.manager.dispatch.load(known, None)  # as `Session.merge` does; it serves reconstructors and mutable types
    finally:
        _remember_containers(row, state.column_names(row))


def _remember_containers(row: object, names: Iterable[str]) -> None:
    for name in names:
        if type(value := vars(row).get(name)) in (dict, list):
            state.marks_of(row).containers[name] = value, state.copy_of(value)


def _notice_containers(row: object) -> None:
    """Has the next flush write each dict or list that has changed in place."""
    marks = state.marks_of(row)
    for name, (container, original) in list(marks.containers.items()):
        if vars(row).get(name) is container and container != original:
            if name not in state.previous_values(row):
                marks.expected[name] = original
                flag_modified(row, name)
            _remember_containers(row, [name])


def _expect_last_seen(row: object) -> None:
    """Records what the database must have for the changes that a row has got outside a session."""
    _notice_containers(row)
    marks = state.marks_of(row)
    if marks.handed and (state.identity_of(row) is None or not marks.handed <= state.column_names(row)):
        raise StaleDataError(f"Another run has got this unsaved {type(row).__name__}, and may have saved it: {ADVICE}")
    columns = state.loaded_columns(row)
    previous = state.previous_values(row)
    keys = state.generated_columns(row)
    for name, value in columns.items():
        before = previous.get(name, value)
        if name in marks.handed and before == value:
            marks.expected[name] = value
        elif name in marks.stale and name in previous and name not in keys and type(before) in _NUMBERS:
            marks.expected[name] = before


def _is_stored(seen: Any, stored: Any) -> bool:
    """Compares a value with that of the database, which may have rounded it, or dropped its time zone."""
    if type(stored) is Decimal and type(seen) in _NUMBERS and stored.is_finite():
        # Rounding changes a value by at most half a unit of the last stored digit.
        return abs(Decimal(seen) - stored) * 2 <= Decimal(1).scaleb(int(stored.as_tuple().exponent))
    if type(stored) is float and type(seen) in _NUMBERS:
        return math.isclose(seen, stored, rel_tol=_SINGLE_PRECISION)
    if getattr(seen, "tzinfo", None) is not None and getattr(stored, "tzinfo", None) is None:
        seen = seen.replace(tzinfo=None)
    return bool(seen == stored) or (state.is_changed_in_place(seen) and json_data(seen) == stored)


def _require_expected(session: Session, row: object) -> None:
    """Locks a row, and raises StaleDataError unless it has the expected values."""
    expected = state.marks_of(row).expected
    known = state.state_of(row)
    if not expected or known.identity is None:
        return
    conditions = (column == key for column, key in zip(known.mapper.primary_key, known.identity, strict=True))
    query = select(*(getattr(type(row), name) for name in expected)).where(*conditions)
    with session.no_autoflush:
        present = session.execute(query.with_for_update()).first()
    for (name, seen), stored in zip(expected.items(), present or (), strict=False):
        if not (_is_stored(seen, stored) or (known in repeated and _is_stored(vars(row).get(name), stored))):
            place = f"{type(row).__name__}.{name}"
            raise StaleDataError(f"{place} is stale, because the database has another value by now: {ADVICE}")
    expected.clear()


def _cascade(row: object, operation: str) -> list[object]:
    """Returns a row, and those that an operation reaches through loaded relationships."""
    known = state.state_of(row)
    related = known.mapper.cascade_iterator(operation, known, halt_on=lambda other: other.session is not None)
    return [row, *(other for other, *_ in related if other is not row)]


def _can_reload(session: Session) -> bool:
    """Returns False for an `AsyncSession` without `expire_on_commit`, whose users read attributes without `await`."""
    extension = sys.modules.get("sqlalchemy.ext.asyncio")
    return session.expire_on_commit or extension is None or extension.async_session(session) is None


def _on_attach(session: Session, row: object) -> None:
    if not state.has_marks(row):
        return
    session.info.setdefault(__name__, weakref.WeakSet()).add(state.state_of(row))
    _expect_last_seen(row)
    marks = state.marks_of(row)
    marks.handed = set()
    columns = state.loaded_columns(row)
    changed = state.previous_values(row).keys()
    for name in (marks.stale & changed & columns.keys()) - marks.expected.keys():
        flag_modified(row, name)  # even a value that seems unchanged may differ from that of the database
    outdated = ((marks.stale | marks.rolled_back) & vars(row).keys()) - changed
    # If stale columns cannot be loaded again, they stay in the row, and are compared with the database instead.
    if not _can_reload(session):
        checked = (outdated - marks.rolled_back) & columns.keys()
        marks.expected |= {name: state.copy_of(columns[name]) for name in checked}
        outdated &= marks.rolled_back
    marks.stale = set()
    if outdated:
        _expire(session, row, outdated)
        # `Session.expire` with names would not let eager relationships load together with the columns.
        state.expire(row, state.expired_columns(row) | (outdated & marks.rolled_back))
    marks.rolled_back = set()


def _expire(session: Session, row: object, names: set[str]) -> None:
    """Expires attributes. The rows in expired relationships still enter the session, because they may have changes."""
    # `session.add` below calls this function again. The function itself is the key that marks such a nested call.
    is_outermost = _expire not in session.info
    related = _cascade(row, "save-update") if is_outermost else []
    session.expire(row, names)
    state.state_of(row).expired = True  # so that `Session.get` loads it
    session.info[_expire] = True
    try:
        for other in related:
            if state.state_of(other).key not in session.identity_map or state.unsaved_attributes(other):
                session.add(other)
    finally:
        if is_outermost:
            del session.info[_expire]


def _before_writing(session: Session, *_: object) -> None:
    for known in list(session.info.get(__name__, ())):
        if known.session is session and (row := known.obj()) is not None:
            _notice_containers(row)
            _require_expected(session, row)


def _on_refresh(row: object, _context: object, names: Iterable[str] | None) -> None:
    if state.has_marks(row):
        refreshed = state.column_names(row).intersection(names or vars(row))
        _remember_containers(row, refreshed)
        if names is None:
            state.marks_of(row).expected.clear()


def _without_stale_values(merge: Callable[..., object]) -> Callable[..., object]:
    """Wraps `Session._merge`, which has no event, and would copy stale values over the present ones."""

    @functools.wraps(merge)
    def merge_changes(session: Session, known: Any, values: dict[str, object], **options: Any) -> object:
        row = known.obj()
        if not state.has_marks(row) or known.session is not None or known in options["_recursive"]:
            return merge(session, known, values, **options)
        _expect_last_seen(row)
        _require_expected(session, row)
        stale = state.marks_of(row).stale
        changed = state.unsaved_attributes(row)
        related = _cascade(row, "merge")[1:] if stale & state.relationships_of(row).keys() else []
        has_new_members = any(
            found.uselist and name in stale and name in changed for name, found in state.relationships_of(row).items()
        )
        if has_new_members or any(
            state.unsaved_attributes(other) and state.state_of(other) not in options["_recursive"] for other in related
        ):
            raise StaleDataError(f"merge() cannot save the stale relationships of this {type(row).__name__}: {ADVICE}")
        fresh = {name: value for name, value in values.items() if name in changed or name not in stale}
        return merge(session, known, fresh, **options)

    return merge_changes


event.listen(Session, "after_attach", _on_attach)
event.listen(Session, "before_flush", _before_writing)
event.listen(Session, "before_commit", _before_writing)
event.listen(Mapper, "refresh", _on_refresh)
Session._merge = _without_stale_values(Session._merge)  # type: ignore[method-assign,assignment]
