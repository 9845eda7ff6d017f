"""The list of tools: names that providers accept, no inner variables, and notifications of changes."""

from __future__ import annotations

import asyncio
import json
import random
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Literal

import pytest
from google.protobuf.json_format import ParseDict
from mcp import Client
from pydantic_ai import Agent

from littlehorse import create_workflow_spec
from littlehorse._mcp import tool_changes
from littlehorse._mcp.catalog import OfferedWorkflow
from littlehorse._mcp.names import argument_names, tool_name
from littlehorse.config import LHConfig
from littlehorse.durable import ask, deploy, workflow
from littlehorse.model import DeleteWfSpecRequest, GetLatestWfSpecRequest, WfSpec
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow, WorkflowThread
from tests.mcp.test_tools import call, error_of, with_assistant
from tests.pydantic_ai.earlier_agent import RECORDING

OPTIONS = ["run_key", "run_if_ended", "run_delay"]

pytestmark = pytest.mark.usefixtures("lh_server")

TOOL_RULES = {
    "OpenAI": r"[a-zA-Z0-9_-]{1,64}",
    "Gemini": r"[a-zA-Z_][a-zA-Z0-9_.-]{0,63}",
    "MCP": r"[A-Za-z0-9_.-]{1,128}",
}
KEY_RULE = r"[a-zA-Z0-9_.-]{1,64}"
"""The pattern in the error messages of Anthropic's API."""

VARIABLES = ["größe", "grosse", "customer name", "run key", "価格", "数量", "v" * 70, "v" * 71, "plain-name"]


def parcel(thread: WorkflowThread) -> None:
    """Has variables whose names are no keys, or become the same key."""
    for name in VARIABLES:
        thread.declare_str(name).required().searchable()
    thread.declare_int("optional")


def register(name: str) -> None:
    """Registers `parcel` under a name."""
    with LHConfig() as config:
        create_workflow_spec(Workflow(name, parcel), config)


@with_assistant()
async def test_names_follow_the_rules_of_providers(client: Client) -> None:
    """Each argument reaches its own variable, and the original names still work."""
    workflows = ["w" * 150, "w" * 151, "3d-print", "parcel-0123abcd"]
    for name in workflows:
        await asyncio.to_thread(register, name)
    tools = [tool for tool in (await client.list_tools()).tools if "_" not in tool.name]
    started = []
    for tool in tools:
        assert all(re.fullmatch(rule, tool.name) for rule in TOOL_RULES.values())
        properties = tool.input_schema["properties"]
        assert all(re.fullmatch(KEY_RULE, key) for key in properties)
        arguments = {key: properties[key].get("title", key) for key in tool.input_schema["required"]}
        state = await call(client, tool.name, **arguments, optional=None, run_key=None)  # as in OpenAI's strict mode
        assert state["variables"] == {name: name for name in VARIABLES}
        started.append(state["workflow"])
    assert sorted(started) == sorted(workflows)
    originals = {name: name for name in VARIABLES}
    assert (await call(client, "3d-print", **originals))["status"] == "COMPLETED"
    assert "given twice" in await error_of(client, "3d-print", **originals, customer_name="other")
    found = await call(client, "search_runs", workflow="3d-print", variables={"customer_name": "customer name"})
    assert len(found["runs"]) == 2


def test_any_names_become_valid_and_stay_different() -> None:
    """Names are drawn from few characters, so that many would collide."""
    generator = random.Random(1)
    for _ in range(300):
        names = {"".join(generator.choices("aä ß_s-1価", k=generator.choice([1, 2, 2, 64, 65]))) for _ in range(20)}
        keys = argument_names(names, reserved=["a_a"])
        assert len(set(keys.values())) == len(names)
        assert all(re.fullmatch(KEY_RULE, key) and (key != "a_a" or name == key) for name, key in keys.items())
        tools = {tool_name(name) for name in names}
        assert len(tools) == len(names)
        assert all(re.fullmatch(rule, tool) for rule in TOOL_RULES.values() for tool in tools)


@with_assistant("support")
async def test_an_agent_offers_only_its_inputs(client: Client) -> None:
    """Also one that an earlier release has registered."""
    await asyncio.to_thread(DurableAgent(Agent("test", name="support")).register)
    tool = next(tool for tool in (await client.list_tools()).tools if tool.name == "support")
    assert list(tool.input_schema["properties"]) == ["prompt", "deps", "conversation", *OPTIONS]
    assert "has no input _decisions" in await error_of(client, "support", prompt="hi", _decisions=[])
    earlier = ParseDict(json.loads(RECORDING.read_text())["wf_spec"], WfSpec(), ignore_unknown_fields=True)
    assert list(OfferedWorkflow(earlier).inputs) == ["prompt", "deps", "conversation"]


@workflow(searchable=["total"])
async def add_up(numbers: list[int], note: str | None = None, _start: int = 10) -> int | None:
    """Adds numbers."""
    _start += 1
    total = _start
    for number in numbers:
        total += number
    return total if note is None else None


@with_assistant()
async def test_a_function_offers_its_parameters(client: Client) -> None:
    """Its other variables can only be searched, and those of the compiler are hidden."""
    await asyncio.to_thread(deploy, add_up)
    tool = next(tool for tool in (await client.list_tools()).tools if tool.name == "add-up")
    assert list(tool.input_schema["properties"]) == ["numbers", "note", "_start", *OPTIONS]
    assert (tool.input_schema["required"], tool.input_schema["properties"]["note"]) == (["numbers"], {"type": "string"})
    assert str(tool.description).endswith("\n\nAdds numbers.")
    async with Workers([add_up]):
        assert (await call(client, "add-up", numbers=[1, 2]))["output"] == 14
        assert (await call(client, "add-up", numbers=[], note="nothing"))["output"] is None
    assert "has no input total" in await error_of(client, "add-up", numbers=[], total=1)
    assert len((await call(client, "search_runs", workflow="add-up", variables={"total": 14}))["runs"]) == 1


def test_changes_are_announced(monkeypatch: pytest.MonkeyPatch) -> None:
    """A workflow is added before the subscription begins, and then deleted."""
    monkeypatch.setattr(tool_changes, "POLL_SECONDS", 0.02)

    def delete() -> None:
        with LHConfig() as config:
            id = config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="later")).id
            config.stub().DeleteWfSpec(DeleteWfSpecRequest(id=id))

    @with_assistant()
    async def listen(client: Client) -> None:
        async def is_offered() -> bool:
            return "later" in [tool.name for tool in (await client.list_tools()).tools]

        assert not await is_offered()
        await asyncio.to_thread(register, "later")
        async with client.listen(tools_list_changed=True) as changes, asyncio.timeout(30):
            await anext(aiter(changes))
            assert await is_offered()
            await asyncio.to_thread(delete)
            await anext(aiter(changes))
            assert not await is_offered()

    listen()


@dataclass
class Parcel:
    """A record."""

    weight: Decimal
    speed: Literal["normal", "express"] = "normal"


@dataclass
class Receipt:
    """A form with a list."""

    parcels: list[Parcel]


@workflow
async def send(parcel: Parcel, reference: int | str, note: str | None) -> str:
    async with asyncio.TaskGroup() as group:
        receipt = group.create_task(ask(Receipt, user="ada"))
    return repr((parcel.speed, reference, note, receipt.result().parcels[0].weight))


@with_assistant("send")
async def test_a_function_offers_its_annotations(client: Client) -> None:
    """03/E-1278: without references and null, which some providers refuse. So does its form."""
    await asyncio.to_thread(deploy, send)
    schema = next(tool for tool in (await client.list_tools()).tools if tool.name == "send").input_schema
    assert (list(schema["properties"]), schema["required"]) == (
        ["parcel", "reference", "note", *OPTIONS],
        ["parcel", "reference"],
    )
    fields = schema["properties"]["parcel"]["properties"]
    assert fields["speed"]["enum"] == ["normal", "express"]
    assert "parcel.speed" in await error_of(client, "send", parcel={"weight": 1, "speed": "fast"}, reference=7)
    assert "no field 'sped'" in await error_of(client, "send", parcel={"weight": 1, "sped": "fast"}, reference=7)
    async with Workers([send]):
        state = await call(client, "send", parcel={"weight": 1}, reference=7)
        (task,) = state["user_tasks"]
        assert task["answers_schema"]["properties"]["parcels"]["items"]["properties"] == fields
        answers = {"parcels": [{"weight": 2.5}]}
        await call(client, "answer_user_task", user_task=task["user_task"], answers=answers, user="ada")
        assert (await call(client, "wait_for_run", run=state["run"]))["output"] == "('normal', 7, None, Decimal('2.5'))"
