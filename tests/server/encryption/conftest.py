"""Fixtures of the tests of encryption."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from littlehorse import _core
from littlehorse._server.storage.key_source import FILE_VARIABLE
from littlehorse.shard import keyring
from tests.server.archive.ledger import Ledger, Servers
from tests.server.backup.conftest import address as address
from tests.server.backup.conftest import proxy as proxy
from tests.server.backup.conftest import s3_port as s3_port
from tests.server.encryption.keys import Key, write_keys
from tests.wire.conftest import no_client_settings as no_client_settings


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    with Servers(tmp_path) as servers:
        yield servers


@pytest.fixture
def ledger() -> Iterator[Ledger]:
    with contextlib.closing(Ledger()) as ledger:
        yield ledger


@pytest.fixture
def give(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Returns a function that gives keys to the servers and commands of the test. Without keys, it takes them away."""

    def give(*keys: Key) -> None:
        monkeypatch.setenv(FILE_VARIABLE, str(write_keys(tmp_path / "keys", *keys)) if keys else "")

    return give


@pytest.fixture
def own_keys(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., None]]:
    """Returns a function that replaces the keys of this process. It has none after the test."""

    def replace(*keys: Key) -> None:
        monkeypatch.setattr(keyring, "_keys", {})
        keyring.use([key.secret for key in keys])

    replace()
    yield replace
    _core.set_encryption_keys([])
