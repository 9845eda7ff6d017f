"""Each role of the manual can do its job, and is refused the rest (08/E-6210, E-6211, E-6213).

A page or a command either works, perhaps without some parts, or is refused as a whole because of its subject.
"""

import json
import os
import shlex
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import grpc
import pytest

from littlehorse._cli import grammar
from littlehorse._connection.admin.admin_pb2 import CreateRepairRequest
from littlehorse._connection.admin.run_start_pb2 import StartWfRunRequest
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse._web.dashboard.writes import submit
from littlehorse.client import NotAllowed
from littlehorse.durable import application, ask_signed, deploy, emit, task, workflow
from littlehorse.model import (
    ListTaskRunsRequest,
    PollTaskRequest,
    PutExternalEventDefRequest,
    PutTaskDefRequest,
    RunWfRequest,
    ScheduleWfRequest,
    SearchWfRunRequest,
    TaskDefId,
    WfRunId,
)
from tests.cli.conftest import Result
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.server.security.roles import ROLES
from tests.support.driver import eventually

application("buying")

ADMIN = "worker"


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


def deploy_two_versions_of_refund() -> None:
    @workflow(name="purchase-refund")
    async def first() -> None:
        await pay(1)

    @workflow(name="purchase-refund")
    async def second() -> None:
        await pay(1)
        await pay(2)

    deploy(first)
    deploy(second)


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
        deploy_two_versions_of_refund()
        staff.call(ADMIN, "PutExternalEventDef", PutExternalEventDefRequest(name="note", correlated_event_config={}))
        staff.call(ADMIN, "PutTaskDef", PutTaskDefRequest(name="idle"))
        commands = [f"principals put {ADMIN} --admin", "principals put group:admins --overwrite"]
        commands += [f"principals put {role} {rights}" for role, rights in ROLES.items() if rights]
        commands += [
            "applications grant buying --on-call on-call --deployer deployer --worker team-worker",
            "schedules create purchase '0 3 1 1 *' --var euros=1",
            "bulk-jobs delete purchase --status completed --latest 30d --id kept --wait",
            "tenants put default --changes",
            "correlated-events send invoice note",
            "runs migrate purchase-refund --from 0.0 --plan-only",
            "events send open note --guid first",
            "quotas put default 100000 --principal auditor",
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


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of the output of the commands."""


@pytest.fixture(scope="module")
def receiver_url() -> Iterator[str]:
    """The target of webhooks and notifications."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever).start()
        yield f"http://127.0.0.1:{receiver.server_port}"
        receiver.shutdown()


def subjects_for(staff: Staff, role: str) -> dict[str, str]:
    """Creates the runs, forms and the schedule that the commands of one role may change, and returns their ids."""
    client = staff.client(ADMIN)
    ids = {name: f"{name}-{role}" for name in ("waiting", "other", "failed", "rescued", "corrected", "schedule")}
    purchases = [client.start("purchase", key=ids[name], inputs={"euros": 5}) for name in ("waiting", "other")]
    for name in ("failed", "rescued", "corrected"):
        run = client.start("payment", key=ids[name], inputs={"euros": -1})
        eventually(lambda run=run: run.status() == "ERROR", f"{run.id} has failed")
    form, other_form = (open_form(run, "finance").id for run in purchases)
    assert (
        staff.lh(ADMIN, "schedules", "create", "purchase", "0 3 1 1 *", "--var=euros=1", "--id", ids["schedule"]) == 0
    )
    tasks = staff.call(ADMIN, "ListTaskRuns", ListTaskRunsRequest(wf_run_id=WfRunId(id="done"))).results
    task = next(it for it in tasks if it.task_def_id.name == "pay")
    return ids | {"form": form, "other_form": other_form, "task": f"done/{task.id.task_guid}"}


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
READERS = "auditor reader"
WORKERS = "any-worker pay-worker team-worker"
FORMS = "auditor reader support assistant"
ADMIN_ONLY = ""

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
    "holds id=done": ONE_RUN,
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
    "event-form name=note": f"{READERS} deployer on-call",
    "repairs": ONE_RUN,
    "repair id={repair}": ONE_RUN,
    "repair-plan workflow=purchase status=ERROR": ONE_RUN,
    "saved-views": ALL_ROLES,
    "tasks": f"{READERS} on-call",
    "numbers": COUNTS,
    "events": f"{READERS} on-call",
    "definitions": ALL_ROLES,
    "definition kind=workflow name=purchase version=0.0": DEFINITIONS,
    "definition kind=task name=pay": f"{READERS} {WORKERS} deployer on-call",
    "inbox": f"{FORMS} clerk",
    "piece-of-work run=open task={form}": f"{FORMS} clerk",
    "colleague run=open task={form} name=bob": f"{FORMS} clerk",
    "signature-export": FORMS,
    "person": ALL_ROLES,
    "people": "",
    "cases": ALL_ROLES,
    "access": "reader",
    "notifications": "reader",
    "servers": "",
    "release": ALL_ROLES,
    "suggestions text=pur": ALL_ROLES,
    "find text=done": ALL_ROLES,
}
# A command line, and the roles that may use it. Each role executes them in this order, and braces stand for the values
# in `test_commands`.
COMMANDS = {
    "whoami": ALL_ROLES,
    "version": ALL_ROLES,
    "people get": ALL_ROLES,
    "people put --messages daily": ALL_ROLES,
    "people put somebody --messages none": "",
    "people list": "",
    "people delete somebody": "",
    "cases list": ALL_ROLES,
    "deploy {module}": "deployer",
    "rollback {module}": "deployer",
    "workers": ONE_RUN,
    "runs start purchase --var euros=3": "assistant requester deployer",
    "runs start purchase-refund": "assistant starter deployer",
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
    "runs wait done": ONE_RUN,
    "runs watch done": ONE_RUN,
    "runs archived-thread done/7": ONE_RUN,
    "runs stop {waiting}": "assistant",
    "runs resume {waiting}": "assistant",
    "runs retry-now {waiting}": "assistant",
    "runs rescue {rescued}": "assistant on-call",
    "runs rerun {failed} --from pay": "assistant",
    "runs migrate purchase-refund --from 0.0": ADMIN_ONLY,
    "variables set {corrected} euros 2": "assistant",
    "runs cancel {corrected}": "assistant on-call",
    "runs delete {corrected}": ADMIN_ONLY,
    "steps list done": ONE_RUN,
    "steps get done/0/1": ONE_RUN,
    "steps search failed": ALL_RUNS,
    "variables list done": ONE_RUN,
    "variables get done euros": ONE_RUN,
    "variables search purchase euros 900": LISTS,
    "tasks start pay --var euros=1": "deployer",
    "tasks pause idle": ADMIN_ONLY,
    "tasks resume idle": ADMIN_ONLY,
    "tasks retry-now pay": "assistant deployer",
    "tasks purge idle --yes": "assistant",
    "tasks list done": f"{READERS} any-worker on-call",
    "tasks get {task}": ONE_RUN,
    "tasks search pay": f"{READERS} {WORKERS} deployer",
    "tasks checkpoint {task}/0": f"{READERS} {WORKERS} deployer on-call",
    "tasks workers pay": f"{READERS} deployer on-call",
    "user-tasks search --group finance": f"{FORMS} clerk",
    "user-tasks list done": f"{FORMS} on-call",
    "user-tasks list": f"{FORMS} clerk",
    "user-tasks get {form}": f"{FORMS} clerk on-call",
    "user-tasks assign {form} --group finance --override": ADMIN_ONLY,
    "user-tasks claim {form} --user {role}": "clerk",
    "user-tasks save {form} --user {role} --result approved=true": "clerk",
    "user-tasks comment {form} --user {role} --text checked": "clerk",
    "user-tasks complete {form} --user {role} --result approved=true": "clerk",
    "user-tasks cancel {other_form}": ADMIN_ONLY,
    "signatures export done": FORMS,
    "runs export done --to .": ONE_RUN,
    "runs download done": ONE_RUN,
    "holds list": ALL_RUNS,
    "holds list done": ALL_RUNS,
    "holds place unknown --reason lawsuit": ADMIN_ONLY,
    "holds lift done --reason settled": ADMIN_ONLY,
    "events send {waiting} note --guid first": ADMIN_ONLY,
    "events list done": f"{READERS} on-call",
    "events get open/note/first": f"{READERS} on-call",
    "events search note": READERS,
    "correlated-events send invoice-{role} note": ADMIN_ONLY,
    "correlated-events get invoice/note": READERS,
    "correlated-events search note": READERS,
    "correlated-events delete invoice-{role}/note": ADMIN_ONLY,
    "workflow-events list done": f"{READERS} on-call",
    "workflow-events get done/requested/0": f"{READERS} on-call",
    "workflow-events search requested": READERS,
    "schedules create purchase '0 3 1 1 *' --var euros=1 --id of-{role}": "assistant deployer",
    "schedules list": COUNTS,
    "schedules get {schedule}": ALL_RUNS,
    "schedules update {schedule} --when '0 4 1 1 *'": "assistant",
    "schedules pause {schedule}": "assistant",
    "schedules resume {schedule}": "assistant",
    "schedules run {schedule}": "assistant",
    "schedules delete {schedule}": "assistant",
    "repairs rescue purchase --var euros=404": "assistant on-call",
    "repairs resume purchase --var euros=404": "assistant",
    "repairs stop purchase --var euros=404": "assistant",
    "repairs cancel purchase --status failed --var euros=404": "assistant on-call",
    "repairs delete purchase --status failed --var euros=404": ADMIN_ONLY,
    "repairs rerun purchase --status failed --from pay --var euros=404": "assistant",
    "repairs try {repair}": "assistant on-call",
    "repairs continue {repair}": "assistant on-call",
    "repairs pause {repair}": "assistant on-call",
    "repairs end {repair}": "assistant on-call",
    "repairs show {repair}": ONE_RUN,
    "repairs list": ONE_RUN,
    "bulk-jobs delete purchase --status completed --latest 30d --id of-{role} --wait": ADMIN_ONLY,
    "bulk-jobs list": ALL_RUNS,
    "bulk-jobs show kept": ALL_RUNS,
    "bulk-jobs get kept": ALL_RUNS,
    "bulk-jobs search": ALL_RUNS,
    "bulk-jobs forget of-{role}": ADMIN_ONLY,
    "erase --where euros=404": ADMIN_ONLY,
    "changes --from oldest": "reader",
    "applications list": COUNTS,
    "applications get buying": COUNTS,
    "applications grant buying --worker team-worker": ADMIN_ONLY,
    "applications close unknown": ADMIN_ONLY,
    "applications open unknown": ADMIN_ONLY,
    "applications transfer task idle --to-none": ADMIN_ONLY,
    "workflows list": DEFINITIONS,
    "workflows get purchase": DEFINITIONS,
    "workflows versions purchase": COUNTS,
    "workflows sign purchase-refund --yes": "deployer",
    "workflows delete purchase/0.9": "deployer",
    "task-defs list": ONE_RUN,
    "task-defs get pay": f"{READERS} {WORKERS} deployer on-call",
    "task-defs delete unknown": ADMIN_ONLY,
    "forms list": FORMS,
    "forms get sign-off": f"{FORMS} deployer on-call",
    "forms delete sign-off/9": ADMIN_ONLY,
    "structs list": f"{READERS} assistant requester",
    "structs get unknown": f"{READERS} assistant requester",
    "structs get unknown/0": f"{READERS} assistant requester deployer on-call",
    "structs delete unknown/0": ADMIN_ONLY,
    "event-defs list": f"{READERS} on-call",
    "event-defs get note": f"{READERS} deployer on-call",
    "event-defs delete unknown": ADMIN_ONLY,
    "workflow-event-defs list": READERS,
    "workflow-event-defs get requested": f"{READERS} deployer on-call",
    "workflow-event-defs delete unknown": ADMIN_ONLY,
    "migration-plans list": ALL_RUNS,
    "migration-plans get purchase-refund-0.0-to-0.1": ONE_RUN,
    "limits put bank --task idle --running 5": ADMIN_ONLY,
    "limits list": f"{READERS} any-worker",
    "limits get": f"{READERS} any-worker deployer on-call",
    "limits delete bank": ADMIN_ONLY,
    "tenants put default --changes": ADMIN_ONLY,
    "tenants list": "reader",
    "tenants get default": "reader",
    "principals put guest --acl auditor": ADMIN_ONLY,
    "principals list": "reader",
    "principals get auditor": "reader",
    "principals delete guest": ADMIN_ONLY,
    "quotas put default 100000 --principal viewer": ADMIN_ONLY,
    "quotas list": "reader",
    "quotas get default/auditor": "reader",
    "quotas delete default/viewer": ADMIN_ONLY,
    "cluster status": ADMIN_ONLY,
    "encryption": ADMIN_ONLY,
    "cluster drain 9": ADMIN_ONLY,
    "cluster remove 9": ADMIN_ONLY,
    "cluster transfer 0 --to 9": ADMIN_ONLY,
    "cluster split 9": ADMIN_ONLY,
    "cluster set copies 1": ADMIN_ONLY,
    "backups create {folder}/backup": ADMIN_ONLY,
    "backups list": ADMIN_ONLY,
    "webhooks put warehouse {url}": ADMIN_ONLY,
    "webhooks list": "reader",
    "webhooks delete warehouse": ADMIN_ONLY,
    "notifications put alerts {url}": ADMIN_ONLY,
    "notifications test alerts": ADMIN_ONLY,
    "notifications list": "reader",
    "notifications delete alerts": ADMIN_ONLY,
}
# Some commands name something that does not exist or has ended, so that the shared server stays as it is. A caller with
# the right gets this error.
ERRORS = {
    "encryption": "not encrypted",
    "runs export done --to .": "Cannot write",
    "runs download done": "have no file",
    "holds place unknown --reason lawsuit": "or anything that it has left",
    "holds lift done --reason settled": "has no legal hold",
    "events send {waiting} note --guid first": "has ended",
    "runs archived-thread done/7": "NOT_FOUND",
    "tasks checkpoint {task}/0": "NOT_FOUND",
    "repairs try {repair}": "has already ended",
    "repairs continue {repair}": "has already ended",
    "repairs pause {repair}": "has already ended",
    "repairs end {repair}": "has already ended",
    "applications close unknown": "There is no application",
    "applications open unknown": "There is no application",
    "workflows delete purchase/0.9": "There is no workflow",
    "task-defs delete unknown": "There is no task",
    "forms delete sign-off/9": "There is no form",
    "structs get unknown": "There is no struct",
    "structs get unknown/0": "There is no struct",
    "structs delete unknown/0": "There is no struct",
    "event-defs delete unknown": "There is no event type",
    "workflow-event-defs delete unknown": "There is no event type",
    "cluster drain 9": "There is no server 9",
    "cluster remove 9": "There is no server 9",
    "cluster transfer 0 --to 9": "not part of a cluster",
    "cluster split 9": "There is no shard",
    "cluster set copies 1": "3 or 5 copies",
}
# The commands without a row, each with the reason.
EXEMPT = {
    "dev": "starts its own server",
    "server": "starts a server",
    "work": "runs until it is stopped; `test_only_workers_get_tasks` has its right",
    "dashboard": "runs until it is stopped; `test_pages` has its rights",
    "mcp": "runs until it is stopped, and each tool needs its own rights",
    "login": "calls only the OpenID provider",
    "logout": "calls only the OpenID provider",
    "contexts add": "writes local settings",
    "contexts use": "writes local settings",
    "contexts list": "reads local settings",
    "contexts remove": "deletes local settings",
    "cluster recover": "works on the files of a stopped server",
    "cluster recover-shards": "works on the files of a stopped server",
    "backups restore": "creates the files of a server",
    "doctor": "reads the files of a stopped server",
    "completion": "prints a script",
}
ALLOWED, REFUSED = "allowed", "refused"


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


def outcome_of(command: str, result: Result) -> str:
    """Returns `ALLOWED`, `REFUSED`, or a description of any other answer."""
    if result.exit_code == 1 and "PERMISSION_DENIED" in result.err:
        return REFUSED
    is_expected_error = command in ERRORS and ERRORS[command] in result.err + result.out
    if result.exit_code == 0 or (result.exit_code == 1 and is_expected_error):
        return ALLOWED
    return repr(result)


def test_every_view_has_a_row() -> None:
    assert {request.split()[0] for request in PAGES} == set(VIEWS)


@pytest.mark.parametrize("role", ROLES)
def test_pages(staff: Staff, generated_ids: dict[str, str], role: str) -> None:
    with dashboard_of(staff, role) as client:
        opened = {request for request in PAGES if opens(client, request.format_map(generated_ids))}
    assert opened == {request for request, roles in PAGES.items() if role in roles.split()}


def test_every_command_has_a_row_or_an_exemption() -> None:
    names = {name for name, _ in grammar.commands()}
    covered = {name for name in names if any(f"{command} ".startswith(f"{name} ") for command in COMMANDS)}
    assert names - covered == set(EXEMPT)


@pytest.mark.parametrize(
    "role", ["team", *(pytest.param(it, marks=pytest.mark.slow) for it in (*ROLES, ADMIN) if it != "team")]
)
def test_commands(
    staff: Staff,
    generated_ids: dict[str, str],
    receiver_url: str,
    lh: Callable[[str], Result],
    tmp_path: Path,
    role: str,
) -> None:
    """The admin may use every command."""
    surroundings = {"role": role, "url": receiver_url, "folder": str(tmp_path), "module": __name__}
    values = generated_ids | subjects_for(staff, role) | surroundings
    staff.sign_in(role)
    outcomes = {}
    for command in COMMANDS:
        with pytest.MonkeyPatch.context() as patch:
            if command.startswith("workflows sign"):
                patch.setenv("LHC_CODE_KEY", "ab" * 32)
            outcomes[command] = outcome_of(command, lh(command.format_map(values)))
    assert outcomes == {
        command: ALLOWED if role in (ADMIN, *roles.split()) else REFUSED for command, roles in COMMANDS.items()
    }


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
    views |= {page: page for page in ("tasks", "events", "servers", "access", "inbox", "people")}
    with dashboard_of(staff, role) as client:
        closed = VIEWS["me"](client, Query({}))["closedPages"]
    # A deployer is a program. It may count runs for its checks, and is offered no page for that.
    unlisted = {"metrics"} if role == "deployer" else set()
    # Only those who may start runs have cases.
    unlisted |= set() if role in ("assistant", "requester", "starter", "deployer") else {"cases"}
    assert set(closed) == {page for page, view in views.items() if role not in PAGES[view].split()} | unlisted


@pytest.mark.parametrize("role", ROLES)
def test_the_pages_offer_the_changes_that_work(staff: Staff, role: str) -> None:
    """08/E-6214"""
    commands = {
        "start": ("runs start",),
        "operate": ("runs stop",),
        "repair": ("runs rescue",),
        "hold": ("holds place",),
        "send": ("events send",),
        "answer": ("user-tasks complete",),
        "queue": ("tasks pause", "tasks retry-now", "tasks purge"),
        "administer": ("notifications put",),
    }
    working = {
        action
        for action, beginnings in commands.items()
        if any(role in roles.split() for command, roles in COMMANDS.items() if command.startswith(beginnings))
    }
    with dashboard_of(staff, role) as client:
        offered = commands.keys() - VIEWS["me"](client, Query({}))["closedActions"]
    # Workers and deployers are programs, whose rights for tasks and definitions the pages do not tell apart.
    assert offered >= working if role in (*WORKERS.split(), "deployer") else offered == working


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
    assert {"done", "failed", "open"} <= {row.id for row in client.list_runs("purchase", limit=1000).rows}
    with pytest.raises(NotAllowed):
        client.list_runs("payment")
    below = SearchWfRunRequest(wf_spec_name="purchase", parent_wf_run_id={"id": "done"}, show_full_tree=True)
    assert not staff.call("team", "ListWfRuns", below).rows
    assert staff.lh(ADMIN, "principals", "put", "prefixed", "--acl", "workflow:read:app*") == 0
    whole = SearchWfRunRequest(wf_spec_name="application/buying")
    assert refusal_code(staff, "prefixed", "ListWfRuns", whole) is grpc.StatusCode.PERMISSION_DENIED
