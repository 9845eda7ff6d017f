"""Gives the loop of any library its steps: model requests, tool calls, approvals and questions (11/E-5600).

The loop starts over after each crash, approval or retry. Each such execution is a *pass*, in which recorded steps
return their recorded outcomes. `paths.py` says how a step is found, and `recorder.py` executes or replays it. An
approval or a question returns its recorded answer. Without a valid answer, it waits until the pass is suspended.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from dataclasses import replace
from typing import Any, TypeVar, overload

from pydantic_core import to_jsonable_python

from littlehorse._text.agent_notes import format_question
from littlehorse.agents.agent_workflow import AgentOptions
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
    require_same_types,
)
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.paths import Call, digest_of, enclosing_step, recorder_of_node
from littlehorse.agents.recorder import WHOLE_LOOP, StepRecorder
from littlehorse.agents.renamed_fields import Renamed, require_no_rename
from littlehorse.agents.step_context import context_of_node
from littlehorse.agents.steps import Steps
from littlehorse.utils import sendable

Result = TypeVar("Result")

CheckEdit = Callable[[Decision, Mapping[str, object]], None]
"""Gets a decision and the original arguments. Raises InvalidAnswer if the tool would refuse the changes."""


class Loop(StepRecorder):
    """Records the steps of an agent. The function of a `DurableLoop` gets it as its first argument.

    Attributes:
        messages: The conversation, which begins with that of an earlier run. The run's page shows what you append.
        deps: The dependencies of the run.
    """

    def __init__(self, steps: Steps, options: AgentOptions, reviews: list[Review], owns_deps: bool) -> None:
        self.messages: list[Any] = []
        self.deps: Any = None
        self._carried: dict[str, Any] = {}
        """What the conversation keeps of the library's state, besides the messages."""
        self._owns_deps = owns_deps
        self._take_answers(reviews)
        super().__init__(steps, options, self._answers)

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
        return await self._step(self._request(request, send))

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
        return await self._step(self._tool_call(name, arguments, call, id))

    async def approve(self, name: str, arguments: Mapping[str, object], id: str = "") -> Decision:
        """Asks an approver about a tool call. The run occupies no worker while it waits.

        Call the tool with the `arguments` of the decision, because the approver can change them.
        """
        return await self._approve(name, arguments, id, "", lambda decision: decision, require_same_types)

    def stream(self, text: str) -> None:
        """Shows a piece of the model's text to the followers of the run. Call it in `send`, which a replay skips."""
        self._steps.text.send(text)

    # The adapters of this package use or override the following methods.

    def _choose_deps(self, given: object) -> object:
        """Returns the JSON from which the dependencies are created."""
        return given

    def _take_answers(self, reviews: list[Review]) -> None:
        self._answers = {id: review["decision"] for (_, id), review in latest_reviews(reviews).items()}
        self._parameters = {(each["tool"], *each["parameters"]) for each in reviews if "parameters" in each}

    async def _require_same_parameters(
        self, call: Call, tool: str, arguments: Collection[str], parameters: Collection[str]
    ) -> None:
        """Fails the run if a library would drop an argument whose parameter was renamed while its form was open."""
        for name, *earlier in self._parameters:
            if name == tool and not self._was_begun(call.content):
                try:
                    require_no_rename(f"the tool {tool}", arguments, earlier, parameters, "Restore the old name")
                except Renamed as error:
                    await self._steps.interrupt(error)

    async def _approve(
        self,
        name: str,
        arguments: Mapping[str, object],
        id: str,
        remark: str,
        convert: Callable[[Decision], Result],
        check: CheckEdit,
        parameters: Collection[str] = (),
    ) -> Result:
        """Asks until neither `check` nor `convert` raises InvalidAnswer."""
        shown = to_jsonable_python(arguments)
        key = self._positions.next_identity(self._content("approval", name, [id, arguments]))

        def read(answers: FormAnswers) -> Result:
            decision = self._read_decision(key, answers, shown, check)
            # The approver has seen JSON. An argument that was not changed keeps its original Python value.
            unchanged = {key: arguments[key] for key, value in shown.items() if decision.arguments[key] is value}
            return convert(replace(decision, arguments={**decision.arguments, **unchanged}))

        def describe(problem: str) -> Review:
            review = Review(turn=0, id=key, tool=name, text=approval_notes(name, shown, remark, problem))
            if parameters:
                review["parameters"] = list(parameters)
            return review

        return await self._review(describe, read)

    def _take_edit(
        self, name: str, arguments: Mapping[str, object], id: str, check: CheckEdit
    ) -> Mapping[str, object] | None:
        """Returns the arguments of a call that an approver has changed and approved, without asking anybody."""
        # The id tells calls apart, so this approval is the first occurrence of its content.
        key = f"{self._content('approval', name, [id, arguments])}/1"
        try:
            decision = self._read_decision(key, self._answers.get(key, {}), arguments, check)
        except InvalidAnswer:  # `approve` asks again
            return None
        if not decision.is_edited:
            return None
        self._supervisor.visit(key)
        return decision.arguments

    def _read_decision(
        self, key: str, answers: FormAnswers, arguments: Mapping[str, object], check: CheckEdit
    ) -> Decision:
        """Raises InvalidAnswer. An edit that was once accepted stays valid, even if a release changes the tool."""
        decision = read_decision(answers, arguments)
        journal = self._steps.journal
        accepted = f"edit/{digest_of([key, answers])}"
        if decision.is_edited and journal.has_paths and accepted not in journal.records:
            check(decision, arguments)
            journal.note(accepted, {})
        return decision

    async def _ask(
        self, question: str, schema: Mapping[str, object], id: str, convert: Callable[[object], Result]
    ) -> Result:
        """Asks for JSON, or for text if the schema says so, until `convert` raises no InvalidAnswer."""
        key = self._positions.next_identity(self._content("question", "", id))
        parse: Callable[[str], object] = str if schema.get("type") == "string" else read_json

        def describe(problem: str) -> Review:
            return Review(turn=0, id=key, text=format_question(sendable(f"{question}\n\n{problem}".strip()), schema))

        return await self._review(describe, lambda answers: convert(parse(answers.get("answer") or "")))

    async def _run(self, main: Coroutine[Any, Any, Result]) -> Result:
        """Makes one pass through the loop."""
        # A tool of another agent may call this agent directly.
        enclosing_step.set(None)
        context_of_node.set(lambda: None)
        recorder_of_node.set(lambda: None)
        self._supervisor.restart_timer()
        try:
            result = await main
        finally:
            await self._supervisor.close()
        self._supervisor.require_visited(WHOLE_LOOP)
        return result

    async def _review(self, describe: Callable[[str], Review], read: Callable[[FormAnswers], Result]) -> Result:
        if self._is_in_step:
            await self._steps.interrupt(Unsupported("A step cannot wait for an approval. Ask before it begins"))
        review = describe("")
        await self._supervisor.admit(review["id"])
        self._on_progress()
        while True:
            if (answers := self._answers.get(review["id"])) is not None:
                try:
                    return read(answers)
                except InvalidAnswer as problem:
                    review = describe(refusal_text(problem))
            await self._supervisor.wait_for_person(review)
