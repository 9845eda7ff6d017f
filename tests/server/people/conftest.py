"""Fixtures: a server for the folder, and a bank on it for each test."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.server.people.bank import Bank, Site, open_site


@pytest.fixture(scope="package")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """The server."""
    with open_site(tmp_path_factory.mktemp("site")) as opened:
        yield opened


@pytest.fixture
def bank(site: Site) -> Iterator[Bank]:
    """A new tenant."""
    with ExitStack() as stack:
        yield Bank(site, stack)
