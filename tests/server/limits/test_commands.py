"""`lh limits put`, `lh limits get`, `lh limits delete`, and limits beside a workflow."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent

import pytest

from littlehorse.client import Client, Limit
from tests.cli.conftest import Result, lh
from tests.support.driver import Client as WireClient

__all__ = ["lh"]

Lh = Callable[[str], Result]

PROGRAM = """
    from littlehorse.client import Limit
    from littlehorse.workflow import Workflow


    async def render(page: str) -> str:
        return page


    pages = Workflow("pages", lambda thread: thread.execute("render", thread.declare_str("page")))
    by_page = Limit("by-page", task=render, fair_by="page")
"""


@pytest.fixture(autouse=True)
def server_settings(wire: WireClient, monkeypatch: pytest.MonkeyPatch) -> None:
    """Connects `lh` to the server."""
    host, _, port = wire.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)


def test_limits_are_stored_shown_and_deleted(lh: Lh) -> None:
    """04/L-1: a number is a constant priority, all other texts are names."""
    stored = lh("limits put urgency --task charge --priority urgency --fair-by customer")
    assert stored.exit_code == 0, stored.err
    assert lh("limits put nightly --workflow order --priority -3").exit_code == 0
    rows = [line.split() for line in lh("limits get").out.splitlines()[1:]]
    assert rows == [["nightly", "workflow", "order", "-3"], ["urgency", "task", "charge", "urgency", "customer"]]
    assert json.loads(lh("limits get urgency -o json").out)["fairBy"] == "customer"
    assert "is a whole number" in lh("limits put nightly --workflow order --priority 0.5").err
    assert lh("limits delete nightly").exit_code == 0
    refused = lh("limits get nightly")
    assert refused.exit_code != 0
    assert "Couldn't find the limit 'nightly'" in refused.err


def test_limits_beside_a_workflow_are_deployed(lh: Lh, tmp_path: Path) -> None:
    """`lh deploy` stores them after the tasks that they limit."""
    program = tmp_path / "limited_pages.py"
    program.write_text(dedent(PROGRAM))
    deployed = lh(f"deploy {program}")
    assert deployed.exit_code == 0, deployed.err
    assert ["limit", "by-page"] in [line.split() for line in deployed.out.splitlines()]
    with Client() as client:
        assert client.limits() == [Limit("by-page", task="render", fair_by="page")]
