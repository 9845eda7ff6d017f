"""The data of each page, from a real server."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse._text.run_ids import run_name
from littlehorse._web.in_process import serve
from littlehorse.model import (
    COMPLETED,
    ERROR,
    HALTED,
    DeleteWfRunRequest,
    DeleteWfSpecRequest,
    RunWfRequest,
    SearchWfRunRequest,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.shop import DECLINED, INSPECTION, post


def ids(rows: list[dict[str, Any]]) -> list[str]:
    """Returns the ids of runs in a list."""
    return [row["id"] for row in rows]


def test_now_groups_failures_by_cause(browser: Browser) -> None:
    """08/E-1433. Three cards were declined, with three different texts and one cause."""
    [group] = [group for group in browser.view("now")["failures"] if group["workflow"] == "order"]
    assert (group["step"], group["count"]) == ("charge-card", len(DECLINED))
    assert group["sample"] in DECLINED
    assert "insufficient funds" in group["text"]
    assert group["first"] <= group["last"]


def test_now_names_queues_without_workers(browser: Browser) -> None:
    """The newsletter waits for a missing worker; running tasks are no problem."""
    queues = {queue["name"]: queue for queue in browser.view("now")["queues"]}
    assert "charge-card" not in queues
    assert queues["send-mail"]["waiting"] > 0
    assert queues["send-mail"]["oldest"] > 0


def test_runs_come_newest_first_and_in_pages(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every run is on exactly one page, in the reverse order of the contract."""
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.ROWS", 4)
    found: list[str] = []
    before = ""
    while True:
        page = browser.view("runs", before=before)
        found += ids(page["rows"])
        if page["next"] is None:
            break
        before = page["next"]
    # Other tests start runs in the same shop.
    oldest_first = [run_name(run) for run in shop.stub.SearchWfRun(SearchWfRunRequest(limit=1_000)).results]
    assert found == oldest_first[::-1]


def test_runs_are_filtered(browser: Browser) -> None:
    """Workflow, status, value, step and cause."""
    [cause] = [group["causeId"] for group in browser.view("now")["failures"] if group["workflow"] == "order"]
    assert set(ids(browser.view("runs", status="ERROR", cause=cause)["rows"])) == set(DECLINED)
    assert ids(browser.view("runs", workflow="order", **{"var.order-id": "order-4719"})["rows"]) == ["order-4719"]
    assert "spring" in ids(browser.view("runs", status="RUNNING", step="send-mail")["rows"])
    assert browser.view("runs", workflow="order", **{"var.amount": "19.9"})["rows"]
    assert not browser.view("runs", workflow="order", **{"var.quantity": "7"})["rows"]


@pytest.mark.parametrize(
    "fields",
    [
        {"status": "BROKEN"},
        {"since": "yesterday"},
        {"before": "x_y"},
        {"var.item": "tea"},
        {"workflow": "order", "var.nothing": "1"},
        {"workflow": "order", "var.quantity": "many"},
        {"workflow": "no-such"},
        {"parent": "a__b"},
    ],
)
def test_invalid_filters_are_refused(browser: Browser, fields: dict[str, str]) -> None:
    """An error must not look like an empty list."""
    response = browser.request("GET", "/api/view/runs?" + "&".join(f"{name}={value}" for name, value in fields.items()))
    assert response.status == 400
    assert response.json["message"]


def test_a_failed_run_says_why(browser: Browser) -> None:
    """The sentence has step and error; the step has the input, both attempts and the user's part of the traceback."""
    run = browser.view("run", id=DECLINED[0])
    assert run["status"] == "ERROR"
    [failure] = run["stands"]
    assert (failure["kind"], failure["subject"]) == ("failure", "charge-card")
    step = browser.view("step", id=DECLINED[0], thread="0", position=str(failure["position"]))
    assert [item["value"]["text"] for item in step["detail"]["inputs"]] == [DECLINED[0], "19.9"]
    assert len(step["detail"]["attempts"]) == 2
    assert "in charge_card" in step["detail"]["attempts"][0]["problem"]["told"]


def test_a_failure_is_shown_where_it_happened(browser: Browser, shop: Client) -> None:
    """The error is that of the failed step in the child thread, which is also the thread to rescue (03/E-735)."""
    is_broken = [True]

    async def ask(number: int) -> int:
        if is_broken[0]:
            raise ValueError(f"no answer to question {number}")
        return number

    task = shop.work("ask", ask)

    def entrypoint(thread: WorkflowThread) -> None:
        child = thread.spawn_thread(lambda asking: asking.execute(task, 7), "asks")
        thread.wait_for_threads(SpawnedThreads.from_list(child))

    name = shop.deploy("fan", entrypoint)
    run = shop.run(name, ERROR)
    [failure] = browser.view("run", id=run.id.id)["stands"]
    [row] = browser.view("runs", workflow=name)["rows"]
    assert row["stands"] == failure
    assert (failure["subject"], failure["text"]) == (task, "ValueError: no answer to question 7")
    is_broken[0] = False
    rescue = {"wfRunId": {"id": run.id.id}, "threadRunNumber": failure["thread"]}
    assert browser.change("RescueThreadRun", rescue).status == 200
    shop.wait(run)


def test_a_failed_child_run_is_linked(browser: Browser, shop: Client) -> None:
    """The cause and the button to repair it are on the child's page."""
    inner = shop.deploy("unlucky", lambda thread: thread.fail("no-luck", "not today"))

    def entrypoint(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf(inner))

    run = shop.start(shop.deploy("unlucky-parent", entrypoint))

    def failed() -> Any:
        return [stands for stands in browser.view("run", id=run.id.id)["stands"] if stands["kind"] == "failure"]

    [failure] = eventually(failed, "the run has failed")
    assert browser.view("run", id=failure["child"])["stands"][0]["text"] == "not today"


def test_a_run_survives_its_workflow(browser: Browser, shop: Client) -> None:
    """Runs of a deleted version stay in the list, and their pages still show the steps."""
    name = shop.deploy("passing", lambda thread: thread.declare_str("first").searchable() and None)
    run = shop.run(name, first="here")
    shop.deploy("passing", lambda thread: thread.declare_str("second").searchable() and None)
    shop.stub.DeleteWfSpec(DeleteWfSpecRequest(id=run.wf_spec_id))
    eventually(lambda: ids(browser.view("runs", workflow=name)["rows"]) == [run.id.id], "it is listed")
    view = browser.view("run", id=run.id.id)
    assert (view["status"], view["workflow"]["threads"]) == ("COMPLETED", [])
    assert [step["status"] for step in view["threads"][0]["steps"]] == ["COMPLETED", "COMPLETED"]


def test_a_waiting_run_says_for_what(browser: Browser) -> None:
    """An event, a user, a worker, a command to resume."""
    kinds = {
        id: browser.view("run", id=id)["stands"][0]["kind"] for id in ("back-4714", "back-4711", "spring", "back-4717")
    }
    assert kinds == {"back-4714": "event", "back-4711": "person", "spring": "no worker", "back-4717": "resume"}


def test_steps_are_nodes_of_the_diagram(browser: Browser) -> None:
    """The diagram shows the status of each step."""
    [thread] = browser.view("run", id="order-4712")["threads"]
    shapes = browser.view("diagram", id="order-4712")["shapes"]
    steps = {step["node"]: step["status"] for step in thread["steps"] if not step["passesOn"]}
    assert {it["node"]: it["status"] for it in shapes if it["shape"] == "card" and it["status"]} == steps


def test_changes_are_visible_at_once(shop: Client, request: pytest.FixtureRequest) -> None:
    """Views are shared and may be a second old, but never older than the viewer's own changes."""
    dashboard = serve("127.0.0.1:0", shop.address)
    assert dashboard is not None
    request.addfinalizer(dashboard.close)
    browser = Browser(dashboard.url)
    run = shop.start("parcel-back", **{"order-id": "order-1"})
    for rpc, status in (("StopWfRun", "HALTED"), ("ResumeWfRun", "RUNNING")):
        browser.view("run", id=run.id.id)
        assert browser.change(rpc, {"wfRunId": {"id": run.id.id}}).status == 200
        assert browser.view("run", id=run.id.id)["status"] == status
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))
    assert browser.change("StopWfRun", {"wfRunId": {"id": run.id.id}}).status == 404
    assert browser.request("GET", f"/api/view/run?id={run.id.id}").status == 404


def test_errors_of_the_server_are_shown_unchanged(browser: Browser) -> None:
    """A completed run cannot be rescued."""
    response = browser.change("RescueThreadRun", {"wfRunId": {"id": "order-4712"}, "threadRunNumber": 0})
    assert (response.status, response.json["error"]) == (409, "FAILED_PRECONDITION")
    assert browser.change("RunWf", {"wfSpecName": "order", "wrong": 1}).status == 400
    assert browser.change("RunWf", {"wfSpecName": "order"}).json["message"]


def test_unchanged_views_are_not_sent_again(browser: Browser) -> None:
    """The page sends the tag of its present data."""
    first = browser.request("GET", "/api/view/run?id=order-4712")
    again = browser.request("GET", "/api/view/run?id=order-4712", if_none_match=first.headers["etag"])
    assert (again.status, again.body) == (304, b"")
    assert int(again.headers["as-of"]) >= int(first.headers["as-of"])


def test_a_workflow_shows_its_inputs(browser: Browser) -> None:
    """Declared types, versions, schedules."""
    found = browser.view("workflow", name="order")
    needed = {
        variable["name"]: variable["type"]
        for variable in found["workflow"]["threads"][0]["variables"]
        if variable["isRequired"]
    }
    assert needed == {"order-id": "STR", "item": "STR", "amount": "DOUBLE"}
    [schedule] = browser.view("workflow", name="newsletter")["schedules"]
    assert (schedule["id"], schedule["cron"]) == ("weekly", "0 9 * * MON")
    assert browser.request("GET", "/api/view/workflow?name=order&version=9.9").status == 404


def test_a_task_shows_its_workflows(browser: Browser) -> None:
    """And its workers."""
    found = browser.view("tasks", name="refund")
    assert found["task"]["workflows"] == ["order", "parcel-back"]
    assert next(queue for queue in found["queues"] if queue["name"] == "refund")["workers"]


def test_the_lifecycle_of_a_user_task_in_the_inbox(browser: Browser, shop: Client) -> None:
    """A free task is claimed, saved, commented and completed; then the run continues."""
    run = shop.start("parcel-back", **{"order-id": "order-2"})
    post(shop, run.id.id)

    def offered() -> Any:
        free = browser.view("inbox", user="eve", group="warehouse")["free"]
        return [task for task in free if task["run"] == run.id.id]

    [task] = eventually(offered, "the task is offered")
    assert (task["title"], task["group"]) == (INSPECTION, "warehouse")
    id = {"wfRunId": {"id": run.id.id}, "userTaskGuid": task["task"]}
    claim = {"userTaskRunId": id, "userId": "eve", "userGroup": "warehouse"}
    assert browser.change("AssignUserTaskRun", claim).status == 200
    late = browser.change("AssignUserTaskRun", claim | {"userId": "bob"})
    assert late.status == 409
    assert ids([{"id": mine["run"]} for mine in browser.view("inbox", user="eve")["mine"]]) == [run.id.id]
    results = {"condition": {"str": "dented"}, "tins": {"int": "2"}, "pay-back": {"bool": False}}
    saved = {"userTaskRunId": id, "userId": "eve", "results": results}
    assert browser.change("SaveUserTaskRunProgress", saved).status == 200
    comment = {"userTaskRunId": id, "userId": "eve", "comment": "<b>not</b> so bad"}
    assert browser.change("PutUserTaskRunComment", comment).status == 200
    one = browser.view("piece-of-work", run=run.id.id, task=task["task"])
    assert {field["name"]: field["value"]["text"] for field in one["fields"]} == {
        "condition": "dented", "tins": "2", "pay-back": "false"
    }  # fmt: skip
    assert [comment["text"] for comment in one["comments"]] == ["<b>not</b> so bad"]
    assert browser.change("CompleteUserTaskRun", saved).status == 200
    shop.wait(run, COMPLETED)
    assert ids([{"id": done["run"]} for done in browser.view("inbox", user="eve")["done"]]) == [run.id.id]


def test_the_inbox_shows_deadlines(browser: Browser, shop: Client) -> None:
    """Tasks that will be reassigned first are on top; a deadline that ended with a new owner is not shown (06/U-63)."""

    def entrypoint(thread: WorkflowThread) -> None:
        hours = thread.declare_int("seconds", 7200)
        user_task = thread.assign_user_task(INSPECTION, user_id="carl", user_group="office")
        thread.reassign_user_task_on_deadline(user_task, hours, user_id="deputy")

    def patient(thread: WorkflowThread) -> None:
        thread.assign_user_task(INSPECTION, user_id="carl")

    old = shop.start(shop.deploy("patient", patient))
    run = shop.start(shop.deploy("urgent", entrypoint))

    def assigned() -> Any:
        mine = browser.view("inbox", user="carl")["mine"]
        return mine if len(mine) == 2 else None

    first, second = eventually(assigned, "both tasks are carl's")
    assert (first["run"], second["run"]) == (run.id.id, old.id.id)
    assert first["deadline"] == {"at": first["since"] + 7_200_000, "what": "goes to deputy"}
    assert second["deadline"] is None
    id = {"wfRunId": {"id": run.id.id}, "userTaskGuid": first["task"]}
    taken = {"userTaskRunId": id, "userId": "dora", "overrideClaim": True}
    assert browser.change("AssignUserTaskRun", taken).status == 200
    assert browser.view("inbox", user="dora")["mine"][0]["deadline"] is None


def test_definitions_are_all_there(browser: Browser) -> None:
    """Each can be opened in the listed version."""
    found = browser.view("definitions")["definitions"]
    # Other tests may have added kinds.
    assert {definition["kind"] for definition in found} >= {"workflow", "task", "form", "event"}
    for definition in found:
        text = browser.view(
            "definition", kind=definition["kind"], name=definition["name"], version=definition["versions"][0]
        )
        assert definition["name"] in text["text"]


def test_long_values_are_truncated_and_marked(browser: Browser, shop: Client) -> None:
    """Lists do not carry text that is not shown."""
    long = "x" * 100_000
    request = RunWfRequest(wf_spec_name="newsletter", id="long", variables={"subject": to_variable_value(long)})
    shop.stub.RunWf(request)
    run = browser.view("run", id="long")
    text = run["threads"][0]["variables"][0]["value"]["text"]
    assert text.endswith("(cut: 65,536 of 100,000 characters)")
    assert len(run["about"][0]["value"]["text"]) < 200


def test_a_run_can_be_downloaded(browser: Browser, shop: Client) -> None:
    """As a text file, which browsers download instead of displaying it, with a safe name."""
    long = "<script>" * 20_000
    run = shop.start("newsletter", subject=long)
    response = browser.request("GET", f"/api/download/run?id={run.id.id}")
    assert response.json["variables"][0]["value"]["str"] == long
    assert response.headers["content-type"] == "text/plain; charset=utf-8"
    assert response.headers["content-disposition"] == f'attachment; filename="run-{run.id.id}.json"'
    assert browser.request("GET", "/api/download/run?id=none").status == 404
    assert browser.request("GET", f"/api/download/run?id={run.id.id}", sec_fetch_site="cross-site").status == 403
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_hidden_values_stay_hidden(browser: Browser, shop: Client) -> None:
    """A masked variable is no part of a title."""
    name = shop.deploy("secret", lambda thread: thread.declare_str("pin").searchable().masked() and None)
    shop.run(name, pin="0815")
    [row] = eventually(lambda: browser.view("runs", workflow=name)["rows"], "it is listed")
    assert (row["about"], "0815" in str(row)) == ([], False)


def test_halted_runs_are_listed_now(browser: Browser, shop: Client) -> None:
    """A user stopped them and may have forgotten them."""
    assert shop.stub.GetWfRun(WfRunId(id="back-4717")).status == HALTED
    assert "back-4717" in ids(browser.view("now")["halted"])


def test_numbers_are_those_of_the_runs(browser: Browser, shop: Client) -> None:
    """The sums by workflow and by day are equal."""
    name = shop.deploy("counted", lambda thread: thread.declare_int("number") and None)
    for number in range(3):
        shop.run(name, number=number)

    def counted() -> Any:
        numbers = browser.view("numbers")
        return [(one, numbers) for one in numbers["workflows"] if one["name"] == name and one["completed"] == 3]

    [(workflow, numbers)] = eventually(counted, "all three are counted")
    assert (workflow["started"], workflow["failed"]) == (3, 0)
    assert 0 <= workflow["median"] <= workflow["slowest"]
    for field in ("started", "completed", "failed"):
        assert sum(one[field] for one in numbers["workflows"]) == sum(one[field] for one in numbers["days"])


def test_a_run_can_be_read_as_text(browser: Browser) -> None:
    """The text is that of `lh describe`, without colours."""
    lines = browser.view("text", id=DECLINED[0])["text"].splitlines()
    assert lines[0].startswith("thread 0 entrypoint  failed")
    assert any("charge-card" in line for line in lines)
    assert all(line.isprintable() for line in lines)


def test_titles_have_the_simple_values_of_objects(browser: Browser, shop: Client) -> None:
    """JSON is no title that people recognise."""
    name = shop.deploy("selling", lambda thread: thread.declare_json_obj("order").required() and None)
    orders = {
        "2026/001 · tea": {"number": "2026/001", "is_new": True, "item": "tea", "parts": [1]},
        "7": {"parts": [7]},
    }
    for order in orders.values():
        shop.run(name, order=order)

    def titles() -> set[str]:
        return {row["about"][0]["value"]["text"] for row in browser.view("runs", workflow=name)["rows"]}

    eventually(lambda: titles() == set(orders), "all titles are listed")
