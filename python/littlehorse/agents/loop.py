"""Gives the loop of any library its steps: model requests, tool calls, approvals and questions (11/E-5600).

A step is found by its content, so parallel branches may reach their steps in any order. Its key is
`SCOPE/KIND/NAME/DIGEST/OCCURRENCE`, followed by the number of times that the loop itself has already tried it.

The loop starts over after each crash, approval or retry. Each such execution is a *pass*, in which recorded steps
return their recorded outcomes. A *scope* is a part of the agent that is replayed as a whole: the entire loop, or one
execution of a graph's node. The *content* is the key up to the digest of the step's arguments, and the *occurrence*
counts the steps with equal content.

A pass runs from `_run` to the end of the library's loop. A step in it takes one of these routes:

* If the journal has its record, the step is replayed.
* Otherwise the `Supervisor` must admit it. It is then executed and recorded.
* A step inside another step is only called, because the record of the outer step covers it.
* An approval or a question returns its recorded answer. Without a valid answer, it waits until the pass is cancelled.

If the pass ends with an error, `_after_error` decides which steps the next pass executes again.
"""

from __future__ import annotations

import asyncio
import hashlib
import inspect
import json
import reprlib
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from dataclasses import replace
from typing import Any, TypeVar, overload

from pydantic_core import to_jsonable_python

from littlehorse.agents.agent_workflow import AgentOptions, StepOptions
from littlehorse.agents.approvals import (
    Decision,
    FormAnswers,
    InvalidAnswer,
    Review,
    approval_notes,
    latest_reviews,
    read_decision,
    read_json,
    refusal_text,
)
from littlehorse.agents.failures import NEVER_RETRIED, Unsupported, causes_of, repeat
from littlehorse.agents.journal import Record
from littlehorse.agents.recorded_values import decode, encode_exactly
from littlehorse.agents.state_changes import StateChanges
from littlehorse.agents.step_context import StepContext, current_context
from littlehorse.agents.steps import Step, Steps
from littlehorse.agents.supervisor import Supervisor
from littlehorse.durable.direct import NoSender
from littlehorse.text.agent_notes import format_question
from littlehorse.utils import sendable

Result = TypeVar("Result")

_WHOLE_LOOP = "loop"
"""The scope of the steps of a loop that starts from its beginning in each pass."""

_enclosing_step: ContextVar[Step | None] = ContextVar("enclosing_step", default=None)


class Loop:
    """Records the steps of an agent. The function of a `DurableLoop` gets it as its first argument.

    Attributes:
        messages: The conversation, which begins with that of an earlier run. The run's page shows what you append.
        deps: The dependencies of the run.
    """

    def __init__(self, steps: Steps, options: AgentOptions, reviews: list[Review], owns_deps: bool) -> None:
        self.messages: list[Any] = []
        self.deps: Any = None
        self._steps = steps
        self._options = options
        self._owns_deps = owns_deps
        self._changes = StateChanges()
        self._answers = {id: review["decision"] for (_, id), review in latest_reviews(reviews).items()}
        finished = [key for key, record in steps.journal.records.items() if "result" in record]
        recorded = [*finished, *steps.journal.called, *self._answers]
        self._supervisor = Supervisor(steps, recorded, options.tool.timeout_seconds)
        self._occurrences = Counter[str]()
        self._tries = Counter[str]()
        self._failed: dict[str, list[str]] = {}
        """For each content, the occurrences whose last try has failed."""
        self._handled_errors = 0
        """Number of errors after which the loop has gone on to another step."""
        self._last_response: str | None = None
        """The key of the latest step, if that is a response which has arrived in this pass."""

    @overload
    async def model(self, request: object, send: Callable[[], Awaitable[Result]]) -> Result: ...
    @overload
    async def model(self, request: object, send: Callable[[], Result]) -> Result: ...
    async def model(self, request: object, send: Callable[[], object]) -> object:
        """Returns the recorded response to a request, or calls `send` and records its result.

        Args:
            request: JSON data that identifies the request, such as its messages. Leave out what a release may change
                under open runs, such as the instructions.
            send: Asks the model. A function without `async` is called in a thread.
        """
        content = self._content("model", "", request)
        return await self._step(content, "request to the model", self._options.model, send, is_tool=False)

    @overload
    async def tool(
        self, name: str, arguments: Mapping[str, object], call: Callable[[], Awaitable[Result]], id: str = ""
    ) -> Result: ...
    @overload
    async def tool(
        self, name: str, arguments: Mapping[str, object], call: Callable[[], Result], id: str = ""
    ) -> Result: ...
    async def tool(
        self, name: str, arguments: Mapping[str, object], call: Callable[[], object], id: str = ""
    ) -> object:
        """Returns the recorded result of a tool call, or calls the tool and records its result.

        Args:
            name: The name of the tool, as in the option `tools`.
            arguments: JSON data that identifies the call.
            call: Calls the tool, which can use `worker_context()`. A function without `async` is called in a thread.
            id: Tells parallel calls with equal arguments apart, such as the id that the model has given the call.
        """
        title = f"{name}({', '.join(f'{key}={reprlib.repr(value)}' for key, value in arguments.items())})"
        content = self._content("tool", name, [id, arguments])
        return await self._step(content, title, self._options.of_tool(name), call, is_tool=True)

    async def approve(self, name: str, arguments: Mapping[str, object], id: str = "") -> Decision:
        """Asks an approver about a tool call. The run occupies no worker while it waits.

        Call the tool with the `arguments` of the decision, because the approver can change them.
        """
        return await self._approve(name, arguments, id, "", lambda decision: decision)

    def stream(self, text: str) -> None:
        """Shows a piece of the model's text to the followers of the run. Call it in `send`, which a replay skips."""
        if text:
            self._steps.context.stream(sendable(text))

    # The adapters of this package use or override the following methods.

    def _scope(self) -> str:
        """Identifies the part of the agent that is running, if parts are replayed separately."""
        return _WHOLE_LOOP

    def _encode(self, result: object) -> object:
        return encode_exactly(result)

    def _decode(self, recorded: object) -> object:
        return decode(recorded)

    def _rewind(self) -> None:
        """Lets the library repeat its steps within a pass."""
        self._occurrences.clear()
        self._tries.clear()
        self._failed.clear()

    @property
    def _is_in_step(self) -> bool:
        return _enclosing_step.get() is not None

    async def _approve(
        self, name: str, arguments: Mapping[str, object], id: str, remark: str, convert: Callable[[Decision], Result]
    ) -> Result:
        """Asks until `convert` raises no InvalidAnswer."""
        shown = to_jsonable_python(arguments)

        def read(answers: FormAnswers) -> Result:
            decision = read_decision(answers, shown)
            # The approver has seen JSON. An argument that was not changed keeps its original Python value.
            unchanged = {key: arguments[key] for key, value in shown.items() if decision.arguments[key] is value}
            return convert(replace(decision, arguments={**decision.arguments, **unchanged}))

        key = self._next_occurrence(self._content("approval", name, [id, arguments]))
        return await self._review(
            lambda problem: Review(turn=0, id=key, tool=name, text=approval_notes(name, shown, remark, problem)), read
        )

    def _take_edit(self, name: str, arguments: Mapping[str, object], id: str) -> Mapping[str, object] | None:
        """Returns the arguments of a call that an approver has changed and approved, without asking anybody."""
        # The id tells calls apart, so this approval is the first occurrence of its content.
        key = f"{self._content('approval', name, [id, arguments])}/1"
        try:
            decision = read_decision(self._answers.get(key, {}), arguments)
        except InvalidAnswer:  # `approve` asks again
            return None
        if not decision.is_edited:
            return None
        self._supervisor.visit(key)
        return decision.arguments

    async def _ask(
        self, question: str, schema: Mapping[str, object], id: str, convert: Callable[[object], Result]
    ) -> Result:
        """Asks for JSON, or for text if the schema says so, until `convert` raises no InvalidAnswer."""
        key = self._next_occurrence(self._content("question", "", id))
        parse: Callable[[str], object] = str if schema.get("type") == "string" else read_json

        def describe(problem: str) -> Review:
            return Review(turn=0, id=key, text=format_question(sendable(f"{question}\n\n{problem}".strip()), schema))

        return await self._review(describe, lambda answers: convert(parse(answers.get("answer") or "")))

    async def _run(self, main: Coroutine[Any, Any, Result]) -> Result:
        """Makes one pass through the loop."""
        _enclosing_step.set(None)  # a tool of another agent may call this agent directly
        self._supervisor.restart_timer()
        try:
            result = await main
        finally:
            await self._supervisor.close()
        self._supervisor.require_visited(_WHOLE_LOOP)
        return result

    async def _after_error(self, error: Exception) -> int:
        """Forgets the steps that have caused an error. Returns the delay before the retry in milliseconds.

        Each of the `failed` steps uses up an attempt. The `others` are executed again without doing so. An earlier
        error that the loop has handled is in neither group unless it is a cause, so the next pass replays that error.
        """
        causes = set(map(id, causes_of(error)))
        journal = self._steps.journal
        is_final = isinstance(error, NEVER_RETRIED)
        failed: dict[str, StepOptions] = {}
        others = sorted(journal.begun)
        for number, raised in enumerate(self._steps.errors):
            # A library may replace an exception without naming its cause.
            if id(raised.error) in causes or (number >= self._handled_errors and not is_final):
                if raised.step.is_tool or isinstance(raised.error, Exception):
                    failed[raised.step.key] = raised.step.options
                else:
                    others.append(raised.step.key)
        if not failed and not is_final and self._last_response is not None:
            others.append(self._last_response)  # an unusable response would fail every rescue
        # If no step has failed, the loop's own code has. It then gets the retries of a tool.
        return await repeat(journal, failed or {_WHOLE_LOOP: self._options.tool}, others, error, is_final=is_final)

    def _content(self, kind: str, name: str, identity: object) -> str:
        outer = _enclosing_step.get()
        parts = [outer and outer.identity, to_jsonable_python(identity, bytes_mode="base64")]
        return f"{self._scope()}/{kind}/{name.replace('/', '.')}/{digest_of(parts)}"

    def _next_occurrence(self, content: str) -> str:
        if self._failed.get(content):  # the library's own retry keeps its idempotency key
            return self._failed[content].pop(0)
        self._occurrences[content] += 1
        return f"{content}/{self._occurrences[content]}"

    async def _review(self, describe: Callable[[str], Review], read: Callable[[FormAnswers], Result]) -> Result:
        if self._is_in_step:
            await self._steps.interrupt(Unsupported("A step cannot wait for an approval. Ask before it begins"))
        review = describe("")
        await self._supervisor.admit(review["id"])
        self._handled_errors = len(self._steps.errors)
        self._last_response = None
        if (answers := self._answers.get(review["id"])) is not None:
            try:
                return read(answers)
            except InvalidAnswer as problem:
                review = describe(refusal_text(problem))
        await self._supervisor.wait_for_person(review)
        raise AssertionError("only a cancellation ends the wait")

    async def _step(
        self, content: str, title: str, options: StepOptions, function: Callable[[], object], *, is_tool: bool
    ) -> object:
        occurrence = self._next_occurrence(content)
        step = Step(f"{occurrence}/{self._tries[occurrence]}", title, options, is_tool, identity=occurrence)
        try:
            if self._is_in_step:  # the record of the outer step covers it
                return await self._call(step, function, {})
            result = await self._replay_or_execute(step, function)
        except Exception:
            self._tries[occurrence] += 1
            self._failed.setdefault(content, []).append(occurrence)
            raise
        needless_try = self._tries[occurrence] + 1
        # An earlier pass may have needed more tries. They count as visited, or the replay would seem to have diverged.
        while f"{occurrence}/{needless_try}" in self._steps.journal.called:
            self._supervisor.visit(f"{occurrence}/{needless_try}")
            needless_try += 1
        return result

    async def _replay_or_execute(self, step: Step, function: Callable[[], object]) -> object:
        journal = self._steps.journal
        if step.key in journal.records or step.key in journal.failed_attempts:
            self._supervisor.visit(step.key)
        else:
            await self._supervisor.admit(step.key)
        self._handled_errors = len(self._steps.errors)
        self._last_response = None
        state = {"deps": self.deps} if self._owns_deps else {}
        with self._supervisor.running():
            if (record := journal.records.get(step.key)) is not None:
                self._changes.restore(state, record)
                return self._decode(await self._steps.replay(step))
            async with self._steps.execute(step) as record:
                with self._changes.observing(state, record):
                    result = await self._call(step, function, record)
                record["result"] = await self._recordable(step, result)
        self._last_response = None if step.is_tool else step.key
        return result

    async def _recordable(self, step: Step, result: object) -> object:
        try:
            return self._encode(result)
        except (TypeError, ValueError, RecursionError) as error:
            await self._steps.interrupt(Unsupported(f"The result of {step.title} cannot be recorded: {error}"))

    async def _call(self, step: Step, function: Callable[[], object], record: Record) -> object:
        context = StepContext(self._steps, step)
        context_token = current_context.set(context)
        step_token = _enclosing_step.set(step)
        try:
            if inspect.iscoroutinefunction(function):
                return await function()
            result = await self._steps.finish_despite_interruption(_in_thread(function))
            return await result if inspect.isawaitable(result) else result
        except NoSender:  # a library would hand it to the model, and go on without the person
            text = f"{step.title} uses ask() or receive(), which work only in workflows. Let it require approval"
            await self._steps.interrupt(Unsupported(text))
        finally:
            _enclosing_step.reset(step_token)
            current_context.reset(context_token)
            record["log"] = context.log_output


def digest_of(content: object) -> str:
    """Returns a short name for JSON data."""
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:24]


async def _in_thread(function: Callable[[], object]) -> object:
    """Uses a new thread, because all threads of the event loop's pool may be waiting for steps."""
    pool = ThreadPoolExecutor(1, thread_name_prefix="agent-step")
    try:
        return await asyncio.wrap_future(pool.submit(copy_context().run, function))
    finally:
        pool.shutdown(wait=False)
