"""Provides one server with workflows for all tests that need no other, and its API."""

import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from tests.server.security.conftest import no_client_settings as no_client_settings
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess
from tests.web.api.workflows import anything, checkout, deploy_all, holiday, invoice, parcel, pay, times

# httpx would load all root certificates for each client.
_NO_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def config_of(server: ServerProcess, **settings: str) -> LHConfig:
    """Returns the settings of a client."""
    host, _, port = server.address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port, **settings})
    return config


def client_of(url: str) -> httpx.Client:
    """Returns a client for the API of the web process at this address."""
    return httpx.Client(base_url=f"{url}v1", timeout=2 * DEADLINE_SECONDS, trust_env=False, verify=_NO_TLS)


@contextmanager
def serving(address: str, webhooks: Path | None = None) -> Iterator[httpx.Client]:
    """Serves the API of a server in this process."""
    web = serve_with(WebSettings(ServerTarget(address), "127.0.0.1:0", inbound_webhooks=webhooks))
    with closing(web), client_of(web.url) as client:
        yield client


def ok(response: httpx.Response, status: int = 200) -> Any:
    """Returns the JSON of a response with this status."""
    assert response.status_code == status, response.text
    return response.json()


def problem(response: httpx.Response, status: int) -> str:
    """Returns the detail of a problem of RFC 9457 with this status."""
    content = ok(response, status)
    assert response.headers["content-type"] == "application/problem+json"
    assert (content["type"], content["status"]) == ("about:blank", status)
    return content["detail"]


@pytest.fixture(scope="package")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server without authentication that has the workflows of `workflows.py`, and their workers."""
    server = ServerProcess(tmp_path_factory.mktemp("http-api") / "data", "--shards", "2", "--dashboard", "off")
    server.start()
    loop = EventLoopThread()
    try:
        with Client(server.address, loop, "api") as client:
            deploy_all(client.config)
            served: list[Any] = [anything, checkout, holiday, invoice, parcel, pay, times]
            for name, function in Deployment(served).task_functions().items():
                client.serve(name, function)
            yield server
    finally:
        loop.close()
        server.kill()


@pytest.fixture
def api(shop: ServerProcess) -> Iterator[httpx.Client]:
    """A client of its API."""
    with serving(shop.address) as client:
        yield client
