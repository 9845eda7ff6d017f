"""An agent that 0.4.0 has deployed refuses a typo in its dependencies once it is deployed again (03/E-6316)."""

from dataclasses import dataclass

import pytest

from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import deploy
from littlehorse.testing import Server
from tests.agents.runs import deploy_as_before


@dataclass
class Order:
    note: str = ""


async def answer(loop: Loop, prompt: str) -> str:
    return prompt


def test_a_near_miss_is_accepted_until_the_next_deployment(lh_server: Server) -> None:
    """The version of 0.4.0 has no schema."""
    inputs = {"prompt": "Hello", "deps": {"notes": "for another reader"}}
    deploy_as_before(DurableLoop(answer, deps_type=Order))
    with Client() as client:
        client.start("answer", inputs=inputs)
        for _ in range(2):
            deploy(DurableLoop(answer, deps_type=Order))
            with pytest.raises(InvalidRequest, match="looks like a typo"):
                client.start("answer", inputs=inputs)


def test_a_new_agent_refuses_a_near_miss_in_its_first_record(lh_server: Server) -> None:
    """Its first version has no schema either."""
    deploy(DurableLoop(answer))
    deploy(DurableLoop(answer, deps_type=Order))
    with Client() as client, pytest.raises(InvalidRequest, match="looks like a typo"):
        client.start("answer", inputs={"prompt": "Hello", "deps": {"notes": "for another reader"}})
