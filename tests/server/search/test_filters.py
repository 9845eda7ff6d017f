"""Filters of unusual types, filters that are refused, masks, and what a search reads."""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from random import Random
from uuid import UUID
from zoneinfo import ZoneInfo

import grpc
import pytest
from pydantic import BaseModel, SecretStr

from littlehorse._cli.main import main
from littlehorse._connection.admin.client import rpc_on
from littlehorse._runs.search.declared import declared_values
from littlehorse._runs.search.typed_filters import TypedFilter
from littlehorse.client import Client, InvalidRequest, Range, RunFilters
from littlehorse.client.run_lists import search_request
from littlehorse.config import LHConfig
from littlehorse.durable import workflow
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest, VariableValue
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread
from tests.cli.conftest import clocks as clocks
from tests.durable.background_workers import served
from tests.web.api.conftest import ok, serving

NOON = datetime(2026, 12, 20, 12, tzinfo=UTC)


class Tier(Enum):
    GOLD = "gold"
    BASIC = "basic"


class Plan(BaseModel):
    price: Decimal
    term: timedelta
    opens: time
    id: UUID
    tier: Tier
    is_paid: bool


class Slot(BaseModel):
    begins: datetime


class Login(BaseModel):
    user: str
    password: SecretStr
    notes: str


PLANS = [
    Plan(price=Decimal("9.90"), term=timedelta(days=400), opens=time(9), id=UUID(int=10), tier=Tier.GOLD, is_paid=True),
    Plan(
        price=Decimal(20), term=timedelta(seconds=90), opens=time(10), id=UUID(int=11), tier=Tier.BASIC, is_paid=False
    ),
]


@workflow(searchable=[*(f"plan.{name}" for name in Plan.model_fields), "code", "version", "total", "ends", "tags"])
async def subscribe(plan: Plan, code: int | str, version: str, tags: list[str]) -> str:
    total = max([plan.price])
    ends = max([NOON + plan.term])
    return f"{total} {ends}"


@workflow(searchable=["at", "slot.begins"])
async def book(at: datetime, slot: Slot) -> None: ...


@workflow(searchable=["at", "stops", "slot.begins", "copy"])
async def travel(at: datetime, stops: list[datetime], slot: Slot) -> str:
    copy: datetime = slot.begins
    return str(copy)


@workflow(searchable=["pin", "login.user"], masked=["pin"])
async def enrol(pin: int, login: Login) -> None: ...


@workflow(searchable=["customer", "amount"])
async def sale(customer: str, amount: int) -> None: ...


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, subscribe, book, travel, enrol, sale) as client:
        client.start(subscribe, PLANS[0], 7, "1.10", ["a", "b"], key="first").result()
        client.start(subscribe, PLANS[1], "x", "1.1", ["a"], key="second").result()
        yield client


@pytest.mark.parametrize(
    ("name", "wanted"),
    [
        *((f"plan.{name}", value) for name, value in PLANS[0]),
        *((f"plan.{name}", {value}) for name, value in PLANS[0]),
        ("plan", PLANS[0].model_copy(update={"price": Decimal("9.9")})),
        ("plan.price", 9.9),
        ("plan.id", str(PLANS[0].id).upper()),
        ("plan.term", Range(gt=timedelta(days=399))),
        ("plan.opens", Range(lt=time(9, 30))),
        ("code", 7),
        ("code", [7, "y"]),
        ("version", "1.10"),
        ("total", Decimal("9.9")),
        ("total", Range(le=10)),
        ("ends", NOON + PLANS[0].term),
        ("ends", Range(gt=NOON + timedelta(days=1))),
        ("tags", ["a", "b"]),
        ("tags", "b"),
    ],
)
def test_values_are_compared_by_their_type(client: Client, name: str, wanted: object) -> None:
    """07/E-5202."""
    assert [run.id for run in client.runs(subscribe, variables={name: wanted})] == ["first"]


def test_an_empty_list_matches_nothing_and_an_open_range_everything(client: Client) -> None:
    assert client.count_runs(subscribe, variables={"version": []}) == 0
    assert client.count_runs(subscribe, variables={"total": Range()}) == 2


def test_a_time_without_a_zone_is_local(
    client: Client, clocks: Callable[[str], None], capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-5202, E-5220: a parameter stores the instant of such a time, and a field its text."""
    clocks("Asia/Tokyo")
    local = datetime(2026, 12, 20, 23, 30)
    client.start(book, local, Slot(begins=local))
    for name in ("at", "slot.begins"):
        filters = local, [local], Range(ge=local, le=local), Range(gt=local)
        assert [client.count_runs(book, variables={name: wanted}) for wanted in filters] == [1, 1, 1, 0]
        for text in ("=2026-12-20 23:30", "<=2026-12-20", ">=20 Dec 2026", ">2026-12-20", "<2026-12-20"):
            main(["runs", "count", "book", "--var", name + text])
        assert capsys.readouterr().out.split() == ["1", "1", "1", "0", "0"]


@pytest.mark.parametrize(
    ("filters", "cause"),
    [
        ({"variables": {"plan.price": "cheap"}}, "'plan.price' is not a number"),
        ({"variables": {"plan.price": Range(gt=NOON)}}, "bound of 'plan.price' is not a number"),
        ({"variables": {"plan.price": Range(gt=float("nan"))}}, "is not a number"),
        ({"variables": {"plan.price": [Range(gt=1)]}}, "only one Range"),
        ({"variables": {"plan.cost": 1}}, "declares as searchable: .*plan.price"),
        ({"variables": {"plan": "gold"}}, "is not a record"),
        ({"variables": {"version": Range(gt=1)}}, "'version' is a text"),
        ({"variables": {"version": {"gt": 1}}}, "is not a text"),
        ({"variables": {"version": list(map(str, range(201)))}}, "at most 200 values"),
        ({"status": []}, "statuses is empty"),
        ({"status": "running"}, "'running' is not a status.*RUNNING"),
        ({"status": ["ERROR", "failed"]}, "'failed' is not a status"),
    ],
)
def test_a_filter_that_cannot_be_applied_is_refused(client: Client, filters: RunFilters, cause: str) -> None:
    """07/E-5211."""
    with pytest.raises(InvalidRequest, match=cause):
        client.count_runs(subscribe, **filters)


@pytest.mark.parametrize("cursor", ["?", "é", "abcd"])
def test_a_foreign_cursor_is_refused(client: Client, cursor: str) -> None:
    with pytest.raises(InvalidRequest, match="does not come from"):
        client.list_runs(subscribe, cursor=cursor)


@pytest.mark.usefixtures("client")
def test_any_typed_filter_is_answered_or_refused() -> None:
    """07/E-5220."""
    random = Random(0)
    texts = ["", "1", "1,5", "1e999", "1e99999", "9" * 500, "nan", "-inf", "null", "\0", "\udcff", "\n", '"', "[", "{}"]
    texts += ["[[1]]", "P", "P99999999999Y", "9999-12-31", "0001-01-01T00:00+14:00", "09:00Z", "٣"]
    outcomes = set()
    with LHConfig() as config:
        declared = declared_values(config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="subscribe")))
        for _ in range(600):
            text = (
                random.choice(list(declared))
                + random.choice(["=", "=", "<=", ">", " in ", "!="])
                + random.choice(texts)
            )
            request = search_request("subscribe")
            try:
                typed = TypedFilter.parse(text)
                request.variable_filters.append(typed.to_match(random.choice([declared[typed.name], None])))
                config.stub().SearchWfRun(request)
                outcomes.add("answered")
            except ValueError:
                outcomes.add("unreadable")
            except grpc.RpcError as error:
                outcomes.add("refused" if error.code() is grpc.StatusCode.INVALID_ARGUMENT else text)
    assert outcomes == {"answered", "unreadable", "refused"}


def test_a_row_has_its_key_and_only_searchable_values_with_masks(client: Client) -> None:
    """07/E-5212: the field is part of a large value, and the key has had an earlier run."""
    login = Login(user="ann", password=SecretStr("secret"), notes="n" * 100_000)
    for _ in range(2):
        run = client.workflow(enrol, key="ann", if_ended="start")(1234, login)
        run.result()
    (row,) = (row for row in client.list_runs(enrol).rows if row.id != "ann")
    assert (row.id, row.key, row.variables) == (run.id, "ann", {"pin": "*****", "login.user": "ann"})
    assert row.ended is not None


@pytest.mark.parametrize("zone", [UTC, timezone(timedelta(hours=5.5)), ZoneInfo("America/New_York"), None])
def test_the_times_of_a_row_keep_their_offsets(client: Client, zone: timezone | ZoneInfo | None) -> None:
    """07/E-5212: in UTC, this time may be in another month."""
    at = datetime(2027, 3, 1, 0, 30, 0, 123456, tzinfo=zone)
    text = at.isoformat()
    runs = [client.start(travel, at, [NOON, at], Slot(begins=at))]
    with LHConfig() as config, serving(config.bootstrap_server) as api:
        if zone is not None:
            inputs = {"at": text, "stops": [text, text], "slot": {"begins": text}}
            runs.append(client.run_by_id(ok(api.post("/workflows/travel/runs", json=inputs), 201)["run"]))
        for run in runs:
            run.result()
            (values,) = (row.variables for row in client.list_runs(travel).rows if row.id == run.id)
            times = values["at"], values["stops"][1], values["slot.begins"], values["copy"]
            assert [found.isoformat() for found in times] == [text] * 4
            (listed,) = (row for row in ok(api.get("/workflows/travel/runs"))["runs"] if row["run"] == run.id)
            assert listed["variables"]["at"] == text


def test_a_date_is_refused_as_the_earliest_start(client: Client) -> None:
    with pytest.raises(TypeError, match="datetime with a time zone, not date"):
        client.list_runs(subscribe, earliest=NOON.date())  # type: ignore[arg-type]


def test_a_page_examines_only_the_runs_that_it_needs(client: Client) -> None:
    """07/E-5204."""
    client.start_many(client.workflow(sale).prepare(f"c{number % 4}", number) for number in range(120))
    assert client.count_runs(sale) == 120

    def examined(**variables: object) -> int:
        request = search_request("sale", variables=variables)
        request.limit = 20
        with LHConfig() as config:
            return int(rpc_on(config.channel(), "ListWfRuns")(request).looked_at)

    assert (examined(), examined(customer="c1")) == (21, 21)
    assert examined(customer="c1", amount=Range(lt=10)) == 30


def test_odd_values_do_not_spoil_a_list(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-5212: JSON has no infinity, and a double cannot hold every integer."""

    def body(thread: WorkflowThread) -> None:
        thread.declare_int("number").searchable()
        thread.declare_double("ratio").searchable()

    number = 2**60 + 1
    values = {
        "number": VariableValue(int=number),
        "ratio": VariableValue(double=float("inf")),
    }
    with LHConfig() as config:
        config.stub().PutWfSpec(Workflow("odd", body).compile())
        config.stub().RunWf(RunWfRequest(wf_spec_name="odd", variables=values))
    assert client.list_runs("odd").rows[0].variables == {"number": number, "ratio": float("inf")}
    main(["runs", "list", "odd", "--output", "json"])
    assert int(json.loads(capsys.readouterr().out)["runs"][0]["variables"]["number"]) == number
    with serving(config.bootstrap_server) as api:
        assert ok(api.get("/workflows/odd/runs"))["runs"][0]["variables"]["number"] == number
