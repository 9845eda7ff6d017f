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
from littlehorse.worker import CheckpointContext, WorkerContext
from littlehorse.worker.checkpoints.values import encode_checkpoint, restore, return_annotation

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

    async def execute_and_checkpoint(self, callable: Callable[[CheckpointContext], Any], key: Key | None = None) -> Any:
        """Returns the result of `callable`, which is executed at most once over all attempts of this tool call."""
        # Only the checkpoints without a key are numbered.
        self._checkpoints += key is None
        key = f"{self._identity}/checkpoint/{self._checkpoints if key is None else f'={key}'}"
        if (record := self._steps.journal.records.get(key)) is not None:
            value = VariableValue.FromString(bytes.fromhex(record["value"]))
            return restore(record.get("kind", {}), value, return_annotation(callable))
        context = CheckpointContext(self._scheduled_task.variables)
        result = callable(context)
        if inspect.isawaitable(result):
            result = await result
        value, kind = encode_checkpoint(result, return_annotation(callable), self._scheduled_task, keeps_secrets=False)
        record = {"value": value.SerializeToString().hex(), **({"kind": kind} if kind else {})}
        await self._in_worker_loop(self._steps.write(context.log_output, {"end": key, "record": record}))
        return result
