"""Agents in a cluster, and with the rights of an ordinary worker."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from pydantic_ai import Agent, Tool

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.pydantic_ai import DurableAgent, worker_context
from littlehorse.worker import Workers
from tests.pydantic_ai.features import World, calls
from tests.pydantic_ai.scripted_model import ScriptedModel
from tests.pydantic_ai.test_durable_agent import HI, Refunds, approval, serving
from tests.pydantic_ai.test_failures import has_failed, tools_in
from tests.server.cluster.live.servers import cluster
from tests.server.security.certificates import Authority
from tests.support.driver import ServerProcess


@pytest.mark.slow
def test_a_payment_is_recorded_although_its_server_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server that has assigned the task is killed while the tool runs, so another one gets the checkpoint."""
    world = World()
    with cluster(tmp_path, shards=2) as servers:
        servers.start_first()
        servers.grow()
        monkeypatch.setenv("LHC_API_HOST", servers.addresses)

        async def pay() -> None:
            world.effects.append("pay")
            watch: Any = worker_context()._attempt._watch
            await asyncio.to_thread(next(each for each in servers.servers if each.address == watch._server).kill)

        async def check() -> None:
            async with serving(DurableAgent(Agent(world.model(calls("pay"), "done"), name="a", tools=[pay]))) as client:
                assert await (await client.start("a", inputs=HI)).result(timeout=60) == "done"

        asyncio.run(check())
    assert (tools_in(world), len(world.effects)) == (["pay"], 3)


def test_a_worker_needs_rights_for_its_tasks_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They suffice to read the steps before an approval and before a rescue."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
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

    def log_in(name: str) -> None:
        own, own_key = authority.issue(name, name)
        settings = {"API_HOST": host, "API_PORT": port, "API_PROTOCOL": "TLS", "CA_CERT": authority.certificate}
        for setting, value in (settings | {"CLIENT_CERT": own, "CLIENT_KEY": own_key}).items():
            monkeypatch.setenv(f"LHC_{setting}", str(value))

    refunds = Refunds(ConnectionError("closed"))
    tools = [Tool(refunds.refund, requires_approval=True)]
    durable = DurableAgent(Agent(ScriptedModel([("refund", {"amount": 1})], "Done."), name="a", tools=tools))

    async def check(worker: LHConfig) -> None:
        async with Workers(durable.tasks, config=worker), AsyncClient() as client:
            run = await client.start("a", inputs=HI)
            await (await approval(client)).complete("ann", {"approved": True})
            await has_failed(run, "closed")
            await run.rescue()
            assert await run.result(timeout=30) == "Done. "
        await worker.aclose()

    try:
        monkeypatch.setenv("HOME", str(tmp_path))
        log_in("worker")
        worker = LHConfig()
        log_in("ann")
        durable.register()
        assert main(["put", "principal", "worker", "--acl", "task:read:a-*,task:run:a-*"]) == 0
        asyncio.run(check(worker))
    finally:
        server.kill()
    assert refunds.calls == [1, 1]
