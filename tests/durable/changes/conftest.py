"""Gives each test a company with a program of its own."""

import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.testing import Server
from tests.durable.changes.company import WORLD, Company


@pytest.fixture
async def company(
    lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> AsyncIterator[Company]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(sys, "path", list(sys.path))
    WORLD.reset()
    async with AsyncClient() as client:
        yield Company(tmp_path, monkeypatch, capsys, client)
