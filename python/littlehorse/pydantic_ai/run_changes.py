"""Records what a tool changes in its run besides returning a result, and repeats these changes in a replay.

A tool can add the usage of another agent, enqueue messages, load a capability, request a compaction, cancel the run,
and change `ctx.deps` and `ctx.metadata`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from dataclasses import replace
from typing import Any, NoReturn

from pydantic_ai import RunContext, RunUsage, UserError
from pydantic_ai.run import PendingMessage, PendingMessageQueue  # type: ignore[attr-defined]

from littlehorse.agents.agent_workflow import AgentOptions
from littlehorse.agents.journal import Record
from littlehorse.agents.losses import refuse_next_step
from littlehorse.agents.recorded_values import decode, encode
from littlehorse.agents.recorder import StepRecorder
from littlehorse.agents.run_data import RunData
from littlehorse.agents.steps import Steps
from littlehorse.pydantic_ai.compaction_requests import encode_compaction, pending_compaction, restore_compaction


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


class RunChanges(StepRecorder):
    """The changes of all tool calls in one pass through the loop. It also records the steps inside these calls."""

    def __init__(self, steps: Steps, options: AgentOptions, deps_state: RunData) -> None:
        super().__init__(steps, options)
        self._deps_state = deps_state

    @contextmanager
    def recording(self, ctx: RunContext[Any], record: Record) -> Iterator[RunContext[Any]]:
        """Yields the context for a tool, and afterwards adds its changes to `record`."""
        assert ctx.pending_messages is not None
        usage, queue = copy(ctx.usage), QueueRecorder(ctx.pending_messages)
        # The tool gets its own usage, so that parallel calls are not counted as its changes.
        own = replace(ctx, usage=copy(usage), pending_messages=queue)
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
        try:
            with self._changes.observing({"deps": self._deps_state, "metadata": RunData(ctx.metadata)}, record):
                yield
        finally:
            refuse_next_step(self._steps, record)
            if ctx.usage != usage:
                record["usage"] = encode(ctx.usage - usage)
            if ctx._cancellation is not None and ctx._cancellation.cancel_requested:
                record["cancels"] = True
            if (pending := pending_compaction(ctx)) is not None and pending is not compaction:
                record["compaction"] = {"version": self._changes.next_version(), **encode_compaction(ctx)}

    async def repeat(self, ctx: RunContext[Any], record: Record) -> None:
        """Applies the recorded changes of a tool."""
        if "usage" in record:
            usage: RunUsage = decode(record["usage"])
            ctx.usage.incr(usage)
        for method, arguments in record.get("queue", ()):
            getattr(ctx.pending_messages, method)(*decode(arguments))
        await self._restore(record, metadata=RunData(ctx.metadata))
        if "compaction" in record and self._changes.advance("compaction", "", record["compaction"]["version"]):
            restore_compaction(ctx, record["compaction"])
        if "cancels" in record:
            ctx.cancel()
