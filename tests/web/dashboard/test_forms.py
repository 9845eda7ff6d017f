"""Values of forms: what users enter, what is stored, and what the next form shows."""

from __future__ import annotations

import json
from typing import Any

import pytest

from littlehorse.lh_struct import create_struct_def, lh_struct_def
from littlehorse.model import (
    DONE,
    CompleteUserTaskRunRequest,
    ListUserTaskRunRequest,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    ReturnType,
    SaveUserTaskRunProgressRequest,
    TypeDefinition,
    UserTaskField,
    UserTaskRunId,
    VariableType,
    VariableValue,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser, Response


@lh_struct_def(name="address-of-a-form")
class Address:
    """An optional input."""

    street: str
    number: int


FIELDS = {
    "report": VariableType.STR,
    "price": VariableType.DOUBLE,
    "tins": VariableType.INT,
    "when": VariableType.TIMESTAMP,
    "dented": VariableType.BOOL,
}


def submit(browser: Browser, rpc: str, request: dict[str, Any], **form: Any) -> Response:
    """Submits a form as a page does."""
    headers = {"origin": f"http://{browser.host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}
    return browser.request("POST", f"/api/form/{rpc}", json.dumps({"request": request, **form}).encode(), **headers)


@pytest.fixture(scope="module")
def visit(shop: Client) -> str:
    """A workflow with a form of all usual types for `ada`."""
    name = shop.name("visit")
    fields = [UserTaskField(name=field, display_name=field.title(), type=kind) for field, kind in FIELDS.items()]
    shop.stub.PutUserTaskDef(PutUserTaskDefRequest(name=name, fields=fields))
    return shop.deploy("visits", lambda thread: thread.assign_user_task(name, "ada") and None)


def new_task(shop: Client, visit: str) -> UserTaskRunId:
    """Starts a run and returns its user task."""
    run = shop.start(visit)
    listed = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    return listed[0].id


def request_for(task: UserTaskRunId, user: str = "ada") -> dict[str, Any]:
    """Returns the request of a form of this task, in protobuf's JSON format."""
    id = {"wfRunId": {"id": task.wf_run_id.id}, "userTaskGuid": task.user_task_guid}
    return {"userTaskRunId": id, "userId": user}


def test_the_form_of_an_earlier_task_with_this_id_is_refused(browser: Browser, shop: Client, visit: str) -> None:
    """06/E-1801"""
    task = new_task(shop, visit)
    since = shop.stub.GetUserTaskRun(task).scheduled_time.ToMilliseconds()
    sent = [submit(browser, "CompleteUserTaskRun", request_for(task), texts={}, since=it) for it in (since - 1, since)]
    assert [it.status for it in sent] == [404, 200]


@pytest.mark.parametrize(
    ("field", "text", "zone", "stored"),
    [
        ("price", "1,500.25", "UTC", {"double": 1500.25}),
        ("price", "12,5", "UTC", {"double": 12.5}),
        ("price", "1 500", "UTC", {"double": 1500.0}),
        ("tins", "1 500", "UTC", {"int": "1500"}),
        ("when", "2026-12-24 14:30", "UTC", {"utcTimestamp": "2026-12-24T14:30:00Z"}),
        ("when", "2026-12-24T14:30", "America/New_York", {"utcTimestamp": "2026-12-24T19:30:00Z"}),
        ("when", "24.12.2026 14:30", "Europe/Berlin", {"utcTimestamp": "2026-12-24T13:30:00Z"}),
        ("when", "2026-12-24 14:30+05:00", "Europe/Berlin", {"utcTimestamp": "2026-12-24T09:30:00Z"}),
        ("report", "Main Street 1\r\n12345 Town ", "UTC", {"str": "Main Street 1\r\n12345 Town "}),
        ("report", "", "UTC", {"str": ""}),
        ("dented", "false", "UTC", {"bool": False}),
    ],
)
def test_text_is_converted(
    browser: Browser, shop: Client, visit: str, field: str, text: str, zone: str, stored: dict[str, Any]
) -> None:
    """With the rules of `lh`, in the time zone of the page (08/K-7)."""
    task = new_task(shop, visit)
    saved = submit(browser, "SaveUserTaskRunProgress", request_for(task), texts={field: text}, zone=zone)
    assert saved.json["results"] == {field: stored}


@pytest.mark.parametrize(
    ("field", "text", "zone", "reason"),
    [
        ("price", "1,500", "UTC", "“Price”: it can mean 1.500 or 1500: write it without separators."),
        ("tins", "1.500", "UTC", "“Tins”: it can mean"),
        ("tins", "2.5", "UTC", "“Tins”: it has a fraction."),
        ("when", "01/02/2026 09:00", "UTC", "write 2026-02-01 or 2026-01-02"),
        ("when", "2026-10-25 02:30", "Europe/Berlin", "occurs twice"),
        ("when", "2026-03-29 02:30", "Europe/Berlin", "does not exist"),
        ("when", "2026-12-24 14:30", "Mars/Base", "set Times to UTC"),
        ("dented", "maybe", "UTC", "“Dented”: write true or false."),
        ("color", "red", "UTC", "There is no field “color” any more"),
    ],
)
def test_text_with_several_meanings_is_refused(
    browser: Browser, shop: Client, visit: str, field: str, text: str, zone: str, reason: str
) -> None:
    """The message names the field and the reason; nothing is stored."""
    task = new_task(shop, visit)
    refused = submit(browser, "SaveUserTaskRunProgress", request_for(task), texts={field: text}, zone=zone)
    assert refused.status in (400, 409)
    assert reason in refused.json["message"]
    assert not shop.stub.GetUserTaskRun(task).results


def test_unchanged_fields_keep_their_stored_value(browser: Browser, shop: Client, visit: str) -> None:
    """A save replaces all results (06/U-38), so the dashboard adds those that the user has not changed."""
    task = new_task(shop, visit)
    results = {"report": to_variable_value("x" * 70_000 + "\r\nend"), "price": to_variable_value(0.1 + 0.2)}
    save = SaveUserTaskRunProgressRequest(user_task_run_id=task, user_id="ada", results=results)
    shop.stub.SaveUserTaskRunProgress(save)
    fields = browser.view("piece-of-work", run=task.wf_run_id.id, task=task.user_task_guid)["fields"]
    assert next(field["value"]["text"] for field in fields if field["name"] == "report") == results["report"].str
    assert submit(browser, "SaveUserTaskRunProgress", request_for(task), texts={"tins": "3"}).status == 200
    assert submit(browser, "CompleteUserTaskRun", request_for(task), texts={}).status == 200
    completed = shop.stub.GetUserTaskRun(task)
    assert completed.status == DONE
    assert dict(completed.results) == results | {"tins": to_variable_value(3)}


def test_a_field_without_value_differs_from_an_empty_text(browser: Browser, shop: Client, visit: str) -> None:
    """A saved answer can be removed, also by the completion, which the server merges over saved answers (06/U-34)."""
    task = new_task(shop, visit)
    texts = {"report": "", "dented": "true", "tins": "1"}
    assert submit(browser, "SaveUserTaskRunProgress", request_for(task), texts=texts).status == 200
    assert submit(browser, "CompleteUserTaskRun", request_for(task), texts={"dented": None}).status == 200
    assert dict(shop.stub.GetUserTaskRun(task).results) == {
        "report": to_variable_value(""),
        "tins": to_variable_value(1),
    }


def test_a_late_answer_is_not_lost_silently(browser: Browser, shop: Client, visit: str) -> None:
    """The server ignores it (06/U-29); the form names the other user."""
    task = new_task(shop, visit)
    shop.stub.CompleteUserTaskRun(CompleteUserTaskRunRequest(user_task_run_id=task, user_id="bob"))
    late = submit(browser, "CompleteUserTaskRun", request_for(task), texts={"tins": "1"})
    assert (late.status, late.json["message"]) == (
        409, "This task was already done by bob. Your input was not accepted."
    )  # fmt: skip


def test_an_answer_may_arrive_twice(browser: Browser, shop: Client, visit: str) -> None:
    """The page repeats it if the response was lost. Another answer is refused."""
    request = request_for(new_task(shop, visit))
    for _ in range(2):
        assert submit(browser, "CompleteUserTaskRun", request, texts={"report": "dry", "tins": "2"}).status == 200
    assert submit(browser, "CompleteUserTaskRun", request, texts={"report": "wet", "tins": "2"}).status == 409


def test_composite_inputs_are_entered_as_json(browser: Browser, shop: Client) -> None:
    """Arrays, maps and structs, required or not."""
    create_struct_def(Address, shop.config)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.declare_array("names", str).required()
        thread.declare_map("stock", str, int)
        thread.declare_struct("address", Address)

    name = shop.deploy("composite", entrypoint)
    texts = {"names": '["Ann", "Bo"]', "stock": '{"tea": 3}', "address": '{"street": "Main Street", "number": 5}'}
    started = submit(browser, "RunWf", {"wfSpecName": name}, texts=texts)
    assert started.status == 200, started.json
    variables = shop.variables(shop.stub.GetWfRun(WfRunId(id=started.json["id"]["id"])))
    assert [item.str for item in variables["names"].array.items] == ["Ann", "Bo"]
    assert [(entry.key.str, entry.value.int) for entry in variables["stock"].map.entries] == [("tea", 3)]
    address = variables["address"].struct.struct.fields
    assert (address["street"].value.str, address["number"].value.int) == ("Main Street", 5)
    refused = submit(browser, "RunWf", {"wfSpecName": name}, texts={"names": "[1]"})
    assert "“Names”: $[0] is not text" in refused.json["message"]
    missing = submit(browser, "RunWf", {"wfSpecName": name}, texts={})
    assert missing.json["message"] == "“Names” is needed."


def test_another_run_gets_the_whole_input(browser: Browser, shop: Client) -> None:
    """The form sends only changes. All other values come from the earlier run, not from the page."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.declare_str("text").required()
        thread.declare_json_obj("details")
        thread.declare_int("count", 1)

    name = shop.deploy("long", entrypoint)
    details = VariableValue(json_obj='{"total":9007199254740993,"a":1}')
    run = shop.run(name, text="s" * 70_000, details=details, count=2)
    fields = browser.view("start-form", name=name, version="0.0", like=run.id.id)["fields"]
    shown = {one["name"]: one["value"]["text"] for one in fields}
    assert shown["text"] == "s" * 70_000
    assert json.loads(shown["details"])["total"] == 9007199254740993
    started = submit(browser, "RunWf", {"wfSpecName": name}, texts={"count": "3"}, like=run.id.id)
    assert started.status == 200, started.json
    again = shop.variables(shop.stub.GetWfRun(WfRunId(id=started.json["id"]["id"])))
    assert again == shop.variables(run) | {"count": to_variable_value(3)}


def test_an_event_carries_its_declared_type(browser: Browser, shop: Client) -> None:
    """Text that does not fit is refused; without a declared type, the content is text."""
    shop.stub.PutExternalEventDef(
        PutExternalEventDefRequest(
            name="weighed", content_type=ReturnType(return_type=TypeDefinition(primitive_type=VariableType.DOUBLE))
        )
    )
    run = shop.start(shop.deploy("weighing", lambda thread: thread.wait_for_event("weighed") and None))
    request = {"wfRunId": {"id": run.id.id}, "externalEventDefId": {"name": "weighed"}}
    refused = submit(browser, "PutExternalEvent", request, texts={"content": "1.500,5,0"})
    assert "write it with a decimal point" in refused.json["message"]
    assert submit(browser, "PutExternalEvent", request, texts={}).json["message"] == "“Content” is needed."
    assert submit(browser, "PutExternalEvent", request, texts={"content": "1.500,5"}).json["content"] == {
        "double": 1500.5
    }


@pytest.mark.parametrize(
    "form", [{}, {"texts": []}, {"texts": {"a": 1}}, {"texts": {}, "zone": 1}, {"texts": {}, "like": "a__b"}]
)
def test_a_malformed_form_is_refused(browser: Browser, form: dict[str, Any]) -> None:
    """With a reason, and without a stack trace."""
    assert submit(browser, "RunWf", {"wfSpecName": "newsletter"}, **form).status == 400
    assert submit(browser, "DeleteWfSpec", {}, texts={}).status == 404


def test_a_variable_is_corrected(shop: Client, browser: Browser) -> None:
    """03/E-750: by the text of a form, in its declared type. The page of the run shows the change."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.wait_for_condition(thread.declare_int("tins").is_greater_than(5))

    run = shop.start(shop.deploy("counts", entrypoint), tins=3)
    request = {"wfRunId": {"id": run.id.id}, "name": "tins"}
    refused = submit(browser, "SetVariable", request, texts={"tins": "many"})
    assert (refused.status, "“tins”" in refused.body.decode()) == (400, True)
    assert submit(browser, "SetVariable", request, texts={}).status == 400
    assert submit(browser, "SetVariable", request, texts={"tins": "6"}).status == 200
    shop.wait(run)
    (change,) = browser.view("run", id=run.id.id)["corrections"]
    assert (change["name"], change["before"]["text"], change["value"]["text"]) == ("tins", "3", "6")
    assert change["principal"] == "anonymous"


def test_a_run_is_repeated_from_a_step(shop: Client, browser: Browser) -> None:
    """03/E-755: by the button of a step. The pages of both runs name the other one."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.wait_for_condition(thread.declare_int("tins").is_greater_than(2))
        thread.complete("enough")

    run = shop.run(shop.deploy("repeats", entrypoint), tins=3)
    response = submit(browser, "RerunWfRun", {"wfRunId": {"id": run.id.id}, "position": 1}, texts={})
    assert response.status == 200, response.body
    new = response.json["id"]["id"]
    shop.wait(WfRunId(id=new))
    assert browser.view("run", id=run.id.id)["reruns"] == [new]
    page = browser.view("run", id=new)
    assert page["origin"]["run"] == run.id.id
    # Steps of the old run precede the start of the new one.
    assert page["threads"][0]["steps"][0]["arrived"] < page["started"]
    assert browser.view("calls", id=new)


def test_a_run_is_shown_as_it_was(shop: Client, browser: Browser) -> None:
    """03/E-757: each step has the values that it began with."""

    def entrypoint(thread: WorkflowThread) -> None:
        tins = thread.declare_int("tins")
        for _ in range(2):
            thread.wait_for_condition(tins.is_greater_than(2))
            tins.assign(tins.add(1))

    run = shop.run(shop.deploy("counts-up", entrypoint), tins=3)
    steps = [step for step in browser.view("run", id=run.id.id)["threads"][0]["steps"] if step["position"]]
    moments = [browser.view("moment", id=run.id.id, position=step["position"]) for step in steps]
    values = [variable["value"]["text"] for moment in moments for variable in moment["variables"]]
    assert (values[0], values[-1], sorted(values)) == ("3", "5", values)
    assert [moment["places"][0]["position"] for moment in moments] == [step["position"] for step in steps]
    assert browser.request("GET", "/api/view/moment?id=none&position=1").status == 404
