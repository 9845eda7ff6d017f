"""Executes the tasks of a durable agent: a pass through its loop, and the report of a failure."""

from __future__ import annotations

import asyncio
import json
import math
import uuid
from contextlib import suppress
from copy import copy, deepcopy
from dataclasses import dataclass
from typing import Any

from pydantic_ai import Conversation, ModelRequest, RunContext, UsageLimits
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.conversation import ConversationTypeAdapter
from pydantic_ai.durable_exec import conversation_id_from_run_id
from pydantic_ai.providers import infer_provider_class
from pydantic_core import to_jsonable_python

from littlehorse.exceptions import LHTaskException
from littlehorse.pydantic_ai.agent_workflow import AgentOptions, LoopState
from littlehorse.pydantic_ai.approvals import Decisions
from littlehorse.pydantic_ai.dependencies import Dependencies
from littlehorse.pydantic_ai.durability import Durability, Streaming
from littlehorse.pydantic_ai.failures import after_crash, after_error, failure_of
from littlehorse.pydantic_ai.journal import ConversationTooLarge, Journal, StepsMissing, replaced_tasks
from littlehorse.pydantic_ai.run_changes import RunChanges
from littlehorse.pydantic_ai.steps import JournalUnavailable, Steps, Suspended
from littlehorse.utils import sendable
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.masked_texts import MaskedTexts
from littlehorse.worker.calling.processes import RemoteTraceback
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

_INTEGERS = range(-(2**63), 2**63)
"""The integers that variables can have."""

_STATE_BYTES_MAX = 128 * 1024
"""Space in the result of a task for everything but the conversation and the output."""


@dataclass(frozen=True)
class AgentSettings:
    """An agent with the arguments of its runs."""

    name: str
    agent: AbstractAgent[Any, Any]
    options: AgentOptions
    dependencies: Dependencies
    usage_limits: UsageLimits | None
    streams: bool


class AgentTasks:
    """The task functions of an agent."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings
        self._is_provider_imported = not isinstance(settings.agent.model, str)

    async def run_agent(
        self,
        prompt: str,
        deps: dict[str, Any],
        history: dict[str, Any],
        earlier_tasks: list[Any],
        decisions: list[Any],
        context: WorkerContext,
    ) -> dict[str, Any]:
        """Runs the agent until it ends, fails or must wait. Returns the conversation, and a LoopState as `state`."""
        await self._import_provider()
        journal = Journal(context)
        try:
            await journal.load(earlier_tasks)
        except StepsMissing as error:
            return {
                "conversation": _without_masked(history, context),
                "state": _state(earlier_tasks, failure=failure_of(error)),
            }
        await after_crash(journal, self._settings.options)
        loop = LoopPass(self._settings, Steps(journal, context), Decisions(decisions), history)
        outcome = {} if journal.failure else await loop.run(prompt, deps.get("value"))
        conversation = _without_masked(loop.conversation(), context)
        return {"conversation": conversation, "state": _state(journal.tasks, failure=journal.failure, **outcome)}

    async def report_failure(self, failure: dict[str, Any], context: WorkerContext) -> None:
        """Fails like the exception of `failure_of`, but succeeds after a rescue, so that the loop continues.

        The task of the loop cannot fail in its place, because the server retries it, as after a crash.
        """
        if not await replaced_tasks(context, context.node_run_id.position - 1):
            await context.execute_and_checkpoint(lambda _: "[]")  # no entries; the task after a rescue finds it
            raise RuntimeError from RemoteTraceback(failure["traceback"], bytes.fromhex(failure["details"]))

    async def _import_provider(self) -> None:
        """Imports the package of the provider in a thread, because it takes seconds and would block the event loop."""
        if not self._is_provider_imported:
            self._is_provider_imported = True
            with suppress(ImportError, ValueError):  # the request reports a missing package or an unknown provider
                await asyncio.to_thread(infer_provider_class, str(self._settings.agent.model).partition(":")[0])


class LoopPass:
    """One pass through the loop of an agent. `history` is the conversation that the run continues, or empty."""

    def __init__(self, settings: AgentSettings, steps: Steps, decisions: Decisions, history: dict[str, Any]) -> None:
        self._settings = settings
        self._steps = steps
        self._decisions = decisions
        self._history = history
        self._history_size = _size(history)
        self._latest: Conversation | None = None

    async def run(self, prompt: str, deps: Any) -> dict[str, Any]:
        """Returns the fields of the LoopState that say how the workflow continues."""
        try:
            result = await self._steps.run_loop(self._run_agent(prompt, deps))
            self._latest = result.conversation
            output = self._output(result.output)
            self._check_size(_size(output))
        except Suspended as suspension:
            return {"approvals": suspension.approvals}
        except (JournalUnavailable, LHTaskException):
            raise
        except Exception as error:  # any code of the agent may raise anything
            seconds, milliseconds = divmod(await after_error(self._steps, error, self._settings.options), 1000)
            await asyncio.sleep(milliseconds / 1000)  # the server sleeps for whole seconds only
            return {"delay_seconds": seconds}
        return {"is_done": True, "output": output}

    def conversation(self) -> dict[str, Any]:
        """Returns the messages and the usage so far as JSON; the history if they are too large for the server."""
        stored = self._stored()
        return stored if self._fits(_size(stored)) else self._history

    async def _run_agent(self, prompt: str, deps: Any) -> Any:
        settings, journal = self._settings, self._steps.journal
        if "run" not in journal.records:
            journal.note("run", {"id": str(uuid.uuid4())})
        run_id = journal.records["run"]["id"]
        changes = RunChanges(settings.dependencies.are_own)
        capabilities: list[AbstractCapability[Any]] = [
            Durability(settings.name, self._steps, settings.options, self._decisions, changes, self._on_turn)
        ]
        if settings.streams:
            capabilities.append(Streaming(self._stream))
        return await settings.agent.run(
            prompt,
            conversation=ConversationTypeAdapter.validate_python(self._history) if self._history else None,
            conversation_id=None if self._history else conversation_id_from_run_id(run_id),
            run_id=run_id,
            deps=settings.dependencies.create(deps),
            usage_limits=settings.usage_limits,
            capabilities=capabilities,
        )

    def _output(self, output: Any) -> Any:
        """Returns the output as JSON. A workflow that awaits it reads fields by their names, not by their aliases."""
        is_child = self._steps.context.wf_run_id.HasField("parent_wf_run_id")
        return _storable(to_jsonable_python(output, bytes_mode="base64", by_alias=not is_child, round_trip=is_child))

    def _stream(self, text: str) -> None:
        if self._steps.is_streaming:
            self._steps.context.stream(text)

    def _on_turn(self, ctx: RunContext[Any], *requests: ModelRequest) -> None:
        self._latest = Conversation(
            messages=[*ctx.messages, *requests], usage=copy(ctx.usage), conversation_id=str(ctx.conversation_id)
        )
        # The checkpoints contain all messages but the history, so a short conversation need not be measured.
        if not self._steps.is_past and not self._fits(self._history_size + self._steps.journal.size):
            self._check_size(0)

    def _stored(self) -> dict[str, Any]:
        if self._latest is None:
            return self._history
        stored: dict[str, Any] = _storable(ConversationTypeAdapter.dump_python(self._latest, mode="json"))
        return stored

    def _check_size(self, output_size: int) -> None:
        if not self._fits(size := _size(self._stored()) + output_size):
            raise ConversationTooLarge("with the history and the output, it", self._history_size + size)

    def _fits(self, size: int) -> bool:
        """The server stores the inputs of a task together with its result."""
        return self._history_size + size <= STORED_VALUE_MAX_BYTES - _STATE_BYTES_MAX


def _without_masked(conversation: dict[str, Any], context: WorkerContext) -> dict[str, Any]:
    """Removes the masked inputs from the messages of a conversation, which every reader of the run sees."""
    masked = MaskedTexts(context._scheduled_task.variables)
    if masked.texts == []:
        return conversation
    conversation = deepcopy(conversation)
    for message in conversation.get("messages", ()):
        for part in (message, *message.get("parts", ())):
            part.update(
                {key: masked.mask_data(part[key]) for key in ("content", "args", "instructions") if key in part}
            )
    return conversation


def _state(tasks: list[Any], **fields: Any) -> dict[str, Any]:
    waiting = LoopState(tasks=tasks, is_done=False, output=None, approvals=[], delay_seconds=0, failure={})
    return {**waiting, **fields}


def _size(value: Any) -> int:
    return len(json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode())


def _storable(value: Any) -> Any:
    """Replaces the numbers that variables cannot have by their texts."""
    if isinstance(value, dict):
        return {key: _storable(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_storable(item) for item in value]
    if isinstance(value, str):
        return sendable(value)
    is_unusual = (isinstance(value, int) and value not in _INTEGERS) or (
        isinstance(value, float) and not math.isfinite(value)
    )
    return str(value) if is_unusual else value
