"""Provides one server with the workers of the shop, and runs of it in each state."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from littlehorse.client import Client, Run
from littlehorse.testing import Server
from tests.cli.conftest import Result, lh
from tests.durable.source import shop
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually

__all__ = ["lh"]
Lh = Callable[[str], Result]
CARD = "4111-secret"


def line_of(text: str) -> int:
    """Returns the number of the one line of the shop that contains this text."""
    [number] = [at for at, line in enumerate(inspect.getsource(shop).splitlines(), 1) if text in line]
    return number


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    """A server, which the environment names."""
    with Server() as running, pytest.MonkeyPatch.context() as environment:
        for name, value in running.settings.items():
            environment.setenv(name, value)
        yield running


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client of the server, while the workers of the shop run."""
    loop, workers = EventLoopThread(), server.workers(shop.checkout)
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def start(client: Client, price: int, parts: int = 1) -> Run[str]:
    """Starts an order of two items."""
    return client.start(shop.checkout, ["tea", "cup"], price, CARD, parts)


def wait_for_approval(run: Run[str]) -> Run[str]:
    """Waits until a run has nothing else to do."""
    eventually(lambda: [it.subject for it in run.waits_for()] == ["approved"], "the run waits for its approval")
    return run


@dataclass(frozen=True)
class Runs:
    """Runs of the shop. `failed` has failed in its child's task, `broken` by a division, `huge` with a large price."""

    waiting: Run[str]
    completed: Run[str]
    failed: Run[str]
    broken: Run[str]
    cancelled: Run[str]
    huge: Run[str]


@pytest.fixture(scope="module")
def runs(client: Client) -> Runs:
    """Runs that no test changes."""
    waiting, completed, failed, cancelled = (wait_for_approval(start(client, price)) for price in (1, 5, 500, 2))
    for run in (completed, failed):
        run.send_event("approved")
    cancelled.cancel()
    broken, huge = start(client, 5, parts=0), wait_for_approval(start(client, 2**62))
    huge.send_event("approved")
    ends = [run.wait(DEADLINE_SECONDS) for run in (completed, failed, broken, cancelled, huge)]
    assert ends == ["COMPLETED", "ERROR", "ERROR", "EXCEPTION", "ERROR"]
    return Runs(waiting, completed, failed, broken, cancelled, huge)
