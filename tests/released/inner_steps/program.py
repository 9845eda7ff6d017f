"""Agents with guardrails, inner agents and tools that ask, each of which a release has left at a form. Never edit them.

The libraries take seconds to import, so each function imports its own.
"""

from littlehorse.agents.definition import AgentDefinition
from tests.released.journals.program import find_order, note, refund


def with_guardrails() -> AgentDefinition:
    import agents

    from littlehorse.openai_agents import DurableAgent

    @agents.input_guardrail(run_in_parallel=False)
    def polite(*_: object) -> agents.GuardrailFunctionOutput:
        return agents.GuardrailFunctionOutput(note("checked the input"), tripwire_triggered=False)

    @agents.tool_input_guardrail
    def known(_: object) -> agents.ToolGuardrailFunctionOutput:
        return agents.ToolGuardrailFunctionOutput.allow(note("checked the call"))

    @agents.function_tool(name_override="find_order", tool_input_guardrails=[known])
    async def ask_clerk(number: int) -> str:
        clerk = agents.Agent(name="clerk", model="fake", tools=[agents.function_tool(find_order)])
        clerk.tool_use_behavior = "stop_on_first_tool"
        return str((await agents.Runner.run(clerk, str(number))).final_output)

    tools = [ask_clerk, agents.function_tool(refund, needs_approval=True)]
    return DurableAgent(agents.Agent(name="guarded", model="fake", tools=tools, input_guardrails=[polite]))


def with_asking_tool() -> AgentDefinition:
    from langchain.agents import create_agent
    from langchain_core.tools import tool
    from langgraph.types import interrupt

    from littlehorse.langgraph import DurableGraph

    @tool("refund")
    def ask_first(euros: int) -> str:
        """Refunds as much as a person says."""
        return refund(interrupt("How many euros?", response_schema=int))

    return DurableGraph(create_agent("openai:fake", [find_order, ask_first], name="asking"))


def with_supervisor() -> AgentDefinition:
    from langchain.agents import create_agent
    from langchain.agents.middleware import HumanInTheLoopMiddleware
    from langchain_core.tools import tool

    from littlehorse.langgraph import DurableGraph

    clerk = create_agent("openai:fake", [find_order, refund], middleware=[HumanInTheLoopMiddleware({"refund": True})])

    @tool("find_order", return_direct=True)
    def ask_clerk(number: int) -> str:
        """Leaves the order to the clerk."""
        return str(clerk.invoke({"messages": [("user", str(number))]})["messages"][-1].text)

    return DurableGraph(create_agent("openai:fake", [ask_clerk], name="supervisor"))
