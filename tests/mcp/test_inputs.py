"""Inputs of all types: their schemas, and values that the assistant sends and receives as JSON."""

from __future__ import annotations

from datetime import datetime
from typing import Any

import pytest
from mcp import Client

from littlehorse import create_struct_def, create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.lh_struct import lh_struct_def
from littlehorse.testing import Server
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.mcp.test_tools import call, error_of, with_assistant


@lh_struct_def("engine")
class Engine:
    """A part of a car."""

    power: int


@lh_struct_def("car")
class Car:
    """A struct that contains another one."""

    engine: Engine
    owner: str


def types(thread: WorkflowThread) -> None:
    """Has an input of each kind, and a thread for which the SDK declares a variable."""
    thread.declare_struct("car", Car).required()
    thread.declare_map("prices", str, float)
    thread.declare_timestamp("due")
    thread.declare_bytes("scan")
    thread.declare_str("password").masked()
    child = thread.spawn_thread(lambda _: None, "child")
    thread.wait_for_threads(SpawnedThreads.from_list(child))


@pytest.fixture
def deployed(lh_server: Server) -> None:
    """Registers the workflow and its structs."""
    with LHConfig() as config:
        create_struct_def(Engine, config)
        create_struct_def(Car, config)
        create_workflow_spec(Workflow("types", types), config)


CAR: dict[str, Any] = {"engine": {"power": 90}, "owner": "ada"}


@pytest.mark.usefixtures("deployed")
@with_assistant("types")
async def test_inputs_of_all_types(client: Client) -> None:
    """Structs have their fields in the schema. Values return as they were sent, except masked ones."""
    schema = next(tool.input_schema for tool in (await client.list_tools()).tools if tool.name == "types")
    properties = schema["properties"]
    assert properties.keys() == {"car", "prices", "due", "scan", "password", "run_key", "run_if_ended", "run_delay"}
    assert schema["required"] == ["car"]
    assert properties["car"]["properties"]["engine"]["properties"] == {"power": {"type": "integer"}}
    assert properties["prices"] == {"type": "object", "additionalProperties": {"type": "number"}}
    assert properties["due"] == {"type": "string", "format": "date-time"}
    inputs = {"car": CAR, "prices": {"tea": 2.5}, "due": "2026-12-24T18:00:00+01:00", "scan": "aGVsbG8="}
    variables = (await call(client, "types", **inputs, password="secret"))["variables"]
    assert datetime.fromisoformat(variables.pop("due")) == datetime.fromisoformat(inputs.pop("due"))
    assert variables.pop("password") != "secret"
    assert variables == inputs
    whole = {"engine": {"power": 90.0}, "owner": "ada"}
    assert (await call(client, "types", car=whole))["variables"]["car"] == whole


@pytest.mark.usefixtures("deployed")
@with_assistant("types")
async def test_the_place_of_a_mistake_is_named(client: Client) -> None:
    """Also inside a struct."""
    assert "requires a value for car" in await error_of(client, "types")
    wrong = {"engine": {"power": "much"}, "owner": "ada"}
    assert "$.engine.power" in await error_of(client, "types", car=wrong)
    assert "no field 'wheels'" in await error_of(client, "types", car=CAR | {"wheels": 4})
