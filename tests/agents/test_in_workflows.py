"""Workflows await the agents of the manual, on a server and in a test world."""

import asyncio
import importlib.util
import inspect
import re
import sys
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse._cli.main import main
from littlehorse.agents import ToolApproval
from littlehorse.client import AsyncClient, MaskedValue
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.testing import World, async_until
from littlehorse.worker import Workers
from tests.agents import hand_written
from tests.agents.provider import Provider
from tests.agents.runs import in_event_loop
from tests.server.security.readable_data import caller_on, readable_data, rpcs_with

PARENT = """
from littlehorse.durable import workflow

@workflow(masked=["text"])
async def complaint(text: str) -> str:
    return await support(text)
"""
EDIT = '{"amount": 5.0}'


@pytest.fixture(params=["OpenAI Agents SDK", "LangGraph", "Any other library"])
def example(
    request: pytest.FixtureRequest,
    repository: Path,
    tmp_path: Path,
    provider: Provider,
    monkeypatch: pytest.MonkeyPatch,
) -> ModuleType:
    """The program in a section of docs/write/agents.md, with a workflow that awaits its agent."""
    section = (repository / "docs/write/agents.md").read_text(encoding="utf-8").partition(f"## {request.param}\n")[2]
    path = tmp_path / "manual_agent.py"
    path.write_text(re.search(r"(?s)```python\n(.*?)```", section)[1] + PARENT)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    module = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, path.stem, module)
    spec.loader.exec_module(module)
    provider.script = [[("refund", {"number": "7", "amount": 9.5})]]
    return module


@pytest.mark.usefixtures("lh_server")
@pytest.mark.slow
@in_event_loop
async def test_a_masked_prompt_stays_hidden(example: ModuleType, provider: Provider) -> None:
    """The model reads it again after the approval, but no reader of the runs does."""
    await asyncio.to_thread(deploy, example.complaint)
    async with Workers([example.complaint]), AsyncClient() as client:
        run = await client.start(example.complaint, "pay the clinic")
        task = await async_until(lambda: anext(aiter(client.user_tasks(group="office")), None), "an approval", 90)
        await task.complete("ada", {"approved": True, "arguments": EDIT})
        with pytest.raises(MaskedValue):
            await run.result()
    assert "refunded 5.0" in provider.requests[-1].results[0]
    assert [each.prompts for each in provider.requests] == 2 * [["pay the clinic"]]
    assert main(["tenants", "put", "default", "--changes"]) == 0
    with LHConfig() as config:
        assert rpcs_with("the clinic", readable_data(caller_on(config.channel()))) == set()


def test_a_test_world_edits_a_call(example: ModuleType, world: World) -> None:
    """It needs no server."""
    world.allow(example.support)
    run = world.run(example.complaint, "Where is my tea?")
    world.answer(ToolApproval(approved=True, arguments=EDIT))
    assert "refunded 5.0" in run.result()


def test_the_loop_of_the_manual_runs_as_a_workflow(repository: Path, world: World) -> None:
    """`approval_cost` measures this workflow."""
    page = (repository / "docs/write/agents.md").read_text(encoding="utf-8")
    assert re.findall(r"(?s)```python\n(@workflow\nasync def support.*?)```", page) == [
        inspect.getsource(hand_written.support.function)
    ]
    world.allow(hand_written.ask_model, hand_written.refund)
    run = world.run(hand_written.support, "2")
    world.answer(hand_written.Approval(approved=False))
    world.answer(hand_written.Approval(approved=True))
    assert run.result() == "Refused; refunded 1"
