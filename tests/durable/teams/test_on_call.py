"""An on-call engineer reads, cancels and rescues the runs of their application only (08/E-5420, E-5421, E-5422).

Ann is on call for orders. Everything that only the runs of shipping contain has the word in `SECRET`.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

import grpc
import pytest
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.task_queue_pb2 import ListFailingTasksRequest
from littlehorse._connection.reads import Call
from littlehorse._operations.rescue.requests import with_options
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse._web.dashboard.writes import write
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    RescueThreadRunRequest,
    RunWfRequest,
    SearchWfRunRequest,
    WfRunId,
)
from littlehorse.model.service_pb2 import DESCRIPTOR
from tests.durable.teams.company import Company
from tests.server.security.callers import ADMIN, ADMIN_SERVICE, Callers
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually
from tests.web.api.conftest import client_of

SECRET = "classified"
THEIRS = f"{SECRET}-run"
FAILS_ONCE = """
import pathlib

@task
async def NAME(order: str, note: str = "") -> None:
    if not (tried := pathlib.Path(order)).exists():
        tried.touch()
        raise ConnectionError(f"no answer for {order}")
"""
SHIPPING = f"""{FAILS_ONCE.replace("NAME", "label")}
application("shipping")

@task
async def address() -> str:
    return "{SECRET}"

@workflow(searchable="order")
async def ship(order: str) -> None:
    await label(order, await address())
"""
ORDERS = f"""{FAILS_ONCE.replace("NAME", "reserve")}
application("orders")

@external_workflow
async def ship(order: str) -> None: ...

@workflow(searchable="order")
async def checkout(order: str) -> None:
    if order.startswith("shipped"):
        await ship(order)
    else:
        await reserve(order)
"""


@dataclass
class Scene:
    company: Company
    callers: Callers
    target: ServerTarget

    def of(self, person: str) -> Call:
        return partial(self.callers.call, person)

    def lh(self, words: str, exit_code: int = 0, person: str = "ann") -> str:
        return self.company.lh(words, exit_code, LHC_OAUTH_CLIENT_ID=person)

    def failed_run(self, id: str, workflow: str = "checkout") -> WfRunId:
        self.of(ADMIN)("RunWf", RunWfRequest(wf_spec_name=workflow, id=id, variables={"order": {"str": id}}))
        self.await_status(id, ERROR)
        self.of(ADMIN)("SearchWfRun", SearchWfRunRequest(wf_spec_name=workflow))  # brings lists and counts up to date
        return WfRunId(id=id)

    def await_status(self, id: str, status: int) -> None:
        eventually(lambda: self.of(ADMIN)("GetWfRun", WfRunId(id=id)).status == status, f"{id} has its status")

    def child_of(self, parent: str) -> WfRunId:
        request = SearchWfRunRequest(wf_spec_name="ship", parent_wf_run_id={"id": parent})
        (child,) = self.of(ADMIN)("SearchWfRun", request).results
        return child

    def dashboard(self, person: str = "ann") -> contextlib.closing[ServerClient]:
        return contextlib.closing(ServerClient(self.target, lambda: person))


@pytest.fixture(scope="module")
def scene(forker: "subprocess.Popen[str]", tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("on-call")
    with contextlib.ExitStack() as stack:
        provider = stack.enter_context(Provider())
        authority = Authority(folder / "ca")
        certificate, key = authority.issue("server", "server")
        server = ServerProcess(
            folder / "data", "--shards=2", f"--tls-cert={certificate}", f"--tls-key={key}", *provider.flags
        )
        stack.callback(server.kill)
        callers = stack.enter_context(
            Callers(server.start(), grpc.ssl_channel_credentials(authority.certificate.read_bytes()))
        )
        callers.lock()
        company = stack.enter_context(contextlib.closing(Company(forker, folder, callers.address)))
        company.environment |= {
            "LHC_API_PROTOCOL": "TLS",
            "LHC_CA_CERT": str(authority.certificate),
            "LHC_OAUTH_CLIENT_ID": ADMIN,
            "LHC_OAUTH_CLIENT_SECRET": "secret",
            "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token",
        }
        company.release(shipping=SHIPPING).roll_out()
        company.release(orders=ORDERS).roll_out()
        company.reuses_processes = True
        assert "rescue the runs of the application orders" in company.lh("applications grant orders --on-call ann")
        company.lh("applications grant shipping --on-call bob")
        company.lh(f"schedules create ship '0 3 1 1 *' --id {THEIRS} --var order={SECRET}")
        scene = Scene(company, callers, ServerTarget(callers.address, authority.certificate))
        scene.failed_run(THEIRS, "ship")
        scene.failed_run("shipped")
        yield scene


@pytest.fixture(autouse=True)
def unchanged_runs_of_shipping(scene: Scene) -> Iterator[None]:
    ids = WfRunId(id=THEIRS), scene.child_of("shipped")
    before = [scene.of(ADMIN)("GetWfRun", id) for id in ids]
    yield
    assert [scene.of(ADMIN)("GetWfRun", id) for id in ids] == before


def about(request: Message, run: WfRunId, workflow: str, depth: int = 0) -> Message:
    """Fills each field of a request that can name a run, a workflow or a task."""
    if isinstance(request, WfRunId):
        request.CopyFrom(run)
        return request
    texts = {"wf_spec": workflow, "wf_spec_name": workflow, "name": workflow, "id": run.id, "var_name": "order"}
    texts |= {"task": "label", "task_def_name": "label", "task_guid": "0-1", "user_task_guid": "0-1"}
    for field in request.DESCRIPTOR.fields:
        value = getattr(request, field.name)
        if isinstance(value, str) and field.name in texts:
            setattr(request, field.name, texts[field.name])
        elif isinstance(value, Message) and value.DESCRIPTOR.name.endswith("Id") and depth < 3:
            if field.name != "parent_wf_run_id":
                about(value, run, workflow, depth + 1)
        elif field.name in ("by_cause", "exact"):
            setattr(request, field.name, True)
    return request


def test_no_rpc_reaches_a_run_of_another_application(scene: Scene) -> None:
    """The list at the end has all RPCs that are not refused outright. A new RPC must not appear in it by itself."""
    answered = set()
    for method in (*DESCRIPTOR.services_by_name["LittleHorse"].methods, *ADMIN_SERVICE.methods):
        subjects = [(WfRunId(id=THEIRS), name) for name in ("ship", "application/shipping", "")]
        for run, workflow in () if method.client_streaming else (*subjects, (scene.child_of("shipped"), "ship")):
            try:
                response = scene.of("ann")(method.name, about(GetMessageClass(method.input_type)(), run, workflow))
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.PERMISSION_DENIED and workflow == "ship":
                    answered.add(method.name)
            else:
                answered.add(method.name)
                assert SECRET.encode() not in response.SerializeToString(), method.name
    with_own_secret = {"PutBlob", "GetBlobChunk"}  # they need the key of a blob, which only a readable value has
    assert answered == with_own_secret | set("""
        ChangeRepair CountTaskRun CountWfRuns GetCallerProfile GetExternalEventDef GetLatestUserTaskDef GetLatestWfSpec
        GetRepair GetServerVersion GetStructDef GetTaskDef GetTaskDefSchema GetTaskWorkerGroup GetUserTaskDef GetWfSpec
        GetWorkflowEventDef GetWorkflowMigrationPlan ListFailedHandlers ListFailingTasks ListLimits ListOldestWfRuns
        ListOwners ListRepairs ListSchedules ListWfRuns ListWorkflowCalls SearchExternalEventDef SearchTaskDef
        SearchWfRun SearchWfSpec SumTaskMetrics Whoami GetPerson ListCases PutPerson RecordSignIn
    """.split())  # fmt: skip  # noqa: SIM905


def test_searches_omit_the_children_of_another_application(scene: Scene) -> None:
    for is_tree in (False, True):
        request = SearchWfRunRequest(parent_wf_run_id={"id": "shipped"}, show_full_tree=is_tree)
        assert [len(scene.of(person)("SearchWfRun", request).results) for person in ("ann", "bob")] == [0, 1]
        assert [len(scene.of(person)("ListWfRuns", request).rows) for person in ("ann", "bob")] == [0, 1]
    counted = scene.of("ann")("CountWfRuns", admin.CountWfRunsRequest(by_cause=True))
    assert {row.wf_spec for row in (*counted.counts, *counted.failures)} == {"checkout"}


def test_the_command_line(scene: Scene) -> None:
    for id in ("rescued", "cancelled"):
        scene.failed_run(id)
    for words in ("list", "list --application orders", "get shipped", "describe shipped", "logs shipped", "count"):
        assert SECRET not in scene.lh(f"runs {words}")
    assert "no answer for rescued" in scene.lh("runs describe rescued")
    assert "rescued" in scene.lh("runs list checkout --var order=rescued")
    scene.lh("runs rescue rescued")
    scene.await_status("rescued", COMPLETED)
    scene.lh("runs cancel cancelled")
    scene.await_status("cancelled", EXCEPTION)
    for words in (f"describe {THEIRS}", f"cancel {THEIRS}", f"rescue {THEIRS}", "list ship", "rescue shipped"):
        assert "you are" in scene.lh(f"runs {words}", 1)
    assert "permission" in scene.lh("runs start checkout --var order=new", 1).lower()


def test_the_dashboard_and_the_http_api(scene: Scene) -> None:
    scene.failed_run("clicked")
    needed = {"now", "runs", "run", "calls", "diagram", "repairs", "workflows", "workflow", "tasks", "find"}
    with scene.dashboard() as client:
        for id, workflow in (("shipped", "checkout"), (THEIRS, "ship"), (run_name(scene.child_of("shipped")), "ship")):
            for name, view in VIEWS.items():
                fields = {"id": id, "run": id, "one": id, "workflow": workflow, "q": "classif", "text": "classif"}
                fields |= {} if name == "tasks" else {"name": workflow}
                try:
                    assert SECRET not in json.dumps(view(client, Query({key: [it] for key, it in fields.items()}))), (
                        name
                    )
                except (grpc.RpcError, RequestError):
                    if workflow == "checkout" and name in needed:
                        raise
        write(client, "RescueThreadRun", b'{"wfRunId": {"id": "clicked"}}', "ann")
    scene.await_status("clicked", COMPLETED)
    with contextlib.closing(serve_with(WebSettings(scene.target, "127.0.0.1:0"))) as web, client_of(web.url) as api:
        api.headers["Authorization"] = "Bearer ann"
        assert [api.get(f"/runs/{id}").status_code for id in ("shipped", THEIRS)] == [200, 403]
        assert api.post(f"/runs/{THEIRS}/cancel", json={}).status_code == 403
        listed = api.get("/runs").text
        assert "shipped" in listed
        assert SECRET not in listed


def test_the_dashboard_lists_runs_that_another_application_has_started(scene: Scene) -> None:
    with scene.dashboard("bob") as client:
        page = VIEWS["runs"](client, Query({"folded": ["1"]}))
    assert run_name(scene.child_of("shipped")) in [row["id"] for row in page["rows"]]
    assert page["parents"] == []


def test_the_chart_of_the_start_page_counts_only_own_runs(scene: Scene) -> None:
    def failures(person: str, **fields: list[str]) -> int:
        with scene.dashboard(person) as client:
            return sum(VIEWS["history"](client, Query(fields))["failed"])

    eventually(lambda: 0 < failures("bob") == failures(ADMIN, workflow=["ship"]) < failures(ADMIN), "they are counted")


def test_a_failed_child_is_rescued_by_its_own_team(scene: Scene) -> None:
    parent = scene.failed_run("shipped-late")
    for force, migrate in ((False, False), (True, False), (False, True)):
        request = RescueThreadRunRequest(wf_run_id=parent)
        with pytest.raises(grpc.RpcError, match="of ship, for which you are not on call"):
            scene.of("ann")(
                "RescueThreadRun",
                with_options(request, force=force, migrate=migrate, own_workflows=["checkout", "ship"]),
            )
    scene.lh(f"runs rescue {run_name(scene.child_of(parent.id))}", person="bob")
    scene.await_status(parent.id, COMPLETED)


def test_a_skip_does_not_hide_that_the_child_of_another_team_has_further_steps(scene: Scene) -> None:
    """08/E-6201."""
    id = scene.failed_run("shipped-unread").id
    rest = f"any later steps of the unreadable run {run_name(scene.child_of(id))}"
    shown = scene.lh(f"runs rescue {id} --skip-own --dry-run -o json")
    assert json.loads(shown)["skipped_steps"][-1] == rest
    with scene.dashboard() as client:
        assert VIEWS["run"](client, Query({"id": [id]}))["rescue"]["ownSkip"].endswith(f"{rest}.")


def test_a_cancelled_order_is_not_shipped(scene: Scene) -> None:
    """08/E-5423: the child ends with the call of its parent, although Ann can neither read nor cancel it directly."""
    child = scene.child_of(scene.failed_run("shipped-unwanted").id)
    assert "you are" in scene.lh(f"runs cancel {run_name(child)}", 1)
    assert SECRET not in scene.lh("runs cancel shipped-unwanted")
    eventually(lambda: scene.of("bob")("GetWfRun", child).status == EXCEPTION, "the child is cancelled")


def test_the_runs_of_a_pruned_workflow_stay_with_their_team(scene: Scene) -> None:
    """02/E-4207."""
    source = 'application("returns")\n@workflow\nasync def refund() -> None: ...'
    scene.company.lh("applications grant returns --on-call cem --deployer returns-ci")
    scene.company.release(returns=source).deploy()
    scene.of(ADMIN)("RunWf", RunWfRequest(wf_spec_name="refund", id="refunded"))
    scene.await_status("refunded", COMPLETED)
    successor = scene.company.release(returns=source.replace("refund", "credit"))
    assert "refund was deleted" in successor.deploy("--prune", LHC_OAUTH_CLIENT_ID="returns-ci")
    for words in ("describe refunded", "list", "list refund", "list --application returns"):
        assert "refunded" in scene.lh(f"runs {words}", person="cem")
    assert "you are" in scene.lh("runs describe refunded", 1)


def test_a_rescue_can_use_a_fix(scene: Scene) -> None:
    scene.failed_run("fixed")
    scene.company.release(orders=ORDERS + "    await asyncio.sleep(0.01)\n").deploy()
    scene.lh("runs rescue fixed --migrate")
    scene.await_status("fixed", COMPLETED)
    assert scene.of("ann")("GetWfRun", WfRunId(id="fixed")).wf_spec_id.revision == 1


def test_repairs(scene: Scene) -> None:
    ann, bob = scene.of("ann"), scene.of("bob")
    scene.failed_run("repaired")
    for fields in (
        {"wf_spec": "ship"},
        {"wf_spec": "checkout", "runs": ["repaired", f" {THEIRS}"]},
        {"wf_spec": "checkout", "does": "delete", "search": {"status": ERROR}},
        {"wf_spec": "checkout", "task": {"name": "label"}},
    ):
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            ann("CreateRepair", admin.CreateRepairRequest(**fields))
    id = ann("CreateRepair", admin.CreateRepairRequest(runs=["repaired", "shipped"])).id
    eventually(lambda: len(ann("GetRepair", admin.GetRepairRequest(id=id)).results) == 2, "both runs have a result")
    results = ann("GetRepair", admin.GetRepairRequest(id=id)).results
    assert {result.run: result.result for result in results} == {"repaired": "good", "shipped": "refused"}
    assert not bob("ListRepairs", admin.ListRepairsRequest()).repairs
    for rpc, request in (
        ("GetRepair", admin.GetRepairRequest(id=id)),
        ("ChangeRepair", admin.ChangeRepairRequest(id=id)),
    ):
        with pytest.raises(grpc.RpcError, match="NOT_FOUND"):
            bob(rpc, request)


@pytest.mark.slow
def test_an_outage_shows_no_run_of_another_application(scene: Scene) -> None:
    """The owner of the task learns that it fails, but only its caller sees the error."""
    stock = "@task(retries=9, backoff=Backoff(3600))\nasync def stock(note: str) -> None:\n    raise OSError(note)\n"
    scene.company.release(stock=f'application("orders")\n{stock}').roll_out()
    declared = "@external_task\nasync def stock(note: str) -> None: ...\n"
    refill = f'@workflow\nasync def refill() -> None:\n    await stock("{SECRET}")'
    scene.company.release(refill=f'application("shipping")\n{declared}{refill}').roll_out()
    for number in range(5):
        scene.of(ADMIN)("RunWf", RunWfRequest(wf_spec_name="refill", id=f"{SECRET}-{number}"))
    request = ListFailingTasksRequest()
    (seen,) = eventually(lambda: scene.of("bob")("ListFailingTasks", request).tasks, "it keeps failing", 90, pause=1)
    assert SECRET in seen.error
    (hidden,) = scene.of("ann")("ListFailingTasks", request).tasks
    assert (hidden.task, hidden.calls) == ("stock", 5)
    assert SECRET not in str(hidden)


def test_the_refusal_to_end_backoffs_names_the_deployer(scene: Scene) -> None:
    """Notifications recommend this command. Its refusal must not recommend a right over the runs of all teams."""
    refusal = scene.lh("tasks retry-now reserve", 1)
    assert "a deployer of orders" in refusal
    assert "workflow:run" not in refusal


def test_a_deployer_signs_while_another_team_has_runs(scene: Scene) -> None:
    """03/E-5462."""
    scene.company.lh("applications grant shipping --deployer shipping-ci")
    lh = partial(scene.company.lh, LHC_OAUTH_CLIENT_ID="shipping-ci", LHC_CODE_KEY="new" * 12)
    output = lh("workflows sign --yes")
    assert "version 0.0 of ship" in output
    assert "Skipping the application orders" in output
    assert "Missing permissions" in lh("workflows sign --yes --application orders", 1)
    assert "Missing permissions" in lh("workflows sign --yes", 1, LHC_OAUTH_CLIENT_ID="ann")
