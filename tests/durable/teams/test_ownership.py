"""Every definition has one owner, and a deployment changes only what it owns."""

import contextlib
import json
import socket

import grpc
import pytest

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.definition_owners_pb2 import ClaimDefinitionsRequest
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest
from littlehorse._connection.reads import Call
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import runs as runs_page
from littlehorse._web.dashboard.views import workflows as workflows_page
from littlehorse.client import Client
from littlehorse.model import SearchTaskDefRequest, SearchWfSpecRequest, TaskDefId
from littlehorse.workflow import Workflow
from tests.durable.teams.company import IMPORTS, Company
from tests.support.driver import DEADLINE_SECONDS

NAME = 'application("shipping")'
SHIPPING = f"""
{NAME}

@task(limits=Limit("printer", running=2))
async def label(order: str, carrier: str) -> str:
    return carrier

@workflow(schedules=Schedule("daily_test", "0 2 1 1 *", inputs=dict(order="test")))
async def ship(order: str) -> str:
    return await label(order, "old carrier".title())
"""
ORDERS = """
from shipping import label, ship

application("orders")

@workflow
async def checkout(order: str) -> str:
    return await ship(order) + await label(order, "!")
"""


def result_of(client: Client, workflow: str) -> object:
    return client.start(workflow, inputs={"order": "o-1"}).result(timeout=DEADLINE_SECONDS)


@pytest.mark.parametrize("source", [ORDERS, ORDERS.replace('application("orders")', "")], ids=["named", "unnamed"])
def test_an_imported_application_is_neither_deployed_nor_served(
    company: Company, client: Client, call: Call, source: str
) -> None:
    """09/E-4230, E-4231."""
    orders = company.release(orders=source, shipping=SHIPPING)
    assert "label of the application shipping is not deployed" in orders.refusal("--force")
    assert not call("SearchTaskDef", SearchTaskDefRequest()).results
    company.release(shipping=SHIPPING.replace("old", "new")).roll_out()
    assert "Working on the workflow checkout for" in orders.roll_out().text
    assert result_of(client, "checkout") == "New Carrier!"
    assert not call("ListChildWorkflows", admin.ListChildWorkflowsRequest(workflows=["checkout"])).children


def test_a_source_without_a_name_stands_for_the_one_application_that_it_imports(company: Company, call: Call) -> None:
    """09/E-4230, E-4231: here a package, which names itself after its imports."""
    release = company.release(main="from depot import ship")
    (release.folder / "depot").mkdir()
    (release.folder / "depot/__init__.py").write_text(f"from depot.flows import *\n{NAME}")
    (release.folder / "depot/flows.py").write_text("from littlehorse.durable import *" + SHIPPING.replace(NAME, ""))
    release.deploy()
    assert Owners(call).of("task", "label") == "shipping"
    both = company.release(main="from orders import *", orders=ORDERS, shipping=SHIPPING)
    assert "imports orders and shipping" in both.refusal()


@pytest.mark.parametrize("name", ['application("orders")', ""])
def test_no_other_program_takes_a_name(company: Company, call: Call, name: str) -> None:
    """02/E-4200: not even with --force, and nothing else of it is registered."""
    company.release(shipping=SHIPPING).deploy()
    before = call("SearchTaskDef", SearchTaskDefRequest())
    other = SHIPPING.replace(NAME, name) + "\n@task\nasync def added() -> None: ..."
    refusal = company.release(orders=other).refusal("--force")
    assert refusal.count("belongs to the application shipping") == 4
    assert call("SearchTaskDef", SearchTaskDefRequest()) == before


def test_an_application_deploys_no_function_without_an_owner(company: Company, client: Client) -> None:
    """02/E-4263: the advice of the refusal works."""
    library = SHIPPING.replace(NAME, "")
    refusal = company.release(orders=ORDERS, shipping=library).refusal("--force")
    assert "The task label has no application" in refusal
    assert 'If shipping is yours, write application("orders")' in refusal
    company.release(orders=ORDERS, shipping='application("orders")' + library).roll_out()
    assert result_of(client, "checkout") == "Old Carrier!"


@pytest.mark.parametrize("named", ["config", "depot"])
def test_a_django_project_has_a_name(company: Company, client: Client, call: Call, named: str) -> None:
    """09/E-4230, E-4231: in the package of its settings, or in an app."""
    company.release(shipping=SHIPPING).roll_out()
    project = company.release(workflows=ORDERS.replace('application("orders")', ""), shipping=SHIPPING)
    for package in ("config", "depot"):
        (project.folder / package).mkdir()
        (project.folder / package / "__init__.py").write_text(IMPORTS + 'application("orders")' * (package == named))
    (project.folder / "workflows.py").rename(project.folder / "depot/workflows.py")
    database = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}
    settings = f'INSTALLED_APPS = ["depot", "littlehorse.django"]\nDATABASES = {database}'
    (project.folder / "config/settings.py").write_text(settings)
    project.source = "littlehorse.django.project"
    project.roll_out(DJANGO_SETTINGS_MODULE="config.settings")
    assert Owners(call).names("workflow", "orders") == ["checkout"]
    assert result_of(client, "checkout") == "Old Carrier!"


def test_a_refusal_names_the_flag_that_prunes(company: Company) -> None:
    """02/E-4207."""
    company.release(shipping=SHIPPING).deploy()
    smaller = company.release(shipping=f"{NAME}\n@task\nasync def label(order: int) -> None: ...")
    assert "--prune" in smaller.refusal()
    smaller.deploy("--prune")


def test_a_worker_does_not_serve_another_applications_task_of_the_same_name(company: Company) -> None:
    """09/E-4231."""
    company.release(shipping=SHIPPING).deploy()
    stub = company.release(orders=SHIPPING.replace("shipping", "orders"))
    assert "The task label belongs to the application shipping" in company.lh("work orders.py", 1, stub.folder)


def test_an_application_owns_its_agents_and_the_workflows_of_the_builder(company: Company, call: Call) -> None:
    """09/E-4230."""
    source = """
        from pydantic_ai import Agent
        from littlehorse.pydantic_ai import DurableAgent
        from littlehorse.workflow import Workflow

        application("support")

        async def greet(name: str) -> str: ...

        def steps(thread) -> None:
            thread.execute("greet", "first")

        welcome = Workflow("welcome", steps)
        helper = DurableAgent(Agent("test", name="helper"))
    """
    company.release(support=source).deploy()
    assert "welcome 0.1" in company.release(support=source.replace("first", "second")).deploy("--prune")
    assert Owners(call).names("workflow", "support") == ["helper", "welcome"]
    assert {"greet", "helper-agent"} <= set(Owners(call).names("task", "support"))


def test_the_server_refuses_the_changes_of_clients_that_know_no_owners(company: Company, call: Call) -> None:
    """02/E-4200, E-4201."""
    company.release(shipping=SHIPPING).deploy()
    stored = call("GetTaskDef", TaskDefId(name="label"))
    task = {"name": "label", "input_vars": stored.input_vars, "return_type": stored.return_type}
    (schedule,) = Owners(call).names("schedule", "shipping")

    def claim(kind: str, name: str) -> ClaimDefinitionsRequest:
        definitions = [{"kind": "task", "name": "free"}, {"kind": kind, "name": name}]
        return ClaimDefinitionsRequest(application="orders", definitions=definitions)

    for rpc, request in (
        ("PutWfSpec", Workflow("ship", lambda thread: None).compile()),
        ("PutTaskDefWithSchema", PutTaskDefWithSchemaRequest(name="label", task_def=task, schema={"json": "{}"})),
        ("PutLimit", admin.Limit(name="printer", workflow="ship", running=1)),
        ("ChangeSchedule", admin.ChangeScheduleRequest(id=schedule, cron="0 3 * * *", declared_by="orders")),
        ("ClaimDefinitions", claim("task", "label")),
        ("ClaimDefinitions", claim("task", "ship-python-step")),
        ("ClaimDefinitions", claim("workflow", "task-label")),
    ):
        with pytest.raises(grpc.RpcError, match="belongs to the application shipping"):
            call(rpc, request)
    assert Owners(call).applications == ["shipping"]
    assert call("PutLimit", admin.Limit(name="printer", task="label", running=1)).running == 1
    assert call("ChangeSchedule", admin.ChangeScheduleRequest(id=schedule, is_paused=True)).options.is_paused


def test_a_program_gains_a_name_while_it_has_open_runs(company: Company, client: Client) -> None:
    """02/E-4200."""
    waiting = SHIPPING.replace("    return await", '    await receive("go", bool)\n    return await')
    old_worker = company.release(shipping=waiting.replace(NAME, "")).roll_out()
    run = client.start("ship", inputs={"order": "o-1"})
    named = company.release(shipping=waiting)
    assert named.deploy("--check").count("would adopt") == 4
    output = named.deploy()
    assert output.count("has adopted") == 4
    assert "workflow ship 0.0" in output
    old_worker.stop()
    named.work()
    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == "Old Carrier"


def test_a_transfer_leaves_the_release_number_behind(company: Company, client: Client, call: Call) -> None:
    """02/E-4202."""
    first = company.release(shipping=SHIPPING)
    first.deploy(LHC_WORKFLOW_RELEASE="500")
    for kind, name in Owners(call).by_definition:
        assert "belongs to depot, instead of shipping" in company.lh(f"applications transfer {kind} {name} --to depot")
    depot = SHIPPING.replace("shipping", "depot")
    company.release(depot=depot.replace("old", "new")).roll_out(LHC_WORKFLOW_RELEASE="2")
    assert "release 2 stays in force" in company.release(depot=depot).deploy(LHC_WORKFLOW_RELEASE="1")
    assert result_of(client, "ship") == "New Carrier"
    assert "belongs to the application depot" in first.refusal()


def test_pruning_deletes_only_what_nothing_needs(company: Company, call: Call) -> None:
    """02/E-4207."""
    company.release(shipping=SHIPPING).deploy()
    company.release(orders=ORDERS, shipping=SHIPPING).deploy()
    rest = f"{NAME}\n@task\nasync def weigh() -> None: ..."
    company.release(another_file=rest).deploy()
    smaller = company.release(shipping=rest)
    assert "application orders, used by its future runs: task label: the new code does not have it" in smaller.refusal()
    assert "The workflow ship cannot be pruned" in smaller.refusal("--prune --force")
    company.release(orders='application("orders")\n@task\nasync def count() -> None: ...').deploy("--prune")
    assert smaller.deploy("--prune").count("was deleted") == 4
    assert list(Owners(call).by_definition) == [("task", "count"), ("task", "weigh")]
    assert [id.name for id in call("SearchTaskDef", SearchTaskDefRequest()).results] == ["count", "weigh"]
    assert not call("SearchWfSpec", SearchWfSpecRequest()).results
    assert not call("ListSchedules", admin.ListSchedulesRequest(exact=True)).schedules
    assert not call("ListLimits", admin.ListLimitsRequest()).limits


def test_the_task_defaults_of_an_imported_application_stay_there(company: Company, call: Call) -> None:
    """09/E-4230."""
    shipping = SHIPPING.replace(NAME, f"{NAME}\nset_task_defaults(retries=7)")
    company.release(shipping=shipping).deploy()
    company.release(orders=ORDERS + "\n@task\nasync def pay() -> None: ...", shipping=shipping).deploy()
    stored = [json.loads(call("GetTaskDefSchema", TaskDefId(name=name)).json) for name in ("label", "pay")]
    assert [schemas["options"]["retries"] for schemas in stored] == [7, 0]


def test_lists_show_one_application(company: Company, client: Client) -> None:
    """02/E-4203, 07/E-4240, 09/E-4234."""
    company.release(shipping=SHIPPING).roll_out(LHC_WORKFLOW_RELEASE="14")
    company.release(orders=ORDERS, shipping=SHIPPING).roll_out()
    result_of(client, "checkout")
    client.run_task("label", "o-2", "post")
    runs = json.loads(company.lh("runs list --application shipping -o json"))["runs"]
    assert [run["workflow"] for run in runs] == ["task-label", "ship"]
    assert "ship 0.0" in company.lh("workflows list --application shipping --limit 1")
    assert "label" not in company.lh("task-defs list --application orders")
    assert company.lh("schedules list --application orders") == "(none)"
    workers = company.lh("workers --application shipping")
    assert f"shipping:14@{socket.gethostname()}-" in workers
    assert "orders" not in workers
    assert "Application shipping Called by checkout (orders), ship (shipping)" in company.lh("task-defs get label")
    assert "orders 0 1 0 0 shipping 1 1 1 1" in company.lh("applications list")
    assert "There is no application shiping" in company.lh("runs list --application shiping", 1)
    with contextlib.closing(ServerClient(ServerTarget(company.address))) as dashboard:
        page = runs_page.view(dashboard, Query({"application": ["orders"]}))
        assert [row["workflow"] for row in page["rows"]] == ["checkout"]
        listed = workflows_page.view(dashboard, Query({}))["workflows"]
        assert [row["application"] for row in listed] == ["orders", "shipping", "shipping"]
