"""The patterns of the guides of LangGraph and LangChain. The libraries are imported only when they are used.

The examples are in the repository langchain-ai/docs, below src/oss.
"""

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Annotated, Any, TypedDict

from tests.agents.patterns.pattern import Built, Ledger, approves, call, pattern


def model() -> Any:
    """Returns a client of the local provider."""
    from langchain_openai import ChatOpenAI

    return ChatOpenAI(model="fake")


def agent(role: str, *tools: Callable[..., object], **options: Any) -> Any:
    """Returns an agent of LangChain."""
    from langchain.agents import create_agent

    return create_agent(model(), tools, system_prompt=role, name=role, **options)


def payment(ledger: Ledger) -> Callable[[int], str]:
    """Returns a tool with an effect."""

    def pay(euros: int) -> str:
        """Pays."""
        return ledger.note(f"paid {euros}")

    return pay


def tool_loop(role: str, *tools: Callable[..., object]) -> Any:
    """Returns the agent of LangGraph's quickstart, in which one node makes all calls of a response."""
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.prebuilt import ToolNode, tools_condition

    bound = model().bind_tools(tools)

    def think(state: Any) -> Any:
        return {"messages": [bound.invoke([("system", role), *state["messages"]])]}

    builder = StateGraph(MessagesState).add_node(think).add_node("tools", ToolNode(tools)).set_entry_point("think")
    return builder.add_conditional_edges("think", tools_condition).add_edge("tools", "think").compile()


def built(graph: Any, input: Any = None, context: object = None, is_async: bool = False, **options: Any) -> Built:
    """Holds the conversation in one thread of a checkpointer."""
    import asyncio

    from langgraph.checkpoint.memory import InMemorySaver
    from langgraph.types import Command

    from littlehorse.langgraph import DurableGraph

    def decide(question: Any) -> object:
        if isinstance(question, str):
            return approves(question)
        accepted, refused = {"type": "approve"}, {"type": "reject", "message": "too much"}
        return {"decisions": [accepted if approves(it["args"]) else refused for it in question["action_requests"]]}

    async def alone(prompts: Sequence[str]) -> list[object]:
        saving = graph.copy({"checkpointer": InMemorySaver()})
        invoke = saving.ainvoke if is_async else partial(asyncio.to_thread, saving.invoke)
        config, outputs = {"configurable": {"thread_id": "1"}}, []
        for prompt in prompts:
            start = input(prompt, None) if input else {"messages": [("user", prompt)]}
            while "__interrupt__" in (state := await invoke(start, config, context=context)):
                start = Command(resume={each.id: decide(each.value) for each in state["__interrupt__"]})
            outputs.append(state if input else state["messages"][-1].text)
        return outputs

    return Built(partial(DurableGraph, graph, name="pattern", input=input, **options), alone)


@pattern(
    {"cashier": [[call("pay", euros=9000), call("pay", euros=5), call("pay", euros=6)]]},
    ["paid 5", "paid 6"],
    is_repeated_alone=True,
    example="langgraph/interrupts.mdx: Interrupts in tools",
)
def interrupts_in_parallel_tools(ledger: Ledger) -> Built:
    """Each call asks its own question."""
    from langgraph.types import interrupt

    async def pay(euros: int) -> str:
        """Pays."""
        return ledger.note(f"paid {euros}") if interrupt(f"Pay {euros}?", response_schema=bool) else "refused"

    return built(tool_loop("cashier", pay), is_async=True)


@pattern(
    {"cashier": [[call("pay", euros=9000), call("pay", euros=5)], [call("pay", euros=7)]]},
    ["paid 5", "paid 7"],
    example="langchain/guardrails.mdx: Human-in-the-loop",
)
def review_of_parallel_calls(ledger: Ledger) -> Built:
    """The middleware for approvals asks about two calls at once."""
    from langchain.agents.middleware import HumanInTheLoopMiddleware

    return built(agent("cashier", payment(ledger), middleware=[HumanInTheLoopMiddleware({"pay": True})]))


@pattern(
    {"supervisor": [[call("ask", request="Pay")]], "clerk": [[call("pay", euros=1), call("pay", euros=2)]]},
    ["paid 1", "paid 2"],
    delegating_tools=["ask"],
    example="langchain/multi-agent/subagents-personal-assistant.mdx",
)
def supervisor(ledger: Ledger) -> Built:
    """A tool without `async` runs a second agent."""
    clerk = agent("clerk", payment(ledger))

    def ask(request: str) -> str:
        """Asks the clerk."""
        return str(clerk.invoke({"messages": [("user", request)]})["messages"][-1].text)

    return built(agent("supervisor", ask))


@pattern(
    {
        "supervisor": [[call("ask", request="large"), call("ask", request="small")]],
        "clerk: large": [[call("pay", euros=9000)]],
        "clerk: small": [[call("pay", euros=5)]],
    },
    ["paid 5"],
    delegating_tools=["ask"],
    has_parallel_requests=True,
    is_repeated_alone=True,
    example="langgraph/use-subgraphs.mdx: With interrupts",
)
def review_inside_parallel_subagents(ledger: Ledger) -> Built:
    """Two calls in one node run the same agent, which asks for approvals."""
    from langchain.agents.middleware import HumanInTheLoopMiddleware

    clerk = agent("clerk", payment(ledger), middleware=[HumanInTheLoopMiddleware({"pay": True})])

    async def ask(request: str) -> str:
        """Asks the clerk."""
        return str((await clerk.ainvoke({"messages": [("user", request)]}))["messages"][-1].text)

    return built(tool_loop("supervisor", ask), is_async=True)


@pattern(
    {"clerk": [[call("pay", euros=5)]]},
    ["paid 5"],
    example="langchain/middleware/custom.mdx: Wrap-style hooks",
)
def plain_middleware(ledger: Ledger) -> Built:
    """Middleware without `async` changes the request, with the time in it, and the result of a tool."""
    from langchain.agents.middleware import wrap_model_call, wrap_tool_call

    @wrap_model_call
    def with_time(request: Any, handler: Any) -> Any:
        return handler(request.override(system_prompt=f"clerk It is {datetime.now()}"))

    @wrap_tool_call
    def shout(request: Any, handler: Any) -> Any:
        message = handler(request)
        return message.model_copy(update={"content": message.content.upper()})

    return built(agent("clerk", payment(ledger), middleware=[with_time, shout]))


@pattern({"clerk": [[call("pay", euros=5)]], "judge": ["UNSAFE"]}, ["paid 5"], fails_with="ValueError")
def guardrail_with_a_model(ledger: Ledger) -> Built:
    """A hook without `async` lets a model judge the answer."""
    from langchain.agents.middleware import after_agent

    @after_agent
    def safety(state: Any, _: object) -> None:
        if model().invoke([("system", "judge"), ("user", state["messages"][-1].text)]).text == "UNSAFE":
            raise ValueError("The answer is unsafe")

    return built(agent("clerk", payment(ledger), middleware=[safety]))


@dataclass
class Profile:
    """A class in the state of a graph."""

    wishes: tuple[str, ...] | list[str]


@pattern(
    {}, ["turn 1 after None", "turn 2 after ['tea']", "turn 3 after ['tea', 'jam']"], prompts=["tea", "jam", "bun"]
)
def chat_with_memory(ledger: Ledger) -> Built:
    """A graph with an input function keeps its messages, a counter and an object from turn to turn."""
    from langgraph.graph import MessagesState, StateGraph

    class Chat(MessagesState):
        language: str
        turns: Annotated[int, operator.add]
        profile: Profile

    def remember(state: Chat) -> Any:
        wishes = state["profile"].wishes if "profile" in state else None
        ledger.note(f"turn {state['turns']} after {wishes}")
        return {"profile": Profile([*(wishes or ()), state["messages"][-1].text])}

    def respond(state: Chat) -> Any:
        return {"messages": [model().invoke([("system", state["language"]), *state["messages"]])]}

    class Turns(TypedDict):
        turns: int

    Turns.__annotations__["turns"] = Chat.__annotations__["turns"]
    builder = StateGraph(Chat, output_schema=Turns).add_sequence([remember, respond]).set_entry_point("remember")
    return built(builder.compile(), lambda prompt, _: {"messages": [("user", prompt)], "language": "en", "turns": 1})


@pattern(
    {"triage: Broken": [[call("escalate")]], "repair: Still broken": [[call("pay", euros=5)]]},
    ["escalated", "paid 5"],
    prompts=["Broken", "Still broken"],
    example="langchain/multi-agent/handoffs.mdx: Single agent with middleware",
)
def handoff_by_state(ledger: Ledger) -> Built:
    """A tool sets a field that chooses the instructions of later turns."""
    from langchain.agents import AgentState
    from langchain.agents.middleware import dynamic_prompt
    from langchain.messages import ToolMessage
    from langchain.tools import ToolRuntime
    from langgraph.types import Command

    class Support(AgentState[Any]):
        desk: str

    def escalate(runtime: ToolRuntime) -> Any:
        """Hands off."""
        message = ToolMessage(ledger.note("escalated"), tool_call_id=runtime.tool_call_id)
        return Command(update={"messages": [message], "desk": "repair"})

    @dynamic_prompt
    def by_desk(request: Any) -> str:
        return str(request.state.get("desk", "triage"))

    return built(agent("triage", escalate, payment(ledger), middleware=[by_desk], state_schema=Support))


class Report(TypedDict):
    """The state of an orchestrator with workers."""

    topic: str
    sections: Annotated[list[str], operator.add]


@pattern(
    {"planner": ["tea,jam"]},
    ["published 2"],
    has_parallel_requests=True,
    example="langgraph/workflows-agents.mdx: the orchestrator with workers",
)
def orchestrator_and_workers(ledger: Ledger) -> Built:
    """A plan fans out to workers, and a person releases the result."""
    from langgraph.graph import StateGraph
    from langgraph.types import Command, Send, interrupt

    def plan(state: Report) -> Any:
        names = model().invoke([("system", "planner"), ("user", state["topic"])]).text.split(",")
        return Command(goto=[Send("write", {"topic": name}) for name in names])

    def write(state: Report) -> Any:
        return {"sections": [model().invoke([("system", "writer"), ("user", state["topic"])]).text]}

    def publish(state: Report) -> None:
        if interrupt("Publish?", response_schema=bool):
            ledger.note(f"published {len(state['sections'])}")

    builder = StateGraph(Report).add_node(plan).add_sequence([write, publish]).set_entry_point("plan")
    return built(builder.compile(), lambda prompt, _: {"topic": prompt})


@pattern(
    {},
    ["expert has 1 messages", "expert has 3 messages"],
    prompts=["tea", "jam"],
    example="langgraph/use-subgraphs.mdx: Subgraph persistence",
)
def subgraph_with_its_own_memory(ledger: Ledger) -> Built:
    """A subgraph with `checkpointer=True` remembers the earlier turns."""
    from langgraph.graph import MessagesState, StateGraph

    def respond(state: MessagesState) -> Any:
        ledger.note(f"expert has {len(state['messages'])} messages")
        return {"messages": [("ai", f"{len(state['messages'])}")]}

    expert = StateGraph(MessagesState).add_node(respond).set_entry_point("respond").compile(checkpointer=True)

    def consult(state: MessagesState) -> Any:
        known = expert.invoke({"messages": [("user", state["messages"][-1].text)]})["messages"][-1].text
        return {"messages": [model().invoke([("system", "clerk"), ("user", known)])]}

    return built(StateGraph(MessagesState).add_node(consult).set_entry_point("consult").compile())


@pattern(
    {
        "manager": [[call("delegate", request="Pay 1")], [call("delegate", request="Pay 2")]],
        "clerk: Pay 1": [[call("pay", euros=1)]],
        "clerk: Pay 2": [[call("pay", euros=2)]],
    },
    ["paid 1", "paid 2", "paid 1", "paid 2"],
    prompts=["tea", "jam"],
    delegating_tools=["delegate"],
)
def agent_with_its_own_memory_in_a_tool(ledger: Ledger) -> Built:
    """The requests of an agent with `checkpointer=True` have the earlier calls of its tool, also of earlier turns."""
    from langchain.agents.middleware import HumanInTheLoopMiddleware

    clerk = agent("clerk", payment(ledger), middleware=[HumanInTheLoopMiddleware({"pay": True})], checkpointer=True)

    def delegate(request: str) -> str:
        """Asks the clerk."""
        messages = clerk.invoke({"messages": [("user", request)]})["messages"]
        return f"{len(messages)} messages"

    return built(agent("manager", delegate))


@dataclass
class Basket:
    """The context of a graph."""

    items: list[str] = field(default_factory=list)


@pattern({"shop": [[call("add", item="tea")], [call("order")]]}, ["ordered ['tea']"])
def context_that_tools_change(ledger: Ledger) -> Built:
    """A finished node has changed the context, which a node reads after an approval."""
    from langchain.agents.middleware import HumanInTheLoopMiddleware
    from langgraph.runtime import get_runtime

    def add(item: str) -> str:
        """Adds an item."""
        get_runtime(Basket).context.items.append(item)
        return "added"

    def order() -> str:
        """Orders the items."""
        return ledger.note(f"ordered {get_runtime(Basket).context.items}")

    graph = agent("shop", add, order, middleware=[HumanInTheLoopMiddleware({"order": True})], context_schema=Basket)
    return built(graph, context=Basket(), deps_type=Basket)


@pattern(
    {},
    ["published ['tea']", "published ['tea', 'jam']"],
    prompts=["tea", "jam"],
    has_parallel_requests=True,
    example="langgraph/functional-api.mdx: Pause for human review",
)
def functional_api(ledger: Ledger) -> Built:
    """A function calls tasks around a review, and keeps a list. Its first request runs beside a checkpoint."""
    from langgraph.func import entrypoint, task
    from langgraph.types import interrupt

    @task
    def write(topic: str) -> str:
        return str(model().invoke([("system", "writer"), ("user", topic)]).text)

    @task
    def publish(topics: list[str]) -> str:
        return ledger.note(f"published {topics}")

    @entrypoint()
    def essay(topic: str, *, previous: Any = None) -> Any:
        text, topics = write(topic).result(), [*(previous or ()), topic]
        if interrupt("Publish?", response_schema=bool):
            publish(topics).result()
        return entrypoint.final(value={"text": text}, save=topics)

    return built(essay, lambda prompt, _: prompt)


@pattern(
    {"clerk": [[call("pay", euros=5)]], "judge": ["UNSAFE"]},
    ["paid 5"],
    example="langchain/guardrails.mdx: After agent guardrails",
)
def guardrail_that_replaces_the_answer(ledger: Ledger) -> Built:
    """A hook changes the last message in place, and returns no update."""
    from langchain.agents.middleware import after_agent

    @after_agent
    def safety(state: Any, _: object) -> None:
        last = state["messages"][-1]
        if model().invoke([("system", "judge"), ("user", last.text)]).text == "UNSAFE":
            last.content = "No comment"

    return built(agent("clerk", payment(ledger), middleware=[safety]))


@pattern(
    {"sales: Broken": [[call("transfer")]], "repair: Still broken": [[call("pay", euros=5)]]},
    ["transferred", "paid 5"],
    example="langchain/multi-agent/handoffs.mdx: Multiple agent subgraphs",
    prompts=["Broken", "Still broken"],
)
def handoff_to_another_subgraph(ledger: Ledger) -> Built:
    """A tool leaves its agent with a command for the parent graph, whose state chooses the agent of later turns."""
    from langgraph.graph import MessagesState, StateGraph
    from langgraph.types import Command

    class Desks(MessagesState):
        desk: str

    def transfer() -> Any:
        """Hands off."""
        ledger.note("transferred")
        return Command(goto="repair", update={"desk": "repair"}, graph=Command.PARENT)

    builder = StateGraph(Desks).add_node("sales", agent("sales", transfer))
    builder.add_node("repair", agent("repair", payment(ledger)))
    return built(builder.set_conditional_entry_point(lambda state: state.get("desk", "sales")).compile())
