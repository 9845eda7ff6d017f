"""The type notes of plain data do not undo what the validators of the receiver's model return (03/E-8050)."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, BaseModel, SecretStr, TypeAdapter

from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.values.modules import SECONDS

MORNING = datetime(2027, 1, 1, 9, tzinfo=ZoneInfo("Asia/Tokyo"))
EVENING = MORNING + timedelta(hours=9)


def postponed(moment: datetime) -> datetime:
    return moment.astimezone(UTC) + timedelta(hours=1)


@dataclass
class Leg:
    at: datetime

    def __post_init__(self) -> None:
        self.at = postponed(self.at)


class Trip(BaseModel):
    start: Annotated[datetime, AfterValidator(postponed)]
    in_utc: Annotated[datetime, AfterValidator(lambda it: it.astimezone(UTC))]
    stops: Annotated[list[datetime], AfterValidator(lambda it: sorted(each.astimezone(UTC) for each in it))]
    legs: list[Leg]
    end: datetime
    extra: dict[str, Any]


DATA = {
    "start": MORNING,
    "in_utc": MORNING,
    "stops": [EVENING, MORNING],
    "legs": [{"at": MORNING}],
    "end": EVENING,
    "extra": {"fee": Decimal("1.50")},
}


@workflow
async def travel(trip: Trip) -> list[str]:
    return [repr(trip), repr(await receive("changed", Trip))]


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, travel) as opened:
        yield opened


@pytest.mark.parametrize("sent", [DATA, Trip.model_validate(DATA)], ids=["dict", "model"])
@pytest.mark.parametrize("by_name", [True, False])
def test_the_code_gets_what_pydantic_returns(client: Client, sent: Any, by_name: bool) -> None:
    run = client.start("travel", inputs={"trip": sent}) if by_name else client.start(travel, sent)
    run.send_event("changed", sent)
    assert run.result(timeout=SECONDS) == [repr(TypeAdapter(Trip).validate_python(sent))] * 2


class Login(BaseModel):
    password: Annotated[SecretStr, AfterValidator(lambda it: it.get_secret_value()[::-1] + "!")]


@workflow
async def log_in(login: Login) -> None: ...


def test_a_validator_does_not_compute_with_the_stars_of_a_secret(client: Client, lh_server: Server) -> None:
    with lh_server.workers(log_in), pytest.raises(InvalidRequest, match="send the model, not a dict"):
        client.start(log_in, {"password": SecretStr("hunter2")})
