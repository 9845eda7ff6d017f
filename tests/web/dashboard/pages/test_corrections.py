"""Runs are shown as they were, corrected, and repeated from a step: one at a time, or many as a repair."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import ListRepairsResponse, Repair, RepairResult
from littlehorse._server.jobs.repair_job import STATUS_BY_ACTION
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import repairs
from littlehorse.model import ERROR, DeleteWfRunRequest, StopWfRunRequest, WfRunId
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser

PROMPT = "Write a letter to the customer. " * 20


class Letters:
    """A workflow that looks up an address, then writes a letter. It fails if the prompt is empty."""

    def __init__(self, shop: Client, name: str) -> None:
        self.calls: list[str] = []
        self.first, self.second = shop.work(f"{name}-look-up", self.look_up), shop.work(f"{name}-write", self.write)
        self.workflow = shop.deploy(name, self.entrypoint)

    def entrypoint(self, thread: WorkflowThread) -> None:
        """Has a variable that the first step changes, and a masked one."""
        prompt, address = thread.declare_str("prompt").required(), thread.declare_str("address", "unknown")
        thread.declare_int("words", 100)
        thread.declare_str("pin", "0815").masked()
        address.assign(thread.execute(self.first, timeout_seconds=600))
        thread.execute(self.second, prompt, timeout_seconds=600)

    async def look_up(self) -> str:
        """Returns an address."""
        self.calls.append("look up")
        return "Main Street 1"

    async def write(self, prompt: str) -> None:
        """Records the prompt."""
        if not prompt:
            raise ValueError("no prompt")
        self.calls.append(prompt)


def test_a_run_is_repeated_with_a_better_prompt(open_page: Callable[..., Any], shop: Client) -> None:
    """03/E-755, 03/E-757: the page shows the values of each step, and the whole prompt can be edited."""
    letters = Letters(shop, "better")
    run = shop.run(letters.workflow, prompt=PROMPT)
    page = open_page(f"run?id={run.id.id}")
    page.get_by_role("treeitem", name=letters.second).click()
    page.get_by_text("The run as it was then").click()
    page.locator(".as-it-was").get_by_text("Main Street 1").wait_for()
    page.get_by_role("treeitem", name=letters.first).click()
    page.locator(".as-it-was").get_by_text("unknown").wait_for()
    page.get_by_role("treeitem", name=letters.second).click()
    page.get_by_role("button", name="Rerun from here").click()
    form = page.get_by_role("group", name="Rerun from here")
    for name in ("prompt", "words", "pin"):
        form.get_by_label("Change").select_option(name)
    form.get_by_role("textbox", name="prompt").press("Control+End")
    page.keyboard.type("Be brief.")
    form.get_by_role("textbox", name="pin").fill("secret")
    assert "secret" not in page.evaluate("JSON.stringify(sessionStorage)")
    form.get_by_role("textbox", name="words").fill("few")
    form.get_by_role("button", name="Start the rerun").click()
    form.get_by_role("alert").get_by_text("“words”").wait_for()
    form.get_by_role("textbox", name="words").fill("50")
    form.get_by_role("button", name="Start the rerun").click()
    page.get_by_text(f"This is a rerun of {run.id.id} from {letters.second}").wait_for()
    new = shop.wait(WfRunId(id=page.url.partition("id=")[2]))
    assert letters.calls == ["look up", PROMPT, f"{PROMPT}Be brief."]
    assert shop.variable(new, "words").int == 50


def test_a_failed_run_continues_with_a_corrected_value(open_page: Callable[..., Any], shop: Client) -> None:
    """03/E-750: the page lists the change."""
    letters = Letters(shop, "corrected")
    run = shop.run(letters.workflow, ERROR, prompt="")
    page = open_page(f"run?id={run.id.id}")
    page.get_by_role("combobox", name=re.compile("^Correct")).select_option("prompt")
    page.get_by_role("textbox", name="prompt").fill("Say hello.")
    page.get_by_role("button", name="Correct it").click()
    page.get_by_text("anonymous changed prompt from nothing to Say hello.").wait_for()
    page.get_by_role("button", name="Rescue the run").click()
    page.get_by_role("heading", name="Completed in").wait_for()
    assert letters.calls == ["look up", "Say hello."]


@pytest.mark.slow
def test_many_runs_are_repeated_after_a_trial(open_page: Callable[..., Any], shop: Client) -> None:
    """From a list of completed runs. The step must be chosen, since it is executed again."""
    letters = Letters(shop, "ruined")
    for _ in range(3):
        shop.run(letters.workflow, prompt="bad")
    letters.calls.clear()
    page = open_page(f"runs?workflow={letters.workflow}&status=COMPLETED")
    page.get_by_role("link", name="Rerun all that match").click()
    page.get_by_role("button", name="Try it with one").click()
    page.get_by_role("alert").get_by_text("Choose the step").wait_for()
    page.get_by_label("From step").select_option(label=letters.second)
    page.get_by_label("Change").select_option("prompt")
    page.get_by_role("textbox", name="prompt").fill("good")
    page.get_by_role("button", name="Try it with one").click()
    others = page.get_by_role("button", name="Rerun the other 2")
    others.wait_for()
    assert letters.calls == ["good"]
    others.click()
    page.get_by_role("heading", name="3 runs rerun").wait_for()
    eventually(lambda: letters.calls == ["good"] * 3, "each letter is written once more")


def test_many_runs_are_repeated_from_the_chosen_step(
    browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its number differs between versions, so the repair has it only if the workflow has the step twice."""

    async def nothing() -> None:
        pass

    def entrypoint(thread: WorkflowThread) -> None:
        for task in (once, twice, twice):
            thread.execute(task)

    once, twice = shop.register("repeat-once", nothing), shop.register("repeat-twice", nothing)
    workflow = shop.deploy("repeat-from", entrypoint)
    request = {"does": "rerun", "filter": {"workflow": workflow, "status": "ERROR"}, "texts": {}}
    sent: dict[str, Any] = {}
    monkeypatch.setattr(ServerClient, "call_admin", lambda _client, rpc, body: sent.update({rpc: body}) or Repair())
    for chosen, step in ((f"1-{once}-TASK", once), (f"3-{twice}-TASK", f"3-{twice}-TASK")):
        assert browser.change("CreateRepair", request | {"step": chosen}).status == 200
        assert sent["CreateRepair"].step == step
    refusal = browser.change("CreateRepair", request | {"step": f"2-{once}-TASK"})
    assert (refusal.status, b"Choose the step" in refusal.body) == (400, True)


def test_the_start_page_shows_repairs_of_every_kind(
    open_page: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also those that only `lh` creates, and one that a newer server may have."""
    numbers = dict.fromkeys(("created", "rate", "good", "same", "other", "refused", "open"), 1) | {"pending": 0}
    kinds = [*STATUS_BY_ACTION, "future"]
    listed = [numbers | {"id": kind, "workflow": f"to-{kind}", "does": kind, "state": "tried"} for kind in kinds]
    monkeypatch.setattr(repairs, "unfinished", lambda _client: listed)
    rows = open_page("now").get_by_role("listitem").filter(has_text="waiting for you")
    done = [re.findall(r"waiting for you, 1 (\w+)", text)[0] for text in rows.all_inner_texts()]
    assert len(set(done)) == len(kinds), done


@pytest.mark.slow
def test_a_migration_with_runs_left_is_not_done(open_page: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """A run that moves later does not count as migrated."""
    results = [RepairResult(run="late", result="good", text="it is stopped", is_pending=True)]
    repair = Repair(id="m", wf_spec="order", does="migrate", state="done", rate=5, good=3, pending=1, results=results)
    replies = {"GetRepair": repair, "ListRepairs": ListRepairsResponse(repairs=[repair])}
    call = ServerClient.call_admin
    monkeypatch.setattr(ServerClient, "call_admin", lambda it, rpc, *more: replies.get(rpc) or call(it, rpc, *more))
    open_page("repair").get_by_text("incomplete, 2 migrated, 1 not").wait_for()
    page = open_page("repair?id=m")
    page.get_by_role("heading", name="2 of 3 runs migrated").wait_for()
    page.get_by_text("moves later").wait_for()


def test_a_cut_value_is_marked(browser: Browser, shop: Client) -> None:
    """So that no form offers it for editing, which would store its beginning."""
    letters = Letters(shop, "long-letter")
    run = shop.run(letters.workflow, prompt="x" * 100_000)
    values = {one["name"]: one["value"] for one in browser.view("moment", id=run.id.id, position="1")["variables"]}
    assert (values["prompt"]["isCut"], "isCut" in values["address"]) == (True, False)


def test_a_run_is_cancelled(open_page: Callable[..., Any], shop: Client, browser: Browser) -> None:
    """03/E-710: the page says that its task is withdrawn, then that it was cancelled. It is no failure."""

    async def send(address: str) -> None:
        """Has no worker."""

    task = shop.register("send-parcel", send)
    workflow = shop.deploy("parcel", lambda thread: thread.execute(task, "Main Street 1") and None)
    run = shop.start(workflow)
    shop.stub.StopWfRun(StopWfRunRequest(wf_run_id=run.id))
    page = open_page(f"run?id={run.id.id}")
    page.get_by_text("The task is withdrawn: no worker gets it unless its thread is resumed.").wait_for()
    page.get_by_role("button", name="Cancel the run").click()
    page.get_by_label("Reason").fill("ordered twice")
    page.get_by_role("button", name="Cancel it for good").click()
    page.get_by_role("heading", name=re.compile("^Cancelled at .*: ordered twice$")).wait_for()
    assert page.get_by_role("button", name=re.compile("Resume|Rescue the run|Cancel the run")).count() == 0
    open_page(f"runs?workflow={workflow}").get_by_role("link", name="cancelled", exact=True).wait_for()
    assert workflow not in {cause["workflow"] for cause in browser.view("now")["exceptions"]}
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))
