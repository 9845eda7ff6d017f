"""Provides one server for all tests here, and a client for each."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.driver import Client, EventLoopThread, ServerProcess


@pytest.fixture(scope="package")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """`lh server start` on a fresh data directory and a free port; ended by SIGTERM."""
    process = ServerProcess(tmp_path_factory.mktemp("server") / "data", "--shards", "1", "--memory-limit", "64MiB")
    process.start()
    yield process
    assert process.terminate() == 0, process.log()


@pytest.fixture(scope="package")
def loop_thread() -> Iterator[EventLoopThread]:
    """The event loop of the workers."""
    thread = EventLoopThread()
    yield thread
    thread.close()


@pytest.fixture
def client(server: ServerProcess, loop_thread: EventLoopThread, request: pytest.FixtureRequest) -> Iterator[Client]:
    """Deploys workflows and runs workers, under unique names."""
    with Client(server.address, loop_thread, request.node.name) as client:
        yield client
