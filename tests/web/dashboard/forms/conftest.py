"""Fixtures: the workflows of `workflows.py` on a shop of their own, where other tests do not find them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.client import Client, Run, UserTask
from littlehorse.durable import deploy
from littlehorse.durable.deploying.deployment import Deployment
from tests.support import driver
from tests.web.dashboard.conftest import dashboard, server, shop
from tests.web.dashboard.forms.workflows import ALL

__all__ = ["dashboard", "server", "shop"]


def serve(shop: driver.Client, workflows: list[Any]) -> None:
    """Deploys workflows, and starts their workers."""
    deploy(*workflows, config=shop.config)
    for name, function in Deployment(workflows).task_functions().items():
        if name != COMPUTING_TASK:  # only earlier releases have this TaskDef
            shop.serve(name, function)


@pytest.fixture(scope="package")
def client(shop: driver.Client) -> Iterator[Client]:
    """A client of the server."""
    serve(shop, ALL)
    with Client(shop.config) as opened:
        yield opened


def open_task(run: Run[Any]) -> UserTask:
    """Returns the open user task of a run, as soon as there is one."""
    return driver.eventually(lambda: [each for each in run.user_tasks() if each.is_open], "a user task")[0]
