"""Runs the loop of Pydantic AI in the task of a durable agent.

A *pass* is one execution of the loop from its start, in which recorded model requests and tool calls are replayed. A
*turn* is one request to the model with the tool calls of its response.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai import Conversation, ModelRequest, RunContext, UsageLimits
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.conversation import ConversationTypeAdapter
from pydantic_ai.durable_exec import conversation_id_from_run_id
from pydantic_ai.providers import infer_provider_class

from littlehorse.agents.agent_tasks import LoopPass, LoopSettings, StoredConversation
from littlehorse.agents.approvals import Review
from littlehorse.agents.journal import Journal
from littlehorse.pydantic_ai.approvals import Decisions
from littlehorse.pydantic_ai.durability import Durability
from littlehorse.pydantic_ai.failures import after_error
from littlehorse.pydantic_ai.resumed_turns import ResumedTurns
from littlehorse.pydantic_ai.run_changes import RunChanges
from littlehorse.pydantic_ai.steps import TurnSteps
from littlehorse.pydantic_ai.turn_streaming import TurnStreaming
from littlehorse.worker import WorkerContext


@dataclass(frozen=True)
class AgentSettings(LoopSettings):
    """An agent with the arguments of its runs."""

    agent: AbstractAgent[Any, Any]
    usage_limits: UsageLimits | None
    streams: bool
    holds_text: bool
    stateless_hooks: bool
    imported_providers: set[str] = field(default_factory=set)

    def limits_after(self, earlier: Conversation | None) -> UsageLimits:
        """Returns the limits of a run. The default only stops an endless loop, so it leaves out earlier runs."""
        if self.usage_limits is not None:
            return self.usage_limits
        limits = UsageLimits()
        if earlier is not None and limits.request_limit is not None:
            limits.request_limit += earlier.usage.requests
        return limits


class AgentPass(LoopPass):
    """One pass through the loop of Pydantic AI."""

    steps: TurnSteps

    def __init__(
        self,
        settings: AgentSettings,
        journal: Journal,
        context: WorkerContext,
        reviews: list[Review],
        history: StoredConversation,
    ) -> None:
        super().__init__(TurnSteps(journal, context), history)
        self._settings = settings
        self._decisions = Decisions(reviews)
        self._latest: Conversation | None = None

    def take_answers(self, reviews: list[Review]) -> None:
        """See `LoopPass`."""
        self._decisions.replace(reviews)

    async def _run_agent(self, prompt: str, deps: Any) -> object:
        await self._import_provider()
        settings = self._settings
        run_id = self.steps.journal.records["run"]["id"]
        own_deps = settings.dependencies.create(deps)
        changes = RunChanges(self.steps, settings.options, settings.dependencies.state_of(own_deps, deps))
        resumed = ResumedTurns(self.steps, changes, stateless_hooks=settings.stateless_hooks)
        capabilities: list[AbstractCapability[Any]] = [
            Durability(settings.name, self.steps, settings.options, self._decisions, changes, resumed, self._on_turn)
        ]
        streaming = TurnStreaming(self.steps, settings.agent, holds_text=settings.holds_text)
        if settings.streams:
            capabilities.append(streaming)
        earlier = ConversationTypeAdapter.validate_python(self._history) if self._history else None
        result = await settings.agent.run(
            prompt,
            conversation=earlier,
            conversation_id=None if self._history else conversation_id_from_run_id(run_id),
            run_id=run_id,
            deps=own_deps,
            usage_limits=settings.limits_after(earlier),
            capabilities=capabilities,
        )
        self._latest = result.conversation
        streaming.accept_output(result.output)
        return result.output

    async def _import_provider(self) -> None:
        """Imports the package of the provider in a thread, because it takes seconds and would block the event loop."""
        model = self._settings.agent.model
        if isinstance(model, str) and model not in self._settings.imported_providers:
            self._settings.imported_providers.add(model)
            with suppress(ImportError, ValueError):  # the request reports a missing package or an unknown provider
                await asyncio.to_thread(infer_provider_class, model.partition(":")[0])

    async def _after_error(self, error: Exception) -> int:
        return await after_error(self.steps, error, self._settings.options)

    def _on_turn(self, ctx: RunContext[Any], *requests: ModelRequest) -> None:
        self._latest = Conversation(
            messages=[*ctx.messages, *requests], usage=copy(ctx.usage), conversation_id=str(ctx.conversation_id)
        )
        # The checkpoints contain all messages but the history, so a short conversation need not be measured.
        if not self.steps.is_past and not self._fits(self._history_size + self.steps.journal.size):
            self._checked_conversation(0)

    def _current_conversation(self) -> StoredConversation:
        if self._latest is None:
            return self._history
        stored: StoredConversation = ConversationTypeAdapter.dump_python(self._latest, mode="json")
        return stored
