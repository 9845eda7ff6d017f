"""Every value that a row shows finds that row, and a text in another case is found only as a last resort."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import httpx
import pytest
from pydantic import AwareDatetime, BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from littlehorse._cli.main import main
from littlehorse.client import Client
from littlehorse.durable import workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.web.api.conftest import ok, problem, serving

NAIVE = datetime(2027, 3, 4, 9, 30)
BERLIN = timezone(timedelta(hours=1))
PATH = "/workflows/claim/runs"


@dataclass
class Adjuster:
    name: str


class Details(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, serialize_by_alias=True)

    filed_at: datetime
    adjuster: Adjuster | None = None
    labels: list[str] = []


FIELDS = ["details.filed_at", "details.adjuster.name", "details.labels"]


@workflow(searchable=["customer", "team", "visit", "score", *FIELDS])
async def claim(
    customer: str, team: str | None, visit: datetime, score: float, details: Details, note: str
) -> None: ...


@workflow(searchable=["due"])
async def remind(due: AwareDatetime) -> None: ...


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, claim, remind) as client:
        assigned = Details(filedAt=datetime(2027, 1, 1, tzinfo=BERLIN), adjuster=Adjuster("kim"), labels=["a"])
        client.start(claim, "kXqT", None, NAIVE, float("nan"), Details(filedAt=NAIVE), "kXqT", key="mine").result()
        client.start(
            claim, "KxQt", "null", datetime(2027, 1, 1, tzinfo=UTC), float("inf"), assigned, "KxQt", key="theirs"
        ).result()
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    settings = lh_server_of_session.settings
    with serving(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}") as api:
        yield api


def by_http(api: httpx.Client, query: dict[str, Any]) -> list[str]:
    return [run["run"] for run in ok(api.get(PATH, params=query))["runs"]]


def by_lh(capsys: pytest.CaptureFixture[str], *words: str) -> tuple[list[str], str]:
    capsys.readouterr()
    assert main(["runs", "list", "claim", "--ids", "--oldest-first", *words]) == 0
    printed = capsys.readouterr()
    return printed.out.split(), printed.err


def test_each_value_of_a_row_finds_only_that_row(
    client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-6322, E-6323."""
    for row in client.list_runs(claim).rows:
        assert len(row.variables) == 7
        for name, value in row.variables.items():
            assert [run.id for run in client.runs(claim, variables={name: value})] == [row.id], (name, value)
    for run in ok(api.get(PATH))["runs"]:
        for name, value in run["variables"].items():
            if value != []:  # a query cannot have an empty list
                query = {f"var.{name}:is": "null"} if value is None else {f"var.{name}": value}
                assert by_http(api, query) == [run["run"]], query
                text = (
                    f"{name} is null" if value is None else f"{name}={value[0] if name.endswith('labels') else value}"
                )
                assert by_lh(capsys, "--exact", "--var", text)[0] == [run["run"]], text


def test_a_typed_null_finds_none_and_the_text(api: httpx.Client, client: Client) -> None:
    """07/E-6322."""
    assert by_http(api, {"var.team": "null", "exact": False}) == ["mine", "theirs"]
    assert by_http(api, {"var.details.adjuster.name": "null", "exact": False}) == ["mine"]
    assert "null" in problem(api.get(PATH, params={"var.team:is": "kim"}), 400)


@pytest.mark.parametrize("name", ["customer", "note"])
def test_case_is_ignored_only_without_the_exact_spelling(
    api: httpx.Client, capsys: pytest.CaptureFixture[str], name: str
) -> None:
    """07/E-6323: with and without an index."""
    exact = ok(api.get(PATH, params={f"var.{name}": "kXqT", "exact": False}))
    assert ([run["run"] for run in exact["runs"]], exact.get("matched_ignoring_case")) == (["mine"], None)
    assert by_http(api, {f"var.{name}": "kXqT", "var.details.adjuster.name": "kim", "exact": False}) == []
    lenient = ok(api.get(f"{PATH}/count", params={f"var.{name}": "kxqt", "exact": False}))
    assert lenient == {"count": 2, "matched_ignoring_case": [name]}
    assert by_http(api, {f"var.{name}": "kxqt"}) == [], "a backend gets no runs of another customer"

    assert by_lh(capsys, "--var", f"{name}=KxQt") == (["theirs"], "")
    found, note = by_lh(capsys, "--var", f"{name}=kxqt")
    assert (found, "--exact" in note) == (["mine", "theirs"], True)


def test_a_time_without_a_zone_is_found_by_its_clock(client: Client, api: httpx.Client) -> None:
    """07/E-5202, E-6321: also under the name of an attribute whose field is stored under an alias."""
    for name in ("visit", "details.filed_at", "details.filedAt"):
        assert [run.id for run in client.runs(claim, variables={name: NAIVE.replace(tzinfo=BERLIN)})] == ["mine"]
    assert "zone" in problem(api.get("/workflows/remind/runs", params={"var.due": NAIVE.isoformat()}), 400)
