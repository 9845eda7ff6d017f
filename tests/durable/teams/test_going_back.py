"""New runs use the release that a person has chosen last, whatever old processes do (02/E-5404, 03/E-7650)."""

import importlib.util
import json
import random
import sys
from collections.abc import Callable
from functools import partial
from types import ModuleType

import pytest

from littlehorse._connection.admin.admin_pb2 import ListLimitsRequest
from littlehorse._connection.reads import Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.deploying.plan import Plan
from littlehorse.durable.deploying.schedules import stored_schedules
from littlehorse.model import TaskDefId
from littlehorse.testing import Server
from tests.applications.projects import Project
from tests.durable.teams.company import Company, Release
from tests.support.driver import DEADLINE_SECONDS, eventually

NAME = 'application("shop")\n'
SHOP = """
@task(retries=NUMBER, limits=Limit("few", running=NUMBER))
async def charge(cents: int) -> int:
    return cents

@task(schedules=Schedule("daily", "0 NUMBER 1 1 *"))
async def report() -> None: ...

@workflow
async def price() -> int:
    await receive("go", bool)
    return await charge(NUMBER)
"""
SUPERSEDED = "This code has been superseded"

Load = Callable[[Release], ModuleType]


@pytest.fixture
def load(company: Company, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Imports a release into this process, which shares its key file with the commands."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(company.folder))

    def load(release: Release) -> ModuleType:
        name = release.source.removesuffix(".py")
        spec = importlib.util.spec_from_file_location(name, release.folder / release.source)
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
        return module

    return load


def shop(company: Company, number: int, head: str = "") -> Release:
    return company.release(shop=head + SHOP.replace("NUMBER", str(number)))


MANAGE = """
import os, sys
from django.core.management import execute_from_command_line

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
execute_from_command_line(sys.argv)
"""
SETTINGS = 'INSTALLED_APPS = ["littlehorse.django"]\nLITTLEHORSE = {{"MODULES": ["{module}"]}}\n'


def as_project(release: Release) -> Project:
    """Makes the folder of a release a Django project."""
    (release.folder / "manage.py").write_text(MANAGE)
    (release.folder / "settings.py").write_text(SETTINGS.format(module=release.source.removesuffix(".py")))
    return Project(release.folder, release.folder, release.company.environment)


def in_force(call: Call) -> set[int]:
    """Returns the numbers in the options of the task, in the limit and in the schedule."""
    options = json.loads(call(RPC.GetTaskDefSchema, TaskDefId(name="charge")).json)
    (limit,) = call(RPC.ListLimits, ListLimitsRequest()).limits
    (row,) = stored_schedules(call)
    retries = int(json.dumps(options).partition('"retries": ')[2][0])
    return {retries, limit.running, int(row.schedule.cron_expression.split()[1])}


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=pytest.mark.slow if seed > 3 else ()) for seed in range(20)])
def test_new_runs_use_the_release_that_a_person_has_chosen_last(
    seed: int,
    company: Company,
    client: Client,
    call: Call,
    load: Load,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    choices = random.Random(seed)
    head, has_numbers = NAME * (seed % 2), seed % 4 > 1
    releases = {number: shop(company, number, head) for number in (1, 2, 3)}
    chosen = newest = 0
    open_runs, workers = [], []
    for _ in range(12):
        number = choices.randint(1, min(newest + 1, 3))
        release = releases[number]
        settings = {"LHC_WORKFLOW_RELEASE": str(number) if has_numbers else ""}
        goes_back = number <= newest and choices.random() < 0.3
        entrances = ("command", "python", "django") + (() if goes_back else ("worker", "django worker"))
        monkeypatch.setenv("LHC_WORKFLOW_RELEASE", settings["LHC_WORKFLOW_RELEASE"])
        match choices.choice(entrances):
            case "command":
                company.lh(f"{'rollback' if goes_back else 'deploy'} shop.py", 0, release.folder, **settings)
            case "python":
                module = load(release)
                deploy(module.price, module.report, rollback=goes_back)
            case "django":
                as_project(release).manage("lh", "rollback" if goes_back else "deploy")
            case "django worker":
                with as_project(release).running("worker", "manage.py", "lh", "work", "--deploy"):
                    pass
            case "worker":
                if workers:
                    workers.pop().stop()
                workers.append(company.start("work shop.py --deploy", release.folder, settings))
                workers[-1].await_work()
        if goes_back or number > newest:
            chosen = number
        newest = max(newest, number)
        assert in_force(call) == {chosen}
        open_runs.append((client.start("price"), chosen))
    if not workers:
        releases[1].work()
    for run, _ in open_runs:
        run.send_event("go", True)
    assert [run.result(timeout=DEADLINE_SECONDS) for run, _ in open_runs] == [number for _, number in open_runs]


def test_a_revert_needs_a_rollback_a_higher_number_or_any_other_edit(company: Company, call: Call) -> None:
    company.reuses_processes = True
    first, second = shop(company, 1), shop(company, 2)
    first.deploy()
    edited = company.release(shop=SHOP.replace("NUMBER", "1") + "\n# reverted")
    for go_back in (
        partial(company.lh, "rollback shop.py", 0, first.folder),
        partial(first.deploy, LHC_WORKFLOW_RELEASE="7"),
        edited.deploy,
    ):
        company.lh("rollback shop.py", 0, second.folder)
        for flags in ("", "--force", "--check"):
            assert SUPERSEDED in (said := first.deploy(flags))
            assert "`lh rollback`" in said
        assert in_force(call) == {2}
        assert SUPERSEDED not in go_back()
        assert in_force(call) == {1}


def test_a_deployment_that_is_overtaken_stores_nothing_more(
    company: Company, client: Client, call: Call, load: Load, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = shop(company, 1), shop(company, 2)
    first.deploy()
    claim = Plan.claim
    monkeypatch.setattr(Plan, "claim", lambda plan: (claim(plan), second.deploy()))
    module = load(first)
    with LHConfig() as config:
        assert Deployment([module.price, module.report]).register(config).releases.is_superseded
    assert in_force(call) == {2}
    second.work()
    run = client.start("price")
    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == 2


def test_a_restart_restores_nothing_that_was_pruned_from_another_module(company: Company, call: Call) -> None:
    company.reuses_processes = True
    modules = {"core": NAME + SHOP.replace("NUMBER", "1"), "extra": f"{NAME}@task\nasync def dun() -> None: ..."}
    larger = company.release(main=f"{NAME}from core import *\nfrom extra import dun", **modules)
    larger.deploy()
    company.release(main=f"{NAME}from core import *", **modules).deploy("--prune")
    assert SUPERSEDED in larger.deploy()
    assert find(call, RPC.GetTaskDef, TaskDefId(name="dun")) is None


def test_the_files_of_an_application_do_not_supersede_each_other(company: Company) -> None:
    company.reuses_processes = True
    files = shop(company, 1, NAME), company.release(extra=f"{NAME}@task\nasync def dun() -> None: ...")
    assert [SUPERSEDED in release.deploy() for release in files * 2] == [False] * 4


def test_a_restart_changes_neither_a_limit_in_a_variable_nor_a_built_workflow(company: Company, call: Call) -> None:
    company.reuses_processes = True
    built = 'from littlehorse.workflow import Workflow\nflow = Workflow("nap", lambda thread: thread.sleep(NUMBER))'
    limited = 'from core import *\nfew = Limit("all", running=NUMBER, task="dun")'
    for source in (built, limited):
        core = "@task\nasync def dun() -> None: ..."
        first, second = (company.release(main=source.replace("NUMBER", number), core=core) for number in "12")
        assert [SUPERSEDED in release.deploy() for release in (first, second, first)] == [False, False, True]
    assert [limit.running for limit in call(RPC.ListLimits, ListLimitsRequest()).limits] == [2]


TARIFF = """
import os
TARIFF = {"fee": NUMBER, "bank": os.environ.get("BANK", "north")}

@task
async def transfer(euros: int) -> int:
    return euros

@workflow
async def payout() -> int:
    await receive("go", bool)
    return await transfer(100 - TARIFF["fee"])
"""


def test_every_entrance_refuses_the_same_edit(company: Company, client: Client, lh_server: Server, load: Load) -> None:
    old, new = (company.release(bank=TARIFF.replace("NUMBER", fee)) for fee in ("5", "40"))
    old.roll_out()
    run = client.start("payout")
    eventually(lambda: run.waits_for("go"), "the wait")
    refusal = "This deployment would break open runs"
    for command in ("deploy bank.py", "rollback bank.py", "work bank.py --deploy"):
        assert refusal in company.lh(command, 1, new.folder)
        assert refusal in as_project(new).manage("lh", *command.replace("bank.py", "").split(), exit_code=1)
    for entrance in (deploy, lh_server.workers):
        with pytest.raises(DeploymentError, match=f"(?s){refusal}.*TARIFF.*force=True"):
            entrance(load(new).payout)
    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == 95


DEBIT = """
@dataclass
class Plan:
    who: str
    FIELD

@task
async def debit(plan: Plan) -> None: ...

@workflow
async def renew(plan: Plan) -> None:
    await receive("go", bool)
    await debit(plan)
"""


def test_the_workers_of_a_forced_rollback_can_start(company: Company, client: Client) -> None:
    old, new = (company.release(plans=DEBIT.replace("FIELD", it)) for it in ("", 'currency: str = "EUR"'))
    old.deploy()
    new.deploy()
    client.start("renew", inputs={"plan": {"who": "a"}})
    assert "currency" in company.lh("rollback plans.py", 1, old.folder)
    company.lh("rollback plans.py --force", 0, old.folder)
    worker = company.start("work plans.py --deploy", old.folder, {})
    worker.await_work()
    assert "currency" in worker.text


NOTIFY = """
@task
async def notify(text: str) -> str:
    return "BODY"

@workflow
async def FLOW() -> str:
    return await notify("hello")
"""
JOBS = NOTIFY.partition("@workflow")[0]


def program(company: Company, module: str, source: str, body: str, flow: str) -> Release:
    return company.release(**{module: source.replace("BODY", body).replace("FLOW", flow)})


@pytest.mark.parametrize(
    ("module", "source", "body"),
    [
        ("marketing", NOTIFY, "posted"),
        ("app", NOTIFY, "posted"),
        ("marketing", JOBS, "posted"),
        ("ads", NOTIFY, "mailed"),
    ],
    ids=["another module", "the same module", "only jobs", "the same text"],
)
def test_two_programs_do_not_share_a_task(company: Company, module: str, source: str, body: str) -> None:
    """02/E-7651."""
    program(company, "app", source, "mailed", "reset").deploy()
    other = program(company, module, source, body, "announce")
    assert "another program has deployed app.notify under the name notify" in other.refusal()
    if body != "mailed":
        assert "another program has deployed app.notify" in company.lh(f"work {module}.py", 1, other.folder)
    other.deploy("--force")


@pytest.mark.parametrize(
    ("module", "source", "body", "flow"),
    [
        ("app", NOTIFY, "sent", "reset"),
        ("app", NOTIFY, "mailed", "renew"),
        ("accounts", NOTIFY, "sent", "reset"),
        ("app", JOBS, "sent", ""),
        ("accounts", JOBS, "mailed", ""),
    ],
    ids=["edited", "renamed workflow", "moved and edited", "edited job", "moved job"],
)
def test_a_release_keeps_its_task(company: Company, module: str, source: str, body: str, flow: str) -> None:
    """02/E-7651."""
    company.reuses_processes = True
    program(company, "app", source, "mailed", "reset").deploy()
    program(company, module, source, body, flow).deploy()
