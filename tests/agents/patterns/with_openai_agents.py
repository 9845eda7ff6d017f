"""The patterns of the examples and the manual of the OpenAI Agents SDK, which is imported only when it is used.

The examples are in the repository openai/openai-agents-python.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

from tests.agents.patterns.pattern import DENIAL, Built, Ledger, approves, call, pattern

if TYPE_CHECKING:
    from agents import Agent


@dataclass
class Trip:
    """The context of the customer service."""

    passenger: str = ""
    flight: str | None = None
    seats: list[str] = field(default_factory=list)


def agent(role: str, *functions: Any, **options: Any) -> Agent[Any]:
    """Returns an agent with these functions or tools."""
    from agents import Agent, FunctionTool, function_tool

    tools = [each if isinstance(each, FunctionTool) else function_tool(each) for each in functions]
    return Agent(name=role, instructions=role, model="fake", tools=tools, **options)


def with_context(function: Any) -> Any:
    """Annotates the parameter `context`, whose class this module does not import."""
    from agents import RunContextWrapper

    function.__annotations__["context"] = RunContextWrapper[Any]
    return function


def payment(ledger: Ledger, **options: Any) -> Any:
    """Returns a tool with an effect."""
    from agents import function_tool

    async def pay(euros: int) -> str:
        return ledger.note(f"paid {euros}")

    return function_tool(pay, **options)


def built(first: Agent[Any], context: object = None, **options: Any) -> Built:
    """Holds the conversation as the SDK's examples do: with one context, `last_agent` and `to_input_list`."""
    from agents import Runner

    from littlehorse.openai_agents import DurableAgent

    async def alone(prompts: Sequence[str]) -> list[object]:
        current, items, outputs = first, [], []
        for prompt in prompts:
            result = await Runner.run(current, [*items, {"role": "user", "content": prompt}], context=context)
            while result.interruptions:
                state = result.to_state()
                for each in result.interruptions:
                    state.approve(each) if approves(each.arguments) else state.reject(each, rejection_message=DENIAL)
                result = await Runner.run(current, state)
            current, items = result.last_agent, result.to_input_list()
            outputs.append(result.final_output)
        return outputs

    return Built(partial(DurableAgent, first, name="pattern", **options), alone)


@pattern(
    {
        "triage": [[call("transfer_to_booking")]],
        "booking: Another seat": ["Which one?"],
        "booking: 4A": [[call("reserve", seat="4A")]],
        "booking: And 4B": [[call("reserve", seat="4B")]],
    },
    ["held", "reserved ['4A'] on LH7 for Ada", "reserved ['4A', '4B'] on LH7 for Ada"],
    prompts=["Another seat", "4A", "And 4B"],
    deps={"passenger": "Ada"},
    example="examples/customer_service/main.py",
)
def customer_service(ledger: Ledger) -> Built:
    """Later turns go to the agent of the handoff, with the context as the handoff and the tools have left it."""
    from agents import handoff

    def hold(context: Any) -> None:
        context.context.flight = "LH7"
        ledger.note("held")

    @with_context
    async def reserve(context: Any, seat: str) -> str:
        trip = context.context
        trip.seats.append(seat)
        return ledger.note(f"reserved {trip.seats} on {trip.flight} for {trip.passenger}")

    triage = agent("triage", handoffs=[handoff(agent("booking", reserve), on_handoff=hold)])
    return built(triage, Trip("Ada"), deps_type=Trip)


@pattern(
    {"router": [[call("spanish", input="tea")], [call("french", input="tea")]]},
    ["extracted"],
    example="examples/agent_patterns/agents_as_tools.py",
)
def agents_as_tools(ledger: Ledger) -> Built:
    """An orchestrator calls translators, one of which has an extractor with an effect."""

    async def extract(result: Any) -> str:
        return f"{ledger.note('extracted')} {result.final_output}"

    spanish = agent("spanish").as_tool("spanish", "Translates.", custom_output_extractor=extract)
    return built(agent("router", spanish, agent("french").as_tool("french", "Translates.")))


@pattern(
    {
        "manager": [[call("clerk", input="small"), call("clerk", input="large")], [call("pay", euros=1)]],
        "clerk: small": [[call("pay", euros=5)], [call("pay", euros=6)]],
        "clerk: large": [[call("pay", euros=9000)]],
    },
    ["paid 5", "paid 6", "paid 1"],
    has_parallel_requests=True,
    example="examples/agent_patterns/agents_as_tools_conditional.py",
)
def approvals_inside_agents_as_tools(ledger: Ledger) -> Built:
    """Two parallel calls of one inner agent wait for approvals."""
    pay = payment(ledger, needs_approval=True)
    return built(agent("manager", agent("clerk", pay).as_tool("clerk", "Pays."), pay))


@pattern(
    {"manager": [[call("ask_clerk", request="Pay both")]], "clerk": [[call("pay", euros=1), call("pay", euros=2)]]},
    ["paid 1", "paid 2"],
    delegating_tools=["ask_clerk"],
    example="docs/tools.md: run_my_agent",
)
def runner_inside_a_tool(ledger: Ledger) -> Built:
    """A function tool runs a second agent, and looks at its last agent."""
    from agents import Runner

    clerk = agent("clerk", payment(ledger))

    async def ask_clerk(request: str) -> str:
        result = await Runner.run(clerk, request, max_turns=3)
        return f"{result.last_agent is clerk} {result.final_output}"

    return built(agent("manager", ask_clerk))


@pattern(
    {"editor": [[call("translate", text="tea")]]},
    [],
    delegating_tools=["translate"],
    has_parallel_requests=True,
    example="examples/agent_patterns/parallelization.py",
)
def parallel_candidates_and_a_judge(ledger: Ledger) -> Built:
    """A tool runs agents at the same time, and reads the stream of a judge."""
    from agents import Runner

    async def translate(text: str) -> str:
        results = await asyncio.gather(*(Runner.run(agent(role), text) for role in ("formal", "casual")))
        judged = Runner.run_streamed(agent("judge"), " or ".join(each.final_output for each in results))
        events = [each.data async for each in judged.stream_events() if each.type == "raw_response_event"]
        return "".join(each.delta for each in events if each.type == "response.output_text.delta")

    return built(agent("editor", translate))


@pattern(
    {"manager": [[call("ask_clerk", request="Pay")]], "clerk": [[call("pay", euros=1)]]},
    ["paid 1"],
    delegating_tools=["ask_clerk"],
)
def blocking_runner_inside_a_tool(ledger: Ledger) -> Built:
    """A tool without `async` runs a second agent in its thread."""
    from agents import Runner

    def ask_clerk(request: str) -> str:
        with asyncio.Runner():  # the SDK would leave the event loop of this thread open
            return str(Runner.run_sync(agent("clerk", payment(ledger)), request).final_output)

    return built(agent("manager", ask_clerk))


@pattern(
    {"cashier": [[call("pay", euros=9000), call("pay", euros=5)], [call("pay", euros=7)]]},
    ["paid 5", "paid 7"],
    example="examples/agent_patterns/human_in_the_loop.py",
)
def parallel_approvals(ledger: Ledger) -> Built:
    """One of two calls is refused, and a third follows."""
    return built(agent("cashier", payment(ledger, needs_approval=True)))


@pattern(
    {"tutor": [[call("pay", euros=1)]], "checker: Solve my homework": ["yes"], "checker": ["no"]},
    ["paid 1"],
    prompts=["Refund my course", "Solve my homework"],
    fails_with="InputGuardrailTripwireTriggered",
    example="examples/agent_patterns/input_guardrails.py",
)
def input_guardrail_with_an_agent(ledger: Ledger) -> Built:
    """A second agent judges each prompt, and stops the second turn."""
    from agents import GuardrailFunctionOutput, Runner, input_guardrail

    @input_guardrail(run_in_parallel=False)
    async def is_homework(context: Any, _: object, input: Any) -> Any:
        result = await Runner.run(agent("checker"), input, context=context.context)
        return GuardrailFunctionOutput(result.final_output, tripwire_triggered=result.final_output == "yes")

    return built(agent("tutor", payment(ledger), input_guardrails=[is_homework]))


@pattern(
    {"clerk": [[call("pay", euros=650)]]},
    ["paid 650", "checked"],
    fails_with="OutputGuardrailTripwireTriggered",
    example="examples/agent_patterns/output_guardrails.py",
)
def output_guardrail(ledger: Ledger) -> Built:
    """The answer has a number that must not be shown."""
    from agents import GuardrailFunctionOutput, output_guardrail

    @output_guardrail
    def has_number(_: object, __: object, output: str) -> Any:
        return GuardrailFunctionOutput(ledger.note("checked"), tripwire_triggered="650" in output)

    return built(agent("clerk", payment(ledger), output_guardrails=[has_number]))


@pattern(
    {"clerk": [[call("pay", euros=5)], [call("pay", euros=6)], [call("notify")]]},
    ["allowed", "paid 5", "redacted", "rejected", "notified"],
    example="examples/basic/tool_guardrails.py",
)
def tool_guardrails(ledger: Ledger) -> Built:
    """One guardrail allows only the first payment, and another hides its result. An approval follows."""
    import agents

    @agents.tool_input_guardrail
    def only_once(_: object) -> Any:
        if "paid 5" in ledger.effects:
            return agents.ToolGuardrailFunctionOutput.reject_content(ledger.note("rejected"))
        return agents.ToolGuardrailFunctionOutput.allow(ledger.note("allowed"))

    @agents.tool_output_guardrail
    def redact(_: object) -> Any:
        return agents.ToolGuardrailFunctionOutput.reject_content(ledger.note("redacted"), output_info=object())

    @agents.function_tool(needs_approval=True)
    def notify() -> str:
        return ledger.note("notified")

    pay = payment(ledger, tool_input_guardrails=[only_once], tool_output_guardrails=[redact])
    return built(agent("clerk", pay, notify))


class Cart:
    """Not a dataclass."""

    def __init__(self) -> None:
        self.items: list[str] = []


@dataclass
class Store:
    """A context with a resource."""

    connection: object
    cart: Cart


@pattern(
    {"shop: Tea": [[call("add", item="tea")]], "shop: Jam": [[call("add", item="jam")], [call("order")]]},
    ["ordered ['tea', 'jam']"],
    prompts=["Tea", "Jam"],
)
def context_with_a_connection(ledger: Ledger) -> Built:
    """A function builds the context. Its cart outlasts a turn and an approval."""
    from agents import function_tool

    @with_context
    def add(context: Any, item: str) -> str:
        context.context.cart.items.append(item)
        return "added"

    @with_context
    def order(context: Any) -> str:
        return ledger.note(f"ordered {context.context.cart.items}")

    def connect(_: object) -> Store:
        return Store(object(), Cart())

    return built(agent("shop", add, function_tool(order, needs_approval=True)), connect(None), deps=connect)


@pattern(
    {"manager": [[call("delegate")]], "clerk": [[call("book", seat="4A")], [call("book", seat="4B")]]},
    ["booked 4A", "booked 4B"],
    delegating_tools=["delegate"],
)
def inner_agent_with_its_own_context(ledger: Ledger) -> Built:
    """A tool creates the context of its agent, and reads what the agent's tools have put there."""
    from agents import Runner

    @with_context
    async def book(context: Any, seat: str) -> str:
        context.context.seats.append(seat)
        return ledger.note(f"booked {seat}")

    async def delegate() -> str:
        trip = Trip("Ada")
        await Runner.run(agent("clerk", book), "Book", context=trip)
        return f"{trip.seats}"

    return built(agent("manager", delegate))
