"""The secret in the answer to a form reaches the workflow, and no client (03/E-3112)."""

import sys
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable.values.prefill import prefilled_results
from littlehorse.model import ListUserTaskRunRequest, WfRunId
from littlehorse.testing import Server, World, until
from tests.durable.values.all_boundaries.test_masked_fields import seen_by_clients
from tests.durable.values.modules import SECONDS, main_with, module_of

SOURCE = """
from dataclasses import dataclass
from pydantic import SecretStr
from littlehorse.durable import ask
class Login(BaseModel):
    name: str
    pin: SecretStr
@dataclass
class Account:
    name: str
    logins: list[Login]
    pin: SecretStr | None = None
got = []
@task
async def use(pin: str) -> None:
    got.append(pin)
"""
ANSWERS = [
    ("Login", "pin", "Login(name='ada', pin='hush')"),
    ("Account", "pin", "Account('ada', [], SecretStr('hush'))"),
    ("Account", "logins[0].pin", "Account('ada', [Login(name='bob', pin='hush')])"),
]
DICTS = [("Login", "pin", "dict(name='ada', pin='hush')"), ("Login", "pin", "dict(name='ada', pin=SecretStr('hush'))")]


def source_for(form: str, field: str, answer: str) -> str:
    body = f"""
    await use("first")
    form = await ask({form}, group="staff")
    await use(form.{field}.get_secret_value())
    return form.name
    """
    return f"{SOURCE}ANSWER = {answer}\n{main_with(body)}"


@pytest.fixture
def flows(case: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    module = module_of(source_for(*case), tmp_path)
    monkeypatch.setitem(sys.modules, "flows", module)
    return module


@pytest.mark.parametrize("case", ANSWERS + DICTS)
def test_a_secret_answer_arrives_and_is_masked(lh_server: Server, flows: ModuleType) -> None:
    with lh_server.workers(flows.main), Client() as client:
        run = client.start(flows.main)
        until(lambda: list(run.user_tasks()))[0].complete("ada", flows.ANSWER)
        assert run.result(timeout=SECONDS) == "ada"
    assert flows.got == ["first", "hush"]
    seen_by_clients(run.id)
    with LHConfig() as config:
        assert "hush" not in str(config.stub().ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=WfRunId(id=run.id))))


@pytest.mark.parametrize("case", ANSWERS)
def test_a_world_delivers_a_secret_answer(world: World, flows: ModuleType) -> None:
    world.allow(flows.use)
    world.answer(flows.ANSWER)
    assert world.run(flows.main).result() == "ada"
    assert flows.got == ["first", "hush"]


@pytest.mark.parametrize("case", [*ANSWERS, DICTS[1]])
def test_a_secret_is_not_prefilled(case: tuple[str, ...], flows: ModuleType) -> None:
    results = prefilled_results(getattr(flows, case[0]), flows.ANSWER)
    assert results["name"].str == "ada"
    assert case[1].partition("[")[0] not in results
