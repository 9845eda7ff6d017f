"""Fixtures: a server that requires logins, and a team of clerks on it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.web.dashboard.inbox.office import Office, Team, open_office
from tests.web.dashboard.inbox.staff import Company, open_company


@pytest.fixture(scope="module")
def office(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Office]:
    """The server with its dashboard."""
    with open_office(tmp_path_factory.mktemp("office")) as opened:
        yield opened


@pytest.fixture
def team(office: Office, running: Any) -> Iterator[Team]:
    """A group without tasks. Its pages must raise nothing."""
    team = Team(office, running)
    yield team
    team.close()
    assert not team.problems


@pytest.fixture(scope="package")
def company(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Company]:
    """Another server, with the workflows of `invoices.py` and their workers."""
    with open_company(tmp_path_factory.mktemp("company")) as opened:
        yield opened
