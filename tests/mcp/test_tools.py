"""Assistants use workflows as tools: the official client, in the same process, and a real server."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from mcp import Client
from mcp.types import CallToolResult

from littlehorse._mcp.run_state import WAIT_SECONDS
from littlehorse._mcp.server import WorkflowServer
from littlehorse.client import Client as WorkflowClient
from littlehorse.config import LHConfig
from littlehorse.testing import async_until

pytestmark = pytest.mark.usefixtures("workflows")

Test = Callable[[Client], Awaitable[None]]
GENERAL_TOOLS = {"answer_user_task", "explain_run", "search_runs", "search_user_tasks", "wait_for_run"}


def with_assistant(*workflows: str, wait_seconds: float = WAIT_SECONDS) -> Callable[[Test], Callable[[], None]]:
    """Returns a decorator for a test that runs in an event loop, with a client of the protocol."""

    def decorate(test: Test) -> Callable[[], None]:
        async def whole() -> None:
            config = LHConfig()
            server = WorkflowServer(config, workflows or ("*",), wait_seconds=wait_seconds)
            async with Client(server, raise_exceptions=True) as client:
                await test(client)
            await config.aclose()

        def run() -> None:
            asyncio.run(whole())

        run.__doc__ = test.__doc__
        return run

    return decorate


async def call(client: Client, tool: str, **arguments: Any) -> dict[str, Any]:
    """Calls a tool that must succeed; returns its result, which the text repeats."""
    result = await client.call_tool(tool, arguments)
    assert not result.is_error, result
    assert json.loads(text_of(result)) == result.structured_content
    found: dict[str, Any] = result.structured_content
    return found


async def error_of(client: Client, tool: str, **arguments: Any) -> str:
    """Calls a tool that must fail; returns the message for the assistant."""
    result = await client.call_tool(tool, arguments)
    assert result.is_error, result
    return text_of(result)


def text_of(result: CallToolResult) -> str:
    """Returns the text of a result."""
    (content,) = result.content
    assert content.type == "text"
    return content.text


@with_assistant()
async def test_each_workflow_is_a_tool(client: Client) -> None:
    """Its schema has the inputs with their types, and the key that makes a start safe to repeat."""
    tools = {tool.name: tool for tool in (await client.list_tools()).tools}
    assert tools.keys() == {"echo", "doomed", "payment", "holiday"} | GENERAL_TOOLS
    schema = tools["echo"].input_schema
    properties = schema["properties"]
    assert properties["receipt"]["type"] == "object"
    assert properties["item"] == {"type": "string", "default": "tea"}
    assert properties["tags"] == {"type": "array", "items": {"type": "string"}}
    assert (properties["run_key"]["type"], schema["required"]) == ("string", [])
    assert "Usually omitted" in tools["holiday"].input_schema["properties"]["answer"]["description"]
    assert "\n\nCall it only" in (tools["answer_user_task"].description or "")


@with_assistant("echo", "pay*", "missing")
async def test_only_chosen_workflows_are_tools(client: Client) -> None:
    """By name or by the beginning of it; others cannot be started either."""
    assert {tool.name for tool in (await client.list_tools()).tools} == {"echo", "payment"} | GENERAL_TOOLS
    assert "Unknown tool: holiday" in await error_of(client, "holiday")


@with_assistant()
async def test_a_run_returns_its_output(client: Client) -> None:
    """The inputs arrive with their declared types. The same key finds the same run."""
    arguments = {"receipt": {"amount": 9.5}, "tags": ["a", "b"], "run_key": "2026/001"}
    first = await call(client, "echo", **arguments)
    assert (first["status"], first["output"]) == ("COMPLETED", {"amount": 9.5})
    again = await call(client, "echo", **arguments)
    assert (again["run"], "already been started" in again["note"]) == (first["run"], True)
    assert [run["run"] for run in (await call(client, "search_runs", workflow="echo"))["runs"]] == [first["run"]]


@with_assistant()
async def test_wrong_arguments_are_explained(client: Client) -> None:
    """The message names the input, and no run starts."""
    assert "no input colour; it has: receipt, item, tags" in await error_of(client, "echo", colour="green")
    assert "tags is invalid" in await error_of(client, "echo", tags="green")
    assert "run_delay is -1 s" in await error_of(client, "echo", run_delay=-1)
    assert "run_key is not a text" in await error_of(client, "echo", run_key=7)
    assert "Couldn't find" in await error_of(client, "missing")
    assert "run" in await error_of(client, "wait_for_run")
    assert "missing" in await error_of(client, "explain_run", run="missing")
    assert "not a bookmark" in await error_of(client, "search_runs", workflow="echo", bookmark="?")
    assert (await call(client, "search_runs", workflow="echo"))["runs"] == []


@with_assistant()
async def test_a_failed_run_is_an_error(client: Client) -> None:
    """Its name, content and reason are in the result. To explain it is none."""
    result = await client.call_tool("doomed", {})
    state: dict[str, Any] = result.structured_content
    assert (result.is_error, state["status"]) == (True, "EXCEPTION")
    assert state["failure"] == {"name": "out-of-stock", "content": {"left": 0}}
    assert (await client.call_tool("wait_for_run", {"run": state["run"]})).is_error
    assert "there is no tea" in (await call(client, "explain_run", run=state["run"]))["reasons"][0]


@with_assistant()
async def test_an_approval_is_answered(client: Client) -> None:
    """The run returns at once with the form, since only a person can continue it."""
    waiting = await call(client, "holiday")
    (task,) = waiting["user_tasks"]
    assert (waiting["status"], task["form"], task["notes"]) == ("RUNNING", "approval", "two weeks")
    assert task["answers_schema"]["required"] == ["approved"]
    assert task["answers_schema"]["properties"]["days"] == {"type": "number", "description": "days: as half days"}
    assert (await call(client, "search_user_tasks", group="office"))["user_tasks"] == [task]
    id = task["user_task"]
    assert "approved" in await error_of(client, "answer_user_task", user_task=id, user="ada", answers={"days": 1})
    assert "no field x" in await error_of(client, "answer_user_task", user_task=id, user="ada", answers={"x": 1})
    assert "give the user" in await error_of(client, "answer_user_task", user_task=id, answers={"approved": True})
    answers = {"approved": True, "days": 10}
    answered = await call(client, "answer_user_task", user_task=id, user="ada", answers=answers)
    assert (answered["status"], answered["run"]) == ("DONE", waiting["run"])
    assert (await call(client, "wait_for_run", run=waiting["run"]))["output"] == {"approved": True, "days": 10.0}
    assert (await call(client, "search_user_tasks", group="office"))["user_tasks"] == []


@with_assistant(wait_seconds=0.1)
async def test_a_tool_does_not_wait_for_ever(client: Client) -> None:
    """Then it returns what the run waits for, and another tool waits on. Searches find the run by its variables."""
    named = await call(client, "payment", reference="O\u2019Neill")
    found = await call(client, "search_runs", workflow="payment", variables={"reference": "o'neill"})  # 07/V-20
    assert [run["run"] for run in found["runs"]] == [named["run"]]
    waiting = await call(client, "payment", reference="A-1")
    assert (waiting["status"], waiting["reasons"]) == ("RUNNING", ["it waits for event paid with key A-1"])
    assert (await call(client, "wait_for_run", run=waiting["run"]))["status"] == "RUNNING"
    search = {"workflow": "payment", "status": "RUNNING", "variables": {"reference": "A-1"}}
    assert [run["run"] for run in (await call(client, "search_runs", **search))["runs"]] == [waiting["run"]]
    with WorkflowClient() as other:
        await asyncio.to_thread(other.send_event, "paid", "A-1", 9.5)

    async def is_completed() -> bool:
        return bool((await call(client, "wait_for_run", run=waiting["run"]))["status"] == "COMPLETED")

    await async_until(is_completed)
    variables = (await call(client, "explain_run", run=waiting["run"]))["variables"]
    assert variables == {"reference": "A-1", "amount": 9.5}


@with_assistant()
async def test_a_key_can_start_again_after_a_delay(client: Client) -> None:
    """03/E-1660."""
    for _ in range(2):
        again = await call(client, "echo", run_key="again", run_if_ended="start", run_delay=0.01)
        assert (again["status"], "note" in again) == ("COMPLETED", False)
