"""Pages about many runs: where they get stuck, how many there are, and in which tenant."""

from __future__ import annotations

import csv
import io
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.versions import changes
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.model import PrincipalId, PutQuotaRequest, PutTenantRequest, TenantId, WfSpec, WfSpecId
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.shop import DECLINED, INSPECTION


def test_a_workflow_says_where_its_runs_get_stuck(browser: Browser) -> None:
    """Where runs are waiting, where they have failed, and which steps take the time of completed ones."""

    def at(workflow: str, title: str) -> Any:
        found = browser.view("steps", name=workflow, version="0.0")
        return next((one for one in found["steps"] if f"-{title}-" in one["node"]), {})

    def charged() -> Any:
        found = at("order", "charge-card")
        return found if found.get("errors", 0) >= len(DECLINED) else None

    failed = eventually(charged, "the failures are counted")
    assert (failed["here"], failed["exceptions"]) == (0, 0)
    assert failed["median"] is not None
    found = browser.view("steps", name="order")
    assert 0.99 < sum(one["share"] for one in found["steps"]) < 1.01
    assert at("parcel-back", INSPECTION)["here"] >= 2
    assert at("parcel-back", "parcel-arrived")["stopped"] >= 1
    assert browser.request("GET", "/api/view/steps?name=order&version=first").status == 400


def test_runs_of_other_versions_are_counted_separately(browser: Browser, shop: Client) -> None:
    """A diagram shows one version, with the number of runs of other versions."""
    name = shop.deploy("moved", lambda thread: thread.sleep(100_000))
    shop.start(name)
    shop.deploy("moved", lambda thread: thread.sleep(200_000))

    def runs_of_other_versions(version: str) -> Any:
        return browser.view("steps", name=name, version=version)["elsewhere"]

    eventually(lambda: (runs_of_other_versions("0.0"), runs_of_other_versions("0.1")) == (0, 1), "the run is counted")
    workflow = browser.view("workflow", name=name)
    assert (workflow["before"], [change["sign"] for change in workflow["changes"]]) == ("0.0", ["-", "+"])
    assert browser.view("workflow", name=name, version="0.0")["changes"] == []
    assert workflow["inUse"] == [{"version": "0.0", "open": 1, "failed": 0, "schedules": [], "tasks": []}]


def compiled(entrypoint: Any) -> WfSpec:
    """Returns a version as the server would return it."""
    request = Workflow("order", entrypoint).compile()
    return WfSpec(entrypoint_thread_name=request.entrypoint_thread_name, thread_specs=request.thread_specs)


def test_changes_of_a_version_are_listed() -> None:
    """An inserted step changes the numbers of all later steps, which are not listed."""

    def before(thread: WorkflowThread) -> None:
        item = thread.declare_str("item").required()
        thread.execute("charge-card", item)
        thread.execute("ship", item)

    def after(thread: WorkflowThread) -> None:
        item = thread.declare_str("item").searchable().required()
        thread.execute("reserve-stock", item)
        thread.execute("charge-card", item, retries=3)
        thread.execute("ship", item)

    versions = [compiled(before), compiled(after)]
    server: Any = SimpleNamespace(wf_spec=lambda id: versions[id.revision], program=lambda id: None)
    old, new = WfSpecId(revision=0), WfSpecId(revision=1)
    lines = [f"{change['sign']} {change['text']}" for change in changes(server, old, new)]
    assert lines == [
        "- item: STR required",
        "- charge-card (input item)",
        "+ item: STR required searchable",
        "+ reserve-stock (input item)",
        "+ charge-card (input item, retries 3)",
    ]
    assert changes(server, new, new) == []


def test_numbers_count_open_user_tasks(browser: Browser) -> None:
    """By form, and by the user or group to which the workflow assigned them."""

    def waits() -> Any:
        return [
            row for row in browser.view("numbers")["people"] if row["form"] == INSPECTION and row["who"] == "warehouse"
        ]

    [row] = eventually(waits, "it is counted")
    assert row["open"] >= 2


def test_numbers_are_a_table_for_spreadsheets(browser: Browser) -> None:
    """The same sums as on the page."""

    def sums() -> tuple[int, int]:
        response = browser.request("GET", "/api/download/numbers")
        assert response.headers["content-disposition"] == 'attachment; filename="numbers.csv"'
        rows = list(csv.DictReader(io.StringIO(response.body.decode())))
        [listed] = [one for one in browser.view("numbers")["workflows"] if one["name"] == "order"]
        return sum(int(row["started"]) for row in rows if row["workflow"] == "order"), listed["started"]

    eventually(lambda: len(set(sums())) == 1, "both count the same")
    assert sums()[0] > len(DECLINED)
    assert browser.request("GET", "/api/download/everything").status == 404


def test_a_task_says_how_often_it_failed_lately(browser: Browser) -> None:
    """Shows whether the workers are the cause."""

    def lately() -> Any:
        found = {queue["name"]: queue["lately"] for queue in browser.view("tasks")["queues"]}
        return found["charge-card"]["failed"] >= 2 * len(DECLINED) and found

    found = eventually(lately, "the last minute is counted")
    assert found["charge-card"]["done"] > 0
    assert found["charge-card"]["worked"] is not None
    assert found["send-mail"] == {"done": 0, "failed": 0, "waited": None, "worked": None}


def test_each_tenant_has_pages_of_its_own(browser: Browser, shop: Client) -> None:
    """The tenant is in the address of a request, also for changes; a body cannot override it."""
    shop.stub.PutTenant(PutTenantRequest(id="branch"))
    quota = PutQuotaRequest(
        tenant=TenantId(id="branch"), principal=PrincipalId(id="anonymous"), write_requests_per_second=7
    )
    shop.stub.PutQuota(quota)
    assert browser.view("workflows", tenant="branch")["workflows"] == []
    unnamed, named = (browser.view("workflows", **fields)["workflows"] for fields in ({}, {"tenant": "default"}))
    assert [one["name"] for one in unnamed] == [one["name"] for one in named] != []
    tenants = browser.view("tenants", tenant="branch")
    assert (tenants["tenant"], {"branch", "default"} <= set(tenants["tenants"])) == ("branch", True)
    assert {"tenant": "branch", "principal": "anonymous", "perSecond": 7} in browser.view("access")["quotas"]
    stop = {"wfRunId": {"id": "order-4712"}}
    assert browser.change("StopWfRun?tenant=branch", stop).status == 404
    assert browser.request("GET", "/api/view/workflows?tenant=no%0Asuch").status == 400


@pytest.mark.parametrize("page", ["now", "runs", "tasks"])
def test_open_pages_send_no_searches_to_the_shards(
    server: ServerProcess, shop: Client, monkeypatch: pytest.MonkeyPatch, page: str
) -> None:
    """Pages are refreshed regularly, and each search of runs or tasks makes all shards flush their data."""
    searches = set()
    wire = ServerClient(ServerTarget(server.address))
    call = wire.call

    def record_call(rpc: str, request: Any) -> Any:
        if rpc.startswith("Search"):
            searches.add(rpc)
        return call(rpc, request)

    monkeypatch.setattr(wire, "call", record_call)
    VIEWS[page](wire, Query({}))
    wire.close()
    # Definitions are not stored in the run shards.
    assert searches <= {"SearchTaskDef"}
