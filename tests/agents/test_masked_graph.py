"""Masked inputs that a graph keeps in its state."""

import asyncio
from typing import TypedDict

import pytest

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, workflow
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.agents.runs import in_event_loop
from tests.server.security.readable_data import caller_on, readable_data, rpcs_with


class Receipt(TypedDict):
    """The output of the graph."""

    is_paid: bool


class Payment(Receipt):
    """The state of the graph."""

    texts: list[str]


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_masked_inputs_stay_hidden_in_the_state() -> None:
    """11/E-5615: the node reads them again after an interrupt, but no reader of the runs does."""
    from langgraph.graph import StateGraph
    from langgraph.types import interrupt

    from littlehorse.langgraph import DurableGraph

    seen = []

    def pay(state: Payment) -> Receipt:
        seen.append(state["texts"])
        return {"is_paid": interrupt("Pay?", response_schema=bool)}

    graph = StateGraph(Payment, output_schema=Receipt).add_node(pay).set_entry_point("pay").compile(name="payer")
    payer = DurableGraph(
        graph, input=lambda prompt, deps: {"texts": [f"Please {prompt}!", *deps["keys"]]}, reveals=True
    )

    @workflow(masked=["text", "token"])
    async def payment(text: str, token: str) -> Receipt:
        return await payer(text, {"keys": [token]})

    await asyncio.to_thread(deploy, payment)
    async with Workers([payment]), AsyncClient() as client:
        run = await client.start(payment, "pay the clinic", 'open "sesame" (1)')
        task = await async_until(lambda: anext(aiter(client.user_tasks(group="approvers")), None), "a question", 90)
        await task.complete("ada", {"answer": "true"})
        assert await run.result() == {"is_paid": True}
    assert seen == 2 * [["Please pay the clinic!", 'open "sesame" (1)']]
    assert main(["tenants", "put", "default", "--changes"]) == 0
    with LHConfig() as config:
        data = readable_data(caller_on(config.channel()))
        assert [rpcs_with(text, data) for text in ("the clinic", "sesame")] == [set(), set()]
