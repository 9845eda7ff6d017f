"""What becomes of unknown fields, defaults and keys depends on the sender, and on the version that reads a value."""

import base64
import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any

import httpx
import pytest
from pydantic import AwareDatetime

from littlehorse._cli.main import main
from littlehorse._text.keys import id_of_key
from littlehorse.client import Client, InvalidRequest, RunFailed
from littlehorse.durable import Limit, current_run, deploy, receive, send_event, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.web.api.conftest import ok, problem, serving


@dataclass
class Payment:
    cents: int
    fee: int = 0
    line1: str = ""


@dataclass
class Earlier:
    cents: int
    fees: int = 0


@task
async def book(payment: Payment) -> int:
    return payment.cents - payment.fee


@workflow
async def pay(payment: Payment) -> int:
    return payment.cents - payment.fee


@workflow
async def collect() -> int:
    payment = await receive("paid", Payment)
    return payment.cents - payment.fee


@workflow(name="refund")
async def earlier_refund(payment: Earlier) -> int:
    return payment.cents


@workflow(name="refund")
async def refund(payment: Payment) -> int:
    return payment.cents


@workflow(name="billing.Exports", limits=Limit("billing.Exports", running=100))
async def own_key(turns: int) -> str:
    if turns:
        own_key.continue_as_new(turns - 1)
    return current_run().key


@workflow
async def keyed_runs(key: str) -> str:
    await own_key.with_options(key=f"{key}/independent").start(0)
    return await own_key.with_options(key=key)(0)


MONTHLY = own_key.with_options(key="books/monthly")


@workflow
async def key_of_a_card(number: str, card: str) -> None:
    await own_key.with_options(key=f"{number}/public")(0)
    await own_key.with_options(key=f"card/{card}")(0)
    await MONTHLY(0)


@workflow(masked="card")
async def keys_beside_a_mask(number: str, card: str) -> None:
    """Its child inherits the mask, which the child's deployment cannot know."""
    await key_of_a_card(number, card)


@workflow
async def meet() -> list[str]:
    return [(await receive("at", datetime)).isoformat(), (await receive("zoned", AwareDatetime)).isoformat()]


def newer_payment(**values: object) -> Any:
    """Returns a `Payment` of a later release, which has renamed `fee` and added `currency`."""
    charge = ("charge", int, field(default=0, metadata={"formerly": "fee"}))
    return dataclasses.make_dataclass("Payment", [("cents", int), charge, ("currency", str, "EUR")])(**values)


class Later:
    @dataclass
    class Payment:
        cents: int
        charge: int = field(default=0, metadata={"formerly": "fee"})
        currency: str = "EUR"


@workflow
async def notify(run: str, currency: str) -> None:
    await send_event("paid", Later.Payment(1000, 30, currency), run_id=run)


@dataclass
class Address:
    city: str


@dataclass
class Parcel:
    address: Address
    tag: str = ""
    rate: float = 1.0
    limit: int | None = 10


@dataclass
class Invoice:
    address: Address
    total: int


@workflow
async def ship(parcel: Parcel) -> str:
    return f"{parcel.address.city} {(await receive('moved', Parcel)).address.city}"


@workflow
async def move(run: str) -> None:
    await send_event("moved", Invoice(Address("Bern"), 7), run_id=run)


@dataclass
class OldClaim:
    cents: int
    broker: str = "nobody"


@dataclass
class NewClaim:
    cents: int
    agency: str = field(default="nobody", metadata={"formerly": "broker"})
    team: str = "claims"


@workflow(name="handle")
async def old_handle() -> OldClaim:
    return await receive("filed", OldClaim)


@workflow(name="handle")
async def new_handle() -> NewClaim:
    return await receive("filed", NewClaim)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    definitions = book, pay, collect, refund, own_key, keyed_runs, notify, meet, ship, move
    definitions += key_of_a_card, keys_beside_a_mask
    with served(lh_server_of_session, *definitions, prepare=lambda: deploy(earlier_refund)) as client:
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    settings = lh_server_of_session.settings
    with serving(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}") as api:
        yield api


def test_a_typo_is_refused_at_every_entrance(client: Client, api: httpx.Client) -> None:
    """03/E-6304."""
    mistyped: Any = {"cents": 1000, "fees": 30}
    waiting = client.start(collect)
    calls = [
        lambda: client.start("pay", inputs={"payment": mistyped}),
        lambda: client.start(pay, mistyped),
        lambda: client.run_task(book, mistyped),
        lambda: client.start("task-book", inputs={"payment": mistyped}),
        lambda: waiting.send_event("paid", mistyped),
        lambda: client.run("not-started").send_event("paid", mistyped),
        lambda: client.workflow(collect, key="with-event").prepare().start_with_event("paid", mistyped),
    ]
    for call in calls:
        with pytest.raises(InvalidRequest, match="no field 'fees', which looks like a typo of 'fee'"):
            call()
    assert "fees" in problem(api.post(f"/runs/{waiting.id}/events/paid", json={"content": mistyped}), 422)
    assert "fees" in problem(api.post("/workflows/task-book/runs", json={"payment": mistyped}), 422)

    waiting.send_event("paid", {"cents": 1000, "fee": 30})
    assert waiting.result() == 970


def test_other_unknown_fields_are_kept_and_logged_once(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-6304: a digit, a field that is given too, and a field of an earlier version are no typos."""
    for _ in range(2):
        assert client.start("pay", inputs={"payment": {"cents": 9, "line2": "", "fee": 1, "fees": 5}}).result() == 8
        waiting = client.start(collect)
        waiting.send_event("paid", {"cents": 9, "remark": "thanks"})
        assert waiting.result() == 9
    assert client.start("refund", inputs={"payment": {"cents": 9, "fees": 5}}).result() == 9

    assert [message for message in caplog.messages if "ignores its value" in message] == [
        "The workflow pay has no field 'payment.line2', and ignores its value",
        "The workflow pay has no field 'payment.fees', and ignores its value",
        "The receiver of the event paid has no field 'content.remark', and ignores its value",
        "The workflow refund has no field 'payment.fees', and ignores its value",
    ]


@pytest.mark.parametrize(
    "other",
    [{"tags": ["red"]}, {"tags": 3}, {"date": "2027-01-05"}, {"rates": {"EUR": 2}}, {"rates": 1}, {"tags": None}],
)
def test_a_similar_name_is_no_typo_if_its_value_could_not_change_the_field(
    client: Client, api: httpx.Client, other: dict[str, object]
) -> None:
    """03/E-6304: it is of another kind, or it is the default."""
    parcel = {"address": {"city": "Oslo"}} | other
    run = client.start("ship", inputs={"parcel": parcel})
    sent = ok(api.post(f"/runs/{run.id}/events/moved", json={"content": parcel}), 201)
    assert sent["unknown_fields"] == [f"content.{name}" for name in other]
    assert run.result() == "Oslo Oslo"


@pytest.mark.parametrize("other", [{"tags": "red"}, {"rates": 2}, {"rates": "2.5"}, {"limits": None}])
def test_a_similar_name_is_a_typo_if_its_value_would_change_the_field(client: Client, other: dict[str, object]) -> None:
    """03/E-6304."""
    with pytest.raises(InvalidRequest, match="looks like a typo"):
        client.start("ship", inputs={"parcel": {"address": {"city": "Oslo"}} | other})


def test_a_class_of_another_name_may_have_further_fields(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-6305: also if both classes contain the same class."""
    run = client.start("ship", inputs={"parcel": Invoice(Address("Oslo"), 7)})
    client.start(move, run.id).result()
    assert run.result() == "Oslo Bern"
    assert "The workflow ship has no field 'parcel.total', and ignores its value" in caplog.messages


def test_a_newer_class_is_renamed_and_loses_nothing(client: Client) -> None:
    """03/E-6305: in a start by name, in an event before its run, and in the event of a workflow."""
    assert client.start("pay", inputs={"payment": newer_payment(cents=1000, charge=30)}).result() == 970
    with pytest.raises(InvalidRequest, match="has the field currency, which its receiver would drop"):
        client.start("pay", inputs={"payment": newer_payment(cents=1000, currency="USD")})

    client.run("early").send_event("paid", newer_payment(cents=1000, charge=30), if_missing="keep")
    assert client.start(collect, key="early").result() == 970

    waiting = client.start(collect)
    with pytest.raises(RunFailed, match="has the field currency"):
        client.start(notify, waiting.id, "USD").result()
    client.start(notify, waiting.id, "EUR").result()
    assert waiting.result() == 970


def test_an_event_gets_the_defaults_of_the_version_that_claims_it(client: Client, lh_server_of_session: Server) -> None:
    """03/E-6306."""
    deploy(old_handle)
    client.run("before-the-release").send_event("filed", {"cents": 1, "agency": "north"}, if_missing="keep")
    with lh_server_of_session.workers(new_handle):
        assert client.start(new_handle, key="before-the-release").result(timeout=60) == NewClaim(1, "north", "claims")


def test_a_time_without_a_zone_stays_so_in_an_event(
    client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-1358, E-5301: as in a start, unless the annotation demands a zone."""
    naive, zoned = "2027-03-04T09:30:00", "2027-03-04T09:30:00+01:00"
    by_http, by_lh = client.start(meet), client.start(meet)
    ok(api.post(f"/runs/{by_http.id}/events/at", json={"content": naive}), 201)
    assert "zone" in problem(api.post(f"/runs/{by_http.id}/events/zoned", json={"content": naive}), 422)
    ok(api.post(f"/runs/{by_http.id}/events/zoned", json={"content": zoned}), 201)
    assert by_http.result() == [naive, zoned]

    assert main(["events", "send", by_lh.id, "at", naive]) == 0
    assert "arrives without a zone" in capsys.readouterr().err
    assert main(["events", "send", by_lh.id, "zoned", naive]) == 0
    assert by_lh.result() == [naive, datetime.fromisoformat(naive).astimezone().isoformat()]


@pytest.mark.parametrize("key", ["order-7", "order 2026/001", "ada@site.org", "a/../b?c#d%e\\", "größe"])
def test_a_key_is_stored_as_it_was_given(client: Client, api: httpx.Client, key: str) -> None:
    """03/E-6308, 11/E-6330."""
    first = client.start(own_key, 1, key=key)
    assert first.result() == key
    second = ok(
        api.post("/workflows/billing-Exports/runs", params={"key": key, "if_ended": "start"}, json={"turns": 0}), 201
    )
    assert client.run(key).result() == key

    assert [row.key for row in client.list_runs(own_key, limit=2).rows] == [key, key]
    assert ok(api.get("/runs", params={"limit": 1}))["runs"][0]["key"] == key
    encoded = base64.urlsafe_b64encode(key.encode()).decode().rstrip("=")
    assert ok(api.get(f"/runs/key64:{encoded}"))["run"] == second["run"]


def test_a_key_in_the_options_of_a_workflow_is_stored_too(client: Client) -> None:
    """03/E-6308."""
    assert client.start(keyed_runs, "2027/7").result() == "2027/7"
    assert client.run("2027/7/independent").result() == "2027/7/independent"
    assert client.start(own_key.with_options(key="2027/8"), 0).result() == "2027/8"


def test_only_a_masked_key_stays_an_id(client: Client) -> None:
    """03/E-6308: also the key of a constant is stored."""
    run = client.start(keys_beside_a_mask, "2027/9", "4711")
    assert run.wait() == "COMPLETED"
    children = [child for child in client.runs(own_key) if child.id.startswith(f"{run.id}_")]
    assert {child.result() for child in children} == {"2027/9/public", id_of_key("card/4711"), "books/monthly"}


def test_a_path_may_have_a_key_with_a_slash_but_no_other_path(client: Client, api: httpx.Client) -> None:
    """11/E-6330."""
    run = client.start(own_key, 0, key="2026/001")
    assert ok(api.get("/runs/key:2026%2F001"))["run"] == run.id
    assert "normal form" in problem(api.get("/runs/key:a%2F..%2F..%2Fwebhooks"), 400)
    assert "normal form" in problem(api.get("/runs/key:a/events%2Fpaid"), 400)
    assert "base64" in problem(api.get("/runs/key64:_w"), 404)


@pytest.mark.parametrize("options", [{}, {"time_zone": "Europe/Berlin"}])
def test_a_schedule_without_a_sender_stays_the_same(
    client: Client, monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]
) -> None:
    """03/E-6301: a program may declare its schedule at every start, before and after its upgrade."""
    inputs = {"payment": {"cents": 1}}
    declare = partial(client.schedule, "pay", "0 0 1 1 *", key=f"yearly-{len(options)}", inputs=inputs, **options)
    with monkeypatch.context() as release:
        release.setattr("littlehorse.client.values.sent_by_python", lambda written, *_: written)
        schedule = declare()
    assert declare().id == schedule.id
    schedule.delete()
