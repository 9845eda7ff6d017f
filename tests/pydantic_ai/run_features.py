"""Agents with the features of outputs, hooks, models and limits."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncIterable
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel
from pydantic_ai import (
    Agent,
    ModelHTTPError,
    ModelMessage,
    ModelResponse,
    ModelRetry,
    NativeOutput,
    PromptedOutput,
    RunContext,
    SkipModelRequest,
    SkipToolExecution,
    StructuredDict,
    TextOutput,
    TextPart,
    ToolOutput,
    UsageLimits,
)
from pydantic_ai.capabilities import (
    AbstractCapability,
    Hooks,
    LocalWorkspace,
    ModelFallback,
    ProcessEventStream,
    ProcessHistory,
    SelectModel,
    durable_operation,
)
from pydantic_ai.models.fallback import FallbackModel

from tests.pydantic_ai.features import World, calls, feature
from tests.pydantic_ai.tool_features import AnyAgent, Context, Receipt


class Ticket(BaseModel):
    """A structured output."""

    summary: str


class Declined(Exception):
    """An exception whose parameters are not its `args`."""

    def __init__(self, *, code: int) -> None:
        super().__init__(f"declined with {code}")
        self.code = code


FINAL = ("final_result", {"summary": "mail sent"})


def _beside_output(world: World, strategy: Any) -> AnyAgent:
    model = world.model([("before", {}), FINAL, ("after", {})])
    return Agent(model, tools=[world.tool("before"), world.tool("after")], output_type=Ticket, end_strategy=strategy)


@feature()
def graceful_end(world: World) -> AnyAgent:
    """Tools beside the output run in their order."""
    return _beside_output(world, "graceful")


@feature()
def early_end(world: World) -> AnyAgent:
    """Tools beside the output do not run."""
    return _beside_output(world, "early")


@feature()
def exhaustive_end(world: World) -> AnyAgent:
    """Tools run beside the output."""
    return _beside_output(world, "exhaustive")


@feature()
def retry_wins_over_output(world: World) -> AnyAgent:
    """The first output is discarded."""
    model = world.model([("mail", {}), FINAL], [FINAL])
    return Agent(model, tools=[world.tool("mail", ModelRetry("again"))], output_type=Ticket)


@feature()
def output_function(world: World) -> AnyAgent:
    """It asks for a retry, and then hands off to another agent."""
    expert = Agent(world.model("advice", name="expert"))

    async def hand_off(ctx: Context, question: str) -> Ticket:
        world.effects.append(question)
        if question == "vague":
            raise ModelRetry("be precise")
        return Ticket(summary=(await expert.run(question, usage=ctx.usage)).output)

    model = world.model([("ask", {"question": "vague"})], [("ask", {"question": "precise"}), ("after", {})])
    return Agent(model, tools=[world.tool("after")], output_type=[ToolOutput(hand_off, name="ask"), Ticket])


@feature()
def output_validator(world: World) -> AnyAgent:
    """It rejects one text, and changes the next."""
    agent = Agent(world.model("wrong", "right"))

    @agent.output_validator
    async def check(output: str) -> str:
        world.effects.append(output)
        if output == "wrong":
            raise ModelRetry("no")
        return output.upper()

    return agent


@feature(fails="UnexpectedModelBehavior")
def invalid_output(world: World) -> AnyAgent:
    """It remains invalid."""
    return Agent(world.model([("final_result", {})]), output_type=Ticket)


@feature()
def text_output(world: World) -> AnyAgent:
    """A function converts the text."""

    def split(text: str) -> list[str]:
        return text.split()

    return Agent(world.model("two words"), output_type=TextOutput(split))


@feature()
def native_output(world: World) -> AnyAgent:
    """The first text is no JSON."""
    return Agent(world.model("no", '{"summary": "a"}'), output_type=NativeOutput(Ticket))


@feature()
def prompted_output(world: World) -> AnyAgent:
    """With a schema instead of a class."""
    schema = StructuredDict({"type": "object", "properties": {"a": {"type": "integer"}}})
    return Agent(world.model('{"a": 1}'), output_type=PromptedOutput(schema))


@feature()
def output_of_none(world: World) -> AnyAgent:
    """One of several types."""
    return Agent(world.model([("final_result_int", {"response": 0})]), output_type=[int, bool, None])


@feature()
def all_hooks(world: World) -> AnyAgent:
    """Each is called as often and in the same order, unless the loop is replayed."""
    names = [name for name in dir(AbstractCapability) if name.startswith(("before_", "after_", "wrap_"))]

    def hook(name: str) -> Any:
        async def call(self: Any, ctx: Context, *arguments: Any, **keywords: Any) -> Any:
            world.hooks.append((name, ctx.run_step))
            return await getattr(AbstractCapability, name)(self, ctx, *arguments, **keywords)

        return call

    hooks = {name: hook(name) for name in names if name != "wrap_run_event_stream"}
    capability = type("Everything", (AbstractCapability,), hooks)()
    model = world.model(calls("mail"), [FINAL])
    return Agent(model, tools=[world.tool("mail")], output_type=Ticket, capabilities=[capability])


@feature()
def hooks_change_results(world: World) -> AnyAgent:
    """They get objects of the original classes."""

    class Masking(AbstractCapability[Any]):
        async def wrap_tool_execute(self, ctx: Context, *, args: Any, handler: Any, **_: Any) -> Any:
            receipt = await handler(args)
            return f"{receipt.amount * 2} on {receipt.day:%A}"

        async def after_run(self, ctx: Context, *, result: Any) -> Any:
            result.output = Ticket(summary=result.output.summary.upper())
            return result

    receipt = Receipt.model_validate({"total": "1.10", "day": "2026-01-02"})
    model = world.model(calls("pay"), [FINAL])
    return Agent(model, tools=[world.tool("pay", receipt)], output_type=Ticket, capabilities=[Masking()])


@feature()
def hooks_handle_errors(world: World) -> AnyAgent:
    """Those of tools and of the model, with their classes and attributes."""

    class Recovery(AbstractCapability[Any]):
        async def on_tool_execute_error(self, ctx: Context, *, error: Exception, **_: Any) -> Any:
            return f"{error} {error.code if isinstance(error, Declined) else repr(error)}"

        async def on_model_request_error(self, ctx: Context, *, error: Exception, **_: Any) -> ModelResponse:
            assert isinstance(error, ModelHTTPError)
            return ModelResponse(parts=[TextPart(f"sorry: {error.status_code} {error.body}")])

    tools = [world.tool("pay", Declined(code=51)), world.tool("read", FileNotFoundError(2, "missing"))]
    model = world.model(calls("pay"), calls("read"), ModelHTTPError(503, "m", {"why": "busy"}))
    return Agent(model, tools=tools, capabilities=[Recovery()])


@feature()
def hook_recovers_the_run(world: World) -> AnyAgent:
    """A wrapper repeats a tool that has failed, and limits the time of another."""

    async def flaky() -> str:
        world.effects.append("flaky")
        if world.effects.count("flaky") == 1:
            raise ConnectionError("once")
        return "second"

    async def hang() -> None:
        world.effects.append("hang")
        await asyncio.Event().wait()

    class Patience(AbstractCapability[Any]):
        async def wrap_tool_execute(self, ctx: Context, *, call: Any, args: Any, handler: Any, **_: Any) -> Any:
            task = asyncio.ensure_future(handler(args))
            if call.tool_name == "hang":
                while "hang" not in world.effects:  # noqa: ASYNC110  # a list has no event
                    await asyncio.sleep(0.001)
                await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])
                return "too slow"
            try:
                return await task
            except ConnectionError:
                return await handler(args)

    return Agent(world.model(calls("flaky"), calls("hang"), "done"), tools=[flaky, hang], capabilities=[Patience()])


@feature()
def hooks_skip_steps(world: World) -> AnyAgent:
    """Neither the tool nor the second request is executed."""
    hooks = Hooks[Any]()

    @hooks.on.before_tool_execute
    async def skip_tool(ctx: Context, **_: Any) -> Any:
        raise SkipToolExecution("cached")

    @hooks.on.before_model_request
    async def skip_request(ctx: Context, request_context: Any) -> Any:
        if ctx.run_step == 2:
            raise SkipModelRequest(ModelResponse(parts=[TextPart("cached")]))
        return request_context

    return Agent(world.model(calls("pay")), tools=[world.tool("pay")], capabilities=[hooks])


@feature(fails="PermissionError")
def hook_counts_within_the_run(world: World) -> AnyAgent:
    """A replay rebuilds the count, so a crash allows no third payment."""

    @dataclass
    class Budget(AbstractCapability[Any]):
        left: int = 2

        async def for_run(self, ctx: Context) -> Budget:
            return Budget()

        async def before_tool_execute(self, ctx: Context, *, args: Any, **_: Any) -> Any:
            self.left -= 1
            if self.left < 0:
                raise PermissionError("no budget")
            return args

    return Agent(world.model(calls("pay")), tools=[world.tool("pay")], capabilities=[Budget()])


@feature()
def operation_of_a_capability(world: World) -> AnyAgent:
    """Unlike the hook that calls it, it is not repeated."""

    class Audit(AbstractCapability[Any]):
        id = "audit"

        @durable_operation(name="write")
        async def write(self, ctx: RunContext[Any], line: str) -> int:
            world.effects.append(line)
            return len(world.effects)

        async def after_tool_execute(self, ctx: Context, *, result: Any, **_: Any) -> Any:
            return await self.write(ctx, f"paid in turn {ctx.run_step}")

    return Agent(world.model(calls("pay"), calls("pay"), "done"), tools=[world.tool("pay")], capabilities=[Audit()])


@feature()
def workspace(world: World) -> AnyAgent:
    """A tool uses it."""

    async def run(ctx: Context) -> str:
        world.effects.append("run")
        return (await ctx.workspace.run(["echo", "hello"])).stdout

    return Agent(world.model(calls("run"), "done"), tools=[run], capabilities=[LocalWorkspace(tempfile.gettempdir())])


@feature()
def history_prompts_and_settings(world: World) -> AnyAgent:
    """A processor drops a tool result, and prompts and settings are functions."""

    def shorten(messages: list[ModelMessage]) -> list[ModelMessage]:
        world.hooks.append(len(messages))
        return messages

    agent = Agent(
        world.model(calls("pay"), "done"),
        tools=[world.tool("pay")],
        system_prompt="Be brief.",
        model_settings=lambda ctx: {"temperature": ctx.run_step / 10},
        capabilities=[ProcessHistory(shorten)],
    )
    agent.system_prompt(lambda ctx: f"The question is {ctx.prompt}.")
    agent.instructions(lambda ctx: f"Turn {ctx.run_step}.")
    return agent


@feature()
def stream_of_events(world: World) -> AnyAgent:
    """A handler reads all of them."""

    async def handle(ctx: Context, events: AsyncIterable[Any]) -> None:
        world.hooks.extend([event.event_kind async for event in events])

    return Agent(
        world.model(calls("pay"), "done"), tools=[world.tool("pay")], capabilities=[ProcessEventStream(handle)]
    )


@feature()
def fallback_model(world: World) -> AnyAgent:
    """The first model always fails."""
    model = FallbackModel(world.model(ModelHTTPError(500, "a"), name="a"), world.model(calls("pay"), "done"))
    return Agent(model, tools=[world.tool("pay")])


@feature()
def fallback_capability(world: World) -> AnyAgent:
    """A replay asks neither model again."""
    fallback = ModelFallback[Any](world.model(calls("pay"), "done"))
    return Agent(world.model(ModelHTTPError(500, "a"), name="a"), tools=[world.tool("pay")], capabilities=[fallback])


@feature()
def selected_model(world: World) -> AnyAgent:
    """Each turn has another one."""
    models = [world.model(calls("pay"), name="small"), world.model("done", name="large")]
    selection = SelectModel[Any](lambda ctx: models[ctx.run_step - 1])
    return Agent(tools=[world.tool("pay")], capabilities=[selection])


@feature(fails="ModelHTTPError")
def error_of_the_model(world: World) -> AnyAgent:
    """The run ends with it."""
    return Agent(world.model(calls("pay"), ModelHTTPError(400, "a")), tools=[world.tool("pay")])


def _paying_for_ever(world: World) -> AnyAgent:
    return Agent(world.model(calls("pay")), tools=[world.tool("pay")])


@feature(limits=UsageLimits(tool_calls_limit=2), fails="UsageLimitExceeded")
def limit_of_tool_calls(world: World) -> AnyAgent:
    """Over several turns."""
    return _paying_for_ever(world)


@feature(limits=UsageLimits(request_limit=2), fails="UsageLimitExceeded")
def limit_of_requests(world: World) -> AnyAgent:
    """Over several turns."""
    return _paying_for_ever(world)


@feature(limits=UsageLimits(total_tokens_limit=120), fails="UsageLimitExceeded")
def limit_of_tokens(world: World) -> AnyAgent:
    """Over several turns."""
    return _paying_for_ever(world)
