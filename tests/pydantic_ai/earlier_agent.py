"""The agent of `earlier_run.json`, and the program that writes this file.

    git archive e77f76b9 python/littlehorse/pydantic_ai | tar -x -C OLD
    python -m tests.pydantic_ai.earlier_agent OLD/python/littlehorse

The file has the definitions that this commit registers, and the results of its tasks until a refund needs an approval.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import Any

from google.protobuf.json_format import MessageToDict
from pydantic_ai import Agent, Tool

import littlehorse
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from littlehorse.worker.task_definition import put_task_def_request
from tests.pydantic_ai.features import World, calls

RECORDING = Path(__file__).with_name("earlier_run.json")


def create_agent(world: World) -> Agent[Any, Any]:
    """Returns an agent that finds an order, refunds it after an approval, and sends a mail."""
    tools = [Tool(world.tool(name, f"{name} is done"), requires_approval=name == "refund") for name in TOOLS]
    return Agent(world.model(*map(calls, TOOLS), "done"), name="support", tools=tools)


TOOLS = ("find_order", "refund", "mail")


async def record() -> dict[str, Any]:
    """Runs the agent until it waits for the approval."""
    from littlehorse.pydantic_ai import DurableAgent

    durable = DurableAgent(create_agent(World()))
    await asyncio.to_thread(durable.register)
    async with Workers(durable.tasks), AsyncClient() as client:
        run = await client.start("support", inputs={"prompt": "hi"})
        await async_until(lambda: anext(aiter(run.user_tasks()), None), "the approval")
    with LHConfig() as config:
        tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return {
        "task_defs": [MessageToDict(put_task_def_request(each, name)) for name, each in durable.tasks.items()],
        "wf_spec": MessageToDict(durable.workflow.compile()),
        "results": [
            [task.task_def_id.name, task.attempts[-1].output.json_obj]
            for task in sorted(tasks, key=lambda task: task.scheduled_at.ToNanoseconds())
        ],
    }


if __name__ == "__main__":
    littlehorse.__path__.insert(0, sys.argv[1])
    with Server() as server:
        os.environ.update(server.settings)
        RECORDING.write_text(json.dumps(asyncio.run(record()), sort_keys=True, separators=(",", ":")) + "\n")
