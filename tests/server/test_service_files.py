"""Tests that the servers in `deploy` start, and protect what other machines can reach."""

from __future__ import annotations

import pytest
import yaml

from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.settings.listeners import NONE, listeners_of
from tests.support.driver import ROOT


def environments(name: str) -> list[dict[str, str]]:
    """Returns the variables of each server in a file, with those of the image."""
    documents = list(yaml.safe_load_all((ROOT / "deploy" / name).read_text()))
    if name.startswith("compose"):
        found = [service["environment"] for service in documents[0]["services"].values()]
    else:
        pods = [it["spec"]["template"]["spec"] for it in documents if it["kind"] == "StatefulSet"]
        found = [{it["name"]: it["value"] for it in pod["containers"][0]["env"] if "value" in it} for pod in pods]
    return [{"LHS_LISTENERS": "PLAIN:2023"} | {key: it[key] for key in it if "$(" not in it[key]} for it in found]


@pytest.mark.parametrize("name", ["compose.yaml", "compose-three.yaml", "kubernetes.yaml", "kubernetes-three.yaml"])
def test_servers_are_local_or_authenticate_and_have_an_admin(name: str) -> None:
    """08/E-7161, E-7162"""
    assert environments(name)
    for environment in environments(name):
        config = resolve_settings([], "lh", environment).config
        assert not config.trusted_network
        assert all(listener.authentication == NONE or config.admin for listener in listeners_of(config))
