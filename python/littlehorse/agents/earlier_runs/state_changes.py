"""Records what a step changes in objects of its run, such as the dependencies, and repeats that in a replay."""

from __future__ import annotations

import json
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import is_dataclass
from typing import Any
from weakref import WeakKeyDictionary

from pydantic import BaseModel
from pydantic_core import PydanticSerializationError

from littlehorse.agents.earlier_runs.built_deps import (
    DEPTH_MAX,
    NEW_CLIENT,
    UNRECORDABLE,
    BuiltDeps,
    Part,
    is_resource,
    is_unrecordable,
    recorded_form,
    stand_in_for,
    with_settings,
)
from littlehorse.agents.earlier_runs.client_settings import (
    SETTINGS,
    has_only_cookies,
    has_settings,
    is_settings,
    restore_settings,
    settings_of,
)
from littlehorse.agents.earlier_runs.library_data import (
    Surroundings,
    Unrestorable,
    encode_data,
    holds_data,
    is_data,
    is_data_record,
    restore_data,
)
from littlehorse.agents.earlier_runs.memory_state import encode_position, is_position, restore_position
from littlehorse.agents.journal import IS_HARMLESS, IS_SECRET, Record
from littlehorse.agents.losses import CREATE_EARLIER, Loss, dropped_as_before, hidden_change
from littlehorse.agents.recorded_values import attributes_of, decode, encode, encode_state, require_whole_instances
from littlehorse.agents.renamed_fields import Renamed, layout_of, present_path
from littlehorse.agents.run_data import RunData
from littlehorse.agents.same_objects import Link, Names, join, links_in
from littlehorse.agents.state_changes import StateChanges

CHANGE_BYTES_MAX = 1024 * 1024
"""Size up to which a change of built dependencies is recorded. It shares a checkpoint with the result of its step."""

_NO_RECORD = "it cannot be recorded, or is too large"

_UNRECORDABLE = (PydanticSerializationError, ValueError, RecursionError)

_OTHER_KEYS = "\0"
"""Name for the items of a dict whose keys are not text."""


class _MissingClient(Unrestorable):
    """A replay lacks a client that the other changes of a step may rely on."""


class EarlierChanges(StateChanges):
    """The changes of all steps in one pass through the loop. Without `is_whole`, only those that 0.4.0 kept."""

    def __init__(self, is_whole: Callable[[], bool] = lambda: True) -> None:
        super().__init__()
        self._is_whole = is_whole
        self._built = WeakKeyDictionary[RunData, BuiltDeps]()

    def inner_context(self, value: object) -> Any:
        """See `StateChanges`."""
        from littlehorse.agents.earlier_runs.inner_contexts import InnerContext  # it imports this module

        return InnerContext(value)

    @contextmanager
    def accumulating(self, data: RunData) -> Iterator[Callable[[], Record]]:
        """See `StateChanges`."""
        target = self._target_of(data)
        first = latest = snapshot(target)
        needed = set[str]()

        def all_changes() -> Record:
            nonlocal latest
            changed = change_since(latest, target).get("set", {})
            needed.update(path for path, each in changed.items() if not has_only_cookies(each))
            latest = snapshot(target)
            return change_since(first, target, is_whole=self._is_whole(), needed=needed) or {"set": {}, "deleted": []}

        yield all_changes
        latest = snapshot(target)

    @contextmanager
    def observing(self, targets: Mapping[str, Any], record: Record) -> Iterator[None]:
        """See `StateChanges`."""
        is_whole = self._is_whole()
        targets = {name: self._target_of(data) for name, data in targets.items()}
        before = {name: snapshot(target, is_whole=is_whole) for name, target in targets.items()}
        try:
            yield
        finally:
            for name, old in before.items():
                if change := change_since(old, targets[name], is_whole=is_whole):
                    if IS_SECRET in change and name != "deps":  # the journal would show it to every reader
                        change = {"set": {}, "deleted": [], "lost": [*change["set"], *change["deleted"]]}
                    record[name] = {"version": self.next_version(), **change}

    def restore(self, targets: Mapping[str, object], record: Record, *, is_strict: bool = True) -> list[Loss]:
        """Applies the recorded changes of a step, and returns those that are lost (11/E-6619).

        If it `is_strict`, raises Renamed for a field that a release has renamed.
        """
        losses: list[Loss] = []
        for name, target in targets.items():
            if name in record:
                losses += self._restore_change(name, self._target_of(target), record[name], is_strict)
        return losses

    def _target_of(self, data: object) -> object:
        """Dependencies from JSON are compared by their outermost fields."""
        if not isinstance(data, RunData):
            return data
        return self._built.setdefault(data, BuiltDeps(data.value, data.rebuild)) if data.is_built else data.value

    def _restore_change(self, name: str, target: Any, change: Record, is_strict: bool) -> list[Loss]:
        if "set" not in change:
            return [hidden_change(change)]
        if isinstance(target, BuiltDeps) and not self._is_whole():
            paths = [*change["set"], *change["deleted"], *change.get("lost", ())]
            return [dropped_as_before(_lost_change(target, path)) for path in paths]
        losses: list[Loss] = []
        values = _with_present_names(target, change, losses, is_strict)
        lost = {key: Unrestorable(_NO_RECORD) for key in change.get("lost", ())}
        restored = []
        for key in [*values, *change["deleted"]]:
            encoded = values.get(key)
            try:
                if not is_settings(encoded) and self.advance(name, key, change["version"]):
                    _restore_field(target, key, values)
                    restored.append(key)
                if has_settings(encoded):
                    losses += self._restore_settings(name, target, key, change, encoded)
            except Unrestorable as error:
                lost[key] = error.with_traceback(None)  # its frames would keep the dependencies in a cycle
        _join(target, change.get("links", ()), restored)
        if not self._is_whole():
            return losses + [dropped_as_before(_lost_change(target, key)) for key in lost]
        return losses + [_loss_of(target, key, error) for key, error in lost.items()]

    def _restore_settings(self, name: str, target: object, key: str, change: Record, encoded: Any) -> list[Loss]:
        """Raises _MissingClient, unless the step has changed only cookies, which any response may set."""
        version = change["version"]
        latest = {it: data for it, data in encoded[SETTINGS].items() if self.advance(name, f"{key}.{it}", version)}
        part = target.find(key) if isinstance(target, BuiltDeps) else Part(target, key, _fields(target).get(key))
        try:
            restore_settings(latest, part.value if part else None)
        except Unrestorable as error:
            if IS_HARMLESS not in change:
                raise _MissingClient(*error.args) from None
            return [Loss(f"{_lost_change(target, key)}, because {error}", CREATE_EARLIER, is_harmless=True)]
        return []


def change_since(
    old: Mapping[str, object], target: object, *, is_whole: bool = True, needed: Collection[str] | None = None
) -> Record:
    """Returns how a value differs from an earlier snapshot; empty if it does not.

    A new client counts only beside another change. If the snapshot is several steps old, `needed` has those that count.
    """
    changed, deleted = target.change_since(old) if isinstance(target, BuiltDeps) else _difference(old, target, is_whole)
    clients = {path for path, data in changed.items() if data == NEW_CLIENT}
    if needed is None:
        has_other = any(data != NEW_CLIENT and not has_only_cookies(data) for data in changed.values())
        needed = clients if deleted or has_other else ()
    changed = {path: data for path, data in changed.items() if path not in clients or path in needed}
    if not (changed or deleted):
        return {}
    is_harmless = not deleted and all(map(has_only_cookies, changed.values()))
    marks = dict.fromkeys([IS_SECRET, IS_HARMLESS] if is_harmless else [IS_SECRET], True)
    if isinstance(target, BuiltDeps) and is_whole:
        return _change(target.value, _within_limit(changed), deleted) | _links(target, changed) | marks
    if isinstance(target, BuiltDeps):
        return {"set": {}, "deleted": [], "lost": sorted(set(map(target.field_of, [*changed, *deleted])))}
    if is_whole:
        change = _change(target, changed, deleted) | _links(target, changed)
        return change | marks if any(map(has_settings, changed.values())) else change
    lost = sorted(key for key, data in changed.items() if is_unrecordable(data) or is_settings(data))
    kept = {key: data for key, data in changed.items() if key not in lost}
    return _change(target, kept, deleted) | ({"lost": lost} if lost else {})  # a worker of 0.4.0 ignores that list


def _difference(old: Mapping[str, object], target: object, is_whole: bool) -> tuple[dict[str, object], list[str]]:
    """Like `BuiltDeps.change_since`, for a value whose fields are compared as a whole."""
    new, values = snapshot(target, is_whole=is_whole), _fields(target)
    differing = [key for key in new if key not in old or old[key] != new[key]]
    changed = {key: recorded_form(old.get(key), new[key], values[key]) for key in differing}
    if is_whole:
        return changed, sorted(old.keys() - new.keys())
    # 0.4.0 deleted a value that had lost its JSON form. The `None` in the place of a client stays.
    had_json = {key for key, data in old.items() if not (is_unrecordable(data) or is_resource(data))}
    outdated = {key for key in had_json if is_unrecordable(changed.get(key))}
    placeholders = {key for key in outdated if old[key] is None and changed[key] == NEW_CLIENT}
    return changed, sorted((had_json - new.keys()) | (outdated - placeholders))


def _within_limit(changed: Mapping[str, object]) -> dict[str, object]:
    """Gives up the largest fields, such as a cache, which would fail the step."""
    sizes = {path: len(json.dumps(json.dumps(data))) for path, data in changed.items()}  # the journal stores a text
    kept, total = dict(changed), 0
    for path in sorted(sizes, key=sizes.__getitem__):
        total += sizes[path]
        if total > CHANGE_BYTES_MAX:
            kept[path] = {UNRECORDABLE: True}
    return kept


def _change(root: object, changed: Mapping[str, object], deleted: list[str]) -> Record:
    layout = layout_of(root, changed)
    return {"set": changed, "deleted": deleted} | ({"declared": layout} if layout else {})


def _links(target: object, keys: Iterable[str]) -> Record:
    links = target.links(keys) if isinstance(target, BuiltDeps) else links_in(target, _names_of(target, keys))
    return {"links": links} if links else {}


def _join(target: object, links: Iterable[Link], keys: Iterable[str]) -> None:
    if isinstance(target, BuiltDeps):
        target.join(links, keys)
    else:
        join(target, links, _names_of(target, keys))


def _names_of(target: object, keys: Iterable[str]) -> set[Names]:
    return {()} if isinstance(target, list) else {(key,) for key in keys}


def _lost_change(target: object, path: str) -> str:
    field = (target.field_of(path) if isinstance(target, BuiltDeps) else path).replace("\0", ".").strip(".")
    return f"A step has changed {field or 'an item'} in the dependencies, and that change is lost"


def _loss_of(target: object, path: str, error: Unrestorable) -> Loss:
    fact = f"{_lost_change(target, path)}, because {error}"
    if isinstance(error, _MissingClient):
        return Loss(fact, CREATE_EARLIER)
    remedy = (
        "Create a client, a lock or an object around one in the function that builds the dependencies (`deps=`), and a "
        "cache once for all runs. Keep other data outside the worker, or as JSON data, or as dataclasses or Pydantic "
        "models of such data that are defined at the top level of a module"
    )
    return Loss(fact, remedy)


@contextmanager
def _reporting_rename(losses: list[Loss], is_strict: bool) -> Iterator[None]:
    """Lets a run of 0.4.0 go on as it would have then, because it may never read the lost value (11/E-6614)."""
    try:
        yield
    except Renamed as error:
        if is_strict:
            raise
        losses.append(Loss("A run that began with 0.4.0 has lost a change", f"A new run would fail here: {error}"))


def _with_present_names(target: object, change: Record, losses: list[Loss], is_strict: bool) -> dict[str, object]:
    """Returns the recorded values. Raises Renamed if a release has renamed a changed field without an alias."""
    root, layout = target.value if isinstance(target, BuiltDeps) else target, change.get("declared", {})
    with _reporting_rename(losses, is_strict):
        require_whole_instances(list(change["set"].values()))
    present = {}
    for path, value in change["set"].items():
        with _reporting_rename(losses, is_strict):
            present[present_path(root, path, layout)] = value
    return present


def _restore_field(target: object, key: str, values: Mapping[str, object]) -> None:
    """Raises Unrestorable."""
    if isinstance(target, BuiltDeps):
        _restore_built(target, key, values)
    elif key in values:
        _assign(target, key, _decode_field(values[key], _fields(target).get(key)))
    else:
        _holder(target, key).pop(key, None)


def _restore_built(deps: BuiltDeps, path: str, values: Mapping[str, object]) -> None:
    """Raises Unrestorable."""
    encoded = values.get(path)
    _require_record(encoded)
    if (part := deps.find(path)) is None:  # the object is lost, or a release has removed it
        return
    if path not in values:
        part.delete()
        return
    value = _decode_field(encoded, part.value, deps.surroundings(path) if is_data_record(encoded) else None)
    part.assign(_with_factory(value, part.value))


def _require_record(encoded: object) -> None:
    if encoded == NEW_CLIENT:
        raise _MissingClient("the step has created a client and has also changed other fields")
    if is_unrecordable(encoded):
        raise Unrestorable(_NO_RECORD)


def _decode_field(encoded: object, present: object, around: Surroundings | None = None) -> object:
    """Returns the recorded value of a field, which may be the present object. Raises Unrestorable."""
    _require_record(encoded)
    if is_position(encoded):
        return restore_position(encoded, present)
    return restore_data(encoded, present, around or Surroundings()) if is_data_record(encoded) else decode(encoded)


def _with_factory(value: object, old: object) -> object:
    if isinstance(value, defaultdict) and isinstance(old, defaultdict):
        value.default_factory = value.default_factory or old.default_factory  # a function is not recorded
    return value


def _fields(target: Any) -> dict[str, Any]:
    """Returns the parts of a value that can change. A list or a set is a single part."""
    if isinstance(target, (list, set)):
        return {"": target}
    if isinstance(target, dict):
        others = {key: value for key, value in target.items() if not isinstance(key, str)}
        return {key: value for key, value in target.items() if isinstance(key, str)} | {_OTHER_KEYS: others}
    return attributes_of(target)


def snapshot(target: Any, *, is_whole: bool = True) -> dict[str, Any]:
    """Returns the JSON of each part of a value that can change."""
    if isinstance(target, BuiltDeps):
        return target.snapshot()
    found: dict[str, Any] = {}
    for key, value in _fields(target).items():
        try:
            found[key] = _encode_field(value, is_whole)
        except _UNRECORDABLE:
            if holds_data(value):
                data = with_settings(encode_data(value), value)
                found[key] = data if is_whole else {UNRECORDABLE: data}
            elif (position := encode_position(value)) is not None:
                found[key] = position if is_whole else {UNRECORDABLE: position}
            else:
                found[key] = stand_in_for(value)
    return found


def _encode_field(value: object, is_whole: bool) -> object:
    """Raises like `encode_state`."""
    if is_whole and is_data(type(value)):
        return with_settings(encode_data(value), value)
    try:
        return encode_state(value)
    except _UNRECORDABLE:
        if _has_iterator(value) or (is_whole and (holds_data(value) or settings_of(value))):
            raise
    # An attribute of the object cannot be recorded, but the object's own JSON may leave that attribute out.
    return encode(value)


def _has_iterator(value: object, depth: int = DEPTH_MAX) -> bool:
    """Returns whether writing a value as JSON would consume an iterator."""
    if isinstance(value, Iterator):
        return True
    parts = attributes_of(value) if is_dataclass(type(value)) else value
    items = parts.values() if isinstance(parts, dict) else parts if isinstance(parts, list | tuple | deque) else ()
    return depth > 0 and any(_has_iterator(item, depth - 1) for item in list(items))


def _holder(target: Any, key: str) -> dict[Any, Any]:
    """Returns the dict in which a value keeps one of its parts."""
    if isinstance(target, BaseModel) and key not in type(target).model_fields:
        other = target.__pydantic_private__ if key in target.__private_attributes__ else target.__pydantic_extra__
        if other is not None:
            return other
    return target if isinstance(target, dict) else vars(target)


def _assign(target: Any, key: str, value: Any) -> None:
    value = _with_factory(value, _fields(target).get(key))
    if value is target:  # it was restored in place
        return
    if isinstance(target, list):
        target[:] = value
    elif isinstance(target, set):
        target.clear()
        target.update(value)
    elif key == _OTHER_KEYS:
        for other in _fields(target)[key]:
            del target[other]
        for other, item in value.items():
            target[other] = item
    elif isinstance(target, (dict, BaseModel)):
        _holder(target, key)[key] = value
    else:
        object.__setattr__(target, key, value)  # a frozen dataclass can have a list that grows
