"""A signature changes under its name when nothing needs the old one, and always on the server of `lh dev`."""

import grpc
import pytest

from littlehorse import create_task_def
from littlehorse._cli.access.connection import Connection, ConnectionSettings
from littlehorse._cli.commands.deployed.deploy import deploy_module
from littlehorse._cli.user_code import import_source
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from tests.durable.changes.company import Company, Edits, result_of

pytestmark = pytest.mark.anyio

SHOP = """
@task
async def charge_N(cents: int) -> str:
    return f"paid {cents}"

@workflow
async def main_N(cents: int) -> str:
    await receive("go-N", bool)
    await emit("charging-N", cents)
    return await charge_N(cents)
"""
CURRENCY = {"charge_N(cents: int)": "charge_N(cents: int, currency: str)", "{cents}": "{cents} {currency}"}
CURRENCY |= {"charge_N(cents)": "charge_N(cents, 'EUR')"}
TEXT_INPUT = {"main_N(cents: int)": "main_N(cents: str)", "charge_N(cents)": "charge_N(int(cents))"}
TEXT_INPUT |= {'"charging-N", cents': '"charging-N", int(cents)'}

BUILDER = """
from littlehorse.workflow import Workflow

def greet_N(name: str) -> str:
    return "hello"

def body(thread):
    thread.execute("greet-N", thread.declare_str("name").required())

built = Workflow("main-N", body)
"""


async def sale(company: Company, edits: Edits | None, cents: object = 5) -> str:
    async with company.workers(edits):
        run = await company.start(cents=cents)
        await run.send_event(company.name("go"), True)
        return str(await result_of(run))


def reload(company: Company, edits: Edits | None = None) -> None:
    """Deploys as `lh dev` does."""
    path = str(company.file(edits))
    with Connection(ConnectionSettings.read()) as connection:
        deploy_module(connection, path, import_source(path), has_workers=True, is_dev=True)


async def test_an_unneeded_signature_changes_and_ended_runs_stay_readable(company: Company) -> None:
    """02/E-2440"""
    company.program = SHOP
    await company.deploy()
    async with company.workers():
        ended = await company.start(cents=5)
        await ended.send_event(company.name("go"), True)
        await result_of(ended)
    await company.deploy(CURRENCY)
    assert await sale(company, CURRENCY) == "paid 5 EUR"
    assert await result_of(ended) == "paid 5"
    assert company.name("charge") in await company.lh("runs", "describe", ended.id)
    await company.lh("rollback", company.file())
    assert await sale(company, None) == "paid 5"


async def test_an_open_run_keeps_the_signature_even_against_force(company: Company) -> None:
    """02/E-2440, E-1543"""
    company.program = SHOP
    await company.deploy()
    run = await company.start(cents=5)
    refusal = await company.deploy(CURRENCY, "--force", exit_code=1)
    assert f"version 0.0 of {company.workflow}, used by 1 open run, calls it" in refusal
    with pytest.raises(DeploymentError, match="cannot change its signature"):
        deploy(*company.definitions(CURRENCY))
    assert " 0.1 " not in await company.lh("workflows", "versions", company.workflow)
    await run.cancel(force=True)
    await company.deploy(CURRENCY)


async def test_jobs_and_other_workflows_keep_the_signature(company: Company) -> None:
    """02/E-2440"""
    other = {"async def main_N": "async def other_N"}
    company.program = SHOP
    await company.deploy()
    await company.deploy(other)
    assert f"the workflow {company.name('other')} calls it" in await company.deploy(CURRENCY, exit_code=1)
    await company.lh("workflows", "delete", f"{company.name('other')}/0.0")
    job = await company.json("tasks", "start", company.name("charge"), "--var", "cents=1")
    assert f"task-{company.name('charge')}, used by 1 open run" in await company.deploy(CURRENCY, exit_code=1)
    await company.lh("runs", "cancel", job["id"]["id"])
    retyped = {"charge_N(cents: int)": "charge_N(cents: str)", "charge_N(cents)": "charge_N(str(cents))"}
    await company.deploy(retyped)
    async with company.workers(retyped):
        assert "paid two" in await company.lh("tasks", "start", company.name("charge"), "--var", "cents=two", "--wait")


async def test_published_clients_keep_the_rules_of_the_contract(company: Company) -> None:
    """02/E-2440: their TaskDefs are not replaced, and they replace none."""

    def charge(cents: str) -> str:
        return cents

    company.program = SHOP
    with LHConfig() as config:
        create_task_def(charge, company.name("charge"), config)
        assert "no deployment has registered it" in await company.deploy(exit_code=1)
        await company.lh("task-defs", "delete", company.name("charge"))
        await company.deploy()
        with pytest.raises(grpc.RpcError, match="already exists with another signature"):
            create_task_def(charge, company.name("charge"), config)


async def test_a_parameter_of_a_workflow_changes_its_type(company: Company) -> None:
    """02/E-2441: open runs keep their version."""
    company.program = SHOP
    await company.deploy()
    waiting = await company.start(cents=7)
    await company.deploy(TEXT_INPUT)
    assert await sale(company, TEXT_INPUT, "5") == "paid 5"
    async with company.workers(TEXT_INPUT):
        await waiting.send_event(company.name("go"), True)
        assert await result_of(waiting) == "paid 7"


async def test_any_edit_reloads_on_the_server_of_lh_dev(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    """02/E-2442, 03/E-7650"""
    company.program = SHOP
    reload(company)
    await company.start(cents=7)
    edits = CURRENCY | {'"charging-N", cents': '"charging-N", str(cents)'}
    assert "`lh deploy` would refuse" not in caplog.text
    reload(company, edits)
    assert "`lh deploy` would refuse this edit" in caplog.text
    assert await sale(company, edits) == "paid 5 EUR"


async def test_any_edit_of_the_builder_reloads_only_there(company: Company) -> None:
    """02/E-2442"""
    company.program = BUILDER
    edits = {"name: str": "name: int", "declare_str": "declare_int"}
    await company.deploy()
    assert "another signature" in await company.deploy(edits, exit_code=1)
    reload(company, edits)
    await company.start(name=5)
