"""Records what a tool changes in its run besides returning a result, and repeats these changes in a replay.

A tool can add the usage of another agent, enqueue messages, load a capability, request a compaction, cancel the run,
and change `ctx.deps` and `ctx.metadata`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import replace
from typing import Any, NoReturn

from pydantic import BaseModel
from pydantic_ai import RunContext, RunUsage, UserError
from pydantic_ai.run import PendingMessage, PendingMessageQueue  # type: ignore[attr-defined]
from pydantic_core import PydanticSerializationError

from littlehorse.pydantic_ai.compaction_requests import encode_compaction, pending_compaction, restore_compaction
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


class InFlightGuard:
    """`ctx.in_flight` as a tool sees it. A replay does not call the tool, so work that outlives it would be lost."""

    def __init__(self, registry: Any) -> None:
        self._registry = registry

    def __getattr__(self, name: str) -> Any:
        """Returns an attribute of the registry."""
        return getattr(self._registry, name)

    def start(self, *_: Any, **__: Any) -> NoReturn:
        """Raises UserError."""
        raise UserError(
            "A tool of a durable agent cannot add work to ctx.in_flight, because a replay would lose it. "
            "Await the work in the tool"
        )

    register = start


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
        if (registry := vars(ctx).get("_in_flight")) is not None:  # older versions of Pydantic AI have none
            vars(own)["_in_flight"] = InFlightGuard(registry)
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
        usage, compaction = copy(ctx.usage), pending_compaction(ctx)
        before = {name: _snapshot(getattr(ctx, name)) for name in self._names}
        try:
            yield
        finally:
            if ctx.usage != usage:
                record["usage"] = encode(ctx.usage - usage)
            if ctx._cancellation is not None and ctx._cancellation.cancel_requested:
                record["cancels"] = True
            if (pending := pending_compaction(ctx)) is not None and pending is not compaction:
                self._version += 1
                record["compaction"] = {"version": self._version, **encode_compaction(ctx)}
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
        if "compaction" in record and self._advance("compaction", "", record["compaction"]["version"]):
            restore_compaction(ctx, record["compaction"])
        if "cancels" in record:
            ctx.cancel()

    def _advance(self, name: str, key: str, version: int) -> bool:
        """Notes that a field has this version. Returns false if it already has a later one."""
        self._version = max(self._version, version)
        self._versions[name, key] = max(self._versions.get((name, key), 0), version)
        return self._versions[name, key] == version

    def _restore(self, name: str, target: Any, change: Record) -> None:
        for key in [*change["set"], *change["deleted"]]:
            if not self._advance(name, key, change["version"]):
                continue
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
