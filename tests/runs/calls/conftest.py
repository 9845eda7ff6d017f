"""Provides the server of the session with the workers of `shapes.py`, and its dashboard."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from littlehorse._connection.reads import Call
from littlehorse._runs.calls.build import call_tree, fetch_definition
from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.reader import read_run
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.in_process import serve
from littlehorse.client import Client, Run
from littlehorse.testing import Server
from tests.cli.conftest import Result, lh, restored_logging
from tests.runs.calls import shapes
from tests.support.driver import EventLoopThread, eventually
from tests.web.dashboard.conftest import Browser

__all__ = ["lh", "restored_logging"]
Lh = Callable[[str], Result]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    """A client of the server, which `lh` also uses."""
    server = lh_server_of_session
    server.forget_everything()
    with pytest.MonkeyPatch.context() as environment:
        for name, value in server.settings.items():
            environment.setenv(name, value)
        loop, workers = EventLoopThread(), server.workers(*shapes.WORKFLOWS)
        loop.run(workers.__aenter__())
        with Client() as connected:
            yield connected
        loop.run(workers.__aexit__(None, None, None))
        loop.close()


@pytest.fixture(scope="module")
def browser(client: Client) -> Iterator[Browser]:
    """A client of the dashboard and the HTTP API."""
    dashboard = serve("127.0.0.1:0", client._connection.config.bootstrap_server)
    assert dashboard is not None
    yield Browser(dashboard.url)
    dashboard.close()


def tree_of(client: Client, run: Run[Any]) -> CallNode:
    """Returns the root of a run's tree."""

    def fetch(call: Call) -> CallNode:
        return call_tree(read_run(call, run_id_of(run.id)), partial(fetch_definition, call)).root

    return client._connection.fetch_with(fetch)


def ended(run: Run[Any]) -> Run[Any]:
    """Waits until a run has ended."""
    run.wait(timeout=120)
    return run


def waiting(run: Run[Any]) -> Run[Any]:
    """Waits until a run has nothing to do but to wait for the event `go`."""
    eventually(lambda: [reason.subject for reason in run.waits_for()] == ["go"], "the run waits for its event")
    return run
