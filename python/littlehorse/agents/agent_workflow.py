"""Builds the workflow of a durable agent: a loop of its task, and of the approvals and delays that it waits for."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NotRequired, TypedDict

from littlehorse._definitions.spec_extensions import EXPECTED_RESULT, INPUT_SCHEMAS, add_empty_thread
from littlehorse._definitions.spec_schemas import AGENT_SETTINGS, REFUSES_LOSSES, REVEALING, set_schemas
from littlehorse._values.converter.json_schema import Schema
from littlehorse.agents.approvals import Review
from littlehorse.model import (
    ExponentialBackoffRetryPolicy,
    PutUserTaskDefRequest,
    PutWfSpecRequest,
    UserTaskField,
    VariableType,
)
from littlehorse.workflow import WfRunVariable, Workflow, WorkflowThread

CRASH_RETRIES = 30
"""Retries of the agent's task. It fails only if its worker or its server does; steps have their own retries."""

TIMEOUT_MARGIN_SECONDS = 5
"""Time in which a worker records the timeout of a step, before the task itself times out."""


@dataclass(frozen=True)
class StepOptions:
    """How a request to the model or a tool call is retried."""

    retries: int = 0
    """Number of attempts after the first one."""

    timeout_seconds: int = 300
    """Time for each attempt, after which it is cancelled."""

    exponential_backoff: ExponentialBackoffRetryPolicy = field(
        default_factory=lambda: ExponentialBackoffRetryPolicy(
            base_interval_ms=1000, multiplier=2.0, max_delay_ms=60_000
        )
    )
    """Delay between two attempts."""


MODEL_OPTIONS = StepOptions(retries=5)
"""Default for requests to the model, which are safe to repeat."""

TOOL_OPTIONS = StepOptions()
"""Default for tools. They are not retried, since a repetition may be harmful, like that of a payment."""


@dataclass(frozen=True)
class AgentOptions:
    """The options of requests to the model, of tool calls, and of single tools by name."""

    model: StepOptions
    tool: StepOptions
    tools: Mapping[str, StepOptions]

    def of_tool(self, name: str) -> StepOptions:
        """Returns the options of a tool."""
        return self.tools.get(name, self.tool)


class LoopState(TypedDict):
    """Where the loop of the agent has stopped, and what the workflow does before it continues."""

    tasks: list[Any]
    """The tasks whose checkpoints have the steps so far."""

    is_done: bool
    output: Any
    noted_output: NotRequired[str]
    """Replaces an output that has a binary file (`files.py`)."""
    approvals: list[Review]
    delay_seconds: int
    failure: dict[str, str]


def approval_form(name: str) -> PutUserTaskDefRequest:
    """Returns the definition of the form that approvers fill in."""
    fields = [
        UserTaskField(name="approved", type=VariableType.BOOL, display_name="May the agent do this?", required=True),
        UserTaskField(name="reason", type=VariableType.STR, display_name="Why not?", required=False),
        UserTaskField(
            name="arguments",
            type=VariableType.STR,
            display_name="Changed arguments",
            description='A JSON object with the arguments that you want to change, such as {"amount": 5}.',
        ),
    ]
    return PutUserTaskDefRequest(name=f"{name}-approval", fields=fields)


def question_form(name: str) -> PutUserTaskDefRequest:
    """Returns the definition of the form for other questions of an agent."""
    answer = UserTaskField(name="answer", type=VariableType.STR, display_name="Your answer", required=True)
    return PutUserTaskDefRequest(name=f"{name}-question", fields=[answer])


@dataclass(frozen=True)
class AgentWorkflow:
    """The workflow function of a durable agent. Variables that begin with an underscore are not inputs."""

    name: str
    approvers: str
    options: AgentOptions
    deps_type: VariableType
    asks_questions: bool = False
    takes_files: bool = False
    returns_files: bool = False
    returns_records: bool = False

    def __call__(self, thread: WorkflowThread) -> None:
        """Repeats the task of the agent until it has an output."""
        prompt = thread.declare_str("prompt").required()
        default: Any = {} if self.deps_type == VariableType.JSON_OBJ else None
        deps = thread.add_variable("deps", self.deps_type, default_value=default)
        conversation = thread.declare_json_obj("conversation", {})
        history = thread.declare_json_obj("_history", {})
        # The dependencies travel inside an object, so that a change of their type does not change the TaskDef.
        settings = {REFUSES_LOSSES: True} | ({"returns_files": True} if self.returns_files else {})
        wrapped_deps = thread.declare_json_obj(AGENT_SETTINGS, settings)
        state = thread.declare_json_obj("_state", {"is_done": False, "tasks": []})
        decisions = thread.declare_json_arr("_decisions", [])
        delay = thread.declare_int("_delay", 0)
        options = self.options
        step_seconds = max(each.timeout_seconds for each in (options.model, options.tool, *options.tools.values()))

        def review(child: WorkflowThread) -> None:
            call = child.declare_json_obj("INPUT")
            self._review(child, call)
            decisions.assign(decisions.add(call.remove_key("text")))

        def wait_for_approvals(body: WorkflowThread) -> None:
            body.wait_for_threads(body.spawn_thread_for_each(state["approvals"], review, "review"))

        def continue_loop(body: WorkflowThread) -> None:
            wrapped_deps.with_json_path("$.value").assign(deps)
            if self.takes_files:
                noted = body.execute(f"{self.name}-input", deps, retries=CRASH_RETRIES)
                wrapped_deps.with_json_path("$.noted").assign(noted)
            result = body.execute(
                f"{self.name}-agent",
                *(prompt, wrapped_deps, history, state["tasks"], decisions),
                retries=CRASH_RETRIES,
                timeout_seconds=step_seconds + TIMEOUT_MARGIN_SECONDS,  # each checkpoint restarts it (04/TW-50)
                exponential_backoff=options.model.exponential_backoff,
            )
            conversation.assign(result["conversation"])
            state.assign(result["state"])
            delay.assign(state["delay_seconds"])
            waits = body.do_if(state["approvals"].size() > 0, wait_for_approvals)
            waits.do_else_if(delay > 0, lambda block: block.sleep(delay))
            waits.do_else_if(
                state["failure"].does_contain("traceback"),
                lambda block: block.execute(f"{self.name}-failure", state["failure"], retries=0),
            )

        if self.returns_records:
            _pass_expected_result(thread, wrapped_deps)
        history.assign(conversation)
        thread.do_while(state["is_done"] == False, continue_loop)  # noqa: E712  # the server compares
        if self.returns_files:
            thread.do_if(state.does_contain("noted_output"), lambda body: self._return_files(body, state))
        thread.complete(state["output"])

    def _return_files(self, thread: WorkflowThread, state: WfRunVariable) -> None:
        thread.complete(thread.execute(f"{self.name}-output", state["noted_output"], retries=CRASH_RETRIES))

    def _review(self, thread: WorkflowThread, call: WfRunVariable) -> None:
        """Adds the answers of a person to a `Review`."""

        def ask(form: str, body: WorkflowThread) -> None:
            task = body.assign_user_task(f"{self.name}-{form}", user_group=self.approvers)
            call.with_json_path("$.decision").assign(task.with_notes(call["text"]))

        if self.asks_questions:
            choice = thread.do_if(call.does_contain("tool"), lambda body: ask("approval", body))
            choice.do_else(lambda body: ask("question", body))
        else:
            ask("approval", thread)


def _pass_expected_result(thread: WorkflowThread, wrapped_deps: WfRunVariable) -> None:
    """Moves the schema that the server gives a child run to an input of the agent's task (`schemas.py`)."""
    expected = thread.declare_str(EXPECTED_RESULT, "")
    wrapped_deps.with_json_path("$.expected").assign(expected)
    expected.assign("")


class _WorkflowWithInputs(Workflow):
    """A workflow of the builder whose WfSpec has the schema that `describe_inputs` returns, if any."""

    def __init__(self, function: AgentWorkflow, describe_inputs: Callable[[], Schema | None], reveals: bool) -> None:
        super().__init__(function.name, function)
        self._describe_inputs = describe_inputs
        self._reveals = reveals

    def compile(self) -> PutWfSpecRequest:
        """See `Workflow`."""
        request = super().compile()
        schemas: dict[str, Any] = {} if self._reveals else {REVEALING: []}
        if inputs := self._describe_inputs():
            schemas |= {"inputs": inputs, REFUSES_LOSSES: True}
        if schemas:
            add_empty_thread(request, INPUT_SCHEMAS)
            set_schemas(request, schemas, INPUT_SCHEMAS)
        return request
