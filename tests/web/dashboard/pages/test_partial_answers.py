"""A page that has left something out says so, and a time is that of the event that it names."""

from __future__ import annotations

import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import FailureCount
from littlehorse._web.dashboard import incidents
from littlehorse._web.dashboard.response import server_error_response
from littlehorse._web.dashboard.search import recent_runs
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import AssignUserTaskRunRequest, DeleteWfRunRequest, ListUserTaskRunRequest
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.shop import post


@pytest.mark.parametrize(
    ("limit", "view", "fields", "noun"),
    [
        ("views.access.MOST", "access", {}, "principals"),
        ("views.definitions.MOST", "definitions", {}, "task definitions"),
        ("views.events._DEFINITIONS_MAX", "events", {}, "kinds of events"),
        ("views.numbers._VERSIONS_MAX", "numbers", {}, "open user tasks"),
        ("views.overview.CAUSES_MAX", "now", {}, "causes of failures"),
        ("views.tasks.TASK_DEFS_MAX", "tasks", {}, "task queues"),
        ("views.tasks.TASK_DEFS_MAX", "now", {}, "task queues"),
        ("views.tasks._USED_BY_MAX", "tasks", {"name": "refund"}, "that use this task"),
        ("views.workflows.VERSIONS_MAX", "workflows", {}, "workflow versions"),
        ("views.workflows._SCHEDULES_MAX", "workflow", {"name": "newsletter"}, "schedules"),
        ("search.find.MOST", "find", {"text": "Inspect parcel"}, "user tasks"),
    ],
)
def test_a_limit_that_is_reached_is_named(
    browser: Browser, monkeypatch: pytest.MonkeyPatch, limit: str, view: str, fields: dict[str, str], noun: str
) -> None:
    """08/E-1442. And only then, however much other tests have left on this server."""
    monkeypatch.setattr(f"littlehorse._web.dashboard.{limit}", 900)
    assert noun not in " ".join(browser.view(view, **fields).get("gaps", ()))
    monkeypatch.setattr(f"littlehorse._web.dashboard.{limit}", 0)
    assert noun in " ".join(browser.view(view, **fields)["gaps"])


def test_a_search_of_recent_runs_says_so_and_leads_to_the_older_ones(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A part of a title is compared with the newest runs only. Their whole value finds the others."""
    name = shop.deploy("surnames", lambda thread: thread.declare_str("customer").searchable() and None)
    for _ in range(9):
        shop.run(name, customer="Zoe Quillfeather")
    monkeypatch.setattr(recent_runs, "RECENT", 7)
    page = open_page("found?text=Quillfeather")
    page.get_by_role("note").get_by_text("Only the newest 7 runs were searched").wait_for()
    assert page.locator("main h1").inner_text().startswith("At least ")
    page.get_by_role("link", name=f"{name}: customer = Zoe Quillfeather").click()
    page.locator("tbody tr").nth(8).wait_for()
    assert page.get_by_role("note").count() == 0


@pytest.mark.slow
def test_counts_say_that_failures_are_not_examined_yet(
    browser: Browser, open_page: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-1434. On each page that counts them. When a cause began is unknown until all are."""
    call_admin = ServerClient.call_admin

    def with_backlog(client: ServerClient, rpc: str, request: Any) -> Any:
        response = call_admin(client, rpc, request)
        if rpc == "CountWfRuns" and request.by_cause:
            response.failures_left_out = 4954
        return response

    monkeypatch.setattr(ServerClient, "call_admin", with_backlog)
    versions = {"workflow": "order", "one": "0.0", "other": "0.0"}
    for view, fields in (
        ("workflows", {}),
        ("steps", {"name": "order", "version": "0.0"}),
        ("compare-versions", versions),
    ):
        assert "4,954 failed runs" in browser.view(view, **fields)["gaps"][0], view
    page = open_page("now")
    page.get_by_role("note").get_by_text("4,954 failed runs").wait_for()
    cause = page.get_by_role("listitem").filter(has_text="charge-card in order").first
    assert cause.locator(".number").inner_text().endswith("+")
    assert "began" not in cause.inner_text()


def test_current_causes_come_before_larger_old_ones() -> None:
    """Among themselves, the larger one is first."""
    now = 10 * incidents.CURRENT_MS
    causes = [
        FailureCount(step="yesterday", runs=6000, last_ms=now - 2 * incidents.CURRENT_MS),
        FailureCount(step="rare", runs=1, last_ms=now),
        FailureCount(step="outage", runs=30, last_ms=now - 5000),
    ]
    assert [cause.step for cause in incidents.ranked(causes, now)] == ["outage", "rare", "yesterday"]


@pytest.mark.slow
def test_a_stop_has_no_time_of_another_event(open_page: Callable[..., Any]) -> None:
    """08/E-1443. A run does not record when it was stopped."""
    assert open_page("run?id=back-4717").locator("main h1").inner_text() == "Stopped until it is resumed"
    row = open_page("now").locator(".waits li").filter(has_text="stopped until it is resumed").first
    assert "started" in row.inner_text()


def test_a_task_waits_for_a_user_since_it_was_assigned(browser: Browser, shop: Client) -> None:
    """Not since it was offered to the group."""
    run = shop.start("parcel-back", **{"order-id": "order-21"})
    post(shop, run.id.id)
    [task] = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    offered = task.scheduled_time.ToMilliseconds()
    eventually(lambda: time.time_ns() // 1_000_000 > offered + 1, "the clock has moved on")
    shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=task.id, user_id="olga"))
    assigned = shop.stub.GetUserTaskRun(task.id).events[-1].time.ToMilliseconds()
    assert browser.view("run", id=run.id.id)["stands"][0]["since"] == assigned != offered
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


@pytest.mark.parametrize(
    ("details", "is_unreachable"),
    [("failed to connect to all addresses", True), ("Socket closed", True), ("Shard 3 has no leader.", False)],
)
def test_a_server_that_has_answered_is_not_called_unreachable(details: str, is_unreachable: bool) -> None:
    """Both gRPC and the server use the status UNAVAILABLE."""
    error: Any = SimpleNamespace(code=lambda: grpc.StatusCode.UNAVAILABLE, details=lambda: details)
    body = server_error_response(error).body.decode()
    assert details in body
    assert ("cannot be reached" in body) == is_unreachable
