"""Runs of the WfSpec in which each step is a task continue with today's workers."""

from __future__ import annotations

import asyncio
import json
from functools import wraps
from typing import Any

import pytest
from google.protobuf.json_format import ParseDict

from littlehorse.agents.agent_workflow import approval_form
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.model import PutTaskDefRequest, PutWfSpecRequest
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from tests.pydantic_ai.earlier_agent import RECORDING, create_agent
from tests.pydantic_ai.features import World
from tests.pydantic_ai.test_durable_agent import HI, approval, in_event_loop, serving
from tests.pydantic_ai.test_failures import tools_in

pytestmark = pytest.mark.usefixtures("lh_server")


def register_earlier_agent() -> list[Any]:
    """Registers the recorded definitions. Returns the recorded results of tasks, with the names of their TaskDefs."""
    recording = json.loads(RECORDING.read_text())
    with LHConfig() as config:
        for task_def in recording["task_defs"]:
            config.stub().PutTaskDef(ParseDict(task_def, PutTaskDefRequest()))
        config.stub().PutUserTaskDef(approval_form("support"))
        config.stub().PutWfSpec(ParseDict(recording["wf_spec"], PutWfSpecRequest()))
    return list(recording["results"])


@in_event_loop
async def test_an_open_run_continues_and_a_new_one_takes_its_conversation() -> None:
    """The upgrade happens while a refund waits for its approval."""
    world, results = World(), await asyncio.to_thread(register_earlier_agent)
    durable = DurableAgent(create_agent(world))

    def recorded(name: str) -> Any:
        @wraps(durable.tasks[name])
        async def report(*_: Any) -> Any:
            task, result = results.pop(0)
            assert task == name
            return json.loads(result)

        return report

    async with Workers({name: recorded(name) for name, _ in results}), AsyncClient() as client:
        id = (await client.start("support", inputs=HI)).id
        assert (await approval(client)).notes == "refund()"
    async with serving(durable) as client:
        await (await approval(client)).complete("ada", {"approved": True})
        run = client.run_by_id(id)
        assert await run.result(timeout=30) == "done"
        assert (tools_in(world), len(world.effects)) == (["refund", "mail"], 4)
        later = await client.start("support", inputs={**HI, "conversation": await run.variable("conversation")})
        assert await later.result(timeout=30) == "done"
        assert (await later.variable("conversation"))["usage"]["requests"] == 5
    assert "find_order is done" in str(world.effects[-1])
