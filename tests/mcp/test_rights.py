"""Assistants have the rights and the tenant of the settings."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass
from pathlib import Path

import grpc
import httpx
import httpx2
import pytest
from mcp import Client
from mcp.client.streamable_http import streamable_http_client

from littlehorse import durable
from littlehorse._connection.start_fields import with_key
from littlehorse.client import AsyncClient, AsyncUserTask
from littlehorse.model import RunWfRequest, WfRun, WfRunId, WfSpec, WfSpecId
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.cli.conftest import CannedServer, canned
from tests.client.workflows import deploy
from tests.mcp.test_command import serving
from tests.mcp.test_tools import GENERAL_TOOLS, call, error_of, with_assistant
from tests.server.security.certificates import Authority
from tests.support.driver import ServerProcess

__all__ = ["canned"]

REFUSAL = grpc.StatusCode.PERMISSION_DENIED, "Missing permission: workflow:read"


def test_refusals_are_reported(canned: CannedServer, caplog: pytest.LogCaptureFixture) -> None:
    """Without the right to see workflows, the other tools remain. The server decides on each of their calls."""
    canned.replies |= {"SearchWfSpec": REFUSAL, "GetWfRun": REFUSAL}

    @with_assistant()
    async def test(client: Client) -> None:
        assert {tool.name for tool in (await client.list_tools()).tools} == GENERAL_TOOLS
        assert "Missing permission" in await error_of(client, "explain_run", run="order-1")

    test()
    assert "Missing permission" in caplog.text


def test_a_started_run_is_never_hidden(canned: CannedServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """If it cannot be read, its id is still returned, or the assistant would start another one. The tenant is sent."""
    monkeypatch.setenv("LHC_TENANT_ID", "acme")
    canned.replies |= {
        "GetLatestWfSpec": WfSpec(id=WfSpecId(name="order")),
        "SearchWfSpec": REFUSAL,
        "RunWf": lambda request: WfRun(id=WfRunId(id=request.id)),
        "GetWfRun": REFUSAL,
    }

    @with_assistant()
    async def test(client: Client) -> None:
        state = await call(client, "order", run_key="order-1")
        assert (state["run"], state["status"]) == ("order-1", "unknown")
        assert "Missing permission" in state["problem"]

    test()
    (request,) = canned.requests("RunWf")
    assert request == with_key(RunWfRequest(wf_spec_name="order", id="order-1"), "order-1")
    assert {each["tenantid"] for each in canned.metadata} == {"acme"}


def test_a_start_without_answer_can_be_repeated(canned: CannedServer) -> None:
    """The message has the key with which a second call starts no second run."""
    canned.replies |= {
        "GetLatestWfSpec": WfSpec(id=WfSpecId(name="order")),
        "RunWf": (grpc.StatusCode.UNAVAILABLE, "the server stops"),
    }

    @with_assistant()
    async def test(client: Client) -> None:
        message = await error_of(client, "order")
        assert canned.requests("RunWf")[0].id in message

    test()


@dataclass
class Consent:
    approved: bool


@durable.workflow(masked=["consent"])
async def discreet() -> None:
    consent = await durable.ask(Consent, group="office")
    assert consent.approved


def test_only_its_user_can_use_a_certificate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Over HTTP, requests of other local users lack the printed token. The answers to a form are in the user's name."""
    authority = Authority(tmp_path / "certificates")
    (certificate, key), (own, own_key) = authority.issue("server", "server"), authority.issue("ann", "ann")
    flags = (
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "ann",
    )
    server = ServerProcess(tmp_path / "data", "--shards", "1", *flags)
    host, _, port = server.start().rpartition(":")
    settings = {
        "HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_API_PROTOCOL": "TLS",
        "LHC_CA_CERT": str(authority.certificate), "LHC_CLIENT_CERT": str(own), "LHC_CLIENT_KEY": str(own_key),
    }  # fmt: skip
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    deploy()
    durable.deploy(discreet)
    with serving(lines=2) as output:
        url, token = re.search(r"at (http\S+)\n.*Bearer (\S+)", output).groups()
        assert httpx.post(url, json={}).status_code == 401

        async def approve() -> None:
            async with (
                httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}"}, timeout=60) as http,
                Client(streamable_http_client(url, http_client=http)) as client,
            ):
                for workflow in ("holiday", "discreet"):  # masked answers cannot be compared with late ones
                    (task,) = (await call(client, workflow))["user_tasks"]
                    answer = {"user_task": task["user_task"], "answers": {"approved": True}}
                    answered = await call(client, "answer_user_task", **answer)
                    assert (answered["status"], answered["user"]) == ("DONE", "ann")
                    answer["answers"] = {"approved": False}
                    assert "already been completed" in await error_of(client, "answer_user_task", **answer)

        asyncio.run(approve())
    server.kill()


@dataclass
class Payout:
    approved: bool


@durable.workflow
async def payout() -> bool:
    return (await durable.ask(Payout, group="finance")).approved


@durable.workflow
async def faq() -> bool:
    return await payout()


@pytest.mark.usefixtures("lh_server")
def test_only_the_runs_and_forms_of_offered_workflows_are_reached() -> None:
    """Their child runs belong to them, whatever their workflows are."""

    @with_assistant("fa*", "a*")
    async def test(client: Client) -> None:
        async with Workers([faq, payout]), AsyncClient() as own:
            foreign, _ = await own.start(payout, key="foreign"), await own.start(faq, key="offered")

            async def forms() -> list[AsyncUserTask]:
                found = [it async for it in own.user_tasks(group="finance")]
                return sorted(found, key=lambda it: it.id) if len(found) == 2 else []

            of_foreign, of_child = await async_until(forms)
            assert [it["user_task"] for it in (await call(client, "search_user_tasks"))["user_tasks"]] == [of_child.id]
            answer = {"answers": {"approved": True}, "user": "ann"}
            assert "have no run" in await error_of(client, "answer_user_task", user_task=of_foreign.id, **answer)
            for tool in ("explain_run", "wait_for_run"):
                assert "have no run" in await error_of(client, tool, run=foreign.id)
            for workflow in ("payout", "application/shop"):
                assert "not among those" in await error_of(client, "search_runs", workflow=workflow)
            assert (await call(client, "answer_user_task", user_task=of_child.id, **answer))["status"] == "DONE"
            assert (await call(client, "wait_for_run", run="offered"))["status"] == "COMPLETED"
            assert await foreign.status() == "RUNNING"

    durable.deploy(faq, payout)
    test()
