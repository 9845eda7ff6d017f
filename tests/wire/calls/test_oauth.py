"""Clients that get a token from an identity provider and send it with every call (08/C-2 to C-4, N-3)."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import Client, EventLoopThread, ServerProcess
from tests.wire.calls.test_tls import encrypted, settings, whoami


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Iterator[Provider]:
    """A running identity provider without TLS, which Authlib accepts only with AUTHLIB_INSECURE_TRANSPORT."""
    monkeypatch.setenv("AUTHLIB_INSECURE_TRANSPORT", "1")
    with Provider() as provider:
        yield provider


def test_workers_and_callers_with_tokens(
    fresh_server: ServerProcess, tmp_path: Path, provider: Provider, loop_thread: EventLoopThread
) -> None:
    """08/C-2: the client-credentials flow, over TLS; the server introspects the token once."""
    authority = Authority(tmp_path / "certificates")
    server = encrypted(fresh_server, authority, *provider.flags, "--admin", "shop")
    client_settings = settings(server, authority) | {
        "LHC_OAUTH_CLIENT_ID": "shop",
        "LHC_OAUTH_CLIENT_SECRET": "secret",
        "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token",
    }
    assert whoami(client_settings) == "shop"

    async def greet(name: str) -> str:
        return f"hello {name}"

    with Client(server.address, loop_thread, "oauth", client_settings) as client:
        task_def = client.work("greet", greet)
        client.run(client.deploy("greeting", lambda thread: thread.execute(task_def, "ann")))
    assert provider.introspected == ["shop"]
    assert "server-secret" not in server.log()
