"""A workflow gets from a task or a child run the exception that CPython would give it (03/E-1135)."""

import asyncio
import enum
import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import httpx
import pydantic
import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.model import VariableValue
from littlehorse.testing import Server
from littlehorse.worker.calling.exception_details import describe
from tests.durable.background_workers import served


class Reason(enum.Enum):
    FUNDS = "funds"


class Unnamed(enum.StrEnum):
    LATE = "late"


class Point(NamedTuple):
    x: int
    y: int


@dataclass(frozen=True, slots=True)
class Line:
    price: Decimal


class Address(pydantic.BaseModel):
    number: int


class Declined(Exception):
    status = 400

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args)
        vars(self).update(attributes)

    @property
    def is_final(self) -> bool:
        return True

    @property
    def code(self) -> int:
        return getattr(self, "_code", 0)


class Busy(Declined):
    """No workflow names this class."""

    status = 503

    @property
    def is_final(self) -> bool:
        return False


def caused() -> Exception:
    error = Declined("outer")
    error.__cause__ = KeyError(("a", 1))
    error.add_note("twice")
    return error


def throw(kind: str) -> None:
    at = datetime(2026, 3, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    values = [Decimal("1.50"), date(2026, 1, 2), at, timedelta(hours=1), {1: (b"\xff", {2})}, 2**70, float("inf")]
    if kind == "os":
        Path("/no/such/file").read_text()
    if kind == "json":
        json.loads("{")
    if kind == "model":
        Address.model_validate({"number": "x"})
    if kind.startswith("http"):
        request = httpx.Request("GET", "http://shop.invalid", headers={"Authorization": "open-sesame"})
        httpx.Response(404, request=request).raise_for_status()
    raise {
        "values": Declined(1, "a", items=values, _code=7),
        "records": Declined(Reason.FUNDS, Point(1, 2), Line(Decimal(2)), Address(number=3)),
        "unnamed": Busy("busy", why=Unnamed.LATE),
        "cause": caused(),
        "group": ExceptionGroup("all", [caused(), ExceptionGroup("inner", [OSError(2, "gone")])]),
        "business": LHTaskException("no-stock", "none left", VariableValue(int=3)),
        "large": Declined("large", body="x" * 40_000),
        "crowd": ExceptionGroup("all", [ValueError(number) for number in range(2_000)]),
    }[kind]


@task
async def fail(kind: str) -> None:
    throw(kind)


@workflow
async def failing_child(kind: str, depth: int) -> None:
    await (failing_grandchild(kind) if depth > 1 else fail(kind))


@workflow
async def failing_grandchild(kind: str) -> None:
    await fail(kind)


def facts(error: Any, kind: str) -> Any:
    if isinstance(error, httpx.HTTPError):
        return error.request.headers["authorization"] if kind == "http-request" else error.response.status_code
    if isinstance(error, json.JSONDecodeError):
        return error.msg, error.pos
    if isinstance(error, pydantic.ValidationError):
        return error.errors()
    if isinstance(error, OSError):
        return error.errno, error.strerror, error.filename
    if isinstance(error, LHTaskException):
        return error.exception_name, error.message, error.content.int
    if isinstance(error, ExceptionGroup):
        return [facts(each, kind) for each in error.split(Exception if kind == "group" else KeyError)[0].exceptions]
    if kind == "unnamed":
        return isinstance(error, Declined), error.status, error.is_final, error.why == "late", error.why.name
    if kind == "large":
        return len(getattr(error, "body", ""))
    known = [isinstance(each, (Reason, Point, Line, Address)) for each in error.args]
    return known, getattr(error, "items", None), error.code, error.__cause__, getattr(error, "__notes__", None)


@workflow
async def catching(kind: str, depth: int) -> str:
    try:
        await (failing_child(kind, depth) if depth else fail(kind))
    except Exception as error:
        await asyncio.sleep(0.001)
        return f"{error!r} {error} {facts(error, kind)}"
    return ""


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, catching) as client:
        yield client


@pytest.mark.parametrize("depth", [0, 2])
@pytest.mark.parametrize(
    "kind", ["values", "records", "unnamed", "cause", "group", "business", "os", "json", "model", "http"]
)
def test_an_exception_arrives_as_in_cpython(client: Client, kind: str, depth: int) -> None:
    assert client.start(catching, kind, depth).result(timeout=30) == asyncio.run(catching.function(kind, depth))


@pytest.mark.parametrize(
    ("kind", "what"),
    [
        ("large", "Declined.body"),
        ("http-request", "HTTPStatusError.request.headers"),
        ("crowd", "ExceptionGroup.exceptions"),
    ],
)
def test_what_has_not_arrived_fails_the_run_that_reads_it(client: Client, kind: str, what: str) -> None:
    with pytest.raises(RunFailed, match=f"{what} has not come with the exception"):
        client.start(catching, kind, 0).result(timeout=30)


@pytest.mark.parametrize("kind", ["http", "large", "crowd"])
def test_a_description_fits_and_has_no_texts_of_library_objects(kind: str) -> None:
    with pytest.raises((httpx.HTTPError, Declined, ExceptionGroup)) as raised:
        throw(kind)
    assert len(described := describe(raised.value)) <= 32 << 10
    assert b"open-sesame" not in described
