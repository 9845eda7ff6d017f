"""Defines the task functions. The workers of every agent have them, but few ever get such a task."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Any

from littlehorse.pydantic_ai.agent_tasks import AgentSettings
from littlehorse.worker import WorkerContext

if TYPE_CHECKING:
    from littlehorse.pydantic_ai.task_per_call.agent_steps import AgentSteps

_NOT_IN_NAMES = re.compile("[^A-Za-z0-9]+")
"""Characters of tool names that names of TaskDefs cannot have. Tools whose names then agree share a TaskDef."""


class CallTasks:
    """The tasks for the model requests and tool calls of an agent."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings

    @cached_property
    def _steps(self) -> AgentSteps:
        from littlehorse.pydantic_ai.task_per_call.agent_steps import AgentSteps

        return AgentSteps(self._settings)

    def by_name(self, tools: Iterable[str]) -> dict[str, Callable[..., Any]]:
        """Returns the task functions by the names of their TaskDefs. `NAME-tool` calls tools without a task."""
        other = f"{self._settings.name}-tool"
        names = {other, *(f"{other}-{_NOT_IN_NAMES.sub('-', tool).strip('-')}" for tool in tools)}
        tasks: dict[str, Callable[..., Any]] = {f"{self._settings.name}-model": self.request_model}
        return tasks | dict.fromkeys(sorted(names), self.call_tool)

    async def request_model(
        self, prompt: str, conversation: dict[str, Any], calls: list[Any], deps: dict[str, Any], context: WorkerContext
    ) -> dict[str, Any]:
        """Sends the prompt, or the results of all tool calls, to the model."""
        return await self._steps.request_model(prompt, conversation, calls, deps, context)

    async def call_tool(
        self, prompt: str, call: dict[str, Any], deps: dict[str, Any], context: WorkerContext
    ) -> dict[str, Any]:
        """Executes a tool call of the model."""
        return await self._steps.call_tool(prompt, call, deps, context)
