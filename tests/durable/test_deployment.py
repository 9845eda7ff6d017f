"""A deployment registers a workflow with all that it uses, or says what is wrong before it registers anything."""

import asyncio
from datetime import timedelta
from pathlib import Path

import pytest

from littlehorse import create_task_def
from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, Client
from littlehorse.config import LHConfig
from littlehorse.durable import (
    CompileError,
    DeploymentError,
    Limit,
    ask,
    deploy,
    external_task,
    receive,
    task,
    workflow,
)
from littlehorse.model import GetLatestWfSpecRequest, SearchTaskDefRequest
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.durable.waiting_programs import Page


@task(limits=Limit("bank", running=3))
async def charge(cents: int) -> str:
    raise ConnectionError("tests have no bank")


@external_task(name="invoice")
async def send_invoice(cents: int) -> str:
    raise NotImplementedError


@workflow
async def pay(cents: int) -> str:
    return await charge(cents)


@workflow(searchable="customer", retention=timedelta(days=2), limits=Limit("one-each", by="customer", running=1))
async def order(customer: str, cents: int = 5, review: bool = False) -> str:
    if review:
        cents = (await ask(Page, user=await receive("reviewer", str))).number
    return (await pay(cents)).upper()


@workflow
async def bill(cents: int) -> str:
    return await send_invoice(cents)


def test_options_are_registered_and_a_fake_replaces_a_task(lh_server: Server) -> None:
    @task(name="charge")
    async def fake(cents: int) -> str:
        return f"paid {cents}"

    async def run() -> None:
        async with lh_server.workers(order, fake), AsyncClient() as client:
            started = await client.start(order, "first", key="a")
            assert await started.result(timeout=60) == "PAID 5"
            assert [found.id async for found in client.runs(order, variables={"customer": "first"})] == ["a"]
            assert not (await client.workflow(order, key="a")(customer="first")).is_new

    asyncio.run(run())
    deploy(order)
    config = LHConfig()
    spec = config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="order"))
    assert (spec.id.major_version, spec.id.revision) == (0, 0)
    assert spec.retention_policy.seconds_after_wf_termination == 2 * 24 * 3600
    assert [(it.name, it.task, it.workflow) for it in Client(config).limits()] == [
        ("bank", "charge", None),
        ("one-each", None, "order"),
    ]
    config.close()


def test_an_external_task_must_match_the_other_program(lh_server: Server) -> None:
    def other_result(cents: int) -> int:
        return cents

    def invoice(amount: int) -> str:
        return f"invoice for {amount}"

    async def run() -> str:
        async with Workers({"invoice": invoice}) as workers, AsyncClient() as client:
            await workers.ready()
            async with lh_server.workers(bill):
                return await (await client.start(bill, 7)).result(timeout=60)

    config = LHConfig()
    with pytest.raises(DeploymentError, match="invoice has no TaskDef"):
        deploy(bill)
    create_task_def(other_result, "invoice", config)
    with pytest.raises(DeploymentError, match="The result is INT on the server and STR in your code"):
        deploy(bill)
    config.close()
    lh_server.forget_everything()
    assert asyncio.run(run()) == "invoice for 7"


def test_two_functions_cannot_have_one_name() -> None:
    with pytest.raises(DeploymentError, match="both named pay"):
        deploy(order, workflow(name="pay")(bill.function))


def test_code_that_cannot_be_loaded_is_refused(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.durable.activation.program.Program._load", lambda _: 1 / 0)
    with pytest.raises(CompileError, match=r"test_deployment.py:\d+: workers of later versions .*ZeroDivisionError"):
        deploy(pay)
    with LHConfig() as config:
        assert not config.stub().SearchTaskDef(SearchTaskDefRequest()).results


SOURCE = """
from littlehorse.durable import task, workflow

@task
async def greet(name: str) -> str:
    return name

@workflow
async def welcome(name: str) -> str:
    {statement}
    return await greet(name)
"""


def test_lh_deploy_shows_the_refused_line(
    lh_server: Server, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(tmp_path)  # restores the path that the command extends
    refused, accepted = tmp_path / "refused_welcome.py", tmp_path / "accepted_welcome.py"
    refused.write_text(SOURCE.format(statement="greet(name)"))
    accepted.write_text(SOURCE.format(statement="name = name.title()"))
    assert main(["deploy", str(refused)]) == 1
    first, second = capsys.readouterr().err.splitlines()
    assert first.startswith(f"lh: {refused}:10: ")
    assert (first.endswith("put `await` before it"), second) == (True, "    greet(name)")
    config = LHConfig()
    assert not config.stub().SearchTaskDef(SearchTaskDefRequest()).results
    config.close()
    assert main(["deploy", f"{accepted}:welcome"]) == 0
    printed = capsys.readouterr().out
    assert "lh runs start welcome" in printed
    assert "python-step" not in printed


class Prices:
    @staticmethod
    @task
    async def doubled(cents: int) -> int:
        return 2 * cents


@workflow
async def doubling(cents: int) -> int:
    return await Prices.doubled(cents)


def test_a_task_that_is_a_static_method_is_deployed_with_its_workflow(lh_server: Server) -> None:
    async def main() -> int:
        async with lh_server.workers(doubling), AsyncClient() as client:
            return await (await client.start(doubling, 4)).result(timeout=60)

    assert asyncio.run(main()) == 8
