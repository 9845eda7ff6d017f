"""Records what a step changes in the objects of its run, and repeats that in a replay (11/E-6622).

A step may change whatever a task could receive. Any other change is *lost*, and fails the run before its next step.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from typing import Any, NamedTuple

from littlehorse.agents import passed_values
from littlehorse.agents.journal import IS_SECRET, PASSED, Journal, Record
from littlehorse.agents.losses import Loss, hidden_change, loss_of
from littlehorse.agents.passed_values import PassedValue
from littlehorse.agents.renamed_fields import layout_of, present_path
from littlehorse.agents.run_data import (
    Difference,
    Field,
    RunData,
    Snapshot,
    StartValues,
    can_refill,
    holders_of,
    refill,
)
from littlehorse.exceptions import SerdeException

CHANGE_BYTES_MAX = 1024 * 1024
"""Size up to which a secret change is recorded. It shares a checkpoint with the result of its step."""


class _Assignment(NamedTuple):
    """What a step has done to one path. Without a `value`, it has deleted the field."""

    version: int
    value: PassedValue | None
    is_in_place: bool


def changes_of(journal: Journal) -> StateChanges:
    """Returns the recorder of changes for the rules with which a run has begun."""
    if journal.passes_changes:
        return StateChanges()
    from littlehorse.agents.earlier_runs.state_changes import EarlierChanges

    return EarlierChanges(journal.keeps_whole_state)


class StateChanges:
    """The changes of all steps in one pass through the loop."""

    def __init__(self) -> None:
        # Parallel calls are replayed in the order of their starts, so the latest version of each field must win.
        self._version = 0
        self._versions: dict[tuple[str, str], int] = {}
        self._assignments = defaultdict[str, dict[str, _Assignment]](dict)

    def next_version(self) -> int:
        """Returns the version of a new change."""
        self._version += 1
        return self._version

    def advance(self, name: str, key: str, version: int) -> bool:
        """Notes that a field has this version. Returns false if it already has a later one."""
        self._version = max(self._version, version)
        self._versions[name, key] = max(self._versions.get((name, key), 0), version)
        return self._versions[name, key] == version

    @contextmanager
    def observing(self, targets: Mapping[str, RunData], record: Record) -> Iterator[None]:
        """Adds to `record` what a block changes in the targets, under their names."""
        before = {name: data.snapshot() for name, data in targets.items()}
        try:
            yield
        finally:
            for name, data in targets.items():
                if change := change_since(before[name], data):
                    record[name] = {"version": self.next_version(), **change}

    @contextmanager
    def accumulating(self, data: RunData) -> Iterator[Callable[[], Record]]:
        """Yields a function that returns all changes from now on, also those that the block restores.

        What happens between two of its calls counts as one step.
        """
        first = latest = data.snapshot()
        lost: list[str] = []

        def all_changes() -> Record:
            nonlocal latest
            lost.extend(change_since(latest, data).get("lost", ()))
            latest = data.snapshot()
            change = change_since(first, data, is_step=False) or {PASSED: {}}
            return change | ({"lost": lost[:1]} if lost else {})

        yield all_changes
        latest = data.snapshot()

    def restore(self, targets: Mapping[str, RunData], record: Record, *, is_strict: bool = True) -> list[Loss]:
        """Applies the recorded changes of a step, and returns those that are lost. Raises Renamed."""
        return [loss for name in targets if name in record for loss in self._restore(name, targets[name], record[name])]

    def inner_context(self, value: object) -> InnerContext:
        """Returns the context of an inner agent for one attempt of the tool around it."""
        return InnerContext(value)

    def _restore(self, name: str, data: RunData, change: Record) -> list[Loss]:
        if "set" in change:  # a worker of 0.5.0 has taken this step
            from littlehorse.agents.earlier_runs.state_changes import EarlierChanges

            earlier = EarlierChanges()
            earlier._versions, self._version = self._versions, max(self._version, change["version"])
            return earlier.restore({name: data}, {name: change})
        if PASSED not in change:
            return [hidden_change(change)]
        lost, restored = list(change.get("lost", ())), []
        for recorded, value in (change[PASSED] | dict.fromkeys(change.get("deleted", ()))).items():
            path = present_path(data.value, recorded, change.get("declared", {}))
            assignment = _Assignment(change["version"], value, recorded in change.get("in_place", ()))
            try:
                restored += [path] if self._assign(name, data, path, assignment) else []
            except SerdeException:
                lost.append(f"{data.shown_name(path)} in the dependencies, and a release has changed its class")
        for key in filter(data.value.__contains__, change["order"]) if "order" in change else ():
            data.value[key] = data.value.pop(key)
        data.join(change.get("links", ()), restored)
        return list(map(loss_of, lost))

    def _assign(self, name: str, data: RunData, path: str, assignment: _Assignment) -> bool:
        """Returns false if a later step has replaced the field or one of its holders."""
        is_replaced = any(self._versions.get((name, each), 0) > assignment.version for each in holders_of(path))
        if not self.advance(name, path, assignment.version) or is_replaced:
            return False
        known = self._assignments[name]
        known[path] = assignment
        inner = [it for it, later in known.items() if later.version > assignment.version and it.startswith(f"{path}.")]
        for each in [path, *sorted(inner, key=lambda it: known[it].version)]:
            _apply(data, each, known[each])
        return True


class InnerContext:
    """Restores what inner steps have changed in a context that is not the run's, so that they need not run again.

    A tool usually creates that context for its agent, and creates an equal one when it is called again. A change is
    therefore restored only to fields that have begun with the same value as before (11/E-6600).
    """

    def __init__(self, value: object) -> None:
        self._data = RunData(value, is_built=True)
        self._start = StartValues(self._data, self._data.snapshot())
        self._changes = StateChanges()

    def snapshot(self) -> Any:
        """Returns what `change_since` compares."""
        return self._data.snapshot()

    def change_since(self, before: Any) -> Record:
        """Returns how the context differs from a snapshot; empty if it does not."""
        change = change_since(before, self._data)
        return change and change | {"version": self._changes.next_version(), "start": self._start_of(change)}

    def restore(self, change: Record) -> bool:
        """Applies a change. Returns false if that is impossible."""
        if PASSED not in change or "lost" in change or change["start"] != self._start_of(change):
            return False
        return not self._changes.restore({"context": self._data}, {"context": change})

    def _start_of(self, change: Record) -> list[str]:
        return [self._start.digest(path) for path in sorted([*change[PASSED], *change.get("deleted", ())])]


def change_since(old: Snapshot, data: RunData, *, is_step: bool = True) -> Record:
    """Returns how an object differs from an earlier snapshot; empty if it does not.

    A step may put a new client into an empty field if it changes nothing else, because the program creates it again.
    """
    difference = data.difference(old)
    clients = new_clients(old, difference)
    changed = {path: field for path, field in difference.changed.items() if path not in clients}
    if not (changed or difference.deleted or difference.order):
        return {}
    in_place = [
        path for path, it in changed.items() if path in old.fields and old.fields[path].part.value is it.part.value
    ]
    passed, lost, space = {}, [], CHANGE_BYTES_MAX
    for path, field in changed.items():
        is_stuck = field.has_resource or (field.part.holder is None and not can_refill(field.part.value))
        if is_stuck or (value := passed_values.write(field.part.value)) is None:
            lost.append(f"{data.shown_name(path)} in the dependencies, {_problem_of(field)}")
        elif data.is_built and (size := len(json.dumps(json.dumps(value)))) > space:  # the journal stores a text
            lost.append(f"{data.shown_name(path)} in the dependencies, by more than {CHANGE_BYTES_MAX:,} bytes")
        else:
            passed[path], space = value, space - size if data.is_built else space
    for path in clients if is_step else ():
        if not isinstance(
            getattr(type(difference.changed[path].part.holder), path.rpartition(".")[2], None), cached_property
        ):
            lost.append(f"{data.shown_name(path)} in the dependencies to a new client, together with other fields")
    parts = {
        "deleted": difference.deleted,
        "order": difference.order,
        "in_place": in_place,
        "links": data.links(passed),
        "declared": layout_of(data.value, passed),
        "lost": lost,
        IS_SECRET: data.is_built,
    }
    return {PASSED: passed} | {key: part for key, part in parts.items() if part}


def new_clients(old: Snapshot, difference: Difference) -> list[str]:
    """Returns the empty fields that have got an unused resource."""
    unused = (path for path, field in difference.changed.items() if field.is_unused_resource)
    return [path for path in unused if path not in old.fields or old.fields[path].part.value is None]


def _problem_of(field: Field) -> str:
    kind = type(field.part.value).__name__
    if isinstance(field.part.value, list | tuple | set | dict):
        return f"and this {kind} has something that a task could not receive"
    return f"and a task could not receive this {kind}"


def _apply(data: RunData, path: str, assignment: _Assignment) -> None:
    if (part := data.find(path)) is None:  # a release has removed its holder, or a step that is replayed later adds it
        return
    if assignment.value is None:
        part.delete()
        return
    value = passed_values.read(assignment.value, part.value)
    if assignment.is_in_place and type(value) is type(part.value) and can_refill(value):
        refill(part.value, value)
    else:
        part.assign(value)
