"""Records what a step changes in objects of its run, such as the dependencies, and repeats that in a replay."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from pydantic import BaseModel
from pydantic_core import PydanticSerializationError

from littlehorse.agents._built_deps import UNRECORDABLE, BuiltDeps
from littlehorse.agents._library_data import (
    Unrestorable,
    encode_data,
    holds_data,
    is_data,
    is_data_record,
    restore_data,
)
from littlehorse.agents._renamed_fields import Renamed, layout_of, present_path
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.journal import IS_SECRET, Record
from littlehorse.agents.recorded_values import attributes_of, decode, encode, encode_state, require_whole_instances

_log = logging.getLogger("littlehorse.worker")

_UNRECORDABLE = (PydanticSerializationError, ValueError, RecursionError)

_OTHER_KEYS = "\0"
"""Name for the items of a dict whose keys are not text."""


class StateChanges:
    """The changes of all steps in one pass through the loop."""

    def __init__(self) -> None:
        # Parallel calls are replayed in the order of their starts, so the latest version of each field must win.
        self._version = 0
        self._versions: dict[tuple[str, str], int] = {}

    def next_version(self) -> int:
        """Returns the version of a new change."""
        self._version += 1
        return self._version

    @contextmanager
    def observing(self, targets: Mapping[str, object], record: Record, names: Iterable[str] = ()) -> Iterator[None]:
        """Adds to `record` what a block changes in the targets with these names; by default in all."""
        before = {name: snapshot(targets[name]) for name in names or targets}
        try:
            yield
        finally:
            for name, old in before.items():
                if change := change_since(old, targets[name]):
                    record[name] = {"version": self.next_version(), **change}

    def restore(self, targets: Mapping[str, object], record: Record, *, is_strict: bool = True) -> None:
        """Applies the recorded changes of a step. If one is lost, raises Unsupported or Renamed, or else logs that."""
        for name, target in targets.items():
            if name in record:
                with _reporting_loss(is_strict):
                    self._restore(name, target, record[name], is_strict)

    def advance(self, name: str, key: str, version: int) -> bool:
        """Notes that a field has this version. Returns false if it already has a later one."""
        self._version = max(self._version, version)
        self._versions[name, key] = max(self._versions.get((name, key), 0), version)
        return self._versions[name, key] == version

    def _restore(self, name: str, target: Any, change: Record, is_strict: bool) -> None:
        if "set" not in change:
            raise Unsupported(
                "A step has changed the dependencies, and the server gives these changes only to the run that made "
                "them. Start a new run. If this is no rerun, upgrade the servers and rescue it"
            )
        change = _with_present_names(target, change, is_strict)
        for key in [*change["set"], *change["deleted"]]:
            if not self.advance(name, key, change["version"]):
                continue
            if isinstance(target, BuiltDeps):
                with _reporting_loss(is_strict):
                    _restore_built(target, key, change)
            elif key in change["set"]:
                with _reporting_loss(is_strict):
                    _assign(target, key, _decode_field(key, change["set"][key], _fields(target).get(key)))
            else:
                _holder(target, key).pop(key, None)


def change_since(old: Mapping[str, object], target: object) -> Record:
    """Returns how a value differs from an earlier snapshot; empty if it does not."""
    if isinstance(target, BuiltDeps):
        changed, deleted = target.change_since(old)
        return _change(target.value, changed, deleted) | {IS_SECRET: True} if changed or deleted else {}
    new = snapshot(target)
    changed = {key: value for key, value in new.items() if key not in old or old[key] != value}
    deleted = sorted(old.keys() - new.keys())
    return _change(target, changed, deleted) if changed or deleted else {}


def _change(root: object, changed: Mapping[str, object], deleted: list[str]) -> Record:
    layout = layout_of(root, changed)
    return {"set": changed, "deleted": deleted} | ({"declared": layout} if layout else {})


@contextmanager
def _reporting_loss(is_strict: bool) -> Iterator[None]:
    """Lets a run of 0.4.0 go on as it would have then, because it may never read the lost value (11/E-6614)."""
    try:
        yield
    except (Unsupported, Renamed) as error:
        if is_strict:
            raise
        _log.warning("A run that began with 0.4.0 continues, although a new run would fail here: %s", error)


def _with_present_names(target: object, change: Record, is_strict: bool) -> Record:
    """Raises Renamed if a release has renamed a changed field without an alias."""
    root, layout = target.value if isinstance(target, BuiltDeps) else target, change.get("declared", {})
    with _reporting_loss(is_strict):
        require_whole_instances(list(change["set"].values()))
    present = {}
    for path, value in change["set"].items():
        with _reporting_loss(is_strict):
            present[present_path(root, path, layout)] = value
    return change | {"set": present}


def _restore_built(deps: BuiltDeps, path: str, change: Record) -> None:
    encoded = change["set"].get(path)
    if isinstance(encoded, dict) and UNRECORDABLE in encoded:
        raise Unsupported(
            f"A step has changed {path} in the dependencies, whose objects cannot be recorded. Use JSON data, or "
            "dataclasses and Pydantic models that are defined at the top level of a module. Create a service in the "
            "function that builds the dependencies"
        )
    if (part := deps.find(path)) is None:  # a release has removed the object
        return
    if path in change["set"]:
        shared = deps.shared_parts(path) if is_data_record(encoded) else ()
        part.assign(_with_factory(_decode_field(path, encoded, part.value, shared), part.value))
    else:
        part.delete()


def _decode_field(path: str, encoded: object, present: object, shared: Collection[int] = ()) -> object:
    """Returns the recorded value of a field, which may be the present object with its recorded content."""
    if not is_data_record(encoded):
        return decode(encoded)
    try:
        return restore_data(encoded, present, shared)
    except Unrestorable as error:
        raise Unsupported(
            f"A step has changed {path} in the dependencies, which cannot be restored, because {error}. Keep such "
            "changes as JSON data, or store the object elsewhere"
        ) from error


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


def snapshot(target: Any) -> dict[str, Any]:
    """Returns the JSON of each part of a value that can change."""
    if isinstance(target, BuiltDeps):
        return target.snapshot()
    found = {}
    for key, value in _fields(target).items():
        if is_data(type(value)):
            found[key] = encode_data(value)
            continue
        if isinstance(value, Iterator):
            continue
        try:
            found[key] = encode_state(value)
        # An attribute of the object cannot be recorded, but the object's own JSON may leave that attribute out.
        except _UNRECORDABLE:
            if holds_data(value):
                found[key] = encode_data(value)
                continue
            with suppress(*_UNRECORDABLE):  # a resource, such as a connection, is no state of the run
                found[key] = encode(value)
    return found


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
