"""Gives each tool call a WorkerContext of its own, although all calls of an agent share a task."""

from __future__ import annotations

import hashlib
import inspect
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from littlehorse._text.keys import Key
from littlehorse.agents.steps import Step, Steps
from littlehorse.model import VariableValue
from littlehorse.worker import CheckpointContext, WorkerContext, call_keys
from littlehorse.worker.checkpoints.matching import Call
from littlehorse.worker.checkpoints.values import Label, encode_checkpoint, restore, return_annotation

current_context: ContextVar[WorkerContext] = ContextVar("context")

context_of_node: ContextVar[Callable[[], WorkerContext | None]] = ContextVar("context_of_node", default=lambda: None)
"""Finds the context of a graph's node, which is not a step, unless a tool is running within that node."""

refuse_shared_key: ContextVar[Callable[[], None]] = ContextVar("refuse_shared_key", default=lambda: None)
"""Fails the run if the caller is the tool of an inner agent that has no adapter (`libraries.py`)."""


def worker_context() -> WorkerContext:
    """Returns the context of the tool call that is running. Raises LookupError outside of the tools of durable agents.

    Its `unique_idempotency_key` is the same for all attempts of a tool call, and `stream` shows progress.
    """
    return context_of_node.get()() or current_context.get()


class StepContext(WorkerContext):
    """The context of a task, but with the key, attempts, log and checkpoints of one of its steps."""

    def __init__(self, steps: Steps, step: Step) -> None:
        task = steps.context
        super().__init__(task._scheduled_task, task._client, task._attempt, task.resources)
        self._steps = steps
        self._step = step
        self._identity = step.identity or step.key

    @property
    def attempt_number(self) -> int:
        """Number of earlier attempts of this tool call."""
        return self._steps.journal.failed_attempts[self._step.key]

    @property
    def idempotency_key(self) -> str:
        """Identical for all attempts of this tool call, also after a rescue."""
        refuse_shared_key.get()()
        run_id = self._steps.journal.records["run"]["id"]
        return hashlib.sha256(f"{run_id}/{self._identity}".encode(errors="replace")).hexdigest()[:20]

    @property
    def unique_idempotency_key(self) -> str:
        """Identical for all attempts of this tool call, and different for every other one."""
        prefix = call_keys.key_prefix_of(self._scheduled_task)
        if self._steps.journal.records["run"].get("has_call_key"):
            prefix = call_keys.CALL_KEY_PREFIX
        elif prefix == call_keys.CALL_KEY_PREFIX:  # the agent began before 0.6.0, and its calls keep their keys
            prefix = call_keys.run_path_of(self._scheduled_task)
        return f"{prefix}/{self.idempotency_key}"

    async def execute_and_checkpoint(self, callable: Callable[[CheckpointContext], Any], key: Key | None = None) -> Any:
        """Returns the result of `callable`, which is executed at most once over all attempts of this tool call."""
        self._checkpoints += key is None
        if key is not None:
            return await self._take_checkpoint(callable, f"={key}", {})
        if self._name_of("1") in self._steps.journal.records:  # a release before 0.6.0 has numbered them
            return await self._take_checkpoint(callable, str(self._checkpoints), {})
        with self._calls.calling(callable, None) as call:
            self._require_certain(call)
            try:
                return await self._take_checkpoint(callable, call.place, self._calls.label(call))
            except BaseException:
                self._calls.record_failure(call)
                raise

    def _name_of(self, place: str) -> str:
        return f"{self._identity}/checkpoint/{place}"

    def _require_certain(self, call: Call) -> None:
        """Raises RuntimeError if a recorded checkpoint may or may not belong to a call."""
        if not self._is_loaded:
            self._is_loaded = True
            for name, record in list(self._steps.journal.records.items()):
                if name.startswith(self._name_of("")) and "label" in record:
                    self._calls.add_label(record["label"], VariableValue())
        self._calls.find(call)

    async def _take_checkpoint(self, callable: Callable[[CheckpointContext], Any], place: str, label: Label) -> Any:
        name = self._name_of(place)
        if (record := self._steps.journal.records.get(name)) is not None:
            value = VariableValue.FromString(bytes.fromhex(record["value"]))
            return restore(record.get("kind", {}), value, return_annotation(callable))
        context = CheckpointContext(self._scheduled_task.variables)
        with call_keys.in_scope(lambda: f"{self.unique_idempotency_key}/checkpoint/{place}"):
            result = callable(context)
            if inspect.isawaitable(result):
                result = await result
        value, kind = encode_checkpoint(result, return_annotation(callable), self._scheduled_task, keeps_secrets=False)
        record = {"value": value.SerializeToString().hex()}
        record |= {part: content for part, content in (("kind", kind), ("label", label)) if content}
        await self._in_worker_loop(self._steps.write(context.log_output, {"end": name, "record": record}))
        return result
