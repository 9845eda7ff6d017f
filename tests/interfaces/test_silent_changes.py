"""A dict gets the checks that Pydantic applies to it, and a run's log names the fields that the run ignores."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any

import pytest
from pydantic import BaseModel, Field, computed_field

from littlehorse._cli.main import main
from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.contents import as_sent, read_data
from littlehorse._values.passing.losses import Unstorable
from littlehorse.client import Client
from littlehorse.durable import receive, workflow
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS


class Discount(BaseModel):
    rate: float | None = Field(None, ge=0, le=1)
    steps: list[Annotated[float, Field(allow_inf_nan=False)] | None] = []
    limit: float | None = Field(None, ge=0)
    measured: float | None = None


class Offer(BaseModel):
    discount: Discount | None = None


def passed(value: object) -> Any:
    converter = converter_for(Offer)
    return converter.read(VariableValue.FromString(converter.write(value)))


def received(value: object) -> Any:
    return read_data(as_sent(value), Offer, "The event")


@pytest.mark.parametrize("send", [passed, received])
@pytest.mark.parametrize("discount", [{"rate": math.nan}, {"rate": math.inf}, {"steps": [0.5, math.nan]}], ids=str)
def test_a_float_that_json_lacks_keeps_the_bounds_of_a_model(send: Any, discount: dict[str, object]) -> None:
    """03/E-6309."""
    with pytest.raises((SerdeException, Unstorable), match=f"{next(iter(discount))}.*Input should be"):
        send({"discount": discount})


@pytest.mark.parametrize("send", [passed, received])
def test_such_a_float_passes_where_pydantic_lets_it(send: Any) -> None:
    """03/E-6309: Pydantic does not check an assignment either."""
    data = {"discount": {"limit": math.inf, "measured": math.nan}}
    offer = Offer.model_validate(data)
    assert repr(send(data)) == repr(offer)

    assert offer.discount is not None
    offer.discount.rate = math.nan
    assert repr(send(offer)) == repr(offer)


class Payment(BaseModel):
    cents: int = Field(alias="amountCents")

    @computed_field
    def euros(self) -> float:
        return self.cents / 100


class CardPayment(Payment):
    card: str


@dataclass
class LaterPayment:
    amountCents: int
    fees: int


@workflow
async def await_payment(number: str) -> int:
    return (await receive("paid", Payment, key=number)).cents


class Scan(BaseModel):
    content: bytes


@workflow
async def await_scan(number: str, first: Scan) -> str:
    return repr([first, await receive("scanned", Scan, key=number)])


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, await_payment, await_scan) as client:
        yield client


@pytest.mark.parametrize(
    ("key", "content", "is_ignored"),
    [
        ("dict", {"amountCents": 1000, "fees": 30}, True),
        ("later-class", LaterPayment(1000, 30), True),
        ("same-class", Payment(amountCents=1000), False),
        ("subclass", CardPayment(amountCents=1000, card="visa"), False),
    ],
)
def test_the_log_of_a_run_names_the_field_of_an_event_that_it_ignores(
    client: Client, key: str, content: object, is_ignored: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-6311: the event comes before the run, so nobody can tell its sender."""
    client.send_event("paid", key, content)
    run = client.start(await_payment, key)
    assert run.result(timeout=DEADLINE_SECONDS) == 1000

    assert main(["runs", "logs", run.id]) == 0
    warnings = [
        line.partition("WARNING ")[2].strip() for line in capsys.readouterr().out.splitlines() if "WARNING" in line
    ]
    assert warnings == ["The event paid has the field 'content.fees', which this run ignores"] * is_ignored


@pytest.mark.parametrize("file", ["test", "9f86d081" * 4, b"test", b"\xff"])
def test_a_file_in_a_dict_is_what_pydantic_makes_of_it(client: Client, file: str | bytes) -> None:
    """03/E-6301, E-6302: the texts are also valid base64."""
    data: Any = {"content": file}
    client.send_event("scanned", repr(file), data)
    typed = client.start(await_scan, repr(file), data)
    by_name = client.start("await-scan", inputs={"number": repr(file) + "2", "first": data})
    by_name.send_event("scanned", data)
    expected = repr([Scan.model_validate(data)] * 2)
    assert [run.result(timeout=DEADLINE_SECONDS) for run in (typed, by_name)] == [expected] * 2
