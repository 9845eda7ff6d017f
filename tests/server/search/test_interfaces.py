"""`lh`, the HTTP API, the dashboard, the assistant tools and repairs find the same runs as a scan (07/E-5200)."""

import asyncio
import json
from collections.abc import Iterator
from datetime import date
from random import Random
from typing import Any

import httpx
import mcp
import pytest

from littlehorse._cli.main import main
from littlehorse._mcp.server import WorkflowServer
from littlehorse.client import Range, RunFilters
from littlehorse.config import LHConfig
from tests.mcp.test_tools import call
from tests.released.operated import settings
from tests.server.search.model import bounds_of, random_filters, scan
from tests.server.search.shop import WORKFLOW, Shop, open_shop
from tests.web.api.conftest import ok, problem, serving
from tests.web.dashboard.conftest import Browser

SYMBOLS = {"gt": ">", "ge": ">=", "lt": "<", "le": "<="}
PATH = f"/workflows/{WORKFLOW}/runs"
Capture = pytest.CaptureFixture[str]


@pytest.fixture(scope="module", params=["deployed", "pruned"])
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with open_shop(tmp_path_factory.mktemp("search") / "data") as shop, pytest.MonkeyPatch.context() as patch:
        for name, value in settings(shop.address).items():
            patch.setenv(name, value)
        shop.fill(Random(4), 36)
        if request.param == "pruned":
            shop.prune()
        yield shop


@pytest.fixture(scope="module")
def api(shop: Shop) -> Iterator[httpx.Client]:
    with serving(shop.address) as client:
        yield client


def text_of(value: object) -> str:
    return "null" if value is None else value.isoformat() if isinstance(value, date) else str(value)


def samples(shop: Shop, count: int, seed: int) -> Iterator[tuple[RunFilters, list[str]]]:
    """Yields filters that match some runs but not all, with the ids of these runs."""
    random = Random(seed)
    while count:
        filters = random_filters(random, shop.runs)
        expected = [run.id for run in scan(shop.runs, filters)]
        if 0 < len(expected) < len(shop.runs):
            count -= 1
            yield filters, expected


def equalities(shop: Shop) -> Iterator[tuple[dict[str, str], list[str]]]:
    """Yields a filter by each variable and field, with the ids of the running runs that match."""
    inputs = next(run.inputs for run in shop.runs if run.status == "RUNNING" and run.inputs.region and run.inputs.tags)
    names = "customer", "amount", "due", "turn", "region", "invoice.total", "invoice.day", "invoice.sent"
    for name, value in ({name: inputs.value_of(name) for name in names} | {"tags": inputs.tags[0]}).items():
        runs = scan(shop.runs, {"variables": {name: value}, "status": ["RUNNING"]})
        yield {name: text_of(value)}, [run.id for run in runs]


def common_parameters(filters: RunFilters) -> Iterator[tuple[str, str]]:
    yield from (("status", status) for status in filters.get("status") or ())
    for name, moment in (("earliest", filters.get("earliest")), ("latest", filters.get("latest"))):
        if moment is not None:
            # Without a fraction, the text would name a whole second (07/S-7).
            yield name, moment.isoformat(timespec="microseconds")


def flags_of(filters: RunFilters) -> Iterator[str]:
    yield from (f"--{name}={text}" for name, text in common_parameters(filters))
    for name, wanted in (filters["variables"] or {}).items():
        if isinstance(wanted, Range):
            yield from (f"--var={name}{SYMBOLS[word]}{text_of(limit)}" for word, limit in bounds_of(wanted).items())
        elif isinstance(wanted, list):
            yield f"--var={name} in " + ", ".join(f'"{text_of(value)}"' for value in wanted)
        else:
            yield f"--var={name}={text_of(wanted)}"


def parameters_of(filters: RunFilters) -> Iterator[tuple[str, str]]:
    yield from common_parameters(filters)
    for name, wanted in (filters["variables"] or {}).items():
        if isinstance(wanted, Range):
            yield from ((f"var.{name}:{word}", text_of(limit)) for word, limit in bounds_of(wanted).items())
        else:
            yield from ((f"var.{name}", text_of(value)) for value in (wanted if isinstance(wanted, list) else [wanted]))


def lh(capsys: Capture, *words: str) -> Any:
    assert main([*words, "--output", "json"]) == 0, capsys.readouterr()
    return json.loads(capsys.readouterr().out)


def test_the_command_line(shop: Shop, capsys: Capture) -> None:
    """07/E-5220."""
    for filters, expected in samples(shop, 20, seed=0):
        rows = lh(capsys, "runs", "list", WORKFLOW, *flags_of(filters))["runs"]
        assert [row["id"] for row in rows] == expected[::-1], filters
        assert lh(capsys, "runs", "count", WORKFLOW, *flags_of(filters)) == {"count": len(expected)}
    (oldest,) = lh(capsys, "runs", "list", "--oldest-first", "--limit=1")["runs"]
    assert (oldest["key"], oldest["variables"]["customer"]) == ("order-0", shop.runs[0].inputs.customer)


def test_repairs(shop: Shop, capsys: Capture) -> None:
    for filters, _ in samples(shop, 4, seed=1):
        filters["status"] = ["RUNNING"]
        expected = [run.id for run in scan(shop.runs, filters)]
        preview = lh(capsys, "repairs", "cancel", WORKFLOW, "--dry-run", *flags_of(filters))["preview"]
        assert int(preview["runs"]) == len(expected), filters
        assert preview["first_runs"][:3] == expected[:3]


def test_the_http_api(shop: Shop, api: httpx.Client) -> None:
    """07/E-5221."""
    for filters, expected in samples(shop, 30, seed=2):
        query = tuple(parameters_of(filters))
        assert ok(api.get(f"{PATH}/count", params=query)) == {"count": len(expected)}, filters
        page = ok(api.get(PATH, params=(*query, ("order", "newest"), ("limit", 2))))
        if bookmark := page.get("next_bookmark"):
            page["runs"] += ok(api.get(PATH, params=(*query, ("order", "newest"), ("bookmark", bookmark))))["runs"]
        assert [row["run"] for row in page["runs"]] == expected[::-1], filters
    oldest = ok(api.get(PATH))["runs"][0]
    assert (oldest["key"], oldest["variables"]["customer"]) == ("order-0", shop.runs[0].inputs.customer)
    assert "is not a number" in problem(api.get(PATH, params={"var.amount:ge": "much"}), 400)
    assert "nothing" in problem(api.get("/workflows/nothing/runs/count"), 404)


def test_the_dashboard(shop: Shop, api: httpx.Client) -> None:
    browser = Browser(str(api.base_url))
    for variables, expected in equalities(shop):
        fields = {f"var.{name}": text for name, text in variables.items()}
        # The dashboard is as of about a second ago, unless a search has flushed the stores.
        shop.client.count_runs(WORKFLOW)
        rows = browser.view("runs", workflow=WORKFLOW, status="RUNNING", **fields)["rows"]
        assert [row["id"] for row in rows] == expected[::-1], variables


def test_the_assistant_tools(shop: Shop) -> None:
    async def search() -> None:
        config = LHConfig()
        async with mcp.Client(WorkflowServer(config, ("*",))) as assistant:
            for variables, expected in equalities(shop):
                found = await call(assistant, "search_runs", workflow=WORKFLOW, status="RUNNING", variables=variables)
                assert [row["run"] for row in found["runs"]] == expected, variables
        await config.aclose()

    asyncio.run(search())
