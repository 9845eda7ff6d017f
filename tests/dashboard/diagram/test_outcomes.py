"""The diagram of a run tells its latest round from earlier ones, and the cause of its failure from other failures."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from littlehorse.client import Client
from littlehorse.testing import Server
from littlehorse.web.in_process import Dashboard, serve
from tests.dashboard.diagram.geometry import boxes, only
from tests.dashboard.diagram.test_runs import diagram_of, statuses
from tests.dashboard.diagram.test_statements import listening
from tests.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually

__all__ = ["server"]


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client of the server, while the workers run."""
    loop, workers = EventLoopThread(), server.workers(listening)
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


@pytest.fixture(scope="module")
def served(server: Server) -> Iterator[Dashboard]:
    """The dashboard of the server."""
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield dashboard
    dashboard.close()


def test_a_handler_shows_the_exception_that_it_has_raised(client: Client, served: Dashboard) -> None:
    """The end of the run stops its wait, which is no failure."""
    run = client.start(listening, key="listening")
    run.send_event("parts", 0)
    eventually(lambda: any(it.status == "ERROR" for it in run.story().threads), "the handler has failed")
    run.send_event("closed")
    run.wait(DEADLINE_SECONDS)
    diagram = diagram_of(served, "listening")
    assert only(diagram, "the handler has failed")["status"] == "ERROR"
    assert [it["title"].partition(":")[0] for it in boxes(diagram, shape="pill") if "status" in it] == [
        "ZeroDivisionError"
    ]
    assert statuses(diagram, "parts") == statuses(diagram, "limit") == ["HALTED"]
