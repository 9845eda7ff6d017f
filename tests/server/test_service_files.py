"""Tests that the files in `deploy` protect servers that other machines can reach."""

from __future__ import annotations

import re

import pytest

from tests.support.driver import ROOT

SERVICE = ROOT / "deploy"
FILES = ["littlehorse.service", "compose.yaml", "compose-three.yaml", "kubernetes.yaml", "kubernetes-three.yaml"]


@pytest.mark.parametrize("name", FILES)
def test_reachable_servers_require_authentication(name: str) -> None:
    """Each server in a file is configured to reject a start without authentication."""
    text = (SERVICE / name).read_text()
    demands = re.findall(r"LHS_REQUIRE_AUTHENTICATION\W+(?:value: )?\"?on", text)
    # The unit of systemd reads the address from another file.
    assert len(demands) == max(1, len(re.findall(r"LHS_LISTEN\b", text)))
