"""Numbers the steps of Pydantic AI by their turns, and tells the library which of them are replayed."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from pydantic_ai import ApprovalRequired, CallDeferred, ModelResponse, ModelRetry, ToolFailed
from pydantic_ai.durable_exec import durable_unit_scope, record_durable_unit, replay_scope

from littlehorse.agents.agent_workflow import StepOptions
from littlehorse.agents.journal import Entry, Journal, Record
from littlehorse.agents.steps import Result, Step, Steps
from littlehorse.worker import WorkerContext


class TurnSteps(Steps):
    """The steps of one pass through the loop. A turn is a request to the model with the tool calls of its response."""

    deferrals = (ApprovalRequired, CallDeferred)
    answers = (ModelRetry, ToolFailed, *deferrals)

    def __init__(self, journal: Journal, context: WorkerContext) -> None:
        super().__init__(journal, context)
        self.turn = 0
        self._occurrences = Counter[str]()
        self.is_streaming = False
        """Whether the latest response of the model is a new one, as opposed to a recorded one."""
        self.streamed_responses: list[ModelResponse] = []
        """What the models have written in this turn, before any hook has changed it."""

    @property
    def is_past(self) -> bool:
        """Whether the model has already been sent the results of this turn."""
        return f"{self.turn + 1}/request" in self.journal.records

    def next(self, name: str, title: str, options: StepOptions, *, is_tool: bool = False) -> Step:
        """Returns the next step of this turn with this name."""
        key = f"{self.turn}/{name}"
        self._occurrences[key] += 1
        return Step(f"{key}/{self._occurrences[key]}", title, options, is_tool)

    async def run_loop(self, loop: Coroutine[Any, Any, Result]) -> Result:
        """See `Steps`."""
        with replay_scope():
            return await super().run_loop(loop)

    async def replay(self, step: Step) -> Any:
        """See `Steps`."""
        record_durable_unit(executed=False)
        return await super().replay(step)

    @asynccontextmanager
    async def execute(self, step: Step) -> AsyncIterator[Record]:
        """See `Steps`."""
        async with super().execute(step) as record:
            with durable_unit_scope():
                yield record

    async def _record(self, step: Step, record: Record, log: str, *others: Entry) -> None:
        record_durable_unit(executed=True)
        await super()._record(step, record, log, *others)
