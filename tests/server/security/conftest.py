"""Fixtures: servers, and an identity provider that maps tokens to callers."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess


@pytest.fixture(autouse=True)
def no_client_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Removes the developer's client settings from the environment."""
    for name in [name for name in os.environ if name.startswith(("LHC_", "LHW_", "LHS_"))]:
        monkeypatch.delenv(name)


@pytest.fixture
def unused_address() -> Iterator[str]:
    """HOST:PORT without a listener; the port stays reserved."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def provider() -> Iterator[Provider]:
    """A running identity provider."""
    with Provider() as provider:
        yield provider


@pytest.fixture
def server(tmp_path: Path, provider: Provider) -> Iterator[ServerProcess]:
    """A server that uses this provider."""
    process = ServerProcess(tmp_path / "data", *provider.flags)
    process.start()
    yield process
    process.kill()


@pytest.fixture
def open_server(tmp_path: Path) -> Iterator[ServerProcess]:
    """A server without authentication, where every caller has all permissions."""
    process = ServerProcess(tmp_path / "open", "--shards", "2")
    process.start()
    yield process
    process.kill()
