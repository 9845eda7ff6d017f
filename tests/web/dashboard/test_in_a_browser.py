"""The main use cases of the dashboard, one test each, in a real browser."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse._web.in_process import serve
from littlehorse.model import (
    COMPLETED,
    ERROR,
    AssignUserTaskRunRequest,
    DeletePrincipalRequest,
    DeleteWfRunRequest,
    ExternalEventDefId,
    ListUserTaskRunRequest,
    PrincipalId,
    PutCorrelatedEventRequest,
    PutPrincipalRequest,
    PutTenantRequest,
    PutUserTaskRunCommentRequest,
    UserTaskRunId,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.shop import post


def test_a_failed_run_is_shown_after_one_click_and_repaired_after_two(
    open_page: Callable[..., Any], browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """From the start page: cause, error text, `Rescue the run`."""
    run = shop.start("order", id="order-4725", item="tea", amount=1.0, **{"order-id": "order-4713"})
    shop.wait(run, ERROR)
    page = open_page("now")
    card = page.get_by_role("listitem").filter(has_text="charge-card in order")
    card.get_by_role("link", name="charge-card in order").click()
    page.get_by_text("in charge_card").first.wait_for()
    monkeypatch.setattr("tests.web.dashboard.shop.DECLINED", ())
    page.get_by_role("button", name="Rescue the run").click()
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()
    shop.wait(run, COMPLETED)
    parting = browser.view("compare", one="order-4713", other=run.id.id)["parting"]
    assert (parting["one"]["does"], parting["other"]["does"]) == ("failed at", "passed")
    # Other tests look for the order by its title.
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


@pytest.mark.slow
def test_a_retry_reaches_the_failed_child_and_the_result_is_shown(open_page: Callable[..., Any], shop: Client) -> None:
    """A retry of the parent's own step would only read the child's failure again."""
    is_repaired = threading.Event()

    async def settle() -> str:
        if not is_repaired.is_set():
            raise ValueError("the bank is closed")
        return "a receipt"

    task = shop.work("settle", settle)
    child = shop.deploy("settlement", lambda thread: thread.complete(thread.execute(task)))
    parent = shop.deploy("closing", lambda thread: thread.complete(thread.wait_for_child_wf(thread.run_wf(child, {}))))
    run = shop.run(parent, ERROR)
    is_repaired.set()
    page = open_page(f"run?id={run.id.id}")
    page.get_by_role("button", name="Rescue the run").click()
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()
    assert page.locator("main > .values").inner_text().split() == ["Result", "a", "receipt"]
    page.close()
    started = next(node.run_child_wf for node in shop.node_runs(run) if node.HasField("run_child_wf"))
    for id in (run.id, started.child_wf_run_id):
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=id))


def test_a_run_shows_what_its_task_reports(open_page: Callable[..., Any], browser: Browser, shop: Client) -> None:
    """Text and a progress bar appear while the task runs, and disappear with it."""
    release = threading.Event()

    async def write(context: WorkerContext) -> None:
        context.stream("once ")
        context.stream("upon a time", fraction=0.25)
        await asyncio.to_thread(release.wait, 600)

    def tale(thread: WorkflowThread) -> None:
        thread.execute(name, timeout_seconds=600)

    name = shop.work("write", write)
    run = shop.start(shop.deploy("tale", tale))
    try:
        page = open_page(f"run?id={run.id.id}")
        live = page.get_by_role("region", name=f"Progress of {name}")
        live.get_by_text("once upon a time").wait_for()
        assert live.get_by_role("progressbar").get_attribute("value") == "0.25"
        rows = browser.request("GET", f"/api/progress?id={run.id.id}").json["progress"]
        assert [(row["text"], row["fraction"]) for row in rows] == [("once ", None), ("upon a time", 0.25)]
        assert browser.request("GET", f"/api/progress?id={run.id.id}&after=x").status == 400
    finally:
        release.set()
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()
    live.wait_for(state="detached")


def test_a_pasted_id_is_found_by_keyboard(open_page: Callable[..., Any]) -> None:
    """`/`, paste, Enter."""
    page = open_page("definitions")
    page.keyboard.press("/")
    page.keyboard.insert_text(" order-4712 ")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()


@pytest.mark.slow
def test_rows_are_selected_by_keyboard(open_page: Callable[..., Any]) -> None:
    """`g r`, `j`, Enter."""
    page = open_page("now")
    page.keyboard.press("g")
    page.keyboard.press("r")
    page.get_by_role("table", name="Runs, newest first").wait_for()
    page.keyboard.press("j")
    page.keyboard.press("j")
    name = page.evaluate("document.activeElement.href")
    page.keyboard.press("Enter")
    page.locator(".history").wait_for()
    assert page.url == name


@pytest.mark.slow
def test_a_click_on_a_value_filters(open_page: Callable[..., Any]) -> None:
    """A second click removes the filter."""
    page = open_page("run?id=order-4713")
    page.get_by_role("link", name="coffee").click()
    page.get_by_role("button", name="No longer filter by title coffee").wait_for()
    rows = page.locator("tbody tr")
    rows.first.wait_for()
    assert rows.count() == rows.filter(has_text="coffee").count() > 1


def test_a_manager_sees_where_orders_get_stuck(open_page: Callable[..., Any]) -> None:
    """In a sentence and in the diagram; both have links to the runs."""
    page = open_page("workflow?name=order")
    page.get_by_role("button", name=re.compile(r"^charge-card, task.*, \d+ failed")).click()
    page.get_by_role("definition").get_by_role("link", name=re.compile("runs?$")).first.wait_for()
    page.locator(".stuck").get_by_role("link", name="charge-card").click()
    page.get_by_role("button", name="No longer filter by failed at").wait_for()
    rows = page.locator("tbody tr")
    rows.first.wait_for()
    assert rows.count() == rows.filter(has_text="charge-card").count()


def test_a_tenant_is_chosen_and_stays(open_page: Callable[..., Any], shop: Client) -> None:
    """All links of the page and its address contain the tenant."""
    shop.stub.PutTenant(PutTenantRequest(id="branch"))
    page = open_page("now")
    page.get_by_label("Tenant").select_option("branch")
    page.get_by_role("heading", name="Everything is fine").wait_for()
    page.get_by_role("link", name="Workflows").click()
    page.get_by_text("No workflow is registered yet.").wait_for()
    page.reload()
    page.get_by_text("No workflow is registered yet.").wait_for()
    page.get_by_label("Tenant").select_option("default")
    page.get_by_role("heading", name="What failed").wait_for()


@pytest.mark.slow
def test_rare_runs_are_searched_in_steps(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server checks a few runs per request; the page continues by itself."""

    async def refuse(number: int) -> None:
        if number != 1:
            raise ValueError("no such number")

    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.ROWS", 2)
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.LOOKED_AT_MAX", 2)
    first, second = shop.work("first", refuse), shop.work("second", refuse)

    def entrypoint(thread: WorkflowThread) -> None:
        number = thread.declare_int("number").required()
        thread.execute(first, number)
        thread.execute(second, 0)

    workflow = shop.deploy("rare", entrypoint)
    runs = [shop.run(workflow, ERROR, number=number) for number in (0, 1, 1, 1, 1, 1)]
    page = open_page(f"runs?workflow={workflow}&status=ERROR&step={first}")
    page.locator(f"tbody a[href*='{runs[0].id.id}']").first.wait_for()
    assert page.locator("tbody tr").count() == 1
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_a_run_is_started_by_its_form(open_page: Callable[..., Any], shop: Client) -> None:
    """Invalid input is reported before a request is sent; then the new run opens."""
    page = open_page("workflow?name=order")
    page.get_by_label("Order ID").fill("order-9")
    page.get_by_label("item").fill("cocoa")
    page.get_by_label("amount").fill("many")
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_text("“Amount”: write it with a decimal point").wait_for()
    page.get_by_label("amount").fill("4.5")
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()
    id = page.url.partition("id=")[2]
    assert shop.variable(shop.stub.GetWfRun(WfRunId(id=id)), "amount").double == 4.5


@pytest.mark.slow
def test_another_run_is_started_with_the_same_input(open_page: Callable[..., Any], shop: Client) -> None:
    """The form has the input of the run, which can be changed; variables that steps have computed are omitted."""
    page = open_page("run?id=order-4712")
    page.get_by_role("link", name="Start another run with the same input").click()
    assert page.get_by_label("Order ID").input_value() == "order-4712"
    assert page.get_by_label("quantity").input_value() == "2"
    assert page.get_by_label("reservation").input_value() == ""
    page.get_by_label("quantity").fill("1")
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_role("heading", name=re.compile("^Completed in")).wait_for()
    run = shop.stub.GetWfRun(WfRunId(id=page.url.partition("id=")[2]))
    assert (shop.variable(run, "item").str, shop.variable(run, "quantity").int) == ("cocoa", 1)
    # Other tests look for the order by its title.
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_a_schedule_is_made_and_ended(open_page: Callable[..., Any]) -> None:
    """By the same form, which shows the next start. Its card changes it, and deletes it after a confirmation."""
    page = open_page("workflow?name=newsletter")
    page.get_by_label("subject").fill("Daily")
    page.get_by_text("an id of your own").click()
    page.get_by_label("On a schedule").fill("0 7 * * *")
    page.get_by_label("Id of the schedule").fill("daily")
    page.get_by_role("button", name="Schedule", exact=True).click()
    card = page.get_by_role("listitem").filter(has_text="0 7 * * *")
    card.get_by_text("Starts next at").wait_for()
    card.get_by_role("button", name="Change").click()
    card.get_by_label("Time zone").fill("Asia/Tokyo")
    card.get_by_label("skip").check()
    card.get_by_role("button", name="Save").click()
    card.get_by_text("07:00:00+09:00 Asia/Tokyo").wait_for()
    card.get_by_text("a start is skipped").wait_for()
    card.get_by_role("button", name="Pause").click()
    card.get_by_role("button", name="Resume").click()
    card.get_by_text("Starts next at").wait_for()
    page.get_by_label("subject").fill("Often")
    page.get_by_text("an id of your own").click()
    page.get_by_label("On a schedule").fill("every 36 h")
    page.get_by_label("Id of the schedule").fill("daily")
    page.get_by_label("Yes").check()
    page.get_by_role("button", name="Schedule", exact=True).click()
    card = page.get_by_role("listitem").filter(has_text="every 1 d 12 h").filter(has_text="Often")
    card.get_by_text("Asia/Tokyo").wait_for()
    card.get_by_text("a start is skipped").wait_for()
    card.get_by_role("button", name="Delete").click()
    card.get_by_text("Delete schedule daily?").wait_for()
    card.get_by_role("button", name="Delete").click()
    card.wait_for(state="detached")


def test_a_waiting_run_gets_its_event(open_page: Callable[..., Any], shop: Client) -> None:
    """The button that posts the event is beside the wait reason; the selected step stays selected."""
    run = shop.start("parcel-back", **{"order-id": "order-8"})
    page = open_page(f"run?id={run.id.id}")
    page.get_by_role("heading", name=re.compile("^Waits for event parcel-arrived")).wait_for()
    page.get_by_role("treeitem", name="parcel-arrived").click()
    page.get_by_role("button", name="Send the event").click()
    page.get_by_role("button", name="Send it").click()
    page.get_by_role("heading", name=re.compile("waits for someone in group warehouse")).wait_for()
    assert page.get_by_role("treeitem", name="parcel-arrived").get_attribute("aria-selected") == "true"
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def offered(shop: Client, order: str) -> UserTaskRunId:
    """Returns the user task of a returned parcel."""
    run = shop.start("parcel-back", **{"order-id": order})
    post(shop, run.id.id)
    listed = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    return listed[0].id  # type: ignore[no-any-return]


def test_a_user_task_is_claimed_and_completed(open_page: Callable[..., Any], shop: Client) -> None:
    """On a phone, without workflow terms; a draft survives a reload."""
    task = offered(shop, "order-7")
    page = open_page("inbox?list=free", user="ada", viewport={"width": 390, "height": 800})
    page.get_by_role("link", name=re.compile(r"order-7\b")).click()
    page.get_by_role("button", name="Take it").click()
    page.get_by_label("How many tins came back?").fill("2")
    page.get_by_role("button", name="Save for later").click()
    page.get_by_text("Saved.").wait_for()
    page.reload()
    assert page.get_by_label("How many tins came back?").input_value() == "2"
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.get_by_text("“What does it look like?” is needed.").wait_for()
    words = page.locator("main").inner_text().lower()
    assert not [word for word in ("wfrun", "noderun", "json", "workflow", "thread") if word in words]
    page.get_by_label("What does it look like?").fill("dented")
    page.get_by_label("No", exact=True).check()
    page.get_by_role("button", name="Done", exact=True).last.click()
    shop.wait(task.wf_run_id)


@pytest.mark.slow
def test_the_next_task_follows_the_one_that_is_done(open_page: Callable[..., Any], shop: Client) -> None:
    """It opens by itself and has the keyboard focus."""
    tasks = [offered(shop, f"order-{number}") for number in (51, 52)]
    for task in tasks:
        shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=task, user_id="fay"))
    page = open_page("inbox?list=mine", user="fay")
    page.get_by_role("link", name=re.compile(r"order-51\b")).click()
    page.get_by_label("What does it look like?").fill("as new")
    page.get_by_label("How many tins came back?").fill("1")
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.locator("article").get_by_text("says that the tin has a dent").filter(has_text="order-52").wait_for()
    assert page.evaluate("document.activeElement.textContent") == "Inspect parcel"
    shop.wait(tasks[0].wf_run_id)
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=tasks[1].wf_run_id))


@pytest.mark.slow
def test_answers_wait_for_the_connection(open_page: Callable[..., Any], shop: Client) -> None:
    """On a train: the next task opens although there is no connection, and both answers arrive later."""
    tasks = [offered(shop, f"order-{number}") for number in (61, 62)]
    for task in tasks:
        shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=task, user_id="gina"))
    page = open_page("inbox?list=mine", user="gina", viewport={"width": 390, "height": 800})
    page.get_by_role("link", name=re.compile(r"order-62\b")).wait_for()
    page.get_by_role("link", name=re.compile(r"order-61\b")).click()
    page.get_by_label("What does it look like?").fill("wet")
    page.get_by_label("How many tins came back?").fill("1")
    next_task = f"piece-of-work?run={tasks[1].wf_run_id.id}"
    requests = "performance.getEntriesByType('resource').map(entry => entry.name).join()"
    eventually(lambda: next_task in page.evaluate(requests), "the page has loaded the next task")
    # Stands for a connection that takes requests and loses them.
    page.route("**/api/**", lambda route: route.abort())
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.locator("article").get_by_text("says that the tin has a dent").filter(has_text="order-62").wait_for()
    page.get_by_text("is saved on this device").get_by_text("Next: Inspect parcel for order-62").wait_for()
    page.get_by_label("What does it look like?").fill("dry")
    page.get_by_label("How many tins came back?").fill("2")
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.get_by_text("order-62 waits for the connection").wait_for()
    page.get_by_text("There may be more tasks that cannot be loaded now.").wait_for()
    page.unroute("**/api/**")
    for task, condition in zip(tasks, ("wet", "dry"), strict=True):
        shop.wait(task.wf_run_id)
        assert shop.stub.GetUserTaskRun(task).results["condition"].str == condition
    page.get_by_text("waits for the connection").first.wait_for(state="detached")


@pytest.mark.slow
def test_two_tabs_keep_each_others_answers(open_page: Callable[..., Any], shop: Client) -> None:
    """Both store their queue in the same browser. The answer of a tab that is closed arrives all the same."""
    tasks = [offered(shop, f"order-{number}") for number in (63, 64)]
    first = open_page("definitions", user="hugo")
    tabs = [first, first.context.new_page()]
    first.context.route("**/api/form/**", lambda route: route.abort())
    for tab, task in zip(tabs, tasks, strict=True):
        shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=task, user_id="hugo"))
        tab.goto(f"{first.url.partition('#')[0]}#/inbox?run={task.wf_run_id.id}&task={task.user_task_guid}")
        tab.get_by_label("What does it look like?").fill("wet")
        tab.get_by_label("How many tins came back?").fill("1")
    first.get_by_role("button", name="Done", exact=True).last.click()
    tabs[1].get_by_text("order-63 waits for the connection").wait_for()
    first.close()
    tabs[1].get_by_role("button", name="Done", exact=True).last.click()
    tabs[1].get_by_text("order-64 waits for the connection").wait_for()
    tabs[1].context.unroute("**/api/form/**")
    for task in tasks:
        shop.wait(task.wf_run_id)


@pytest.mark.slow
def test_a_second_claim_shows_the_first_user(open_page: Callable[..., Any], shop: Client) -> None:
    """Two users press the same button."""
    task = offered(shop, "order-6")
    page = open_page(f"inbox?list=free&run={task.wf_run_id.id}&task={task.user_task_guid}", user="bob")
    page.get_by_role("button", name="Take it").wait_for()
    page.route("**/api/view/**", lambda route: route.abort())
    shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=task, user_id="ada"))
    page.unroute("**/api/view/**")
    page.get_by_text("ada is working on it.").wait_for()
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=task.wf_run_id))


@pytest.mark.slow
def test_a_page_survives_a_restart_of_the_server(running: Any, tmp_path_factory: pytest.TempPathFactory) -> None:
    """The page keeps its content and says that it is old; when the server is back, the page is updated."""
    server = ServerProcess(tmp_path_factory.mktemp("mortal") / "data", "--shards", "1", "--memory-limit", "64MiB")
    server.start()
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    page = running.new_page()
    page.goto(f"{dashboard.url}#/now")
    page.get_by_role("heading", name="Everything is fine").wait_for()
    server.kill()
    page.reload()
    page.get_by_role("alert").get_by_text("The server cannot be reached").wait_for()
    server.start()
    page.get_by_role("heading", name="Everything is fine").wait_for()
    page.close()
    dashboard.close()
    server.terminate()


HOSTILE = "<img src=x onerror=alert(1)><script>alert(2)</script>\u202egnp.exe{{7*7}}javascript:alert(3)"


def test_hostile_text_is_text(open_page: Callable[..., Any], shop: Client) -> None:
    """08/E-1444. In every field that a client can set; bidirectional control characters are escaped."""

    async def fail(text: str) -> None:
        raise ValueError(text)

    task = shop.work("hostile", fail)

    def entrypoint(thread: WorkflowThread) -> None:
        text = thread.declare_str("text").searchable().required()
        thread.assign_user_task("inspect-parcel", user_id=text, user_group=text).with_notes(text)

    name = shop.name("hostile")
    create_workflow_spec(Workflow(name, entrypoint), shop.config)
    failing = shop.deploy("failing", lambda thread: thread.execute(task, thread.declare_str("text").searchable()))
    run = shop.start(name, text=HOSTILE)
    failed = [shop.run(failing, ERROR, text=HOSTILE) for _ in range(2)]
    found = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    comment = PutUserTaskRunCommentRequest(user_task_run_id=found[0].id, user_id=HOSTILE, comment=HOSTILE)
    shop.stub.PutUserTaskRunComment(comment)
    transfer = ExternalEventDefId(name="bank-transfer")
    event = PutCorrelatedEventRequest(key=HOSTILE, external_event_def_id=transfer, content=to_variable_value(HOSTILE))
    shop.stub.PutCorrelatedEvent(event)
    principal = PrincipalId(id=HOSTILE.replace("/", ""))  # ids of principals contain no slash
    shop.stub.PutPrincipal(PutPrincipalRequest(id=principal.id))
    task_place = f"run={run.id.id}&task={found[0].id.user_task_guid}"
    of_a_run = (f"run?id={run.id.id}", f"run?id={failed[0].id.id}", f"run?id={failed[0].id.id}&view=text")
    of_many = ("runs", f"repair?workflow={failing}&status=ERROR", "events", "access")
    page = open_page("now", user=HOSTILE)
    for address in (*of_a_run, *of_many, f"inbox?list=mine&{task_place}"):
        page.goto(f"{page.url.partition('#')[0]}#/{address}")
        page.reload()
        page.get_by_text("<img src=x onerror=alert(1)>").first.wait_for()
        assert page.locator("#app img, #app script, #app iframe, #app [onerror]").count() == 0
        text = page.locator("#app").inner_text()
        assert "\u202e" not in text
        assert "⟨U+202E⟩" in text
    page.close()
    shop.stub.DeletePrincipal(DeletePrincipalRequest(id=principal))
    for id in (run.id, *(one.id for one in failed)):
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=id))
