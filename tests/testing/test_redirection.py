"""No call of a test reaches the server that the application is configured for (09/E-2500)."""

import asyncio
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient, Client
from littlehorse.config import LHConfig
from littlehorse.durable import task
from littlehorse.model import SearchWfRunRequest
from littlehorse.testing import Server


@task
def refund(cents: int) -> None: ...


@pytest.fixture
def real_port(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """The port of the environment, which stands for a real server. It refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
        monkeypatch.setenv("LHC_API_PORT", str(port))
        monkeypatch.setenv("LHC_TENANT_ID", "production")
        yield port


def test_older_clients_use_the_fixture(real_port: int, request: pytest.FixtureRequest) -> None:
    config = LHConfig()
    with Client() as plain, Client(config) as configured, config:
        asynchronous = AsyncClient()
        request.getfixturevalue("lh_server")

        async def start() -> None:
            async with asynchronous:
                await asynchronous.run_task(refund, 3, key="asynchronous")

        plain.run_task(refund, 1, key="plain")
        configured.run_task(refund, 2, key="configured")
        asyncio.run(start())
        found = config.stub().SearchWfRun(SearchWfRunRequest()).results
    assert sorted(run.id for run in found) == ["asynchronous", "configured", "plain"]


def test_the_settings_of_a_file_return_after_the_test(lh_server_of_session: Server, tmp_path: Path) -> None:
    file = tmp_path / "littlehorse.config"
    file.write_text("LHC_API_HOST=127.0.0.1\nLHC_API_PORT=1\nLHC_API_PROTOCOL=TLS\n")
    config = LHConfig()
    config.load(file)
    environment = dict(os.environ)
    with lh_server_of_session.redirect_clients():
        assert (config.bootstrap_server, config.is_secure()) == (lh_server_of_session.address, False)
    assert (config.bootstrap_server, config.is_secure()) == ("127.0.0.1:1", True)
    assert dict(os.environ) == environment


@pytest.mark.parametrize(("host", "is_kept"), [("127.0.0.1", True), ("workflows.invalid", False), ("a b", False)])
def test_only_a_further_local_server_is_kept(host: str, is_kept: bool, lh_server_of_session: Server) -> None:
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": 1})
    with lh_server_of_session.redirect_clients():
        assert config.bootstrap_server == ("127.0.0.1:1" if is_kept else lh_server_of_session.address)


def test_a_client_forgets_the_versions_of_an_earlier_test(lh_server_of_session: Server) -> None:
    """The same version of `task-refund` has other options in the second test."""
    with Client() as client:
        with lh_server_of_session.redirect_clients():
            lh_server_of_session.forget_everything()
            client.run_task(refund, 1, retries=1)
        with lh_server_of_session.redirect_clients(), Client() as other:
            lh_server_of_session.forget_everything()
            other.run_task(refund, 1, retries=2)
            job = client.run_task(refund, 1, retries=1)
            lh_server_of_session.skip()
            assert job.status() == "RUNNING"
