"""Agents with the features of tools, toolsets and dependencies."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace
from datetime import date
from decimal import Decimal
from typing import Any

from pydantic import BaseModel, Field
from pydantic_ai import (
    AbstractToolset,
    Agent,
    ApprovalRequired,
    BinaryContent,
    CallDeferred,
    CombinedToolset,
    DeferredToolRequests,
    ExternalToolset,
    FunctionToolset,
    ImageUrl,
    ModelRetry,
    RunContext,
    Tool,
    ToolApproved,
    ToolDefinition,
    ToolFailed,
    ToolReturn,
    ToolsetTool,
    UsageLimits,
    WrapperToolset,
)
from pydantic_ai.capabilities import Capability, HandleDeferredToolCalls, PrepareTools
from pydantic_core import SchemaValidator, core_schema

from tests.pydantic_ai.features import World, calls, feature

AnyAgent = Agent[Any, Any]
Context = RunContext[Any]


class Receipt(BaseModel):
    """A result with an alias, a hidden field, and types that JSON lacks."""

    amount: Decimal = Field(alias="total")
    day: date
    card: str = Field(default="", exclude=True)


@dataclass
class Basket:
    """Dependencies that tools change."""

    owner: str
    items: list[str] = field(default_factory=list)


@feature()
def parallel_and_sequential_tools(world: World) -> AnyAgent:
    """The first tool finishes only if the second one runs beside it."""
    begun = asyncio.Event()

    async def first() -> str:
        await begun.wait()
        return "first"

    async def second() -> str:
        begun.set()
        return "second"

    tools: list[Any] = [first, second, Tool(world.tool("alone"), sequential=True), world.tool("last")]
    return Agent(world.model(calls("first", "second", "alone", "last"), calls("last", "last"), "done"), tools=tools)


@feature()
def tool_in_a_thread_with_typed_arguments(world: World) -> AnyAgent:
    """The first arguments are invalid."""

    def book(receipt: Receipt, days: tuple[int, int]) -> Receipt:
        world.effects.append((repr(receipt), days))
        return receipt

    valid = {"receipt": {"total": "1.10", "day": "2026-01-02", "card": "4111"}, "days": [1, 2]}
    return Agent(world.model([("book", {"days": "x"})], [("book", valid)], "done"), tools=[book])


@feature()
def results_of_all_kinds(world: World) -> AnyAgent:
    """Files, extra content, and values that resemble the records of the journal."""
    image = BinaryContent(b"\x89PNG\xff", media_type="image/png")
    results = [None, 1.5, "größe\0", {"dict": (1, 2), "kind": "tool-return"}, {1: Decimal("0.10")}, image]
    results += [[ImageUrl("https://example.com/a.png"), "text"], ToolReturn("a", content=["b", image], metadata=[1])]
    tools = [Tool(world.tool(f"t{number}", each), sequential=True) for number, each in enumerate(results)]
    return Agent(world.model(calls(*(tool.name for tool in tools)), "done"), tools=tools)


@feature()
def context_of_a_tool(world: World) -> AnyAgent:
    """Retries, history, usage and metadata."""

    async def look(ctx: Context) -> str:
        facts = ctx.retry, ctx.last_attempt, ctx.run_step, ctx.prompt, len(ctx.messages), ctx.tool_call_id
        world.effects.append((*facts, ctx.usage.requests, ctx.usage.input_tokens, dict(ctx.metadata or {})))
        assert ctx.metadata is not None
        ctx.metadata["calls"] += 1
        if not ctx.last_attempt:
            raise ModelRetry("again")
        return "enough"

    model = world.model(*[calls("look")] * 3, "done")
    return Agent(model, tools=[Tool(look, max_retries=2)], metadata=lambda _: {"calls": 0})


@feature(fails="UnexpectedModelBehavior")
def too_many_retries(world: World) -> AnyAgent:
    """The limit counts over all turns."""
    return Agent(world.model(calls("pay")), tools=[world.tool("pay", ModelRetry("no"))], retries=2)


@feature(fails="ConnectionError")
def exception_of_a_tool(world: World) -> AnyAgent:
    """The run ends with it."""
    return Agent(world.model(calls("pay")), tools=[world.tool("pay", ConnectionError("closed"))])


@feature()
def failed_unknown_and_invalid_calls(world: World) -> AnyAgent:
    """The model reads each problem, also a ValidationError from within a tool."""

    async def parse() -> Receipt:
        world.effects.append("parse")
        return Receipt.model_validate({"total": "much"})

    tools: list[Any] = [world.tool("pay", ToolFailed("closed")), parse, Tool(world.tool("last"), sequential=True)]
    return Agent(world.model(calls("pay", "unknown", "parse", "last"), "done"), tools=tools)


@feature()
def timeout_of_a_tool(world: World) -> AnyAgent:
    """The model is asked to try again."""

    async def hang() -> None:
        world.effects.append("hang")
        await asyncio.Event().wait()

    return Agent(world.model(calls("hang"), "done"), tools=[Tool(hang, timeout=0.01)])


@feature()
def prepared_and_validated_tools(world: World) -> AnyAgent:
    """A tool appears in the second turn, and a function checks its arguments."""

    async def later(ctx: Context, definition: ToolDefinition) -> ToolDefinition | None:
        return definition if ctx.run_step > 1 else None

    async def describe(ctx: Context, definitions: list[ToolDefinition]) -> list[ToolDefinition]:
        return [replace(each, description=f"turn {ctx.run_step}") for each in definitions]

    def check(ctx: Context, amount: int) -> None:
        if amount > 5:
            raise ModelRetry("at most 5")

    async def pay(amount: int) -> None:
        world.effects.append(amount)

    model = world.model(*([("pay", {"amount": amount})] for amount in (1, 9, 2)), "done")
    tool = Tool(pay, prepare=later, args_validator=check)
    return Agent(model, tools=[tool], retries=3, capabilities=[PrepareTools(describe)])


@feature()
def tool_from_a_schema(world: World) -> AnyAgent:
    """Its arguments are not validated."""
    schema = {"type": "object", "properties": {"a": {"type": "integer"}}}
    tool = Tool.from_schema(lambda **given: world.effects.append(given), "add", "Adds.", schema)
    return Agent(world.model([("add", {"a": 1})], "done"), tools=[tool])


@feature()
def enqueued_messages(world: World) -> AnyAgent:
    """One is withdrawn, and one prolongs the run."""

    async def note(ctx: Context) -> str:
        world.effects.append("note")
        ctx.enqueue("also this")
        ctx.enqueue("afterwards", priority="when_idle")
        ctx.dequeue(str(ctx.enqueue("not this")))
        return "noted"

    return Agent(world.model(calls("note"), "almost", "done"), tools=[note])


@feature(fails="RunCancelled")
def tool_cancels_the_run(world: World) -> AnyAgent:
    """No request follows."""

    async def stop(ctx: Context) -> None:
        world.effects.append("stop")
        ctx.cancel()

    return Agent(world.model(calls("stop"), "done"), tools=[stop])


@feature()
def delegation_to_other_agents(world: World) -> AnyAgent:
    """Their usage counts once."""
    helper = Agent(world.model(calls("inner"), "joke", name="helper"), tools=[world.tool("inner")])

    async def delegate(ctx: Context) -> str:
        return (await helper.run("a joke", usage=ctx.usage)).output

    return Agent(world.model(calls("delegate"), calls("delegate"), "done"), tools=[delegate])


@feature(limits=UsageLimits(request_limit=3), fails="UsageLimitExceeded")
def limit_with_delegation(world: World) -> AnyAgent:
    """Requests of the other agent count for the limit."""
    helper = Agent(world.model("joke", name="helper"))

    async def delegate(ctx: Context) -> str:
        return (await helper.run("a joke", usage=ctx.usage)).output

    return Agent(world.model(calls("delegate")), tools=[delegate])


@feature(approvals={"pay()": True, "erase()": False})
def approvals(world: World) -> AnyAgent:
    """Beside a tool that needs none."""
    tools = [Tool(world.tool(name), requires_approval=name != "find") for name in ("pay", "erase", "find")]
    return Agent(world.model(calls("pay", "erase", "find"), calls("pay"), "done"), tools=tools)


@feature(approvals={"pay(amount=9)": True, "guarded()": True})
def approvals_on_request(world: World) -> AnyAgent:
    """A tool and a toolset decide whether a call needs one."""

    async def pay(ctx: Context, amount: int) -> None:
        world.effects.append((amount, ctx.tool_call_approved, ctx.tool_call_metadata))
        if not ctx.tool_call_approved:
            raise ApprovalRequired(metadata={"limit": 5})

    guarded = FunctionToolset[Any]([world.tool("guarded")]).approval_required()
    return Agent(world.model([("pay", {"amount": 9})], calls("guarded"), "done"), tools=[pay], toolsets=[guarded])


@feature()
def own_handler_of_deferred_calls(world: World) -> AnyAgent:
    """It decides in place of an approver, and supplies the result of an external tool."""

    async def pay(amount: int) -> None:
        world.effects.append(amount)

    def handle(ctx: Context, requests: DeferredToolRequests) -> Any:
        approved: Any = {call.tool_call_id: ToolApproved(override_args={"amount": 1}) for call in requests.approvals}
        return requests.build_results(approvals=approved, calls={call.tool_call_id: "7" for call in requests.calls})

    return Agent(
        world.model([("pay", {"amount": 9}), ("outside", {})], "done"),
        tools=[Tool(pay, requires_approval=True)],
        toolsets=[ExternalToolset([ToolDefinition(name="outside")])],
        capabilities=[HandleDeferredToolCalls(handle)],
    )


@feature()
def deferred_call_as_output(world: World) -> AnyAgent:
    """The caller of the run executes it."""
    tool = world.tool("later", CallDeferred(metadata={"ticket": 7}))
    return Agent(world.model(calls("later")), tools=[tool], output_type=[str, DeferredToolRequests])


@feature()
def composed_toolsets(world: World) -> AnyAgent:
    """Combined, prefixed, renamed, filtered and wrapped; none has an id."""

    class Masking(WrapperToolset[Any]):
        async def call_tool(self, name: str, tool_args: Any, ctx: Context, tool: ToolsetTool[Any]) -> Any:
            return str(await super().call_tool(name, tool_args, ctx, tool)).replace("4111", "****")

    bank = FunctionToolset[Any]([world.tool("card", "card 4111"), world.tool("secret")], instructions="Be careful.")
    shop = FunctionToolset[Any]([world.tool("card")]).renamed({"postcard": "card"})
    both = CombinedToolset([bank.filtered(lambda _, tool: tool.name != "secret").prefixed("bank"), shop])
    return Agent(world.model(calls("bank_card"), calls("postcard"), "done"), toolsets=[Masking(both)])


@feature()
def custom_toolset(world: World) -> AnyAgent:
    """It lists and calls its tools itself, like that of an MCP server."""

    class Remote(AbstractToolset[Any]):
        id = None

        async def get_tools(self, ctx: Context) -> dict[str, ToolsetTool[Any]]:
            anything, definition = SchemaValidator(core_schema.any_schema()), ToolDefinition(name="far")
            return {"far": ToolsetTool(toolset=self, tool_def=definition, max_retries=1, args_validator=anything)}

        async def call_tool(self, name: str, tool_args: Any, ctx: Context, tool: ToolsetTool[Any]) -> Any:
            world.effects.append((name, tool_args))
            return tool_args

    return Agent(world.model([("far", {"a": [1]})], "done"), toolsets=[Remote()])


@feature(deps={"owner": "ada"})
def tools_change_dependencies(world: World) -> AnyAgent:
    """Instructions and a dynamic toolset depend on the change."""
    agent = Agent(world.model(calls("add"), calls("add", "add"), calls("pay"), "done"), deps_type=Basket)

    @agent.tool
    async def add(ctx: RunContext[Basket]) -> int:
        ctx.deps.items.append(f"tea for {ctx.deps.owner}")
        return len(ctx.deps.items)

    @agent.toolset
    def checkout(ctx: RunContext[Basket]) -> AbstractToolset[Basket] | None:
        return FunctionToolset([world.tool("pay")]) if ctx.deps.items else None

    agent.instructions(lambda ctx: f"The basket has {ctx.deps.items}.")
    return agent


def _with_deps(world: World, deps_type: Any) -> AnyAgent:
    async def show(ctx: Context) -> str:
        return repr(ctx.deps)

    return Agent(world.model(calls("show"), "done"), tools=[show], deps_type=deps_type)


@feature(deps="Anne")
def text_as_dependencies(world: World) -> AnyAgent:
    """As in the first example of the documentation."""
    return _with_deps(world, str)


@feature(deps=18)
def number_as_dependencies(world: World) -> AnyAgent:
    """It is optional."""
    return _with_deps(world, int | None)


@feature(deps=["a", "b"])
def list_as_dependencies(world: World) -> AnyAgent:
    """A JSON array."""
    return _with_deps(world, list[str])


@feature()
def tool_search(world: World) -> AnyAgent:
    """A tool is hidden until the model has found it."""
    hidden = Tool(world.tool("weather"), description="The weather.", defer_loading=True)
    return Agent(world.model([("search_tools", {"queries": ["weather"]})], calls("weather"), "done"), tools=[hidden])


@feature()
def capabilities_on_demand(world: World) -> AnyAgent:
    """The model loads one, and a tool another."""

    async def unlock(ctx: Context) -> bool:
        world.effects.append("unlock")
        return ctx.load_capability("mail")

    loadable = [
        Capability[Any](id=name, description=name, instructions=name, tools=[world.tool(name)], defer_loading=True)
        for name in ("bank", "mail")
    ]
    model = world.model([("load_capability", {"id": "bank"})], calls("bank"), calls("unlock"), calls("mail"), "done")
    return Agent(model, tools=[unlock], capabilities=loadable)
