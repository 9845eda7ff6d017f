"""The chart "since when": when runs completed and failed, and after which deployment failures began."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._web.dashboard.views import history
from littlehorse.model import ERROR
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser


def deploy_failing_version(shop: Client, workflow: str) -> tuple[str, str]:
    """Runs a good version of a workflow twice and one that fails once; returns the names of the workflow and task."""

    async def fail() -> None:
        raise ValueError("only in the second version")

    task = shop.work("new-step", fail)
    name = shop.deploy(workflow, lambda thread: thread.declare_str("text") and None)
    shop.run(name)
    shop.run(name)
    shop.deploy(workflow, lambda thread: thread.execute(task) and None)
    shop.run(name, ERROR)
    return name, task


def test_runs_are_counted_when_they_end(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Of all versions of a workflow, each of which is a deployment."""
    name, _ = deploy_failing_version(shop, "charted")

    def numbers() -> tuple[int, int]:
        found = browser.view("history", workflow=name)
        assert len(found["completed"]) == len(found["failed"]) >= history.BARS_MIN
        return sum(found["completed"][-2:]), sum(found["failed"][-2:])

    eventually(lambda: numbers() == (2, 1), "the last two bars have all runs")
    found = browser.view("history", workflow=name)
    assert [(one["workflow"], one["version"]) for one in found["deployments"]] == [(name, "0.1"), (name, "0.0")]
    all_deployments = browser.view("history")["deployments"]
    assert [one for one in all_deployments if one["workflow"] == name] == found["deployments"]
    monkeypatch.setattr(history, "DEPLOYMENT_DAYS", 0)
    assert browser.view("history", workflow=name)["deployments"] == []


def test_a_cause_names_the_deployment_before_it(open_page: Callable[..., Any], shop: Client) -> None:
    """On the start page and in the chart, which also has its numbers as text."""
    name, task = deploy_failing_version(shop, "deployed")
    page = open_page("now")
    card = page.get_by_role("listitem").filter(has_text=f"{task} in {name}")
    card.get_by_text(re.compile(r"began [\d :-]+,.* after version 0\.1")).wait_for()
    page.get_by_role("img", name=re.compile(r"^[\d,]+ runs? failed since .*, most \d+ at ")).wait_for()
    page = open_page(f"workflow?name={name}")
    page.get_by_role("link", name=re.compile(rf"Deployed: {name} 0\.1")).wait_for()
