"""A workflow reads the settings of its worker, also in a version of an earlier release."""

import json

import pytest

from littlehorse.durable import deploy
from littlehorse.durable.compiled import FreezingChoices
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.compiler.freezing.settings import provenance
from littlehorse.durable.compiler.pipeline import apply_passes
from tests.durable.changes.company import Company, Edits, result_of

pytestmark = pytest.mark.anyio

PAYOUT = """
import itertools, os
from pydantic import BaseModel

class BaseSettings(BaseModel):
    pass

class Settings(BaseSettings):
    account: str

@dataclass
class Bank:
    account: str

@dataclass
class Config:
    bank: Bank

ACCOUNT = os.environ["PAYOUT_ACCOUNT"]
settings = Settings(account=ACCOUNT)
config = Config(Bank(ACCOUNT))
accounts = {"payout": ACCOUNT}
PAIRS = list(itertools.product("ab", "c"))

class Defaults:
    account = os.environ["PAYOUT_ACCOUNT"]

@task
async def pay_N(account: str) -> str:
    return f"paid to {account}"

@workflow
async def main_N() -> str:
    await receive("go-N", bool)
    return await pay_N(ACCOUNT)
"""
EXTERNAL = {
    "@task\n": "from littlehorse.durable import external_task\n@external_task\n",
    '    return f"paid to {account}"': "    ...",
}


def reading(expression: str) -> Edits:
    return {"pay_N(ACCOUNT)": f"pay_N({expression})"}


def compiled(company: Company, edits: Edits) -> CompiledWorkflow:
    return company.definitions(edits)[-1].compile()


def stored_text(workflow: CompiledWorkflow) -> str:
    assert workflow.code is not None
    return json.dumps([workflow.code.bundle.code, workflow.code.bundle.data]) + str(workflow.request)


@pytest.fixture(autouse=True)
def _payout(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    company.program = PAYOUT
    monkeypatch.setenv("PAYOUT_ACCOUNT", "account-of-ci")


async def paid(company: Company, edits: Edits) -> str:
    async with company.workers(edits):
        run = await company.start()
        await run.send_event(company.name("go"), True)
        return str(await result_of(run))


@pytest.mark.parametrize(
    "setting", ["ACCOUNT", "settings.account", "config.bank.account", "accounts['payout']", "Defaults.account"]
)
async def test_a_workflow_reads_the_settings_of_its_worker(
    company: Company, monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    """03/E-2480"""
    edits = reading(setting)
    assert "account-of-ci" not in stored_text(compiled(company, edits))
    await company.deploy(edits)
    monkeypatch.setenv("PAYOUT_ACCOUNT", "production")
    assert await paid(company, edits) == "paid to production"


async def test_what_follows_from_the_source_stays_with_the_version(company: Company) -> None:
    """03/E-2480"""
    edits = reading("PAIRS[0][0] + ACCOUNT[:0]")
    await company.deploy(edits)
    assert await paid(company, {**edits, '"ab"': '"xy"'}) == "paid to a"


async def test_a_workflow_without_a_worker_stores_its_settings_and_lists_them(
    company: Company, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-2480"""
    await company.deploy()
    assert "stores" not in caplog.text
    assert "account-of-ci" in stored_text(compiled(company, EXTERNAL))
    await company.deploy(EXTERNAL)
    assert "stores this machine's values of ACCOUNT, because it has no Python worker" in caplog.text


async def test_a_setting_that_the_deployment_needs_is_the_only_one_stored(company: Company) -> None:
    """03/E-2480"""
    edits = {'receive("go-N"': "receive(EVENT", "PAIRS =": 'EVENT = os.environ.get("EVENT", "go-N")\nPAIRS ='}
    workflow = compiled(company, edits)
    assert [setting.name for setting in workflow.stored_settings] == ["EVENT"]
    assert "account-of-ci" not in stored_text(workflow)


async def test_a_worker_replaces_the_settings_that_an_earlier_release_has_stored(
    company: Company,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """03/E-2481, E-2482."""
    edits = reading("settings.account")
    with monkeypatch.context() as patch:
        patch.setattr("littlehorse.durable.compiler.compile_workflow", lambda it: apply_passes(it, FreezingChoices()))
        patch.setattr(provenance, "COMPILER", 0)
        deploy(*company.definitions(edits))
    old = await company.start()
    await company.deploy(edits)
    caplog.clear()
    monkeypatch.setenv("PAYOUT_ACCOUNT", "production")
    assert await paid(company, edits) == "paid to production"
    assert "this worker's values" not in caplog.text
    async with company.workers(edits):
        await old.send_event(company.name("go"), True)
        assert await result_of(old) == "paid to production"
    assert "settings.account, not those of the deployment" in caplog.text
    assert "account-of-ci" not in caplog.text
