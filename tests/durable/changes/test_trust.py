"""A deployment is judged by what the workers trust, and an operator can sign stored versions afterwards."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.workflow_code_pb2 import (
    PutWfSpecWithCodeRequest,
    PutWorkerTrustRequest,
    SignWfSpecCodeRequest,
)
from littlehorse.client import AsyncRun
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from tests.durable.changes.company import Company, result_of, until_it_says
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.anyio

ORDER = """
@workflow
async def main_N() -> str:
    word = "first".swapcase()
    on_request("ping-N")(lambda: "pong")
    await receive("go-N", bool)
    return word
"""
SECOND = {"first": "second"}
KEY = "0123456789abcdef" * 4


class Machines:
    """Gives each step a fresh home folder, as containers have."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._count = 0

    @contextlib.contextmanager
    def fresh(self, key: str = "", **variables: str) -> Iterator[None]:
        self._count += 1
        with pytest.MonkeyPatch.context() as patch:
            variables["XDG_CONFIG_HOME"] = str(self._folder / f"home-{self._count}")
            for name, value in (variables | ({"LHC_CODE_KEY": key} if key else {})).items():
                patch.setenv(name, value)
            yield


@pytest.fixture
def machines(tmp_path: Path, company: Company) -> Machines:
    company.program = ORDER
    return Machines(tmp_path)


async def begun_run(company: Company) -> AsyncRun[Any]:
    async with company.workers():
        run = await company.start()
        await run.request(company.name("ping"), timeout=DEADLINE_SECONDS)
    return run


async def test_the_first_release_warns_and_the_second_is_refused_until_it_is_safe(
    company: Company, machines: Machines, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-2451, E-2452, E-2453, E-2454"""
    with machines.fresh(CI="true"):
        await company.deploy()
    assert "only a key in the home folder of this machine has signed it" in caplog.text
    assert "`lh workflows sign`" in caplog.text, "the advice must cover the other workflows too"
    caplog.clear()
    with machines.fresh():
        run = await begun_run(company)
    assert "will not continue the runs of version 0.0" in caplog.text
    assert "LHC_CODE_KEY" in caplog.text
    with machines.fresh():
        assert "they have no LHC_CODE_KEY" in await company.deploy(SECOND, exit_code=1)
        assert "Set LHC_CODE_KEY" in await company.lh("workflows", "sign", company.workflow, exit_code=1)
    with machines.fresh(KEY):
        review = await company.lh("workflows", "sign", company.workflow, exit_code=1)
        assert "'first'" in review
        assert "To sign, add --yes" in review
        await company.lh("workflows", "sign", company.workflow, "--yes")
        assert "All versions in use are signed" in await company.lh("workflows", "sign", company.workflow)
        assert "restart the workers" in await company.deploy(SECOND, exit_code=1)
        async with company.workers() as workers:
            await workers.ready()
        await company.deploy(SECOND)
        async with company.workers(SECOND):
            await run.send_event(company.name("go"), True)
            assert await result_of(run) == "FIRST"


async def test_the_key_of_the_deployer_is_not_that_of_the_workers(company: Company, machines: Machines) -> None:
    """03/E-2454"""
    with machines.fresh(KEY):
        await company.deploy()
    with machines.fresh(KEY[::-1]):
        await begun_run(company)
    with machines.fresh(KEY):
        assert "not signed with their LHC_CODE_KEY" in await company.deploy(SECOND, exit_code=1)


async def test_a_shared_key_needs_no_word(
    company: Company, machines: Machines, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-2454"""
    with machines.fresh(KEY, CI="true"):
        await company.deploy()
        await begun_run(company)
        await company.deploy(SECOND)
    assert not caplog.text


async def test_stranded_runs_continue_once_their_version_is_signed(company: Company, machines: Machines) -> None:
    """03/E-2452, E-2453: a signature of the code alone does not vouch for the states from before the key."""
    with machines.fresh():
        await company.deploy()
        run = await begun_run(company)
    with machines.fresh(KEY):
        await company.deploy()
        await company.deploy(SECOND, "--force")
        async with company.workers(SECOND):
            await run.send_event(company.name("go"), True)
            await until_it_says(run, "its state is not signed")
            sign = ("workflows", "sign", company.workflow, "--version", "0.0", "--yes", "--source")
            assert "it has another source" in await company.lh(*sign, company.file(SECOND), exit_code=1)
            assert "swapcase" not in await company.lh(*sign, company.file())
            assert await result_of(run) == "FIRST"


async def test_code_that_differs_from_its_digest_is_not_signed(company: Company, machines: Machines) -> None:
    """03/E-2452: the operator would otherwise review one program, and sign another."""
    request = Deployment(company.definitions()).requests[company.workflow]
    shown = Deployment(company.definitions(SECOND)).bundles[company.workflow]
    with machines.fresh():
        await company.deploy()
    with machines.fresh(KEY), LHConfig() as config:
        put = PutWfSpecWithCodeRequest(name=request.name, wf_spec=request, code={"bundle": shown.to_bytes()})
        rpc_on(config.channel(), "PutWfSpecWithCode")(put)
        refusal = await company.lh("workflows", "sign", company.workflow, "--yes", exit_code=1)
        assert "does not match the digests" in refusal


async def test_the_server_refuses_what_no_worker_or_operator_sends(company: Company) -> None:
    """03/E-2451, E-2452"""
    company.program = ORDER
    await company.deploy()
    version = {"name": company.workflow}
    requests = [
        ("PutWorkerTrust", PutWorkerTrustRequest(name=company.workflow, trust={"key_ids": [b"id"] * 33}), "32 keys"),
        ("SignWfSpecCode", SignWfSpecCodeRequest(wf_spec_id=version), "1 to 64 bytes"),
        ("SignWfSpecCode", SignWfSpecCodeRequest(wf_spec_id={"name": "x"}, signature={"value": b"s"}), "Couldn't find"),
    ]
    with LHConfig() as config:
        for rpc, request, message in requests:
            with pytest.raises(grpc.RpcError, match=message):
                rpc_on(config.channel(), rpc)(request)
