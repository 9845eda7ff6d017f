"""Restores what inner steps have changed in a context that is not the run's, so that they need not run again.

A tool usually creates that context for its agent, and creates an equal one when it is called again. A change is
therefore restored only to fields that have begun with the same value as before (11/E-6600).
"""

from __future__ import annotations

from littlehorse.agents.earlier_runs.built_deps import BuiltDeps, data_below, is_unrecordable
from littlehorse.agents.earlier_runs.client_settings import has_only_cookies, is_settings
from littlehorse.agents.earlier_runs.library_data import can_restore_data, is_data_record
from littlehorse.agents.earlier_runs.memory_state import distance_to, is_position
from littlehorse.agents.earlier_runs.state_changes import EarlierChanges, change_since
from littlehorse.agents.journal import Record
from littlehorse.agents.paths import digest_of

_START = "start"
"""The key of a digest of the values with which the changed fields have begun."""


class InnerContext:
    """The context of an inner agent during one attempt of the tool around it."""

    def __init__(self, value: object) -> None:
        self.state = BuiltDeps(value, None)
        self._first = self.state.snapshot()
        self._changes = EarlierChanges()

    def snapshot(self) -> dict[str, object]:
        """Returns what `change_since` compares."""
        return self.state.snapshot()

    def change_since(self, before: dict[str, object]) -> Record:
        """Returns how the context differs from a snapshot; empty if it does not."""
        change = change_since(before, self.state)
        return change and change | {"version": self._changes.next_version(), _START: self._start_of(change)}

    def restore(self, change: Record) -> bool:
        """Applies a change. Returns false if that is impossible; without an effect, unless a setting is refused."""
        if _START not in change or change[_START] != self._start_of(change):
            return False
        if any(map(is_unrecordable, change["set"].values())):
            return False
        if not all(self._can_restore(path, value) for path, value in change["set"].items()):
            return False
        losses = self._changes.restore({"context": self.state}, {"context": change})
        return all(loss.is_harmless for loss in losses)

    def _can_restore(self, path: str, encoded: object) -> bool:
        part = self.state.find(path)
        if is_settings(encoded):
            return has_only_cookies(encoded) or (part is not None and part.value is not None)
        if part is not None and is_position(encoded):
            return distance_to(encoded, part.value) is not None
        return part is None or not is_data_record(encoded) or can_restore_data(encoded, part.value)

    def _start_of(self, change: Record) -> str:
        return digest_of([data_below(self._first, path) for path in sorted([*change["set"], *change["deleted"]])])
