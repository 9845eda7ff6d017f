"""A result, an event and the content of a failure have the same JSON in every interface."""

import asyncio
import enum
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import mcp
import pytest
from pydantic import BaseModel, SecretStr

from littlehorse._mcp.server import WorkflowServer
from littlehorse._values.converter.type_hints import type_definition
from littlehorse.client.catalog.schemas import to_json
from littlehorse.client.values import to_request_value
from littlehorse.config import LHConfig
from littlehorse.durable import emit, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.lh_struct import lh_struct_def
from littlehorse.testing import Server
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.web.api.conftest import ok, serving


class Tier(enum.Enum):
    GOLD = "gold"


class Invoice(BaseModel):
    total: Decimal


@dataclass
class Line:
    due: date


@lh_struct_def("shipment")
class Shipment:
    sent_at: datetime


def parts() -> dict[str, object]:
    """Returns a value of each class that only type notes restore."""
    return {
        "decimal": Decimal("1.10"),
        "uuid": UUID(int=1),
        "date": date(2027, 1, 1),
        "time": time(9),
        "duration": timedelta(days=1),
        "naive": datetime(2027, 1, 1, 9),
        "aware": datetime(2027, 1, 1, 9, tzinfo=UTC),
        "set": {1},
        "tuple": (Decimal(2), b"\xff"),
        "keys": {date(2027, 1, 1): 1},
        "enum": Tier.GOLD,
        "model": Invoice(total=Decimal("9.90")),
        "dataclass": Line(date(2027, 1, 2)),
        "secret": SecretStr("password"),
    }


PARTS_JSON = {
    "decimal": "1.10",
    "uuid": "00000000-0000-0000-0000-000000000001",
    "date": "2027-01-01",
    "time": "09:00:00",
    "duration": "P1D",
    "naive": "2027-01-01T09:00:00",
    "aware": "2027-01-01T09:00:00+00:00",
    "set": [1],
    "tuple": ["2", "/w=="],
    "keys": {"2027-01-01": 1},
    "enum": "gold",
    "model": {"total": "9.90"},
    "dataclass": {"due": "2027-01-02"},
    "secret": "**********",
}


@workflow
async def summarise() -> dict:
    await emit("progress", parts())
    return parts()


@task(retries=0)
async def decline() -> None:
    raise LHTaskException("declined", "no funds", to_request_value({"missing": Decimal("1.10")}, "content"))


@workflow
async def charge() -> None:
    await decline()


@pytest.fixture
def workers(lh_server: Server) -> Iterator[None]:
    with served(lh_server, summarise, charge):
        yield


def use_tool(tool: str) -> dict[str, object]:
    """Starts a workflow as an assistant does, and returns the state of its run at the end."""

    async def use() -> dict[str, object]:
        config = LHConfig()
        async with mcp.Client(WorkflowServer(config, (tool,), wait_seconds=50), raise_exceptions=True) as assistant:
            result = await assistant.call_tool(tool, {})
        await config.aclose()
        return dict(result.structured_content)

    return asyncio.run(use())


@pytest.mark.usefixtures("workers")
def test_values_without_an_annotation_have_the_same_json(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5302."""
    with serving(lh_server.address) as api:
        assert ok(api.post("/workflows/summarise/runs?wait=50&key=a", json={}), 201)["result"] == PARTS_JSON
        assert json.dumps(PARTS_JSON, separators=(",", ":")) in api.get("/runs/a/events").text.replace(" ", "")
    assert json.loads(lh("runs result a").out) == PARTS_JSON
    assert use_tool("summarise")["output"] == PARTS_JSON


@pytest.mark.usefixtures("workers")
def test_the_content_of_a_failure_is_json(lh_server: Server) -> None:
    """03/E-5302."""
    with serving(lh_server.address) as api:
        state = ok(api.post("/workflows/charge/runs?wait=50", json={}), 201)
    assert state["failure"]["content"] == {"missing": "1.10"}
    assert use_tool("charge")["failure"] == {"name": "declined", "content": {"missing": "1.10"}}


def test_only_the_times_that_are_in_utc_get_that_zone(clocks: Callable[[str], None]) -> None:
    """03/E-5302. A Struct and a value without type notes have no times without a zone."""
    clocks("Asia/Tokyo")
    naive, aware = datetime(2027, 1, 1, 9), datetime.fromisoformat("2027-01-01T09:00:00+02:00")
    times = to_request_value([naive, aware], "times", type_definition(list[datetime]))
    assert to_json(times) == [naive.isoformat(), aware.isoformat()]
    times.DiscardUnknownFields()
    assert to_json(times) == ["2027-01-01T00:00:00+00:00", "2027-01-01T07:00:00+00:00"]
    shipments = to_request_value([Shipment(sent_at=aware)], "shipments", type_definition(list[Shipment]))
    assert to_json(shipments) == [{"sentAt": "2027-01-01T07:00:00+00:00"}]
