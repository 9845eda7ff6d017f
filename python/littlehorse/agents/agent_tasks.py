"""Executes the tasks of a durable agent: a pass through its loop, and the report of a failure.

A *pass* is one execution of the agent's loop from its start. It replays the *steps*, such as model requests and tool
calls, that the journal has recorded (`journal.py`), and executes new steps until the agent ends, fails or must wait.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import math
import re
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pydantic_core import to_jsonable_python

from littlehorse._definitions.spec_schemas import REFUSES_LOSSES
from littlehorse._text.run_ids import run_name
from littlehorse._values.notes.files import contains_bytes
from littlehorse._values.passing.sending import send_for_display
from littlehorse.agents.agent_workflow import AgentOptions, LoopState
from littlehorse.agents.approvals import Review
from littlehorse.agents.dependencies import Dependencies
from littlehorse.agents.failures import PromptChanged, after_crash, failure_of
from littlehorse.agents.files import deps_in, noted_output
from littlehorse.agents.journal import ConversationTooLarge, Journal, StepsMissing, TaskCheckpoints, replaced_tasks
from littlehorse.agents.kept_passes import KeptPasses
from littlehorse.agents.libraries import adapt_libraries
from littlehorse.agents.schemas import ExpectedOutput, json_of
from littlehorse.agents.steps import JournalUnavailable, Steps, Suspended
from littlehorse.exceptions import LHTaskException
from littlehorse.utils import sendable
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.masked_texts import MASK, MaskedTexts
from littlehorse.worker.calling.processes import RemoteTraceback
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

_INTEGERS = range(-(2**63), 2**63)
"""The integers that variables can have."""

_LONG_NUMBER = re.compile("[0-9]{19}")
"""The digits of any integer beyond these."""

_STATE_BYTES_MAX = 128 * 1024
"""Space in the result of a task for everything but the conversation and the output."""


StoredConversation = dict[str, Any]
"""The variable `conversation`: the list `messages` in the JSON of the library, and whatever else the library keeps."""

_CONTENT_FIELDS = frozenset(("content", "args", "arguments", "instructions", "output", "text", "artifact"))


@dataclass(frozen=True)
class LoopSettings:
    """What the agents of all libraries have."""

    name: str
    options: AgentOptions
    dependencies: Dependencies


class AgentTasks:
    """The task functions of an agent."""

    def __init__(
        self,
        settings: LoopSettings,
        create_pass: Callable[[Journal, WorkerContext, list[Review], StoredConversation], LoopPass],
        keeps_passes: bool = True,
    ) -> None:
        self._settings = settings
        self._create_pass = create_pass
        self._keeps_passes = keeps_passes
        self._kept = KeptPasses()
        self.output_type: object = Any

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
        inputs = run_name(context.wf_run_id), prompt, deps, history
        loop = await self._kept_pass(earlier_tasks, inputs, decisions, context)
        if loop is None:
            journal = Journal(context, refuses_losses=REFUSES_LOSSES in deps)
            try:
                await journal.load(earlier_tasks)
            except StepsMissing as error:
                return {
                    "conversation": _without_masked(history, context),
                    "state": _state(earlier_tasks, failure=failure_of(error)),
                }
            await after_crash(journal, self._settings.options)
            loop = self._create_pass(journal, context, decisions, history)
        journal = loop.steps.journal
        # Most runs wait only once, and their single replay costs less than the memory.
        loop.steps.may_park = self._keeps_passes and bool(decisions)
        loop.returns_files = "returns_files" in deps
        loop.expected_output = ExpectedOutput(self.output_type, deps.get("expected", ""))
        if journal.failure:  # the attempt that has failed may have crashed before it could withdraw its text
            loop.steps.text.withdraw_earlier_attempts()
        outcome = {} if journal.failure else await loop.run(prompt, deps_in(deps))
        if outcome.get("approvals"):
            await _copy_steps(loop.steps)
        if loop.steps.is_parked:
            journal.tasks[-1]["kept"] = self._kept.keep(loop, inputs, decisions)
        for review in outcome.get("approvals", ()):  # approvers must see the call, but not the secrets in it
            review["text"] = MaskedTexts(context._scheduled_task.variables[:2]).mask(review["text"])
        conversation, failure = _without_masked(loop.conversation(), context), _with_frames(journal.failure, context)
        return {"conversation": conversation, "state": _state(list(journal.tasks), failure=failure, **outcome)}

    def without_kept_passes(self) -> AgentTasks:
        """Returns the same functions for a test world, whose faults must find each pass in its beginning."""
        return AgentTasks(self._settings, self._create_pass, keeps_passes=False)

    async def _kept_pass(
        self, earlier: list[TaskCheckpoints], inputs: object, decisions: list[Review], context: WorkerContext
    ) -> LoopPass | None:
        """Returns the pass of the previous task, if this worker has kept it and it can continue."""
        loop = self._kept.take(earlier[-1].get("kept", "") if earlier else "", inputs, decisions)
        if loop is None:
            return None
        is_moved = False
        try:
            is_moved = await loop.steps.journal.move_to(context) and loop.steps.is_parked
        finally:
            if not is_moved:
                loop.steps.abandon()
        loop.steps.context = context
        loop.take_answers(decisions)
        return loop if is_moved else None

    async def report_failure(self, failure: dict[str, Any], context: WorkerContext) -> None:
        """Fails like the exception of `failure_of`, but succeeds after a rescue, so that the loop continues.

        The agent's own task cannot fail in its place, because the server would retry that task, as after a crash.
        """
        if not await replaced_tasks(context, context.node_run_id.position - 1):
            # This checkpoint has no entries. It only lets the task after a rescue see that the failure was reported.
            await context.execute_and_checkpoint(lambda _: "[]")
            text = bytes.fromhex(failure.get("frames", "")).decode() or failure["traceback"]
            raise RuntimeError from RemoteTraceback(text, bytes.fromhex(failure["details"]))


class LoopPass(ABC):
    """One pass through the loop of an agent. `history` is the conversation that the run continues, or empty."""

    def __init__(self, steps: Steps, history: StoredConversation) -> None:
        self.steps = steps
        self.returns_files = False
        """Whether the workflow has the task that returns an output with a binary file."""
        self.expected_output = ExpectedOutput(Any, "")
        self._history = history
        self._history_size = _size(history)
        self._final: StoredConversation | None = None
        """The conversation with which this task ends, once its size has been checked."""

    async def run(self, prompt: str, deps: Any) -> dict[str, Any]:
        """Returns the fields of the LoopState that say how the workflow continues."""
        self._final = None
        try:
            return await self._outcome(prompt, deps)
        except JournalUnavailable, LHTaskException:
            raise
        except Exception as error:  # any code of the agent may raise anything
            if self.steps.is_parked:
                self.steps.abandon()
            seconds, milliseconds = divmod(await self._after_error(error), 1000)
            if self.steps.journal.failure:
                self.steps.text.withdraw_drafts()
            await asyncio.sleep(milliseconds / 1000)  # the server sleeps for whole seconds only
            return {"delay_seconds": seconds}

    def conversation(self) -> dict[str, Any]:
        """Returns the messages and the usage so far as JSON; the history if they are too large for the server."""
        if self._final is not None:
            return self._final
        stored, size = _storable_with_size(self._current_conversation())
        return stored if self._fits(size) else self._history

    async def run_loop(self, prompt: str, deps: Any) -> object:
        """Returns the output of the agent. Raises Suspended, or the exception of the loop."""
        if self.steps.is_parked:
            return await self.steps.resume()
        adapt_libraries()
        if "run" not in self.steps.journal.records:
            id = uuid.uuid5(uuid.NAMESPACE_URL, self.steps.context.unique_idempotency_key)
            rules = dict.fromkeys(("has_paths", "has_call_key", "passes_changes"), True)
            self.steps.journal.note("run", {"id": str(id), **rules})
        self._require_same_prompt(prompt)
        return await self.steps.run_loop(self._run_agent(prompt, deps))

    def _require_same_prompt(self, prompt: str) -> None:
        """Raises PromptChanged if a replay would continue with the responses to another prompt (11/E-5606)."""
        journal = self.steps.journal
        if journal.is_prompt_masked:  # a digest would let readers of the run test their guesses
            return
        current = {"digest": hashlib.sha256(json.dumps(prompt).encode()).hexdigest()}
        recorded = journal.records.get("prompt")
        if recorded == current:
            return
        if recorded and any("result" in each or "checkpoint" in each for each in journal.records.values()):
            raise PromptChanged(
                "The prompt has changed, but the recorded steps belong to the old prompt. Start a new run, or restore "
                "the prompt and rescue this run"
            )
        journal.note("prompt", current)

    @abstractmethod
    def take_answers(self, reviews: list[Review]) -> None:
        """Gives a parked pass all answers of its run."""

    @abstractmethod
    async def _run_agent(self, prompt: str, deps: Any) -> object:
        """Runs the loop of the library, and returns its output."""

    @abstractmethod
    async def _after_error(self, error: Exception) -> int:
        """Forgets the failed steps. Returns the delay before the retry in milliseconds, or records the failure."""

    @abstractmethod
    def _current_conversation(self) -> StoredConversation:
        """Returns the messages so far."""

    async def _outcome(self, prompt: str, deps: Any) -> dict[str, object]:
        self.expected_output.require_fit()
        outcome: dict[str, object]
        try:
            outcome = {"is_done": True, **self._output(await self.run_loop(prompt, deps))}
        except Suspended as suspension:
            outcome = {"approvals": suspension.approvals}
        self._final = self._checked_conversation(_size(outcome))
        return outcome

    def _output(self, output: Any) -> dict[str, object]:
        """Returns the output as JSON. A workflow that awaits it reads fields by their names, not by their aliases."""
        is_child = self.steps.context.wf_run_id.HasField("parent_wf_run_id")
        try:
            data = to_jsonable_python(output, bytes_mode="base64", by_alias=not is_child, round_trip=is_child)
        except ValueError:  # a model cannot write a binary file as text
            if not (self.returns_files and contains_bytes(output)):
                raise
            renamed = self.expected_output.renamed(output, keeps_notes=True)
            return {"noted_output": noted_output(renamed or send_for_display(output))}
        if (renamed := self.expected_output.renamed(output, keeps_notes=False)) is not None:
            data = json_of(renamed)
        return {"output": _storable(data)}

    def _checked_conversation(self, output_size: int) -> StoredConversation:
        """Raises ConversationTooLarge."""
        stored, size = _storable_with_size(self._current_conversation())
        if not self._fits(size + output_size):
            raise ConversationTooLarge("with the history and the output, it", self._history_size + size + output_size)
        return stored

    def _fits(self, size: int) -> bool:
        """Returns whether a result of this size can be stored. The server stores it together with the history."""
        return self._history_size + size <= STORED_VALUE_MAX_BYTES - _STATE_BYTES_MAX


def _with_frames(failure: dict[str, str], context: WorkerContext) -> dict[str, str]:
    """Reduces the traceback of a masked agent to its class and frames (01/MSK-8).

    They are encoded, because the failure becomes a masked input, whose texts the server replaces in errors.
    """
    masked = MaskedTexts(context._scheduled_task.variables, context._log.follows_inputs)
    if not (failure and masked.hides_all):
        return failure
    return failure | {"traceback": MASK, "frames": masked.mask(failure["traceback"]).encode().hex()}


async def _copy_steps(steps: Steps) -> None:
    """The retry of a task whose copy has failed replays the run."""
    try:
        await steps.journal.copy_if_due()
    except BaseException:
        steps.abandon()
        raise


def _without_masked(conversation: dict[str, Any], context: WorkerContext) -> dict[str, Any]:
    """Removes the masked inputs from the messages of a conversation, which every reader of the run sees."""
    masked = MaskedTexts(context._scheduled_task.variables)
    # `texts` may also be None, which calls for masking, so only the empty list means that nothing is masked.
    if masked.texts == []:
        return conversation
    return {key: _mask_contents(part, masked) if key == "messages" else part for key, part in conversation.items()}


def _mask_contents(part: object, masked: MaskedTexts) -> object:
    """Masks the contents of messages, but not their roles, ids and times, which the library must still read."""
    if isinstance(part, list):
        return [masked.mask(item) if isinstance(item, str) else _mask_contents(item, masked) for item in part]
    if isinstance(part, dict):
        return {
            key: masked.mask_data(item) if key in _CONTENT_FIELDS else _mask_contents(item, masked)
            for key, item in part.items()
        }
    return part


def _state(tasks: list[Any], **fields: Any) -> dict[str, Any]:
    waiting = LoopState(tasks=tasks, is_done=False, output=None, approvals=[], delay_seconds=0, failure={})
    return {**waiting, **fields}


def _size(value: Any) -> int:
    return len(json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode())


def _storable_with_size(conversation: StoredConversation) -> tuple[StoredConversation, int]:
    """Each task returns the whole conversation, whose text usually shows that `_storable` would change nothing."""
    with suppress(ValueError):  # an infinity
        text = json.dumps(conversation, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        if sendable(text) == text and not _LONG_NUMBER.search(text):
            return conversation, len(text.encode())
    stored = _storable(conversation)
    return stored, _size(stored)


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
