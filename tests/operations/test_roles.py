"""Each role of the manual can do its job, and is refused the rest (08/E-6210, E-6211, E-6213).

A page or a command either works, perhaps without some parts, or is refused as a whole because of its subject.
"""

import json
import os
import shlex
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import grpc
import pytest

from littlehorse.client import NotAllowed
from littlehorse.connection.admin.admin_pb2 import CreateRepairRequest
from littlehorse.connection.admin.run_start_pb2 import StartWfRunRequest
from littlehorse.durable import application, ask_signed, deploy, emit, task, workflow
from littlehorse.model import (
    PollTaskRequest,
    PutExternalEventDefRequest,
    RunWfRequest,
    ScheduleWfRequest,
    SearchWfRunRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.web.dashboard import ServerTarget
from littlehorse.web.dashboard.query import Query
from littlehorse.web.dashboard.server_client import ServerClient
from littlehorse.web.dashboard.views import VIEWS
from littlehorse.web.dashboard.writes import submit
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.support.driver import eventually

application("buying")

ADMIN = "worker"
ROLES = {
    "auditor": "--acl auditor",
    "reader": "--acl all:read",
    "support": "--acl workflow:read,user-task:read",
    "assistant": "--acl workflow:read,workflow:run,struct:read,user-task:read",
    "viewer": "--acl workflow:read",
    "team": "--acl workflow:read:purchase",
    "requester": "--acl requester:purchase",
    "starter": "--acl workflow:run:purch*",
    "clerk": "--acl inbox:finance",
    "any-worker": "--acl task:read,task:run",
    "pay-worker": "--acl task:read:pay,task:run:pay",
    "team-worker": "",
    "deployer": "",
    "on-call": "",
}
"""The flags of each principal. Those without flags get a grant for the application."""


@dataclass
class SignOff:
    approved: bool


@task(retries=0)
async def pay(euros: int) -> None:
    if euros < 0:
        raise ValueError("a negative amount")


@workflow
async def payment(euros: int) -> None:
    await pay(euros)


@workflow(searchable=["euros"])
async def purchase(euros: int, chat: list[dict[str, str]] | None = None) -> None:
    await emit("requested", euros)
    await pay(0)
    await ask_signed(SignOff, group="finance")
    await payment(euros)


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    """The purchases `done` and `failed` are signed, and `open` waits for its signature."""
    with staff_of(tmp_path_factory.mktemp("roles"), purchase, payment) as staff:
        client = staff.client(ADMIN)
        chat = [{"role": "user", "content": "Hi"}]
        for key, euros, status in (("done", 900, "COMPLETED"), ("failed", -1, "ERROR"), ("open", 5, "")):
            run = client.start("purchase", key=key, inputs={"euros": euros, "chat": chat})
            form = open_form(run, "finance")
            if status:
                staff.answer("signer", form, {"approved": True})
                eventually(lambda run=run, status=status: run.status() == status, f"{key} has ended")
        staff.call(ADMIN, "PutExternalEventDef", PutExternalEventDefRequest(name="note"))
        commands = [f"principals put {ADMIN} --admin", "principals put anonymous --overwrite"]
        commands += [f"principals put {role} {rights}" for role, rights in ROLES.items() if rights]
        commands += [
            "applications grant buying --on-call on-call --deployer deployer --worker team-worker",
            "schedules create purchase '0 3 1 1 *' --var euros=1",
        ]
        assert [staff.lh(ADMIN, *shlex.split(command)) for command in commands] == [0] * len(commands)
        staff.call(ADMIN, "SearchWfRun", SearchWfRunRequest(wf_spec_name="purchase"))  # brings the counts up to date
        yield staff


@pytest.fixture(scope="module")
def generated_ids(staff: Staff) -> dict[str, str]:
    """The ids of the open form, and of a repair that finds no run. On-call sees only its own repairs (08/E-5421)."""
    form = open_form(staff.client(ADMIN).run_by_id("open"), "finance")
    repair = staff.call("on-call", "CreateRepair", CreateRepairRequest(wf_spec="purchase", failure="NEVER_RAISED"))
    return {"form": form.id.partition("/")[2], "repair": repair.id}


def dashboard_of(staff: Staff, role: str) -> closing[ServerClient]:
    staff.sign_in(role)
    target = ServerTarget(f"{os.environ['LHC_API_HOST']}:{os.environ['LHC_API_PORT']}", Path(os.environ["LHC_CA_CERT"]))
    return closing(ServerClient(target, lambda: role))


ALL_RUNS = "auditor reader support assistant viewer"
ONE_RUN = f"{ALL_RUNS} on-call"
LISTS = f"{ONE_RUN} team deployer"
COUNTS = f"{ONE_RUN} deployer"
DEFINITIONS = f"{LISTS} requester"
ALL_ROLES = " ".join(ROLES)
TASKS = "auditor reader"
WORKERS = "any-worker pay-worker team-worker"
FORMS = "auditor reader support assistant"

# The request of a page, and the roles for which it opens. Braces stand for `generated_ids`.
PAGES = {
    "me": ALL_ROLES,
    "tenants": ALL_ROLES,
    "now": ONE_RUN,
    "history": ONE_RUN,
    "runs": ONE_RUN,
    "runs workflow=purchase": LISTS,
    "runs workflow=purchase status=ERROR": LISTS,
    "run id=done": ONE_RUN,
    "run id=failed": ONE_RUN,
    "run id=open": ONE_RUN,
    "calls id=done": ONE_RUN,
    "log id=done": ONE_RUN,
    "step id=done thread=0 position=1": ONE_RUN,
    "moment id=done thread=0 position=1": ONE_RUN,
    "signatures id=done": ONE_RUN,
    "timeline id=done": ONE_RUN,
    "inputs id=done": ONE_RUN,
    "text id=done": ONE_RUN,
    "conversation id=done name=chat": ONE_RUN,
    "compare one=done other=failed": ONE_RUN,
    "workflows": DEFINITIONS,
    "workflow name=purchase": DEFINITIONS,
    "diagram name=purchase version=0.0": DEFINITIONS,
    "start-form name=purchase version=0.0": DEFINITIONS,
    "steps name=purchase version=0.0": ONE_RUN,
    "compare-versions workflow=purchase one=0.0 other=0.0": ONE_RUN,
    "event-form name=note": f"{TASKS} deployer on-call",
    "repairs": ONE_RUN,
    "repair id={repair}": ONE_RUN,
    "repair-plan workflow=purchase status=ERROR": ONE_RUN,
    "saved-views": ALL_ROLES,
    "tasks": f"{TASKS} on-call",
    "numbers": COUNTS,
    "events": f"{TASKS} on-call",
    "definitions": ALL_ROLES,
    "definition kind=workflow name=purchase version=0.0": DEFINITIONS,
    "definition kind=task name=pay": f"{TASKS} {WORKERS} deployer on-call",
    "inbox": f"{FORMS} clerk",
    "piece-of-work run=open task={form}": f"{FORMS} clerk",
    "signature-export": FORMS,
    "access": "reader",
    "notifications": "reader",
    "servers": "",
    "release": ALL_ROLES,
    "suggestions text=pur": ALL_ROLES,
    "find text=done": ALL_ROLES,
}
COMMANDS = {
    "whoami": ALL_ROLES,
    "workflows list": DEFINITIONS,
    "workflows get purchase": DEFINITIONS,
    "runs list": ONE_RUN,
    "runs list purchase": LISTS,
    "runs count purchase": LISTS,
    "runs search purchase": LISTS,
    "runs get done": ONE_RUN,
    "runs describe done": ONE_RUN,
    "runs describe failed --all": ONE_RUN,
    "runs describe open -o json": ONE_RUN,
    "runs logs done": ONE_RUN,
    "runs diff done failed": ONE_RUN,
    "runs result done": ONE_RUN,
    "steps list done": ONE_RUN,
    "variables list done": ONE_RUN,
    "tasks list done": f"{TASKS} any-worker on-call",
    "user-tasks list done": f"{FORMS} on-call",
    "signatures export done": FORMS,
    "schedules list": COUNTS,
    "repairs list": ONE_RUN,
    "runs start purchase --var euros=3": "assistant requester deployer",
    "principals list": "reader",
}


def opens(client: ServerClient, request: str) -> bool:
    view, *fields = request.split()
    query = Query({name: [value] for name, _, value in (field.partition("=") for field in fields)})
    try:
        VIEWS[view](client, query)
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        return False
    return True


def exit_code(staff: Staff, role: str, command: str) -> object:
    try:
        return staff.lh(role, *command.split())
    except SystemExit as ended:
        return ended.code


def test_every_view_has_a_row() -> None:
    assert {request.split()[0] for request in PAGES} == set(VIEWS)


@pytest.mark.parametrize("role", ROLES)
def test_pages(staff: Staff, generated_ids: dict[str, str], role: str) -> None:
    with dashboard_of(staff, role) as client:
        opened = {request for request in PAGES if opens(client, request.format_map(generated_ids))}
    assert opened == {request for request, roles in PAGES.items() if role in roles.split()}


@pytest.mark.parametrize(
    "role", [it if it in ("support", "team", "deployer") else pytest.param(it, marks=pytest.mark.slow) for it in ROLES]
)
def test_commands(staff: Staff, role: str) -> None:
    worked = {command for command in COMMANDS if exit_code(staff, role, command) == 0}
    assert worked == {command for command, roles in COMMANDS.items() if role in roles.split()}


def test_a_page_says_what_it_leaves_out(staff: Staff) -> None:
    with dashboard_of(staff, "support") as client:
        page = VIEWS["run"](client, Query({"id": ["done"]}))
    assert page["gaps"] == [
        "You may not read these parts of the run: the events that were sent to it; the events that it has emitted."
    ]
    with dashboard_of(staff, "auditor") as client:
        complete = VIEWS["run"](client, Query({"id": ["done"]}))
    assert "gaps" not in complete
    assert [step["title"] for step in page["threads"][0]["steps"]] == [
        it["title"] for it in complete["threads"][0]["steps"]
    ]


def test_the_page_of_events_says_what_it_leaves_out(staff: Staff) -> None:
    with dashboard_of(staff, "on-call") as client:
        page = VIEWS["events"](client, Query({}))
    assert [event["name"] for event in page["events"]] == ["note"]
    assert "You may not read the events that no run has consumed, so they are left out." in page["gaps"]


@pytest.mark.parametrize("role", ROLES)
def test_the_navigation_has_the_pages_that_open(staff: Staff, role: str) -> None:
    views = {"now": "now", "runs": "runs", "run": "run id=done", "metrics": "numbers", "signatures": "signature-export"}
    views |= {page: page for page in ("tasks", "events", "servers", "access", "inbox")}
    with dashboard_of(staff, role) as client:
        closed = VIEWS["me"](client, Query({}))["closedPages"]
    # A deployer is a program. It may count runs for its checks, and is offered no page for that.
    unlisted = {"metrics"} if role == "deployer" else set()
    assert set(closed) == {page for page, view in views.items() if role not in PAGES[view].split()} | unlisted


def refusal_code(staff: Staff, role: str, rpc: str, request: object) -> grpc.StatusCode:
    with pytest.raises(grpc.RpcError) as refused:
        staff.call(role, rpc, request)
    code: grpc.StatusCode = refused.value.code()
    return code


@pytest.mark.parametrize(
    ("task_name", "workers"), [("pay", WORKERS), ("purchase-python-step", "any-worker team-worker")]
)
def test_only_workers_get_tasks(staff: Staff, task_name: str, workers: str) -> None:
    """A deployer has all rights for the tasks of its application (08/E-4220)."""
    poll = PollTaskRequest(client_id="roles", task_def_id=TaskDefId(name=task_name))
    codes = {role: staff.code(role, "PollTask", poll) for role in ROLES}
    assert codes == dict.fromkeys(ROLES, "PERMISSION_DENIED") | dict.fromkeys([*workers.split(), "deployer"], "OK")


def test_only_the_deployer_may_deploy(staff: Staff) -> None:
    def may_deploy(role: str) -> bool:
        staff.sign_in(role)
        try:
            deploy(purchase, payment)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
                raise
            return False
        return True

    assert [role for role in ROLES if may_deploy(role)] == ["deployer"]


def test_a_requester_starts_its_workflow_and_nothing_else(staff: Staff) -> None:
    with dashboard_of(staff, "requester") as client:
        assert [it["name"] for it in VIEWS["workflows"](client, Query({}))["workflows"]] == ["purchase"]
        body = {"request": {"wfSpecName": "purchase", "id": "requested"}, "texts": {"euros": "12"}}
        submit(client, "RunWf", json.dumps(body).encode(), "requester")
    assert staff.client(ADMIN).run_by_id("requested").variable("euros") == 12
    start = RunWfRequest(wf_spec_name="purchase", id="open")
    others = {
        "RunWf": RunWfRequest(wf_spec_name="payment"),
        "StartWfRun": StartWfRunRequest(run=start),
        "ScheduleWf": ScheduleWfRequest(wf_spec_name="purchase", cron_expression="* * * * *"),
        "GetWfRun": WfRunId(id="requested"),
        "ListWfRuns": SearchWfRunRequest(wf_spec_name="purchase"),
    }
    assert {refusal_code(staff, "requester", *it) for it in others.items()} == {grpc.StatusCode.PERMISSION_DENIED}


def test_a_team_lists_only_the_runs_of_its_workflow(staff: Staff) -> None:
    client = staff.client("team")
    assert {"done", "failed", "open"} <= {row.id for row in client.list_runs("purchase").rows}
    with pytest.raises(NotAllowed):
        client.list_runs("payment")
    below = SearchWfRunRequest(wf_spec_name="purchase", parent_wf_run_id={"id": "done"}, show_full_tree=True)
    assert not staff.call("team", "ListWfRuns", below).rows
    assert staff.lh(ADMIN, "principals", "put", "prefixed", "--acl", "workflow:read:app*") == 0
    whole = SearchWfRunRequest(wf_spec_name="application/buying")
    assert refusal_code(staff, "prefixed", "ListWfRuns", whole) is grpc.StatusCode.PERMISSION_DENIED
