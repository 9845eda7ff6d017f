"""An omitted field has the default of its class, even if the JSON of that default means something else."""

import json
from pathlib import Path
from typing import Any

import pytest

from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.testing import Server, until
from tests.durable.versions.releases import Shop
from tests.interfaces.test_other_releases import release, working
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import ok, serving

PROGRAM = """
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import StrEnum
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo
from pydantic import Base64Bytes, BaseModel, ConfigDict, Field, PositiveInt, SecretStr, field_validator
from littlehorse.durable import ask, receive, task, workflow

class Color(StrEnum):
    RED = "red"

class Scan(BaseModel):
    page: bytes = b""
    number: int = Field(1, alias="no")

@dataclass
class Order_N:
    count: int
    FIELD

@task
def matches_N(value: Any) -> bool:
    usual = Order_N(count=1).value
    return value == usual and repr(value) == repr(usual)

@workflow
async def started_N(order: Order_N) -> None:
    assert await matches_N(order.value)

@workflow
async def received_N() -> None:
    order = await receive("order-N", Order_N)
    assert await matches_N(order.value)

@workflow
async def asked_N() -> None:
    order = await ask(Order_N, group="clerks")
    assert await matches_N(order.value)
"""
MODEL = {"@dataclass\nclass Order_N:": "class Order_N(BaseModel):"}
SECRET = 'value: SecretStr = SecretStr("hidden")'
VALIDATOR = '\n    @field_validator("count")\n    def keep(cls, count): return count'
STANDALONE = """
from dataclasses import dataclass
from enum import StrEnum
from littlehorse.durable import workflow

class Color(StrEnum):
    RED = "red"

@dataclass
class Order:
    count: int
    color: str | None = Color.RED

@workflow
async def painted_N(order: Order) -> bool:
    return order.color == "red"
"""


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lh_server: Server) -> Shop:
    return Shop(tmp_path, monkeypatch)


def stored_schemas(definitions: dict[str, Any]) -> list[str]:
    parts = {"started": "inputs", "received": "events", "asked": "forms"}
    return [json.dumps(schemas_of(definitions[name].compile().request)[part]) for name, part in parts.items()]


@pytest.mark.parametrize(
    ("kind", "declaration"),
    [
        ({}, SECRET),
        ({}, 'value: Any = Decimal("1.5")'),
        ({}, "value: str = Color.RED"),
        ({}, 'value: datetime = datetime(2027, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))'),
        (MODEL, SECRET),
        (MODEL, 'value: bytes = b"abc"'),
        (MODEL, 'value: bytes | None = b"abc"'),
        (MODEL, 'value: list[bytes] = [b"abc"]'),
        (MODEL, 'value: Scan = Scan(page=b"PDFA")'),
        (MODEL, 'value: str = "A"\n    model_config = ConfigDict(str_to_lower=True)'),
    ],
)
def test_an_omitted_field_has_its_default(
    shop: Shop, lh_server: Server, kind: dict[str, str], declaration: str
) -> None:
    """03/E-1242, in an input, an event and a form."""
    found = release(shop, PROGRAM, kind | {"FIELD": declaration})
    assert "hidden" not in str(stored_schemas(found))
    with working(lh_server, *found.values()), Client() as client, serving(lh_server.address) as api:
        ok(api.post(f"/workflows/{found['started'].name}/runs?key=http", json={"order": {"count": 1}}), 201)
        runs = [client.run("http"), client.start(found["received"]), client.start(found["asked"])]
        runs[1].send_event(f"order-{shop.number}", {"count": 1})
        until(lambda: list(runs[2].user_tasks()))[0].complete("ada", {"count": 1})
        assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == [None] * 3


@pytest.mark.parametrize(
    "declaration", [SECRET + VALIDATOR, 'value: SecretStr = Field("hidden", validate_default=True)']
)
def test_no_schema_has_a_secret(shop: Shop, declaration: str) -> None:
    """03/E-1242"""
    assert "hidden" not in str(stored_schemas(release(shop, PROGRAM, MODEL | {"FIELD": declaration})))


@pytest.mark.parametrize(
    ("kind", "declaration"),
    [
        ({}, 'value: bytes = b"abc"'),
        ({}, "value: Decimal = 0"),
        ({}, "value: list[int] = (1, 2)"),
        ({}, "value: datetime = datetime(2027, 1, 1, tzinfo=UTC)"),
        ({}, "value: set[int] = field(default_factory=set)"),
        ({}, "value: list[Path] = field(default_factory=list)"),
        (MODEL, 'value: bytes = b""'),
        (MODEL, 'value: Base64Bytes = b"abc"'),
        (MODEL, 'value: bytes = b"abc"\n    model_config = ConfigDict(val_json_bytes="base64")'),
        (MODEL, "value: PositiveInt = 1"),
        (MODEL, "value: Color = Color.RED"),
        (MODEL, "value: Scan = Scan(no=2)"),
        (MODEL, "value: list[SecretStr] = []"),
        (MODEL, 'value: date = Field("2027-01-01", validate_default=True)'),
        (MODEL, 'value: Any = Decimal("1.5")' + VALIDATOR),
    ],
)
def test_other_defaults_are_stored(shop: Shop, kind: dict[str, str], declaration: str) -> None:
    """03/E-1242"""
    for text in stored_schemas(release(shop, PROGRAM, kind | {"FIELD": declaration})):
        field = text.partition('"properties": {"count"')[2].partition('"value": ')[2]
        assert "default" in json.JSONDecoder().raw_decode(field)[0]


def test_a_version_that_stores_such_a_default_is_replaced(
    shop: Shop, lh_server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1242: the server still executes it alone."""
    with monkeypatch.context() as earlier:
        earlier.setattr("littlehorse._values.schemas.builder.is_restored", lambda *arguments: True)
        deploy(old := release(shop, STANDALONE)["painted"])
        assert '"default": "red"' in json.dumps(schemas_of(old.compile().request))
    deploy(release(shop, STANDALONE)["painted"])
    with Client() as client:
        run = client.start(old.name, inputs={"order": {"count": 1}})
        assert (run.result(timeout=DEADLINE_SECONDS), run.variable("order")) == (True, {"count": 1})


def test_a_workflow_without_tasks_gets_the_default_from_a_worker(shop: Shop, lh_server: Server) -> None:
    """03/E-1242"""
    edits = {"str | None = Color.RED": "object = (1, 2)", "-> bool": "-> object", ' == "red"': ""}
    painted = release(shop, STANDALONE, edits)["painted"]
    with working(lh_server, painted), Client() as client:
        run = client.start(painted.name, inputs={"order": {"count": 1}})
        assert run.result(timeout=DEADLINE_SECONDS) == (1, 2)
    assert not painted.compile().is_standalone
