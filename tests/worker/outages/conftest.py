"""Provides a server that a test can stop, behind an address that stays."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.worker.outages.sites import Site


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    """The server, whose relay the environment names."""
    with contextlib.closing(Site(tmp_path / "data")) as site:
        host, _, port = site.relay.address.rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        yield site
