"""Records what a tool changes in its run besides returning a result, and repeats these changes in a replay.

A tool can add the usage of another agent, enqueue messages, load a capability, cancel the run, and change `ctx.deps`
and `ctx.metadata`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import replace
from typing import Any

from pydantic import BaseModel
from pydantic_ai import RunContext, RunUsage
from pydantic_ai.run import PendingMessage, PendingMessageQueue  # type: ignore[attr-defined]
from pydantic_core import PydanticSerializationError

from littlehorse.pydantic_ai.journal import Record
from littlehorse.pydantic_ai.recorded_values import attributes_of, decode, encode, encode_state

_UNRECORDABLE = (PydanticSerializationError, ValueError, RecursionError)

_OTHER_KEYS = "\0"
"""Name for the items of a dict whose keys are not text."""


class QueueRecorder(PendingMessageQueue):
    """The queue of messages as one tool call sees it. Passes on each change, and lists it in `calls`."""

    def __init__(self, queue: list[PendingMessage]) -> None:
        super().__init__(queue)
        self._queue = queue
        self.calls: list[Any] = []

    def append(self, pending: PendingMessage) -> None:
        """Enqueues a message."""
        self._call("append", pending)

    def dequeue(self, enqueue_id: str) -> bool:
        """Removes a message."""
        return bool(self._call("dequeue", enqueue_id))

    def set_enqueue_priority(self, enqueue_id: str, priority: Any) -> bool:
        """Changes the priority of a message."""
        return bool(self._call("set_enqueue_priority", enqueue_id, priority))

    def append_capability_load(self, capability_id: str, records: Sequence[Any]) -> bool:
        """Loads a capability."""
        return bool(self._call("append_capability_load", capability_id, list(records)))

    def _call(self, method: str, *arguments: Any) -> Any:
        result = getattr(self._queue, method)(*arguments)
        self.calls.append([method, encode(list(arguments))])
        self[:] = self._queue
        return result


class RunChanges:
    """The changes of all tool calls in one pass through the loop.

    Parameters: `owns_deps` is false if the dependencies may be shared with other runs, so that they must not be reset.
    """

    def __init__(self, owns_deps: bool) -> None:
        self._names = ("deps", "metadata") if owns_deps else ("metadata",)
        # Parallel calls are replayed in the order of their starts, so the latest version of each field must win.
        self._version = 0
        self._versions: dict[tuple[str, str], int] = {}

    @contextmanager
    def recording(self, ctx: RunContext[Any], record: Record) -> Iterator[RunContext[Any]]:
        """Yields the context for a tool, and afterwards adds its changes to `record`."""
        assert ctx.pending_messages is not None
        usage, queue = copy(ctx.usage), QueueRecorder(ctx.pending_messages)
        own = replace(ctx, usage=copy(usage), pending_messages=queue)  # parallel calls must not count for this one
        with self.observing(own, record):
            try:
                yield own
            finally:
                if own.usage != usage:
                    ctx.usage.incr(own.usage - usage)
                if queue.calls:
                    record["queue"] = queue.calls

    @contextmanager
    def observing(self, ctx: RunContext[Any], record: Record) -> Iterator[None]:
        """Adds to `record` what a block changes in a context."""
        usage = copy(ctx.usage)
        before = {name: _snapshot(getattr(ctx, name)) for name in self._names}
        try:
            yield
        finally:
            if ctx.usage != usage:
                record["usage"] = encode(ctx.usage - usage)
            if ctx._cancellation is not None and ctx._cancellation.cancel_requested:
                record["cancels"] = True
            for name, old in before.items():
                if (new := _snapshot(getattr(ctx, name))) != old:
                    self._version += 1
                    changed = {key: value for key, value in new.items() if key not in old or old[key] != value}
                    record[name] = {"version": self._version, "set": changed, "deleted": list(old.keys() - new.keys())}

    def repeat(self, ctx: RunContext[Any], record: Record) -> None:
        """Applies the recorded changes of a tool."""
        if "usage" in record:
            usage: RunUsage = decode(record["usage"])
            ctx.usage.incr(usage)
        for method, arguments in record.get("queue", ()):
            getattr(ctx.pending_messages, method)(*decode(arguments))
        for name in self._names:
            if name in record:
                self._restore(name, getattr(ctx, name), record[name])
        if "cancels" in record:
            ctx.cancel()

    def _restore(self, name: str, target: Any, change: Record) -> None:
        self._version = max(self._version, change["version"])
        for key in [*change["set"], *change["deleted"]]:
            if self._versions.get((name, key), 0) > change["version"]:
                continue
            self._versions[name, key] = change["version"]
            if key in change["set"]:
                _assign(target, key, decode(change["set"][key]))
            else:
                _holder(target, key).pop(key, None)


def _fields(target: Any) -> dict[str, Any]:
    """Returns the parts of a value that can change. A list or a set is a single part."""
    if isinstance(target, (list, set)):
        return {"": target}
    if isinstance(target, dict):
        others = {key: value for key, value in target.items() if not isinstance(key, str)}
        return {key: value for key, value in target.items() if isinstance(key, str)} | {_OTHER_KEYS: others}
    return attributes_of(target)


def _snapshot(target: Any) -> dict[str, Any]:
    snapshot = {}
    for key, value in _fields(target).items():
        if isinstance(value, Iterator):
            continue
        try:
            snapshot[key] = encode_state(value)
        except _UNRECORDABLE:  # the JSON form of an object may omit the attribute that has none
            with suppress(*_UNRECORDABLE):  # a resource, such as a connection, is no state of the run
                snapshot[key] = encode(value)
    return snapshot


def _holder(target: Any, key: str) -> dict[Any, Any]:
    """Returns the dict in which a value keeps one of its parts."""
    if isinstance(target, BaseModel) and key not in type(target).model_fields:
        other = target.__pydantic_private__ if key in target.__private_attributes__ else target.__pydantic_extra__
        if other is not None:
            return other
    return target if isinstance(target, dict) else vars(target)


def _assign(target: Any, key: str, value: Any) -> None:
    if isinstance(value, defaultdict) and isinstance(old := _fields(target).get(key), defaultdict):
        value.default_factory = value.default_factory or old.default_factory  # a function is not recorded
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
