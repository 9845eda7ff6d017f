"""Defines the fixtures as a pytest plugin. It imports little, because pytest loads it in every project.

The plugin is registered as an entry point in pyproject.toml."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from littlehorse.testing.exploring import SUMMARY_START
from littlehorse.testing.server import Server, client_variables

if TYPE_CHECKING:
    from littlehorse.testing.in_memory.world import World


@pytest.fixture
def world() -> Iterator[World]:
    """Runs workflows in memory, with a clock that the test controls."""
    from littlehorse.testing.in_memory.world import World

    with World() as world:
        yield world


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Shows what each passing test with `explore` has covered."""
    for report in terminalreporter.getreports("passed"):
        last_line = report.capstdout.rstrip().rpartition("\n")[2]
        if last_line.startswith(SUMMARY_START):
            terminalreporter.line(f"{report.nodeid}: {last_line}")


@pytest.fixture(scope="session")
def lh_server_of_session() -> Iterator[Server]:
    """The server of the session, with the data of earlier tests: for fixtures that last longer than one test."""
    with Server() as server:
        yield server


def set_environment(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes all clients and workers use this server, until the monkeypatch is undone."""
    from littlehorse._connection import redirection

    for name in client_variables():
        monkeypatch.delenv(name)
    for name, value in server.settings.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(redirection, "current", redirection.Redirection(server.settings))


@pytest.fixture
def lh_server(lh_server_of_session: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """An empty server. All clients and workers use it during the test, including those that were created before."""
    set_environment(lh_server_of_session, monkeypatch)
    lh_server_of_session.forget_everything()
    return lh_server_of_session
