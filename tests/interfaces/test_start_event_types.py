"""`lh runs start --event` reads its value as the started workflow does."""

from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client
from littlehorse.durable import receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS


@dataclass
class Visit:
    price: Decimal


@workflow
async def takes_any() -> str:
    return repr(await receive("first-any"))


@workflow
async def takes_optional() -> str:
    return repr(await receive("first-optional", int | None))


@workflow
async def takes_record() -> str:
    return str((await receive("first-record", Visit)).price)


@workflow
async def takes_text() -> str:
    return repr(await receive("first-shared", str))


@workflow
async def takes_keyed() -> str:
    return repr(await receive("first-shared", key="other"))


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, takes_any, takes_optional, takes_record, takes_text, takes_keyed) as client:
        yield client


@pytest.mark.parametrize(
    ("name", "event", "expected"),
    [
        ("takes-any", "first-any=tea", "'tea'"),
        ("takes-optional", "first-optional=null", "None"),
        ("takes-record", 'first-record={"price": 1.10}', "1.10"),
        ("takes-text", "first-shared=42", "'42'"),
    ],
)
def test_the_event_of_a_start_has_the_type_of_its_workflow(
    client: Client, name: str, event: str, expected: str
) -> None:
    """05/E-6402."""
    assert main(["runs", "start", name, "--id", name, "--event", event]) == 0
    assert client.run(name).result(timeout=DEADLINE_SECONDS) == expected
