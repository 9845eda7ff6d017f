"""The agents whose changes and conversations a release has saved. Never edit them.

The libraries take seconds to import, so each function imports its own.
"""

import operator
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from io import StringIO
from typing import Annotated, TypedDict

import httpx
from pydantic import BaseModel, SecretStr

from littlehorse.agents import DurableLoop, Loop
from littlehorse.agents.definition import AgentDefinition

EFFECTS: list[str] = []
BANK = {"is_open": False}


class Account(BaseModel):
    balance: Decimal = Decimal(0)
    token: SecretStr = SecretStr("")


@dataclass
class Desk:
    """Each field needs another kind of record."""

    cart: list[str] = field(default_factory=list)
    same_cart: list[str] | None = None
    counts: Counter[str] = field(default_factory=Counter)
    recent: deque[int] = field(default_factory=lambda: deque(maxlen=2))
    drafts: dict[str, str] = field(default_factory=lambda: {"old": "text"})
    account: Account = field(default_factory=Account)
    report: StringIO = field(default_factory=StringIO)
    tickets: Iterator[int] = field(default_factory=lambda: iter([1, 2, 3]))
    http: httpx.Client = field(default_factory=httpx.Client)


def prepare(desk: Desk) -> tuple[int, bytes]:
    EFFECTS.append("prepared")
    desk.cart.append("tea")
    desk.same_cart = desk.cart
    desk.counts["tea"] += 2
    desk.recent.extend([1, 2, 3])
    del desk.drafts["old"]
    desk.account = Account(balance=Decimal("1.10"), token=SecretStr("sesame"))
    desk.report.write("ordered")
    desk.http.headers["x-shop"] = "north"
    desk.http.cookies.set("session", "s-1")
    return next(desk.tickets), b"\xff"


def describe(desk: Desk) -> dict[str, object]:
    return {
        "cart": desk.cart,
        "is_same": desk.same_cart is desk.cart,
        "counts": dict(desk.counts),
        "recent": [*desk.recent, desk.recent.maxlen],
        "drafts": desk.drafts,
        "account": [str(desk.account.balance), desk.account.token.get_secret_value() == "sesame"],
        "report": desk.report.getvalue(),
        "ticket": next(desk.tickets),
        "http": [desk.http.headers.get("x-shop"), desk.http.cookies.get("session")],
    }


def with_changes() -> AgentDefinition:
    """Waits at an approval, after a step that has changed its dependencies."""

    async def order(loop: Loop, prompt: str) -> dict[str, object]:
        prepared = await loop.tool("prepare", {}, partial(prepare, loop.deps))
        await loop.approve("order", {})
        return await loop.tool("describe", {}, partial(describe, loop.deps)) | {"prepared": repr(prepared)}

    return DurableLoop(order, name="changes", deps=lambda *_: Desk())


def reserve() -> str:
    EFFECTS.append("reserved")
    return "reserved"


def pay() -> str:
    if not BANK["is_open"]:
        raise ConnectionError("the bank is closed")
    EFFECTS.append("paid")
    return "paid"


def with_failure() -> AgentDefinition:
    """Has failed in its second tool."""

    async def settle(loop: Loop, prompt: str) -> list[str]:
        return [await loop.tool("reserve", {}, reserve), await loop.tool("pay", {}, pay)]

    return DurableLoop(settle, name="failure")


@dataclass
class Context:
    orders: list[int] = field(default_factory=list)


def with_openai_agents() -> AgentDefinition:
    """Its conversation carries a context."""
    from agents import Agent, RunContextWrapper, function_tool

    from littlehorse.openai_agents import DurableAgent

    @function_tool
    def find_order(context: RunContextWrapper[Context], number: int) -> str:
        """Finds an order."""
        context.context.orders.append(number)
        return f"found {context.context.orders}"

    return DurableAgent(Agent(name="openai", model="fake", tools=[find_order]), deps=lambda *_: Context())


def with_pydantic_ai() -> AgentDefinition:
    """Its conversation has the messages of a tool call."""
    from pydantic_ai import Agent

    from littlehorse.pydantic_ai import DurableAgent

    def find_order(number: int) -> str:
        """Finds an order."""
        return f"found {number}"

    return DurableAgent(Agent("openai-chat:fake", name="pydantic", tools=[find_order]))


class State(TypedDict):
    parts: Annotated[list[str], operator.add]


def with_langgraph() -> AgentDefinition:
    """Its conversation carries the state of the graph."""
    from langgraph.graph import StateGraph

    from littlehorse.langgraph import DurableGraph

    def answer(_: State) -> State:
        return {"parts": ["answered"]}

    graph = StateGraph(State).add_sequence([answer]).set_entry_point("answer").compile()
    return DurableGraph(graph, name="graph", input=lambda prompt, _: {"parts": [prompt]})
