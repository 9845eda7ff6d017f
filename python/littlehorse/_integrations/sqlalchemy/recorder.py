"""Finds what a task has committed or rolled back in the rows of its arguments, and which values it has left stale.

A *row* is an instance of a mapped class, and its *ticket* is its number among the rows in the arguments of one call. A
value is *stale* if the database may have another value by now (`state.py`). The recorder listens to the events of every
session that gets one of the rows, and `callers.py` applies its report.

A commit or a rollback expires a row, so its values cannot simply be read when the task ends. A `_Followed` therefore
keeps them in `seen`: a flush adds the written attributes to `unsaved`, a commit copies their values to `seen`, and a
rollback drops them. `Recorder.report` finally compares `seen` with what the task has `received`.
"""

from __future__ import annotations

import weakref
from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import Session

from littlehorse._integrations.sqlalchemy import sessions, state
from littlehorse._integrations.sqlalchemy.table import Entry, link_of
from littlehorse._values.notes import records
from littlehorse._values.notes.classes import name_of_class
from littlehorse._values.notes.describing import is_kept
from littlehorse._values.registry.hooks import Keys
from littlehorse.logs import Log

_log = Log("workflow")

_recorders: weakref.WeakValueDictionary[int, Recorder] = weakref.WeakValueDictionary()
"""The recorder of each row that a task has received, by the row's `id`."""


class _Followed:
    """What is known about one row. `number` is its ticket, or negative if the task has linked it to a received row."""

    def __init__(self, number: int, row: object) -> None:
        self.number = number
        self.row = row
        self.received = state.snapshot_of(row) if number >= 0 else {}
        self.unsaved = set(state.unsaved_attributes(row))
        """The attributes whose values in the row no commit has confirmed."""
        self.seen: dict[str, Any] = dict(self.received)
        """The latest values that the database is known to have had, and those that have arrived."""
        self.identity = state.identity_of(row)
        self.was_attached = number < 0
        self.has_transaction_ended = False
        """Whether a commit or a rollback has ended the changes of the caller."""
        self.sent_changes = set(self.unsaved)
        previous = state.previous_values(row)
        self.before = {name: value for name, value in previous.items() if value is not state.UNKNOWN}
        """The values that the `sent_changes` have replaced, as far as they are known."""
        self.has_lost_changes = False
        self.rolled_back = set(state.marks_of(row).rolled_back) if state.has_marks(row) else set()

    def look(self) -> None:
        """Records the saved values. A relationship or a deferred column that the task only loads is no update."""
        mapper = state.state_of(self.row).mapper
        changed = self.unsaved | state.previous_values(self.row).keys()
        for name, value in state.snapshot_of(self.row).items():
            is_usual = name in mapper.column_attrs and not mapper.column_attrs[name].deferred
            if name not in changed and (is_usual or name in self.seen or self.number < 0):
                self.seen[name] = value

    def on_commit(self) -> None:
        """Records what has been written. A value that the database has computed is unknown until it is loaded."""
        written = state.snapshot_of(self.row)
        for name in self.unsaved:
            self.seen.pop(name, None)
        self.seen |= {name: value for name, value in written.items() if name in self.unsaved}
        self.unsaved = set()
        self.identity = state.identity_of(self.row)
        self.has_transaction_ended = True
        self.look()

    def on_rollback(self, session: Session) -> None:
        """Forgets the changes that no commit has confirmed, including those of the caller."""
        if not session.expire_on_commit:
            self.rolled_back = set(self.seen)
        if session.in_nested_transaction():  # what was flushed before the savepoint can still be committed
            return
        if not self.has_transaction_ended:
            kept = {name: value for name, value in self.seen.items() if name not in self.sent_changes}
            self.seen = kept | self.before
            self.has_lost_changes = bool(self.sent_changes)
        self.unsaved = set()
        self.has_transaction_ended = True

    def changes(self) -> dict[str, object]:
        """Returns the attributes that have other values than the task has received."""
        relationships = state.relationships_of(self.row)
        return {
            name: value
            for name, value in self.seen.items()
            if name not in self.received
            or not (_has_same_rows if name in relationships else is_kept)(value, self.received[name])
        }


def _has_same_rows(first: object, second: object) -> bool:
    if type(first) is list and type(second) is list:
        return list(map(id, first)) == list(map(id, second))
    return first is second


class Recorder:
    """Follows the rows that an attempt has received, which are given by their tickets."""

    def __init__(self, received: dict[int, object], is_retry: bool) -> None:
        self._followed = [_Followed(ticket, row) for ticket, row in received.items()]
        self._is_retry = is_retry
        self._by_id: dict[int, _Followed] = {}

    def watch(self) -> None:
        """See `RowRecorder`."""
        self._by_id = {id(followed.row): followed for followed in self._followed}
        for followed in self._followed:
            _recorders[id(followed.row)] = self
            if self._is_retry:
                sessions.repeated.add(state.state_of(followed.row))

    def on_attach(self, row: object) -> None:
        """Records that a session has got a row."""
        self._by_id[id(row)].was_attached = True

    def on_flush(self, session: Session) -> None:
        """Records the attributes that are about to be written."""
        for row in (*session.new, *session.dirty):
            if followed := self._by_id.get(id(row)):
                followed.unsaved.update(state.previous_values(row))

    def on_commit(self, session: Session) -> None:
        """Records the rows of a session, which is about to expire them."""
        for followed in self._followed:  # it grows
            if state.session_of(followed.row) is session and state.identity_of(followed.row) is not None:
                followed.on_commit()
                for name in state.relationships_of(followed.row).keys() & followed.seen.keys():
                    link_of(followed.seen[name], self._number)

    def on_rollback(self, session: Session) -> None:
        """Records that a session expires its stored rows. A new row keeps its values, and stays unsaved."""
        for followed in self._followed:
            if state.session_of(followed.row) is session and followed.identity is not None:
                followed.on_rollback(session)

    def _number(self, row: object) -> int:
        if id(row) not in self._by_id:
            self._by_id[id(row)] = _Followed(-len(self._followed), row)
            self._followed.append(self._by_id[id(row)])
        return self._by_id[id(row)].number

    def report(self, has_failed: bool) -> tuple[Keys, dict[int, Entry]]:
        """See `RowRecorder`."""
        if has_failed and any(followed.has_lost_changes for followed in self._followed):
            _log.warning("A failed task has rolled back its caller's changes to a row. Only its retries still get them")
        saved: Keys = {}
        updates = {}
        for followed in self._followed:  # it grows
            if followed.identity is None and followed.number >= 0:
                continue
            if followed.was_attached:
                followed.look()
                updates[followed.number] = self._entry(followed)
            elif self._is_retry:  # an earlier attempt may have committed it
                updates[followed.number] = Entry(stale=sorted(followed.received))
            if followed.has_transaction_ended and followed.number >= 0:
                columns = updates[followed.number].get("columns", {})
                keys = state.generated_columns(followed.row)
                saved[followed.number] = {name: value for name, value in columns.items() if name in keys}
        return saved, updates

    def _entry(self, followed: _Followed) -> Entry:
        row = followed.row
        entry = Entry(stale=sorted(followed.seen.keys() - vars(row).keys()))
        unloaded = followed.received.keys() - followed.seen.keys()
        if not followed.has_transaction_ended:  # expiring an attribute discards its change
            unloaded |= followed.sent_changes - vars(row).keys()
        if unloaded:
            entry["unloaded"] = sorted(unloaded)
        if rolled_back := followed.rolled_back - vars(row).keys():
            entry["rolled_back"] = sorted(rolled_back)
        if followed.number < 0:
            entry.update({"model": name_of_class(type(row)), "columns": {}, "unset": records.unset_fields(row)})
            if followed.identity is not None:
                entry["identity"] = list(followed.identity)
        relationships = state.relationships_of(row)
        for name, value in followed.changes().items():
            if name in relationships:
                entry.setdefault("related", {})[name] = link_of(value, self._number)
            else:
                entry.setdefault("columns", {})[name] = value
        return entry


@event.listens_for(Session, "after_attach")
def _on_attach(session: Session, row: object) -> None:
    if (recorder := _recorders.get(id(row))) is not None:
        recorder.on_attach(row)
        session.info.setdefault(__name__, weakref.WeakSet()).add(recorder)


@event.listens_for(Session, "before_flush")
def _on_flush(session: Session, _context: object, _instances: object) -> None:
    for recorder in session.info.get(__name__, ()):
        recorder.on_flush(session)


@event.listens_for(Session, "after_commit")
def _on_commit(session: Session) -> None:
    if not session.in_nested_transaction():  # the release of a savepoint can still be rolled back
        for recorder in session.info.get(__name__, ()):
            recorder.on_commit(session)


@event.listens_for(Session, "after_rollback")
def _on_rollback(session: Session) -> None:
    for recorder in session.info.get(__name__, ()):
        recorder.on_rollback(session)
